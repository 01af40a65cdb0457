//! Keeps the way back from a rolling upgrade open. An OM that has run beside an older member stays at that member's feature
//! level until the upgrade is finalized, so the log has no entry that the older release would apply differently.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use om_core::FeatureLevel;
use ozone_daemon::durable;
use parking_lot::Mutex;

/// Beside `om.db`, while the level is held.
const FILE: &str = "om.not-finalized";

#[derive(Debug)]
pub(crate) struct LevelHold {
    file: PathBuf,
    /// Serializes changes of the file.
    changing: Mutex<()>,
    is_held: AtomicBool,
    /// Every member runs this release, and one of them holds the level.
    awaits_finalization: AtomicBool,
}

impl LevelHold {
    /// As the last run left it.
    pub fn restore(directory: &Path) -> Self {
        let file = directory.join(FILE);
        let is_held = AtomicBool::new(file.try_exists().unwrap_or(true));
        Self { file, changing: Mutex::new(()), is_held, awaits_finalization: false.into() }
    }

    /// The highest level that this member accepts.
    pub fn level(&self) -> FeatureLevel {
        if self.is_held.load(Ordering::Acquire) {
            FeatureLevel::BASE
        } else {
            FeatureLevel::CURRENT
        }
    }

    /// # Errors
    /// The file cannot be written; the level is then held until a restart.
    pub fn hold(&self) -> io::Result<()> {
        let _changing = self.changing.lock();
        self.is_held.store(true, Ordering::Release);
        durable::replace(&self.file, b"ozone admin om finalizeupgrade removes this file\n")
    }

    /// Returns whether the group has waited for this.
    ///
    /// # Errors
    /// The file cannot be removed; the level stays held.
    pub fn release(&self) -> io::Result<bool> {
        let _changing = self.changing.lock();
        if self.is_held.load(Ordering::Acquire) {
            durable::remove(&self.file)?;
            self.is_held.store(false, Ordering::Release);
        }
        Ok(self.awaits_finalization.swap(false, Ordering::AcqRel))
    }

    pub fn awaits_finalization(&self) -> bool {
        self.awaits_finalization.load(Ordering::Acquire)
    }

    pub fn set_awaits_finalization(&self, awaits: bool) {
        if !self.awaits_finalization.swap(awaits, Ordering::AcqRel) && awaits {
            tracing::warn!(
                "all Ozone Managers are upgraded; `ozone admin om finalizeupgrade` raises the feature level"
            );
        }
    }
}
