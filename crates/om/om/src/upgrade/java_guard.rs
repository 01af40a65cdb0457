//! Keeps Java Ozone from starting on a directory whose data it would destroy or expose.
//!
//! A guarded `VERSION` file has text after its creation time, which only Java Ozone parses, and shows in its error. A higher layout version
//! would also stop the release that an upgrade may be rolled back to. A running OM is guarded, since a crash leaves log entries and parts
//! that only Ozonide reads. A clean stop lifts the guard unless such data remain.

use std::ops::ControlFlow;
use std::path::Path;

use om_core::{Agreed, Failure, FeatureLevel, Namespace, TableCache, command, encryption, tables};
use om_proto::object_lock::{LegalHold, Lock};
use om_proto::{BucketInfo, KeyInfo, s3};
use ozone_daemon::properties;
use prost::Message;

use crate::init::version_path;
use crate::settings::Settings;

const CREATION_TIME: &str = "cTime";
const GUARD: &str = "_JAVA_OZONE_WOULD_LOSE_DATA_SEE_docs/deploy/migrate.md";

/// Returns whether the directory was guarded. With `None`, it changes nothing.
fn set(directory: &Path, is_guarded: Option<bool>) -> anyhow::Result<bool> {
    let path = version_path(directory);
    let Some(mut pairs) = properties::read(&path)? else { return Ok(false) };
    let time = pairs.entry(CREATION_TIME.to_owned()).or_default();
    let was_guarded = time.ends_with(GUARD);
    if is_guarded == Some(!was_guarded) {
        *time = time.strip_suffix(GUARD).map_or_else(|| format!("{time}{GUARD}"), str::to_owned);
        properties::write(&path, &pairs)?;
    }
    Ok(was_guarded)
}

/// Follows the feature level of a running OM. At Java Ozone's own level, only a clean stop lifts the guard.
pub(crate) fn follow(directory: &Path, level: FeatureLevel) -> anyhow::Result<()> {
    set(directory, (level > FeatureLevel::BASE).then_some(true)).map(drop)
}

/// Guards a directory that a restore has written, if its tables need that.
pub(crate) fn after_restore(settings: &Settings, cache: &TableCache) -> anyhow::Result<()> {
    set(&settings.directory, Some(true))?;
    lift(settings, cache).map(drop)
}

/// Lifts the guard of a stopped OM, unless its tables have data that need it. Returns these.
pub(crate) fn lift(settings: &Settings, cache: &TableCache) -> anyhow::Result<Option<String>> {
    if !set(&settings.directory, None)? {
        return Ok(None);
    }
    let is_returning = cache.group_level().is_none_or(|row| row.level == FeatureLevel::BASE);
    let (agreed, now_ms) = (Agreed::default(), settings.clock.now().earliest_ms());
    let found = endangered(&Namespace::new(cache, &agreed), is_returning.then_some(now_ms));
    let found = found.map_err(|failure| anyhow::anyhow!("{failure}"))?;
    set(&settings.directory, Some(found.is_some()))?;
    Ok(found)
}

/// What Java Ozone would free or ignore. With the time, it reads all keys to find a lock that still holds, which is too slow for every stop.
fn endangered(ns: &Namespace<'_>, now_ms: Option<u64>) -> Result<Option<String>, Failure> {
    if ns.has_prefix(tables::VERSION.slot, b"")? {
        return Ok(Some("There are noncurrent S3 versions or delete markers".to_owned()));
    }
    if ns.has_prefix(tables::SNAPSHOT_BUCKET.slot, b"")? {
        return Ok(Some("There are snapshots that are not exported".to_owned()));
    }
    if let Some(data) = encryption::bucket_with_part_ivs(ns)? {
        return Ok(Some(data));
    }
    let has = |name: &'static str| {
        move |bucket: BucketInfo| {
            bucket.metadata.iter().any(|it| it.key == name && !it.value().is_empty())
        }
    };
    if any_row(ns, tables::BUCKET.slot, has(s3::ENCRYPTION))? {
        return Ok(Some("A bucket has default encryption".to_owned()));
    }
    let holds = |key: KeyInfo| {
        let lock = Lock::of(&key);
        lock.legal_hold() == Some(LegalHold::On)
            || now_ms.is_some_and(|now| lock.binding_retention(now, false).is_some())
    };
    if any_row(ns, tables::BUCKET.slot, has(s3::OBJECT_LOCK))?
        && (now_ms.is_none()
            || any_row(ns, tables::KEY.slot, holds)?
            || any_row(ns, tables::FILE.slot, holds)?)
    {
        return Ok(Some("A bucket has Object Lock".to_owned()));
    }
    command::identity::newer_restriction(ns)
}

fn any_row<M: Message + Default>(
    ns: &Namespace<'_>,
    slot: usize,
    is_wanted: impl Fn(M) -> bool,
) -> Result<bool, Failure> {
    let mut found = false;
    ns.scan_prefix(slot, b"", None, &mut |_, row| {
        found = M::decode(row).is_ok_and(&is_wanted);
        if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(found)
}
