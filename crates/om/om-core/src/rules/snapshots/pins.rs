//! Pins: a snapshot is neither deleted nor renamed while it is being restored.
//!
//! A pin is part of the bucket's replicated state, so it survives a failover. Each request of the restore renews it, and it expires
//! if the client dies.

use om_proto::snapshot::PIN_TIMEOUT;
use om_proto::{SnapshotInfo, Status};

use super::{BucketState, epoch_of, state_of};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::records::Pin;

/// The maximum number of restores that run in one bucket at a time.
const PINS_MAX: usize = 256;

impl BucketState {
    /// Adds or renews the pin of a restore.
    pub(crate) fn pin(&mut self, epoch: u64, session: u64, now: u64) -> Result<(), Failure> {
        self.unpin(epoch, session, now);
        if self.pins.len() >= PINS_MAX {
            let message = format!(
                "Failed to restore a snapshot of {}/{}: {PINS_MAX} restores are running in the bucket. Retry later",
                self.volume, self.bucket
            );
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        let expires = now.saturating_add(PIN_TIMEOUT.as_secs() * 1000);
        self.pins.push(Pin { epoch, session, expires });
        Ok(())
    }

    /// Removes the pin of a restore, and those that have expired.
    pub(crate) fn unpin(&mut self, epoch: u64, session: u64, now: u64) {
        self.pins.retain(|pin| pin.expires > now && (pin.epoch, pin.session) != (epoch, session));
    }
}

fn active(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    info: &SnapshotInfo,
    now: u64,
) -> Result<Vec<Pin>, Failure> {
    let mut pins = state_of(ns, bucket)?.unwrap_or_default().pins;
    pins.retain(|pin| pin.epoch == epoch_of(info) && pin.expires > now);
    Ok(pins)
}

/// Whether a planned restore is running in a bucket.
pub(crate) fn has_sessions(ns: &Namespace<'_>, bucket: &Bucket, now: u64) -> Result<bool, Failure> {
    let pins = state_of(ns, bucket)?.unwrap_or_default().pins;
    Ok(pins.iter().any(|pin| pin.session != 0 && pin.expires > now))
}

/// Whether a schedule must keep a snapshot. A lookup that fails is left to the deletion to report.
pub(super) fn is_pinned(ns: &Namespace<'_>, bucket: (&str, &str), name: &str, now: u64) -> bool {
    ns.bucket(bucket.0, bucket.1)
        .and_then(|bucket| active(ns, &bucket, &super::find(ns, &bucket, name)?, now))
        .is_ok_and(|pins| !pins.is_empty())
}

/// Rejects the request to `verb` a snapshot that is being restored.
pub(crate) fn check_unpinned(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    info: &SnapshotInfo,
    (verb, now): (&str, u64),
) -> Result<(), Failure> {
    if !ns.has_level(FeatureLevel::INTEGRITY) {
        return Ok(());
    }
    let pins = active(ns, bucket, info, now)?.into_iter().filter(|pin| pin.session != 0);
    let Some(expires) = pins.map(|pin| pin.expires).max() else { return Ok(()) };
    let message = format!(
        "Failed to {verb} snapshot {}: it is being restored. Retry when the restore has ended, or in {} s if it was interrupted",
        info.name(),
        (expires - now).div_ceil(1000)
    );
    Err(Failure::new(Status::InvalidSnapshotError, message))
}
