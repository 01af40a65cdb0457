//! The trash (`OzoneTrashPolicy`): `.Trash/USER/Current` in the bucket, with checkpoints beside it that
//! are named after their time and deleted when they are old enough.

use chrono::{DateTime, FixedOffset, NaiveDateTime, Utc};

use super::{FsError, OzoneFileSystem, ResolvedPath};

/// Directory of all users' trash in a bucket.
pub(super) const TRASH: &str = ".Trash";
/// The trash directory for everything deleted since the last checkpoint.
const CURRENT: &str = "Current";
/// The timestamp format of checkpoint directory names.
const CHECKPOINT: &str = "%y%m%d%H%M%S";
/// Older names of checkpoints, without seconds.
const OLD_CHECKPOINT: &str = "%y%m%d%H%M";
/// The local time that is repeated when daylight saving time ends.
const REPEATED_MS: i64 = 3_600_000;
/// How often another name is tried when one is taken.
const ATTEMPTS_MAX: u32 = 1000;

/// The trash of a file system's user; see [`OzoneFileSystem::trash`].
#[derive(Clone, Copy)]
pub struct Trash<'a> {
    fs: &'a OzoneFileSystem,
    uri: &'a str,
}

/// What [`Trash::expunge`] did with a path in the trash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Expunged {
    /// The path is a newly created checkpoint.
    Created,
    /// The path was a checkpoint and has been deleted.
    Deleted,
    /// The path is a checkpoint that could not be deleted.
    NotDeleted,
    /// The path is not named like a checkpoint and was left in place.
    Ignored,
}

impl OzoneFileSystem {
    /// The user's trash. It is disabled unless `fs.trash.interval` is set.
    pub fn trash(&self) -> Trash<'_> {
        Trash { fs: self, uri: "" }
    }
}

impl<'a> Trash<'a> {
    /// Sets the URI prefix, such as `ofs://service`, that error messages put before paths.
    #[must_use]
    pub fn with_uri(self, uri: &'a str) -> Self {
        Self { uri, ..self }
    }

    /// The user's trash directory in the bucket of `path`; `None` outside of buckets. A rename cannot leave a bucket, so each has its own.
    ///
    /// # Errors
    /// The path is invalid.
    pub fn root(&self, path: &str) -> Result<Option<String>, FsError> {
        let ResolvedPath::Key { prefix, .. } = self.fs.resolve_path(path)? else { return Ok(None) };
        Ok(Some(format!("{prefix}/{TRASH}/{}", self.fs.client.user())))
    }

    /// Moves a file or directory to the trash, and returns its new path. Returns `None` and changes nothing if the trash is disabled,
    /// the path is already in it, or its bucket keeps versions; the caller then deletes the path.
    ///
    /// # Errors
    /// The path is a volume or bucket, does not exist, or see [`FsError`].
    pub async fn put(&self, path: &str) -> Result<Option<String>, FsError> {
        let Self { fs, uri } = self;
        let resolved = fs.resolve_path(path)?;
        if path == "/" || (fs.is_rooted() && resolved.is_bucket()) {
            return Err(FsError::Io(format!("Recursive rm of bucket {uri}{path} not permitted")));
        }
        let (ResolvedPath::Key { key, .. }, Some(root)) = (resolved, self.root(path)?) else {
            return Err(FsError::Unsupported(
                "Recursive rm of volume or bucket with trash enabled is not permitted. Consider using \
                 the -skipTrash option."
                    .to_owned(),
            ));
        };
        if (path.contains(TRASH) && root.starts_with(path)) || path.starts_with(&root) {
            return Ok(None);
        }
        // The delete marker keeps the file under its version id; a rename would not.
        if fs.settings.trash_interval_ms == 0 || fs.keeps_versions(path).await? {
            return Ok(None);
        }
        if root.starts_with(&format!("{path}/")) {
            return Err(FsError::Io(format!(
                "Cannot move \"{uri}{path}\" to the trash, as it contains the trash"
            )));
        }
        Box::pin(self.move_into(path, &format!("{root}/{CURRENT}/{key}"))).await.map(Some)
    }

    async fn move_into(&self, from: &str, wanted: &str) -> Result<String, FsError> {
        let failure = format!("Failed to move to trash: {}{from}", self.uri);
        // A checkpoint can take the new directory away before the rename. Checkpoints are at least a minute apart.
        for _ in 0..2 {
            if let Some(target) = self.try_to_move(from, wanted, &failure).await? {
                return Ok(target);
            }
        }
        Err(FsError::Io(failure))
    }

    /// Returns the new path, or `None` if the rename was rejected.
    async fn try_to_move(
        &self,
        from: &str,
        wanted: &str,
        failure: &str,
    ) -> Result<Option<String>, FsError> {
        let (fs, failed) = (self.fs, |error| FsError::Io(format!("{failure}: {error}")));
        let (base, name) = wanted.rsplit_once('/').unwrap_or_default();
        let mut base = base.to_owned();
        for _ in 0..ATTEMPTS_MAX {
            match fs.mkdirs(&base).await {
                Ok(_) => break,
                Err(FsError::AlreadyExists(_)) => base = self.around_file(&base).await?,
                Err(error) => return Err(failed(error)),
            }
        }
        let mut target = format!("{base}/{name}");
        while fs.exists(&target).await? {
            target = format!("{base}/{name}{}", Utc::now().timestamp_millis());
        }
        Ok(fs.rename(from, &target).await.map_err(failed)?.then_some(target))
    }

    /// Returns an alternative to the trash directory `base` when a trashed file blocks it, by
    /// appending a timestamp to the conflicting component.
    async fn around_file(&self, base: &str) -> Result<String, FsError> {
        let mut existing = base;
        while !existing.is_empty() && !self.fs.exists(existing).await? {
            existing = existing.rsplit_once('/').unwrap_or_default().0;
        }
        Ok(format!("{existing}{}{}", Utc::now().timestamp_millis(), &base[existing.len()..]))
    }

    /// In all of the user's buckets, deletes the checkpoints that are older than the trash interval and creates a new one.
    /// With `immediately`, it deletes everything. `report` is called with each path.
    ///
    /// It goes by the cluster time and the Ozone Manager's time zone, and creates no checkpoint while the time is in doubt.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn expunge(
        &self,
        immediately: bool,
        mut report: impl FnMut(Expunged, &str),
    ) -> Result<(), FsError> {
        let job = Trash { fs: &self.fs.for_job(), uri: self.uri };
        let roots = Box::pin(job.fs.trash_roots()).await?;
        let om = job.fs.client.om();
        let now = om.cluster_time().await?;
        let local = now.latest.with_timezone(&om.utc_offset(now.latest.timestamp_millis()).await?);
        if immediately {
            for root in &roots {
                Box::pin(job.checkpoint(&root.path, local, &mut report)).await?;
            }
        }
        let before = if immediately { i64::MAX } else { job.expired_before(now.earliest).await? };
        for root in &roots {
            Box::pin(job.delete_checkpoints(&root.path, before, &mut report)).await?;
        }
        if !immediately && now.earliest == now.latest {
            for root in &roots {
                Box::pin(job.checkpoint(&root.path, local, &mut report)).await?;
            }
        }
        Ok(())
    }

    /// The local time before which checkpoints have expired, as [`time_of`] counts it. An ambiguous name stands for the later time.
    async fn expired_before(&self, now: DateTime<Utc>) -> Result<i64, FsError> {
        let om = self.fs.client.om();
        let time = now.timestamp_millis().saturating_sub(self.fs.settings.trash_interval_ms).max(0);
        let offset = om.utc_offset(time).await?.local_minus_utc();
        let next_offset = om.utc_offset(time.saturating_add(REPEATED_MS)).await?.local_minus_utc();
        Ok(time.saturating_add(i64::from(offset.min(next_offset)) * 1000))
    }

    async fn checkpoint(
        &self,
        root: &str,
        now: DateTime<FixedOffset>,
        report: &mut impl FnMut(Expunged, &str),
    ) -> Result<(), FsError> {
        let Self { fs, uri } = self;
        let current = format!("{root}/{CURRENT}");
        if !fs.exists(&current).await? {
            return Ok(());
        }
        let name = now.format(CHECKPOINT).to_string();
        let mut target = format!("{root}/{name}");
        for attempt in 1..=ATTEMPTS_MAX {
            if !fs.exists(&target).await? {
                break;
            }
            target = format!("{root}/{name}-{attempt}");
        }
        if !fs.rename(&current, &target).await? {
            return Err(FsError::Io(format!("Failed to checkpoint trash: {uri}{target}")));
        }
        report(Expunged::Created, &target);
        Ok(())
    }

    async fn delete_checkpoints(
        &self,
        root: &str,
        before_ms: i64,
        report: &mut impl FnMut(Expunged, &str),
    ) -> Result<(), FsError> {
        for entry in self.fs.list(root).await? {
            let name = entry.path.rsplit('/').next().unwrap_or_default();
            let outcome = match time_of(name) {
                None if name == CURRENT => continue,
                None => Expunged::Ignored,
                Some(time) if time >= before_ms => continue,
                Some(_) if self.fs.delete(&entry.path, true).await? => Expunged::Deleted,
                Some(_) => Expunged::NotDeleted,
            };
            report(outcome, &entry.path);
        }
        Ok(())
    }
}

/// The local time that a checkpoint is named after, in milliseconds since 1970 in the same time zone.
fn time_of(name: &str) -> Option<i64> {
    let digits = name.split('-').next().unwrap_or(name);
    let time = NaiveDateTime::parse_from_str(digits, CHECKPOINT)
        .or_else(|_| NaiveDateTime::parse_from_str(digits, OLD_CHECKPOINT))
        .ok()?;
    Some(time.and_utc().timestamp_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoints_report_their_time() {
        let minute = time_of("2611211030").unwrap();
        assert_eq!(time_of("261121103015"), Some(minute + 15_000));
        assert_eq!(time_of("261121103015-2"), Some(minute + 15_000));
        assert_eq!(time_of(CURRENT), None);
        assert_eq!(time_of("notatime"), None);
    }
}
