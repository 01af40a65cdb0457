//! Keeps the way back from a rolling upgrade open. An OM that has run beside an older member stays at that member's feature
//! level until the upgrade is finalized, so the log has no entry that the older release would apply differently.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use om_core::FeatureLevel;
use ozone_daemon::durable;
use parking_lot::Mutex;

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
