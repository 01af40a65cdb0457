//! Finalizes an upgrade by raising the directory's layout version (`BasicUpgradeFinalizer`,
//! `OMUpgradeFinalizer`).
//!
//! `om/current/VERSION` and `metaTable` record the layout version. Until it is the newest,
//! `features.rs` rejects requests whose rows an older Java OM could not read.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use hdds_proto::hdds::UpgradeFinalizationStatus;
use hdds_proto::hdds::upgrade_finalization_status::Status as Stage;
use om_core::OmError;
use om_proto::{FinalizeUpgradeProgressRequest, Status};
use parking_lot::Mutex;

use super::level_hold::LevelHold;
use crate::init::{self, LAYOUT_VERSION};

/// Features by the layout version that brought them (`OMLayoutFeature`).
pub(super) const FEATURES: [&str; LAYOUT_VERSION as usize + 1] = [
    "INITIAL_VERSION",
    "ERASURE_CODED_STORAGE_SUPPORT",
    "BUCKET_LAYOUT_SUPPORT",
    "MULTITENANCY_SCHEMA",
    "HSYNC",
    "FILESYSTEM_SNAPSHOT",
    "QUOTA",
    "HBASE_SUPPORT",
    "DELEGATION_TOKEN_SYMMETRIC_SIGN",
    "SNAPSHOT_DEFRAG",
];

/// The finalization state of this OM.
#[derive(Debug)]
pub(crate) struct Finalization {
    /// Holds `om/current/VERSION`.
    directory: PathBuf,
    /// The directory's layout version.
    layout_version: AtomicU32,
    progress: Mutex<Progress>,
    /// The feature level, which finalization raises too.
    pub hold: LevelHold,
}

#[derive(Debug)]
struct Progress {
    stage: Stage,
    /// The layout version of the OM's directory.
    layout_version: u32,
    /// The client that finalizes.
    client: Option<String>,
    /// Progress messages not yet returned to the finalizing client.
    messages: Vec<String>,
}

impl Finalization {
    /// Creates the finalization state of a directory that has `layout_version`.
    pub fn new(directory: &Path, layout_version: u32) -> Self {
        let needed = layout_version < LAYOUT_VERSION;
        let stage = if needed { Stage::FinalizationRequired } else { Stage::AlreadyFinalized };
        if needed {
            tracing::warn!(
                layout_version,
                newest = LAYOUT_VERSION,
                "the upgrade is not finalized; run `ozone admin om finalizeupgrade` to finalize it"
            );
        }
        let progress = Progress { stage, layout_version, client: None, messages: Vec::new() };
        Self {
            directory: directory.to_owned(),
            layout_version: AtomicU32::new(layout_version),
            progress: Mutex::new(progress),
            hold: LevelHold::restore(directory),
        }
    }

    /// The layout version of the directory while it is not the newest.
    pub fn old_layout(&self) -> Option<u32> {
        let version = self.layout_version.load(Ordering::Acquire);
        (version < LAYOUT_VERSION).then_some(version)
    }

    /// Whether the layout version or the feature level waits for `FinalizeUpgrade`.
    pub fn is_required(&self) -> bool {
        self.old_layout().is_some() || self.hold.awaits_finalization()
    }

    /// `FinalizeUpgrade` was applied: gives the directory its new version and says what a client is
    /// answered.
    ///
    /// # Errors
    /// The directory cannot be written; it keeps its version.
    pub fn carry_out(&self, client: &str) -> anyhow::Result<Stage> {
        let mut progress = self.progress.lock();
        let raises_level = self.hold.release()?;
        if progress.stage != Stage::FinalizationRequired && !raises_level {
            return Ok(Stage::AlreadyFinalized);
        }
        init::set_layout_version(&self.directory, LAYOUT_VERSION)?;
        progress.client = Some(client.to_owned());
        let from = progress.layout_version;
        let features = FEATURES.get(from as usize + 1..).unwrap_or_default();
        progress.messages.push("Finalization started.".to_owned());
        progress.messages.extend(
            features
                .iter()
                .map(|feature| format!("No onFinalize work defined for feature: {feature}.")),
        );
        progress.messages.push("Finalization is done.".to_owned());
        progress.stage = Stage::FinalizationDone;
        progress.layout_version = LAYOUT_VERSION;
        self.layout_version.store(LAYOUT_VERSION, Ordering::Release);
        tracing::info!(from, to = LAYOUT_VERSION, "the upgrade is finalized");
        Ok(Stage::StartingFinalization)
    }

    /// Returns the status, and the pending messages if the caller is the finalizing client. Other
    /// clients may only read the status. `is_rising` is whether the feature level still waits for a member.
    ///
    /// # Errors
    /// Another client is finalizing.
    pub fn report(
        &self,
        request: &FinalizeUpgradeProgressRequest,
        is_rising: bool,
    ) -> Result<UpgradeFinalizationStatus, OmError> {
        let mut progress = self.progress.lock();
        // The finalizing client is not told, since Java's would wait for as long as the member is down.
        let stage = match progress.stage {
            _ if request.readonly() && self.hold.awaits_finalization() => {
                Stage::FinalizationRequired
            }
            Stage::FinalizationDone | Stage::AlreadyFinalized
                if request.readonly() && is_rising =>
            {
                Stage::FinalizationInProgress
            }
            stage => stage,
        };
        let messages = if request.readonly() {
            Vec::new()
        } else {
            if request.takeover() {
                progress.client = Some(request.upgrade_client_id.clone());
            }
            if progress.client.as_deref() != Some(&request.upgrade_client_id) {
                let message = "Unknown client tries to get finalization status.\n The requester is \
                               not the initiating client of the finalization, if you want to take \
                               over, and get unsent status messages, check -takeover option.";
                return Err(OmError::new(Status::InternalError, message));
            }
            std::mem::take(&mut progress.messages)
        };
        Ok(UpgradeFinalizationStatus { status: stage.into(), messages })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(client: &str, takeover: bool, readonly: bool) -> FinalizeUpgradeProgressRequest {
        FinalizeUpgradeProgressRequest {
            upgrade_client_id: client.to_owned(),
            takeover: Some(takeover),
            readonly: Some(readonly),
        }
    }

    /// A directory of this layout version.
    fn directory(layout_version: u32) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("om/current/VERSION");
        let pairs = [("layoutVersion".to_owned(), layout_version.to_string())];
        ozone_daemon::properties::write(&path, &pairs.into()).unwrap();
        directory
    }

    #[test]
    fn only_the_client_that_finalizes_gets_the_progress() {
        let directory = directory(LAYOUT_VERSION);
        let finalization = Finalization::new(directory.path(), LAYOUT_VERSION);
        assert_eq!(finalization.carry_out("first").unwrap(), Stage::AlreadyFinalized);
        let seen = finalization.report(&look("anybody", false, true), false).unwrap();
        assert_eq!((seen.status(), seen.messages.len()), (Stage::AlreadyFinalized, 0));
        finalization.report(&look("first", false, false), false).unwrap_err();
        finalization.report(&look("first", true, false), false).unwrap();
        finalization.report(&look("second", false, false), false).unwrap_err();
    }

    #[test]
    fn a_directory_of_an_older_layout_is_taken_to_the_newest() {
        let directory = directory(7);
        let finalization = Finalization::new(directory.path(), 7);
        let seen = finalization.report(&look("anybody", false, true), false).unwrap();
        assert_eq!(seen.status(), Stage::FinalizationRequired);
        assert_eq!(finalization.carry_out("first").unwrap(), Stage::StartingFinalization);
        assert_eq!(finalization.carry_out("first").unwrap(), Stage::AlreadyFinalized);
        let seen = finalization.report(&look("first", false, false), false).unwrap();
        assert_eq!(seen.status(), Stage::FinalizationDone);
        let reported: Vec<&str> = seen.messages.iter().map(String::as_str).collect();
        assert_eq!(
            reported,
            [
                "Finalization started.",
                "No onFinalize work defined for feature: DELEGATION_TOKEN_SYMMETRIC_SIGN.",
                "No onFinalize work defined for feature: SNAPSHOT_DEFRAG.",
                "Finalization is done."
            ]
        );
        assert!(
            finalization.report(&look("first", false, false), false).unwrap().messages.is_empty()
        );
        let text = std::fs::read_to_string(directory.path().join("om/current/VERSION")).unwrap();
        assert!(text.contains("layoutVersion=9"), "{text}");
    }
}
