//! The calls that change files and directories, where they need more than [`Namespace::change`].

use hdds_types::ReplicationConfig;
use om_proto::inode::{
    Access, Action, Create, Creation, Delete, Entry, Lease, Location, Names, Query, Question,
    Quota, Rename, Reply, Times,
};
use om_proto::snapshot;
use ozone_client::fs::{CreateOptions, ResolvedPath};
use ozone_client::key::{KeyWriter, OpenedFile};

use super::path::{below_reserved, object_id_of};
use super::{Namespace, Path, change_at, or_else};
use crate::exception::{Class, Exception, Result, found};

pub const HSYNC_REQUIRED: &str = "Writing over hdfs:// requires ozone.fs.hsync.enabled and ozone.hbase.enhancements.allowed on the Ozone Managers";
/// The default of HDFS's `dfs.replication.max`.
const REPLICATION_MAX: u64 = 512;

/// Identifies one lease that the Ozone Manager keeps. A later lease on the same file has a higher epoch.
pub type Epoch = std::num::NonZeroU64;

/// A file that was opened for writing.
pub struct Opened {
    pub entry: Entry,
    /// The writer of the file; `None` if another gateway has served the same call first.
    pub writer: Option<KeyWriter>,
    pub space_quota: Option<u64>,
    /// Where the file is, if the Ozone Manager keeps its lease.
    pub leased: Option<Location>,
    pub epoch: Option<Epoch>,
}

fn is_striped(replication: ReplicationConfig) -> bool {
    matches!(replication, ReplicationConfig::Ec(_))
}

impl Namespace {
    pub async fn mkdirs(&self, path: &Path, creation: Creation) -> Result<()> {
        let made = self.change(path, Action::MakeDirectory(creation)).await;
        or_else(made, || self.fallback().mkdirs(&path.text, creation.creates_parents)).await
    }

    async fn open_for_writing(
        &self,
        path: &Path,
        action: Action,
        must_replicate: bool,
    ) -> Result<Opened> {
        let creates_bucket = matches!(&action, Action::Create(it) if it.creation.is_some_and(|it| it.creates_parents));
        let mut found = self.in_tree(path, creates_bucket).await?;
        if must_replicate && is_striped(found.replication) {
            found.replication = ReplicationConfig::DEFAULT;
        }
        let opened = self.fs.client().open_inode(
            change_at(&found, path, action),
            found.replication,
            self.origin,
        );
        let OpenedFile { entry, writer, space_quota, lease_epoch, .. } =
            self.send_change(&found, opened).await?;
        Ok(Opened {
            leased: entry.is_open.then_some(found.location),
            entry,
            writer,
            space_quota,
            epoch: Epoch::new(lease_epoch),
        })
    }

    pub async fn create(
        &self,
        path: &Path,
        create: Create,
        must_replicate: bool,
    ) -> Result<Opened> {
        let options = CreateOptions::new(
            create.overwrites,
            create.creation.is_some_and(|it| it.creates_parents),
        );
        let opened = self.open_for_writing(path, Action::Create(create), must_replicate).await;
        let opened = or_else(opened, || self.fallback().create(&path.text, options)).await?;
        if must_replicate && opened.writer.as_ref().is_some_and(|it| is_striped(it.replication())) {
            return Err(Class::Unsupported
                .with(format!("{} cannot be replicated in this erasure-coded bucket", path.text)));
        }
        Ok(opened)
    }

    /// Creates or appends to a file, and fails unless the Ozone Manager keeps a lease, by which another gateway can continue the file.
    pub async fn open_leased(
        &self,
        path: &Path,
        action: Action,
        must_replicate: bool,
    ) -> Result<Opened> {
        let opened = self.open_for_writing(path, action, must_replicate).await?;
        match opened.leased {
            Some(_) => Ok(opened),
            None => Err(Class::Io.with(HSYNC_REQUIRED)),
        }
    }

    /// Returns which gateway writes an open file; `None` if the user has no lease on it. `last_seen` is a location that may be outdated.
    pub async fn writer_of(&self, last_seen: &Location, file_id: u64) -> Result<Option<Reply>> {
        let (client, id) = (self.fs.client(), object_id_of(file_id));
        let ask = async |Location { volume, bucket, path }: &Location| {
            let query = Query::new(volume, bucket, path, Question::Writer(id));
            found(self.send(client.read_inode(query)).await)
        };
        if let Some(writer) = ask(last_seen).await? {
            return Ok(Some(writer));
        }
        match self.send(client.locate_inode(&last_seen.volume, &last_seen.bucket, id)).await {
            Ok(location) => ask(&location).await,
            Err(_) => Ok(None),
        }
    }

    /// Opens a file for appending. If the Ozone Manager does not see lease renewals, `check_unleased` runs first.
    pub async fn append(
        &self,
        path: &Path,
        lease: Lease,
        check_unleased: impl Future<Output = Result<()>>,
    ) -> Result<Opened> {
        let opened = self.open_for_writing(path, Action::Append(lease), false).await;
        let fallback = || async {
            check_unleased.await?;
            self.fallback().append(&path.text).await
        };
        or_else(opened, fallback).await
    }

    pub async fn renew_lease(&self, client: &str) -> Result<()> {
        let renewal =
            self.fs.client().read_inode(Query::new("", "", "", Question::Renew(client.to_owned())));
        let renewed = self.support.renewals.send(renewal, true).await;
        or_else(renewed.map(drop), || async { Ok(()) }).await
    }

    /// Rejects a path in a snapshot. Calls that may send no change need this check, because the Ozone Manager then cannot reject them.
    fn check_outside_snapshots(&self, path: &Path) -> Result<()> {
        match self.fs.resolve_path(&path.text) {
            Ok(ResolvedPath::Key { key, .. })
                if key.split('/').next() == Some(snapshot::DIRECTORY) =>
            {
                Err(Class::ReadOnlySnapshot
                    .with("Modification on a read-only snapshot is disallowed"))
            }
            _ => Ok(()),
        }
    }

    /// Recovers the lease of a file, and returns whether the file was open.
    pub async fn recover_lease(&self, path: &Path) -> Result<bool> {
        self.check_outside_snapshots(path)?;
        if !self.is_open(path).await? {
            return Ok(false);
        }
        Box::pin(self.fs.recover_lease(&path.text, true)).await.map_err(Exception::at(&path.text))
    }

    pub async fn is_open(&self, path: &Path) -> Result<bool> {
        let entry = self.file_status(path).await?;
        // An entry without an id comes from `ofs://`, whose status does not show whether a file is open.
        Ok(entry.is_open || entry.id == 0 && self.open(path).await?.key().is_hsynced())
    }

    /// The key name of `other`, which must be in the bucket of `path`.
    async fn name_beside(&self, path: &Path, other: &Path) -> Result<String> {
        let (own, found) =
            (self.in_tree(path, false).await?.location, self.in_tree(other, false).await?.location);
        match (own.volume, own.bucket) == (found.volume, found.bucket) {
            true => Ok(found.path),
            false => Err(Class::Unsupported
                .with(format!("{} and {} are in different buckets", path.text, other.text))),
        }
    }

    async fn send_rename(&self, from: &Path, to: &Path, rename: Rename) -> Result<()> {
        let (rename, is_raw) =
            (Rename { to: self.name_beside(from, to).await?, ..rename }, from.is_raw || to.is_raw);
        self.change(&Path { is_raw, ..from.clone() }, Action::Rename(rename)).await
    }

    /// `FileSystem.rename`, which moves into an existing directory and reports most failures as `false`.
    pub async fn rename(&self, from: &Path, to: &Path) -> Result<bool> {
        match self.send_rename(from, to, Rename::default()).await {
            Err(error)
                if matches!(
                    error.class,
                    Class::FileNotFound | Class::FileAlreadyExists | Class::InvalidRename
                ) =>
            {
                Ok(false)
            }
            renamed => {
                or_else(renamed.map(|()| true), || self.fallback().rename(&from.text, &to.text))
                    .await
            }
        }
    }

    /// `FileContext.rename`.
    pub async fn move_to(
        &self,
        from: &Path,
        to: &Path,
        overwrites: bool,
        is_to_trash: bool,
    ) -> Result<()> {
        let moved = self
            .send_rename(
                from,
                to,
                Rename { is_exact: true, overwrites, is_to_trash, ..Rename::default() },
            )
            .await;
        or_else(moved, || self.fallback().move_to(&from.text, &to.text, overwrites)).await
    }

    pub async fn delete(&self, path: &Path, is_recursive: bool) -> Result<bool> {
        let by_ofs = || async { Ok(Box::pin(self.fs.remove(&path.text, is_recursive)).await?) };
        if self.fs.is_rooted() && self.fallback().bucket_at(&path.text).is_ok() {
            return by_ofs().await;
        }
        let deleted = found(self.change(path, Action::Delete(Delete { is_recursive })).await);
        or_else(deleted.map(|it| it.is_some()), by_ofs).await
    }

    pub async fn concat(&self, target: &str, sources: &[String]) -> Result<()> {
        let mut all = [target].into_iter().chain(sources.iter().map(String::as_str));
        if let Some(path) = all.find(|it| below_reserved(it).is_some()) {
            return Err(Class::Io.with(format!(
                "Concat operation doesn't support .reserved relative path : {path}"
            )));
        }
        let (path, mut names) = (self.resolve(target).await?, Vec::new());
        if sources.is_empty() {
            return Err(Class::IllegalArgument.with("No sources given"));
        }
        for source in sources {
            names.push(self.name_beside(&path, &self.resolve(source).await?).await?);
        }
        self.change(&path, Action::Concat(Names { names })).await
    }

    pub async fn truncate(&self, path: &Path, length: i64) -> Result<()> {
        let negative = |_| {
            Class::HadoopIllegalArgument
                .with(format!("Cannot truncate to a negative file size: {length}."))
        };
        self.change(path, Action::Truncate(length.try_into().map_err(negative)?)).await
    }

    /// Serves `chmod` and `chown`. Where no mode can be stored, they succeed without effect unless they would restrict.
    pub async fn set_permission(&self, path: &Path, action: Action) -> Result<()> {
        let mode = if let Action::SetMode(mode) = action { mode as u16 } else { 0o777 };
        let unstored = || async {
            self.status(path).await?;
            Ok(self.fs.check_unstored_mode(&path.text, mode).await?)
        };
        or_else(self.change(path, action).await, unstored).await
    }

    /// Sets the modification and access times. A negative value leaves that time unchanged.
    pub async fn set_times(&self, path: &Path, modification: i64, access: i64) -> Result<()> {
        let times =
            Times { modification: modification.try_into().ok(), access: access.try_into().ok() };
        or_else(self.change(path, Action::SetTimes(times)).await, || {
            self.fallback().set_times(&path.text, modification, access)
        })
        .await
    }

    /// Validates the request, but the key keeps its replication config. Jobs raise the replication of their jars and ignore the result.
    pub async fn set_replication(&self, path: &Path, replication: u64) -> Result<bool> {
        let limit = match replication {
            0 => "is less than the required minimum of 1".to_owned(),
            1..=REPLICATION_MAX => {
                self.check_outside_snapshots(path)?;
                return Ok(found(self.access(path, Access::WRITE).await)?
                    .is_some_and(|it| !it.is_directory));
            }
            _ => format!("exceeds maximum of {REPLICATION_MAX}"),
        };
        Err(Class::Io.with(format!(
            "Requested replication factor of {replication} {limit} for {}",
            path.text
        )))
    }

    /// Sets the name and space quotas. -1 clears a quota, and `i64::MAX` leaves it unchanged.
    pub async fn set_quota(&self, path: &Path, names: i64, bytes: i64) -> Result<()> {
        if names < -1 || bytes < -1 {
            return Err(Class::IllegalArgument
                .with(format!("Illegal value for nsQuota or ssQuota : {names} and {bytes}")));
        }
        let [names, bytes] =
            [names, bytes].map(|quota| Some(quota).filter(|quota| *quota != i64::MAX));
        found(self.change(path, Action::SetQuota(Quota { names, bytes })).await)?.ok_or_else(|| {
            Class::FileNotFound.with(format!("Directory does not exist: {}", path.text))
        })
    }
}
