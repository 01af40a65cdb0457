//! The users and buckets of one run, and what all runs on a cluster share.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use hadoop_auth::keys::{KEY_FILE, Keys};
use http::Method;
use http_body_util::Full;
use om_proto::BucketLayoutProto;
use om_proto::identity::Entry;
use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone_client::OmAddress;
use ozone_client::acl::{Acl, AclObject};
use ozone_client::bucket::NewBucket;
use ozone_client::fs::OzoneFileSystem;
use ozone_http::HttpClient;
use serde_json::json;
use tempfile::TempDir;

use crate::credentials::{Keyring, role_arn};
use crate::harness::Outcome;
use crate::harness::cluster::{Cluster, HSYNC};
use crate::s3::{self, Credentials};
use crate::step::{Action, Caller, Layout, Run, Statement, USERS, User};

pub const VOLUME: &str = "s3v";
/// What lifecycle rules take for a day.
const DAY: &str = "100ms";

/// A secure [`Cluster`] in this process, with the state that outlives a session.
pub struct Testbed {
    cluster: Cluster,
    /// Credentials, with the time of their revocation.
    pub revoked: Mutex<Vec<(Instant, Credentials)>>,
    http: HttpClient<Full<Bytes>>,
    runs: AtomicU64,
    /// Holds the master keys and the key files of the users.
    keys: TempDir,
}

impl Deref for Testbed {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Testbed {
    pub async fn start() -> anyhow::Result<Self> {
        let keys = tempfile::tempdir()?;
        let master_keys = keys.path().join("master-keys");
        ozone::keys::save(&master_keys, &format!("first = {}=\n", "A".repeat(43))).unwrap();
        let builder = Cluster::builder().secure().datanodes(5).options("--startup-timeout 300");
        let builder = builder.settings(&HSYNC).settings(&[
            "ozonide.om.archive.enabled=true",
            &format!("ozonide.om.archive.keys.file={}", master_keys.display()),
            "hdds.scm.safemode.min.datanode=5",
            "ozone.scm.block.size=16MB",
            "ozonide.s3.access.control=true",
            &format!("ozonide.s3.lifecycle.day={DAY}"),
            &format!("ozonide.s3.encryption.keys.file={}", master_keys.display()),
        ]);
        let cluster = builder.start_in_process().await?;
        let everybody = Acl::parse("world::rwlc").unwrap();
        cluster.client().add_acl(&acl_object(ObjectType::Volume, ""), &everybody).await?;
        let http = ozone_http::http_client(&cluster.conf(), false)?;
        Ok(Self { cluster, revoked: Mutex::default(), http, runs: AtomicU64::new(0), keys })
    }

    pub fn s3(
        &self,
        credentials: Option<Credentials>,
        method: Method,
        target: String,
    ) -> s3::Request {
        let (client, gateway, (headers, body)) =
            (self.http.clone(), self.local().s3(), Default::default());
        s3::Request { client, gateway, credentials, method, target, headers, body }
    }

    /// What `ozone admin fsck` counts.
    pub fn fsck_summary(&self) -> serde_json::Value {
        self.run("admin fsck --json").documents()[0]["summary"].take()
    }

    async fn add_user(&self, name: String) -> anyhow::Result<Account> {
        let key_file = self.keys.path().join(&name);
        let cluster_keys = Keys::read(&self.local().keys().unwrap())?;
        ozone::keys::save(&key_file, &cluster_keys.give(&name).unwrap()).unwrap();
        let mut conf = self.conf();
        conf.set(KEY_FILE, key_file.to_str().unwrap());
        let fs = OzoneFileSystem::rooted(&conf, &OmAddress::Configured)?;
        Ok(Account { name, key_file, fs })
    }
}

fn acl_object(kind: ObjectType, bucket: &str) -> AclObject {
    let path = format!("/{VOLUME}/{bucket}").trim_end_matches('/').to_owned();
    AclObject { kind, store: StoreType::Ozone, path }
}

pub struct Account {
    pub name: String,
    pub key_file: PathBuf,
    pub fs: OzoneFileSystem,
}

/// The real side of one run.
pub struct Session<'a> {
    pub cluster: &'a Testbed,
    accounts: Vec<Account>,
    pub role: String,
    /// The owner of what the role writes.
    role_owner: String,
    /// By user.
    pub keyrings: Vec<Keyring>,
    /// The document of the run's limiting policy.
    pub limit: String,
    /// A token with which the role can be assumed.
    pub web_token: String,
    pub bucket: String,
    pub link: String,
    /// The version ids behind the model's serial numbers.
    pub version_ids: BTreeMap<u32, String>,
    /// The id of each open upload, and the document that completes it.
    pub uploads: BTreeMap<&'static str, (String, String)>,
}

impl<'a> Session<'a> {
    pub async fn open(cluster: &'a Testbed, run: &Run) -> anyhow::Result<Self> {
        let number = cluster.runs.fetch_add(1, Ordering::Relaxed);
        let mut accounts = Vec::new();
        for user in USERS {
            accounts.push(cluster.add_user(format!("{user:?}-{number}").to_lowercase()).await?);
        }
        let (bucket, link) = (format!("bucket-{number}"), format!("link-{number}"));
        let (version_ids, uploads) = Default::default();
        let (role, (keyrings, limit, web_token)) = (format!("role-{number}"), Default::default());
        let mut session = Self {
            cluster,
            accounts,
            role_owner: format!("role~{role}"),
            role,
            keyrings,
            limit,
            web_token,
            bucket,
            link,
            version_ids,
            uploads,
        };
        session.create_buckets(run).await?;
        Box::pin(session.create_identities(run)).await?;
        if run.layout != Layout::FileSystemOptimized {
            session.set_lifecycle("").await?.map_err(anyhow::Error::msg)?;
        }
        if run.has_object_lock {
            session.set_versioning(true).await?.map_err(anyhow::Error::msg)?;
            let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
            session
                .s3(Caller::OWNER, Method::PUT, "")
                .query("object-lock", "")
                .body(lock)
                .expect()
                .await?;
        }
        Ok(session)
    }

    /// Policies come first, because the gateway caches them with the first request of a key.
    async fn create_identities(&mut self, run: &Run) -> anyhow::Result<()> {
        let (admin, mut role_policies) = (self.cluster.client(), Vec::new());
        let mut first_keys = Vec::new();
        for account in &self.accounts {
            let principal = format!("{}@KEYS", account.name);
            let short = admin.get_s3_secret(&account.name).await?;
            first_keys.push([short, account.fs.client().get_s3_secret(&principal).await?]);
        }
        for (at, statement) in run.user_policies.iter().enumerate() {
            let (name, user) = (format!("p{at}"), statement.user.unwrap());
            let document = self.policy(std::slice::from_ref(statement), true);
            if user == User::Role {
                role_policies.push(Entry::new(name, document));
            } else {
                let id = self.principal(user, statement.as_principal);
                admin.set_s3_user_policy(&id, &name, Some(document)).await?;
            }
        }
        self.create_user_keys(run, first_keys).await?;
        self.web_token = self.create_roles(role_policies).await?;
        self.keyrings.push(self.assume_role().await?);
        Ok(())
    }

    async fn create_buckets(&self, run: &Run) -> anyhow::Result<()> {
        let alice = self.account(User::Alice).fs.client();
        let layout = Some(match run.layout {
            Layout::ObjectStore => BucketLayoutProto::ObjectStore,
            Layout::Legacy => BucketLayoutProto::Legacy,
            Layout::FileSystemOptimized => BucketLayoutProto::FileSystemOptimized,
        });
        let link = NewBucket {
            source: Some((VOLUME.to_owned(), self.bucket.clone())),
            ..NewBucket::default()
        };
        alice.create_bucket(VOLUME, &self.link, link).await?;
        alice
            .create_bucket(VOLUME, &self.bucket, NewBucket { layout, ..NewBucket::default() })
            .await?;
        Ok(())
    }

    pub fn account(&self, user: User) -> &Account {
        &self.accounts[user as usize]
    }

    /// Runs an `ozone` command as a user, while the other runs continue.
    pub async fn ozone(&self, user: User, words: &[&str]) -> Outcome {
        let mut command = self.cluster.command("");
        command.arg(format!("-D{KEY_FILE}={}", self.account(user).key_file.display())).args(words);
        tokio::task::spawn_blocking(move || Outcome::of(&mut command)).await.unwrap()
    }

    /// As the owner of an object.
    pub fn name_of(&self, user: User) -> &str {
        if user == User::Role { &self.role_owner } else { &self.account(user).name }
    }

    /// As in a policy.
    fn principal(&self, user: User, has_realm: bool) -> String {
        match user {
            User::Role => role_arn(&self.role),
            _ => format!("{}{}", self.account(user).name, if has_realm { "@KEYS" } else { "" }),
        }
    }

    /// The name under which a caller reaches the bucket.
    pub fn bucket_of(&self, caller: Caller) -> &str {
        if caller.via_link { &self.link } else { &self.bucket }
    }

    pub fn path(&self, caller: Caller, name: &str) -> String {
        format!("/{VOLUME}/{}/{name}", self.bucket_of(caller)).trim_end_matches('/').to_owned()
    }

    pub fn s3(&self, caller: Caller, method: Method, name: &str) -> s3::Request {
        let credentials = caller.user.map(|user| self.credentials(user, caller.key).clone());
        self.cluster.s3(credentials, method, format!("/{}/{name}", self.bucket_of(caller)))
    }

    pub fn policy(&self, statements: &[Statement], is_of_user: bool) -> String {
        let statement = |original: &Statement| {
            let buckets = match (is_of_user && original.allows, original.names_link) {
                (true, _) => vec![&self.bucket, &self.link],
                (false, true) => vec![&self.link],
                (false, false) => vec![&self.bucket],
            };
            let lists = original.actions.contains(&Action::ListBucket);
            let resources = buckets.into_iter().flat_map(|name| {
                let bucket = format!("arn:aws:s3:::{name}");
                [Some(format!("{bucket}/{}*", original.prefix)), lists.then_some(bucket)]
            });
            let mut json = json!({
                "Effect": if original.allows { "Allow" } else { "Deny" },
                "Action": original.actions.iter().map(|action| format!("s3:{action:?}")).collect::<Vec<_>>(),
                "Resource": resources.flatten().collect::<Vec<_>>(),
            });
            if !is_of_user {
                let named = |user| json!({"AWS": self.principal(user, original.as_principal)});
                json["Principal"] = original.user.map_or(json!("*"), named);
            }
            if original.needs_tag {
                json["Condition"] = json!({"StringEquals": {"s3:ExistingObjectTag/marked": "yes"}});
            }
            json
        };
        json!({"Version": "2012-10-17", "Statement": statements.iter().map(statement).collect::<Vec<_>>()}).to_string()
    }
}
