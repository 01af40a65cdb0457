//! Keeps Java Ozone from starting on a directory whose data it would destroy or expose.
//!
//! Java Ozone rejects a layout version above its own, so a guarded `VERSION` file has the layout version plus [`OFFSET`]. A running OM
//! is guarded, since a crash leaves log entries and parts that only Ozonide reads. A clean stop lifts the guard unless such data remain.

use std::ops::ControlFlow;
use std::path::Path;

use om_core::{Agreed, Failure, FeatureLevel, Namespace, TableCache, command, tables};
use om_proto::object_lock::{LegalHold, Lock};
use om_proto::{BucketInfo, KeyInfo, s3};
use ozone_daemon::properties;
use prost::Message;

use crate::init::version_path;

const OFFSET: u32 = 1000;

/// The layout version that a number in a `VERSION` file stands for.
pub(crate) fn layout(stored: u32) -> u32 {
    stored.checked_sub(OFFSET).unwrap_or(stored)
}

/// The number that replaces `stored` for a new layout version.
pub(crate) fn with_layout(stored: u32, layout: u32) -> u32 {
    layout + if stored >= OFFSET { OFFSET } else { 0 }
}

fn set(directory: &Path, is_guarded: bool) -> anyhow::Result<()> {
    let path = version_path(directory);
    let Some(mut pairs) = properties::read(&path)? else { return Ok(()) };
    let stored = pairs.get("layoutVersion").and_then(|it| it.parse().ok()).unwrap_or(0);
    if (stored >= OFFSET) != is_guarded {
        let number = layout(stored) + if is_guarded { OFFSET } else { 0 };
        pairs.insert("layoutVersion".to_owned(), number.to_string());
        properties::write(&path, &pairs)?;
    }
    Ok(())
}

/// Follows the feature level of a running OM. The guard also stops the release that a lower level is held for.
pub(crate) fn follow(directory: &Path, level: FeatureLevel) -> anyhow::Result<()> {
    match level {
        FeatureLevel::BASE => Ok(()),
        _ => set(directory, level >= FeatureLevel::REVOCATIONS),
    }
}

/// Lifts the guard of a stopped OM, unless its tables have data that need it. Returns these.
pub(crate) fn lift(
    directory: &Path,
    cache: &TableCache,
    now_ms: u64,
) -> anyhow::Result<Option<String>> {
    let is_returning = cache.group_level().is_none_or(|row| row.level == FeatureLevel::BASE);
    let agreed = Agreed::default();
    let found = endangered(&Namespace::new(cache, &agreed), is_returning.then_some(now_ms));
    let found = found.map_err(|failure| anyhow::anyhow!("{failure}"))?;
    if found.is_none() {
        set(directory, false)?;
    }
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
    let locks = |bucket: BucketInfo| {
        bucket.metadata.iter().any(|it| it.key == s3::OBJECT_LOCK && !it.value().is_empty())
    };
    let holds = |key: KeyInfo| {
        let lock = Lock::of(&key);
        lock.legal_hold() == Some(LegalHold::On)
            || now_ms.is_some_and(|now| lock.binding_retention(now, false).is_some())
    };
    if any_row(ns, tables::BUCKET.slot, locks)?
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
