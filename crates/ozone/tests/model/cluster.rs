//! A secure cluster in this process, and the users and buckets of one run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hadoop_auth::keys::{KEY_FILE, Keys};
use http::{HeaderMap, Method};
use http_body_util::Full;
use om_proto::BucketLayoutProto;
use om_proto::identity::{self, AccessKey};
use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone::local::cluster::LocalCluster;
use ozone::local::{Format, RunArgs};
use ozone_client::acl::{Acl, AclObject};
use ozone_client::bucket::NewBucket;
use ozone_client::fs::OzoneFileSystem;
use ozone_client::s3_secret::S3Secret;
use ozone_client::{OmAddress, OzoneClient};
use ozone_http::HttpClient;
use s3_identities::{Identities, new_key, times};
use serde_json::json;
use tempfile::TempDir;

use crate::s3;
use crate::step::{Action, Caller, Layout, Run, Statement, USERS, User};

pub const VOLUME: &str = "s3v";
/// What lifecycle rules take for a day.
const DAY: &str = "100ms";

pub struct Cluster {
    pub local: LocalCluster,
    pub admin: OzoneClient,
    pub home: TempDir,
    http: HttpClient<Full<Bytes>>,
    runs: AtomicU64,
}

impl Cluster {
    pub async fn start() -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        let master_keys = home.path().join("master-keys");
        ozone::keys::save(&master_keys, &format!("first = {}=\n", "A".repeat(43))).unwrap();
        let args = RunArgs {
            data_dir: Some(home.path().join("data")),
            format: Format::IfNeeded,
            datanodes: 5,
            om: None,
            scm: None,
            host: "127.0.0.1".to_owned(),
            scm_port: 0,
            om_port: 0,
            secure: true,
            nbd: false,
            ephemeral: false,
            startup_timeout: 300,
            trial: false,
        };
        let settings = [
            ("ozonide.om.archive.enabled", "true"),
            ("ozonide.om.archive.keys.file", master_keys.to_str().unwrap()),
            ("hdds.scm.safemode.min.datanode", "5"),
            ("ozone.scm.block.size", "16MB"),
            ("ozone.scm.container.size", "256MB"),
            ("ozone.fs.hsync.enabled", "true"),
            ("ozone.hbase.enhancements.allowed", "true"),
            ("ozonide.s3.access.control", "true"),
            ("ozonide.s3.lifecycle.day", DAY),
            ("ozonide.s3.encryption.keys.file", master_keys.to_str().unwrap()),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let local = LocalCluster::start(&args, &settings).await?;
        local.ready(Duration::from_secs(args.startup_timeout)).await?;
        let admin = OzoneClient::new(local.client_conf(), &OmAddress::Configured)?;
        admin
            .add_acl(&acl_object(ObjectType::Volume, ""), &Acl::parse("world::rwlc").unwrap())
            .await?;
        let http = ozone_http::http_client(local.client_conf(), false)?;
        Ok(Self { local, admin, home, http, runs: AtomicU64::new(0) })
    }

    /// What `ozone admin fsck` counts.
    pub async fn fsck_summary(&self) -> anyhow::Result<serde_json::Value> {
        let output = self.run_as_admin(&["admin", "fsck", "--json"]).await?;
        Ok(serde_json::from_slice::<serde_json::Value>(&output.stdout)?["summary"].take())
    }

    pub async fn run_as_admin(&self, words: &[&str]) -> anyhow::Result<std::process::Output> {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_ozone"));
        command.env("OZONE_CONF_DIR", self.local.directory().join("conf")).args(words);
        Ok(tokio::task::spawn_blocking(move || command.output()).await??)
    }

    async fn add_user(&self, name: String) -> anyhow::Result<Account> {
        let key_file = self.home.path().join(&name);
        let cluster_keys = Keys::read(&self.local.keys().unwrap())?;
        ozone::keys::save(&key_file, &cluster_keys.give(&name).unwrap()).unwrap();
        let mut conf = self.local.client_conf().clone();
        conf.set(KEY_FILE, key_file.to_str().unwrap());
        let fs = OzoneFileSystem::rooted(&conf, &OmAddress::Configured)?;
        let short = self.admin.get_s3_secret(&name).await?;
        let principal = fs.client().get_s3_secret(&format!("{name}@KEYS")).await?;
        let everything =
            json!({"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}});
        let (expires, policy) = (Some(times::now() + 86_400_000), Some(everything.to_string()));
        let more = [
            new_key(&short.access_id)?,
            AccessKey { expires, policy, ..new_key(&principal.access_id)? },
        ];
        Identities(&self.admin).change(identity::Action::CreateKey(more[0].clone())).await?;
        Identities(fs.client()).change(identity::Action::CreateKey(more[1].clone())).await?;
        let [additional, limited] =
            more.map(|key| S3Secret { access_id: key.id, secret: key.secret });
        Ok(Account { name, key_file, fs, s3_keys: [short, principal, additional, limited] })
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
    /// In the order of [`crate::step::KEYS`].
    s3_keys: [S3Secret; 4],
}

/// The real side of one run.
pub struct Session<'a> {
    pub cluster: &'a Cluster,
    accounts: Vec<Account>,
    pub bucket: String,
    pub link: String,
    /// The version ids behind the model's serial numbers.
    pub version_ids: BTreeMap<u32, String>,
    /// The id of each open upload, and the document that completes it.
    pub uploads: BTreeMap<&'static str, (String, String)>,
}

impl<'a> Session<'a> {
    pub async fn open(cluster: &'a Cluster, run: &Run) -> anyhow::Result<Self> {
        let number = cluster.runs.fetch_add(1, Ordering::Relaxed);
        let mut accounts = Vec::new();
        for user in USERS {
            accounts.push(cluster.add_user(format!("{user:?}-{number}").to_lowercase()).await?);
        }
        let (bucket, link) = (format!("bucket-{number}"), format!("link-{number}"));
        let (version_ids, uploads) = Default::default();
        let session = Self { cluster, accounts, bucket, link, version_ids, uploads };
        session.create_buckets(run).await?;
        for (at, statement) in run.user_policies.iter().enumerate() {
            let id = &session.s3_key(statement.user.unwrap(), statement.as_principal).access_id;
            let document = session.policy(std::slice::from_ref(statement), true);
            cluster.admin.set_s3_user_policy(id, &format!("p{at}"), Some(document)).await?;
        }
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

    fn s3_key(&self, user: User, as_principal: bool) -> &S3Secret {
        &self.account(user).s3_keys[usize::from(as_principal)]
    }

    /// The name under which a caller reaches the bucket.
    pub fn bucket_of(&self, caller: Caller) -> &str {
        if caller.via_link { &self.link } else { &self.bucket }
    }

    pub fn path(&self, caller: Caller, name: &str) -> String {
        format!("/{VOLUME}/{}/{name}", self.bucket_of(caller)).trim_end_matches('/').to_owned()
    }

    pub fn s3(&self, caller: Caller, method: Method, name: &str) -> s3::Request {
        s3::Request {
            client: self.cluster.http.clone(),
            gateway: self.cluster.local.s3(),
            key: caller.user.map(|user| self.account(user).s3_keys[caller.key as usize].clone()),
            method,
            target: format!("/{}/{name}", self.bucket_of(caller)),
            headers: HeaderMap::new(),
            body: Bytes::new(),
        }
    }

    pub fn policy(&self, statements: &[Statement], is_of_user: bool) -> String {
        let statement = |it: &Statement| {
            let buckets = match (is_of_user && it.allows, it.names_link) {
                (true, _) => vec![&self.bucket, &self.link],
                (false, true) => vec![&self.link],
                (false, false) => vec![&self.bucket],
            };
            let lists = it.actions.contains(&Action::ListBucket);
            let resources = buckets.into_iter().flat_map(|name| {
                let bucket = format!("arn:aws:s3:::{name}");
                [Some(format!("{bucket}/{}*", it.prefix)), lists.then_some(bucket)]
            });
            let mut json = json!({
                "Effect": if it.allows { "Allow" } else { "Deny" },
                "Action": it.actions.iter().map(|action| format!("s3:{action:?}")).collect::<Vec<_>>(),
                "Resource": resources.flatten().collect::<Vec<_>>(),
            });
            if !is_of_user {
                let named = |user| json!({"AWS": self.s3_key(user, it.as_principal).access_id});
                json["Principal"] = it.user.map_or(json!("*"), named);
            }
            if it.needs_tag {
                json["Condition"] = json!({"StringEquals": {"s3:ExistingObjectTag/marked": "yes"}});
            }
            json
        };
        json!({"Version": "2012-10-17", "Statement": statements.iter().map(statement).collect::<Vec<_>>()}).to_string()
    }
}
