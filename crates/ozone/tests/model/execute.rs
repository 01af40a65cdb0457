//! Sends a step to the cluster, through the API that it names.

use std::fmt::Write;

use anyhow::{Context, bail};
use http::Method;
use om_proto::inode::{Action, Change, Names};
use ozone_client::fs::FsError;
use ozone_client::key::{KeyWriter, NewKey};

use crate::model::Model;
use crate::s3;
use crate::session::{Session, VOLUME};
use crate::step::{
    Age, Api, BucketAcl, Caller, Content, Encryption, FIRST_PART_BYTES, Operation, Properties,
    Step, USERS, User,
};

/// Success, or why the request was rejected. A request that could not be served is an error of its own.
pub type Outcome = Result<(), String>;

const RS_3_2: &str = "rs-3-2-1024k";
const RETAIN_UNTIL: &str = "2199-01-01T00:00:00Z";
/// A rule that no run lives to see, unless it counts from a modification time that was set back.
const DISTANT_RULE: &str = "<Rule><ID>distant</ID><Filter/><Status>Enabled</Status><Expiration><Days>100000</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>100000</NoncurrentDays></NoncurrentVersionExpiration></Rule>";
const TAG: &str = "<Tag><Key>marked</Key><Value>yes</Value></Tag>";

pub fn outcome(response: &s3::Response) -> Outcome {
    if response.status.is_success() {
        Ok(())
    } else {
        Err(format!("{} {}", response.status, response.text()))
    }
}

async fn send(request: s3::Request) -> anyhow::Result<Outcome> {
    Ok(outcome(&request.send().await?))
}

/// Adds the SSE-C key that an object needs; `kind` is `x-amz` or `x-amz-copy-source`.
pub fn with_customer_key(request: s3::Request, kind: &str, properties: Properties) -> s3::Request {
    if properties.encryption != Some(Encryption::SseC) {
        return request;
    }
    // 32 zeros, and their MD5.
    let key = format!("{}=", "A".repeat(43));
    let headers = [("algorithm", "AES256"), ("key", &key), ("key-md5", "cLyPS3KoaSFGi/joRB3OUQ==")];
    headers.into_iter().fold(request, |request, (name, value)| {
        request.header(&format!("{kind}-server-side-encryption-customer-{name}"), value)
    })
}

pub fn encryption_header(properties: Properties) -> Option<&'static str> {
    match properties.encryption? {
        Encryption::SseS3 => Some("AES256"),
        Encryption::SseKms => Some("aws:kms"),
        Encryption::SseC => None,
    }
}

pub fn lock_mode(properties: Properties) -> Option<String> {
    properties.retention.map(|mode| format!("{mode:?}").to_uppercase())
}

fn with_properties(request: s3::Request, properties: Properties) -> s3::Request {
    with_customer_key(request, "x-amz", properties)
        .header("x-amz-server-side-encryption", encryption_header(properties))
        .header("x-amz-meta-note", properties.note.map(|note| note.to_string()).as_deref())
        .header("x-amz-tagging", properties.is_tagged.then_some("marked=yes"))
        .header("x-amz-acl", properties.is_public.then_some("public-read"))
        .header("x-amz-object-lock-mode", lock_mode(properties).as_deref())
        .header("x-amz-object-lock-retain-until-date", properties.retention.map(|_| RETAIN_UNTIL))
        .header("x-amz-object-lock-legal-hold", properties.has_legal_hold.then_some("ON"))
}

impl Session<'_> {
    /// One outcome, or one for each entry of `DeleteObjects`. `model` is the state before the step.
    pub async fn execute(&mut self, step: &Step, model: &Model) -> anyhow::Result<Vec<Outcome>> {
        let Step { caller, operation, .. } = step;
        let outcome = match (operation, caller.api) {
            (Operation::DeleteObjects(entries), _) => {
                return self.delete_objects(*caller, entries, model).await;
            }
            (Operation::SetBucketRights(rights), _) => self.set_bucket_rights(*rights).await?,
            (&Operation::Revoke(user), _) => Ok(Box::pin(self.revoke(user)).await?),
            (&Operation::PutWithHsync(name, content), _) => {
                Box::pin(self.put_with_hsync(step, name, content, model)).await?
            }
            (_, Api::S3) => self.s3_call(*caller, operation, model).await?,
            (_, Api::Shell) => self.shell_command(*caller, operation).await?,
            (_, Api::FileSystem) => match self.file_system_call(*caller, operation, model).await {
                Ok(is_done) => is_done.then_some(()).ok_or_else(|| "false".to_owned()),
                Err(error) => Err(error.to_string()),
            },
        };
        Ok(vec![outcome])
    }

    pub fn version_id(&self, model: &Model, name: &str, age: Age) -> &str {
        model.version(name, age).unwrap().serial.map_or("null", |serial| &self.version_ids[&serial])
    }

    async fn s3_call(
        &mut self,
        caller: Caller,
        operation: &Operation,
        model: &Model,
    ) -> anyhow::Result<Outcome> {
        let put = |name| self.s3(caller, Method::PUT, name);
        let request = match *operation {
            Operation::Put(name, content, properties) => {
                with_properties(put(name), properties).body(content.bytes())
            }
            Operation::BeginUpload(name, content, properties) => {
                return self.begin_upload(caller, name, content, properties).await;
            }
            Operation::CompleteUpload(name) => {
                let (id, parts) = &self.uploads[name];
                let request =
                    self.s3(caller, Method::POST, name).query("uploadId", id).body(parts.clone());
                with_customer_key(request, "x-amz", model.uploads[name].properties)
            }
            Operation::AbortUpload(name) => {
                self.s3(caller, Method::DELETE, name).query("uploadId", &self.uploads[name].0)
            }
            Operation::Copy { from, version, to, properties } => {
                let id = version.map(|age| self.version_id(model, from, age));
                let source =
                    model.version(from, version.unwrap_or(0)).and_then(|it| it.object.as_ref());
                let source = source.map_or_else(Properties::default, |it| it.properties);
                with_customer_key(with_properties(put(to), properties), "x-amz-copy-source", source)
                    .header("x-amz-copy-source", &*put(from).version(id).target)
                    .header("x-amz-metadata-directive", properties.note.map(|_| "REPLACE"))
            }
            Operation::Delete(name) => self.s3(caller, Method::DELETE, name),
            Operation::DeleteVersion { name, version, bypass } => self
                .s3(caller, Method::DELETE, name)
                .version(Some(self.version_id(model, name, version)))
                .header("x-amz-bypass-governance-retention", bypass.then_some("true")),
            Operation::SetTagged(name, is_tagged) => {
                let tag =
                    if is_tagged { TAG } else { "<Tag><Key>marked</Key><Value>no</Value></Tag>" };
                put(name)
                    .query("tagging", "")
                    .body(format!("<Tagging><TagSet>{tag}</TagSet></Tagging>"))
            }
            Operation::SetPublic(name, is_public) => put(name)
                .query("acl", "")
                .header("x-amz-acl", if is_public { "public-read" } else { "private" }),
            Operation::SetLegalHold(name, is_on) => {
                let status = if is_on { "ON" } else { "OFF" };
                put(name)
                    .query("legal-hold", "")
                    .body(format!("<LegalHold><Status>{status}</Status></LegalHold>"))
            }
            Operation::SetRetention(name, mode) => {
                let mode = format!("{mode:?}").to_uppercase();
                let body = format!(
                    "<Retention><Mode>{mode}</Mode><RetainUntilDate>{RETAIN_UNTIL}</RetainUntilDate></Retention>"
                );
                put(name).query("retention", "").body(body)
            }
            _ => return self.configure(operation).await,
        };
        send(request).await
    }

    async fn configure(&self, operation: &Operation) -> anyhow::Result<Outcome> {
        let put = self.s3(Caller::OWNER, Method::PUT, "");
        let request = match *operation {
            Operation::SetBucketAcl(acl) => {
                let (name, value) = match acl {
                    BucketAcl::Private => ("x-amz-acl", "private".to_owned()),
                    BucketAcl::PublicRead => ("x-amz-acl", "public-read".to_owned()),
                    BucketAcl::PublicReadWrite => ("x-amz-acl", "public-read-write".to_owned()),
                    BucketAcl::Write(user) => {
                        ("x-amz-grant-write", format!("id={}", self.account(user).name))
                    }
                };
                put.query("acl", "").header(name, &*value)
            }
            Operation::SetBucketPolicy(ref statements) if statements.is_empty() => {
                self.s3(Caller::OWNER, Method::DELETE, "").query("policy", "")
            }
            Operation::SetBucketPolicy(ref statements) => {
                put.query("policy", "").body(self.policy(statements, false))
            }
            Operation::SetVersioning(is_enabled) => return self.set_versioning(is_enabled).await,
            Operation::Convert { to_replicas } => {
                let (kind, config) = if to_replicas { ("RATIS", "THREE") } else { ("EC", RS_3_2) };
                let bucket = self.path(Caller::OWNER, "");
                let words = ["bucket", "convert", "--wait", "-t", kind, "-r", config, &bucket];
                return self.shell(User::Alice, &words).await;
            }
            Operation::Expire { prefix, needs_tag, current, noncurrent } => {
                let prefix = format!("<Prefix>{prefix}</Prefix>");
                let filter = if needs_tag { format!("<And>{prefix}{TAG}</And>") } else { prefix };
                let current = if current { "<Expiration><Days>1</Days></Expiration>" } else { "" };
                let noncurrent = match noncurrent {
                    true => {
                        "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
                    }
                    false => "",
                };
                let rule = format!(
                    "<Rule><ID>soon</ID><Filter>{filter}</Filter><Status>Enabled</Status>{current}{noncurrent}</Rule>"
                );
                return self.set_lifecycle(&rule).await;
            }
            _ => bail!("S3 has no such operation"),
        };
        send(request).await
    }

    pub async fn set_versioning(&self, is_enabled: bool) -> anyhow::Result<Outcome> {
        let status = if is_enabled { "Enabled" } else { "Suspended" };
        let body =
            format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
        send(self.s3(Caller::OWNER, Method::PUT, "").query("versioning", "").body(body)).await
    }

    pub async fn set_lifecycle(&self, rule: &str) -> anyhow::Result<Outcome> {
        let body = format!("<LifecycleConfiguration>{DISTANT_RULE}{rule}</LifecycleConfiguration>");
        send(self.s3(Caller::OWNER, Method::PUT, "").query("lifecycle", "").body(body)).await
    }

    async fn begin_upload(
        &mut self,
        caller: Caller,
        name: &'static str,
        content: Content,
        properties: Properties,
    ) -> anyhow::Result<Outcome> {
        let create = self.s3(caller, Method::POST, name).query("uploads", "");
        let created = with_properties(create, properties).send().await?;
        if !created.status.is_success() {
            return Ok(outcome(&created));
        }
        let (id, mut data, mut parts) =
            (created.field("UploadId")?, content.bytes(), String::new());
        let first = (data.len() > FIRST_PART_BYTES).then(|| data.split_to(FIRST_PART_BYTES));
        for (number, part) in ["2", "7"].into_iter().zip(first.into_iter().chain([data])) {
            let request = self
                .s3(caller, Method::PUT, name)
                .query("partNumber", number)
                .query("uploadId", &id);
            let uploaded =
                with_customer_key(request, "x-amz", properties).body(part).expect().await?;
            let etag = uploaded.header("etag").context("a part has no ETag")?;
            write!(parts, "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")?;
        }
        self.uploads.insert(
            name,
            (id, format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>")),
        );
        Ok(Ok(()))
    }

    async fn delete_objects(
        &self,
        caller: Caller,
        entries: &[(&str, Option<Age>)],
        model: &Model,
    ) -> anyhow::Result<Vec<Outcome>> {
        let mut objects = String::new();
        for (name, version) in entries {
            let id = version
                .map(|age| format!("<VersionId>{}</VersionId>", self.version_id(model, name, age)));
            write!(objects, "<Object><Key>{name}</Key>{}</Object>", id.unwrap_or_default())?;
        }
        let request = self.s3(caller, Method::POST, "").query("delete", "");
        let response = request.body(format!("<Delete>{objects}</Delete>")).send().await?;
        if !response.status.is_success() {
            return Ok(vec![outcome(&response); entries.len()]);
        }
        let results = response.elements(&["Deleted", "Error"])?;
        let of_entry = |(name, _): &(&str, _)| {
            let result = results
                .iter()
                .find(|it| it.field("Key") == *name)
                .with_context(|| format!("no result for {name}"))?;
            Ok(if result.name == "Deleted" {
                Ok(())
            } else {
                Err(format!("{} {}", result.field("Code"), result.field("Message")))
            })
        };
        entries.iter().map(of_entry).collect()
    }

    async fn put_with_hsync(
        &mut self,
        step: &Step,
        name: &'static str,
        content: Content,
        before: &Model,
    ) -> anyhow::Result<Outcome> {
        let mut writer = match self.create_and_hsync(step.caller, name, content.synced()).await {
            Ok(writer) => writer,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let half = Step { operation: Operation::PutWithHsync(name, content.synced()), ..*step };
        let synced = before.predict(&half).context("no prediction")?.next;
        self.compare(before, &synced, step.variation).await.context("after the hsync")?;
        writer.write(content.bytes().slice(content.synced().len..)).await?;
        writer.close().await.context("closing after the hsync")?;
        Ok(Ok(()))
    }

    async fn create_and_hsync(
        &self,
        caller: Caller,
        name: &'static str,
        content: Content,
    ) -> Result<KeyWriter, FsError> {
        let fs = &self.account(caller.user.unwrap()).fs;
        let mut writer = fs.create(&self.path(caller, name), content.len as u64, true).await?;
        writer.write(content.bytes()).await?;
        writer.hsync().await?;
        Ok(writer)
    }

    async fn file_system_call(
        &self,
        caller: Caller,
        operation: &Operation,
        model: &Model,
    ) -> Result<bool, FsError> {
        let (fs, path) = (&self.account(caller.user.unwrap()).fs, |name| self.path(caller, name));
        match *operation {
            Operation::Put(name, content, _) => {
                let mut writer = fs.create(&path(name), content.len as u64, true).await?;
                writer.write(content.bytes()).await?;
                Ok(writer.close().await.map(|()| true)?)
            }
            Operation::Append(name, length) => {
                let (mut writer, _) = fs.append(&path(name)).await?;
                let old = model.current(name).map(|it| it.content).unwrap_or_default();
                writer
                    .write(Content { len: old.len + length, ..old }.bytes().slice(old.len..))
                    .await?;
                Ok(writer.close().await.map(|()| true)?)
            }
            Operation::Concat(name, _)
            | Operation::Truncate(name, _)
            | Operation::OpenMode(name) => {
                let at =
                    fs.tree_path(&path(name), false).await?.expect("the layout is FSO").location;
                let (client, old) =
                    (fs.client(), model.current(name).map(|it| it.content).unwrap_or_default());
                let action = match *operation {
                    Operation::Concat(_, length) => {
                        let replication =
                            client.key(VOLUME, &at.bucket, name, false).await?.summary.replication;
                        let (tail, new) =
                            (format!("{name}.tail"), NewKey { replication, ..NewKey::default() });
                        let mut writer = client.create_key(VOLUME, &at.bucket, &tail, new).await?;
                        writer
                            .write(
                                Content { len: old.len + length, ..old }.bytes().slice(old.len..),
                            )
                            .await?;
                        writer.close().await?;
                        Action::Concat(Names { names: vec![tail] })
                    }
                    Operation::Truncate(_, length) => {
                        Action::Truncate(old.len.saturating_sub(length) as u64)
                    }
                    _ => Action::SetMode(0o777),
                };
                client.change_inode(&Change::new(VOLUME, &at.bucket, name, action), None).await?;
                Ok(true)
            }
            Operation::Replace(from, to) => {
                fs.move_to(&path(from), &path(to), true).await.map(|()| true)
            }
            Operation::Delete(name) => fs.delete(&path(name), false).await,
            Operation::DeleteRecursively(name) => fs.delete(&path(name), true).await,
            Operation::MakeDirectory(name) => fs.mkdirs(&path(name)).await,
            Operation::Rename(from, to) | Operation::RenameDirectory(from, to) => {
                fs.rename(&path(from), &path(to)).await
            }
            Operation::SetTimes(name) => {
                fs.set_times(&path(name), 1_000_000_000_000, -1).await.map(|()| true)
            }
            _ => unreachable!("the file system has no such operation"),
        }
    }

    async fn shell_command(
        &self,
        caller: Caller,
        operation: &Operation,
    ) -> anyhow::Result<Outcome> {
        let (user, path) = (caller.user.unwrap(), |name| self.path(caller, name));
        match *operation {
            Operation::Put(name, content, _) | Operation::PutIfUnchanged(name, content) => {
                let file = tempfile::NamedTempFile::new_in(self.cluster.home())?;
                std::fs::write(&file, content.bytes())?;
                let target = path(name);
                let condition;
                let mut words = vec!["key", "put", &target, file.path().to_str().unwrap()];
                if matches!(operation, Operation::PutIfUnchanged(..)) {
                    let key = self.cluster.client().key(VOLUME, &self.bucket, name, false).await?;
                    condition = format!("--expectedGeneration={}", key.generation);
                    words.push(&condition);
                }
                self.shell(user, &words).await
            }
            Operation::Delete(name) => self.shell(user, &["key", "delete", &path(name)]).await,
            Operation::Copy { from, to, .. } => {
                self.shell(user, &["key", "cp", &path(""), from, to]).await
            }
            Operation::Rename(from, to) => {
                self.shell(user, &["key", "rename", &path(""), from, to]).await
            }
            Operation::Rewrite(name) => {
                let key = self.cluster.client().key(VOLUME, &self.bucket, name, false).await;
                let replicas =
                    key.ok().and_then(|key| key.summary.replication).map(|it| it.required_nodes());
                let (kind, config) =
                    if replicas == Some(3) { ("EC", RS_3_2) } else { ("RATIS", "THREE") };
                self.shell(user, &["key", "rewrite", "-t", kind, "-r", config, &path(name)]).await
            }
            Operation::AddKeyAcl(name, grantee, rights) => {
                let acl = format!("user:{}:{rights}", self.account(grantee).name);
                self.shell(user, &["key", "addacl", "-a", &acl, &path(name)]).await
            }
            Operation::CreateSnapshot(name) => {
                self.shell(user, &["snapshot", "create", &path(""), name]).await
            }
            Operation::DeleteSnapshot(name) => {
                self.shell(user, &["snapshot", "delete", &path(""), name]).await
            }
            Operation::RestoreSnapshot(name, key) => {
                self.shell(
                    user,
                    &["snapshot", "restore", &path(""), name, key.unwrap_or("--delete")],
                )
                .await
            }
            _ => bail!("the shell has no such operation"),
        }
    }

    async fn set_bucket_rights(&self, [bob, carol]: [&str; 2]) -> anyhow::Result<Outcome> {
        let entries =
            USERS.into_iter().zip(["a", bob, carol]).filter(|(_, rights)| !rights.is_empty());
        let acls: Vec<_> = entries
            .map(|(user, rights)| format!("user:{}:{rights}", self.account(user).name))
            .collect();
        self.shell(
            User::Alice,
            &["bucket", "setacl", "-a", &acls.join(","), &self.path(Caller::OWNER, "")],
        )
        .await
    }

    async fn shell(&self, user: User, words: &[&str]) -> anyhow::Result<Outcome> {
        let outcome = self.ozone(user, &[&["sh"], words].concat()).await;
        match outcome.code {
            0 => Ok(Ok(())),
            255 if !outcome.err.contains("INTERNAL_ERROR") => Ok(Err(outcome.err)),
            _ => bail!("{outcome:#?}"),
        }
    }
}
