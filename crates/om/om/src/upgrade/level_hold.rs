//! The marker file with which a member keeps the feature level from rising, so that an upgrade can be rolled back.
//!
//! The hold of the group is in its row. The marker stands in for it while an older release leads, and reports the hold to that release
//! after a rollback. It never lowers the level of the row.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use om_core::{FeatureLevel, GroupLevel};
use ozone_daemon::{diverged, durable};
use parking_lot::Mutex;

use crate::ha::feature_level::migration;

/// The marker file beside `om.db` that exists while the level is held at [`FeatureLevel::BASE`].
const BASE_FILE: &str = "om.not-finalized";
const EXPLANATION: &[u8] = b"ozone admin om finalizeupgrade removes this file\n";

#[derive(Debug)]
pub(crate) struct LevelHold {
    directory: PathBuf,
    /// Serializes changes of the files.
    changing: Mutex<()>,
    level: AtomicU32,
    /// Every member runs this release, and one of them holds the level.
    awaits_finalization: AtomicBool,
}

/// The levels that can be held, lowest first, each with its file. After a rollback, the older release must not take a hold at
/// its own level for one at [`FeatureLevel::BASE`], so the level is in the name.
fn files(directory: &Path) -> impl Iterator<Item = (FeatureLevel, PathBuf)> {
    let levels = FeatureLevel::BASE.number()..FeatureLevel::CURRENT.number();
    levels.map(FeatureLevel::from_number).map(|level| match level {
        FeatureLevel::BASE => (level, directory.join(BASE_FILE)),
        _ => (level, directory.join(format!("{BASE_FILE}.{level}"))),
    })
}

impl LevelHold {
    /// Restores the held feature level from the marker files in `directory`.
    pub fn restore(directory: &Path) -> Self {
        let held = files(directory).find(|(_, file)| file.try_exists().unwrap_or(true));
        Self {
            directory: directory.to_owned(),
            changing: Mutex::new(()),
            level: held.map_or(FeatureLevel::CURRENT, |(level, _)| level).number().into(),
            awaits_finalization: false.into(),
        }
    }

    /// The lowest held level and the name of its marker file, among the files for which `exists` is true.
    pub fn find(exists: impl Fn(&str) -> bool) -> Option<(FeatureLevel, String)> {
        let mut names =
            files(Path::new("")).map(|(level, file)| (level, file.display().to_string()));
        names.find(|(_, name)| exists(name))
    }

    /// The highest level that this member accepts.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel::from_number(self.level.load(Ordering::Acquire))
    }

    /// Accepts no higher level than this until the upgrade is finalized.
    ///
    /// # Errors
    /// The file cannot be written; the level is then held until a restart.
    pub fn hold(&self, level: FeatureLevel) -> io::Result<()> {
        let _changing = self.changing.lock();
        self.level.fetch_min(level.number(), Ordering::AcqRel);
        let file = files(&self.directory).find(|(of_file, _)| *of_file == level);
        file.map_or(Ok(()), |(_, file)| durable::replace(&file, EXPLANATION))
    }

    /// Brings the files that older releases read in line with the row. A failure is only logged, since the row is what counts.
    pub fn follow(&self, row: GroupLevel) {
        let update = || {
            if self.level() < row.level && row.is_decided() {
                self.release()?;
            }
            if self.level() > row.level && row.decision.is_held {
                self.hold(row.level)?;
            }
            migration::remove_outdated(&self.directory, row.level)?;
            // Releases below this level do not read the row, and would serve the tables without their restrictions.
            let blocks = row.level >= FeatureLevel::ACCOUNT;
            diverged::block_earlier_releases(&self.directory, "om", blocks)?;
            super::java_guard::follow(&self.directory, row.level)
        };
        if let Err(error) = update() {
            tracing::warn!(%error, "failed to update the files of the feature level");
        }
    }

    /// Releases the hold on the feature level, and returns whether the group was awaiting
    /// finalization.
    ///
    /// # Errors
    /// The file cannot be removed; the level stays held.
    pub fn release(&self) -> io::Result<bool> {
        let _changing = self.changing.lock();
        for (_, file) in files(&self.directory) {
            if file.try_exists()? {
                durable::remove(&file)?;
            }
        }
        self.level.store(FeatureLevel::CURRENT.number(), Ordering::Release);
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
