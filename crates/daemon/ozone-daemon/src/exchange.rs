//! Replaces a directory so that a crash at any point leaves the old or the new one intact.
//!
//! ```text
//!  own ─► own.replaced,   new ─► own,   opened: own.replaced ─► own.obsolete
//!                                       else:   own ─► own.obsolete,   own.replaced ─► own
//! ```
//! Every rename is durable before the next. Only `own.obsolete` is ever removed, so neither of the
//! other two names holds a partly removed directory after a power cut.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::discard::{Reason, discard};
use crate::durable::rename;

/// How long a database replacement waits for readers to finish.
const READERS_TIMEOUT: Duration = Duration::from_secs(60);

/// The outcome of [`exchange`], with the opened database.
#[derive(Debug)]
pub enum Exchanged<T> {
    /// The new directory is in place.
    New(T),
    /// The new directory failed with this error, and the old one was restored.
    Old(T, anyhow::Error),
}

/// Replaces the directory `own`, which must be closed, with `new` and opens it.
///
/// # Errors
/// Neither directory can be put in place or opened.
pub fn exchange<T>(
    own: &Path,
    new: &Path,
    open: impl Fn() -> anyhow::Result<T>,
) -> anyhow::Result<Exchanged<T>> {
    // An earlier exchange may have failed to remove what it replaced.
    recover(own, &open)?;
    rename(own, &replaced(own))?;
    match rename(new, own).map_err(anyhow::Error::from).and_then(|()| open()) {
        Ok(opened) => {
            if let Err(error) = discard_replaced(own) {
                tracing::warn!(path = %own.display(), %error, "failed to remove the replaced directory; the next start retries");
            }
            Ok(Exchanged::New(opened))
        }
        Err(error) => {
            if own.try_exists()? {
                rename(own, &obsolete(own))?;
            }
            rename(&replaced(own), own)?;
            let opened = open()?;
            if let Err(error) = discard(&obsolete(own), Reason::Draft, own) {
                tracing::warn!(path = %own.display(), %error, "failed to remove the rejected directory; the next start retries");
            }
            Ok(Exchanged::Old(opened, error))
        }
    }
}

/// Waits until `held` is the only reference left. The caller must prevent new references. `name` is
/// used in the error.
///
/// # Errors
/// A reader still holds a reference after the timeout.
pub fn await_readers<T: ?Sized>(held: &Arc<T>, name: &str) -> anyhow::Result<()> {
    let end = Instant::now() + READERS_TIMEOUT;
    while Arc::strong_count(held) > 1 {
        anyhow::ensure!(
            Instant::now() < end,
            "timed out after {READERS_TIMEOUT:?} waiting for readers of {name} to finish"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// Completes an exchange that a crash interrupted. To be called before `own` is opened. `check` opens `own` without
/// changing it; it is called only if the replaced directory is still there.
///
/// # Errors
/// The disk fails. Or the new directory fails the check: both are kept.
pub fn recover<T>(own: &Path, check: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<()> {
    let replaced = replaced(own);
    if replaced.try_exists()? && !own.try_exists()? {
        tracing::warn!(path = %own.display(), "a replacement was interrupted; continuing with the previous state");
        rename(&replaced, own)?;
    }
    discard(&obsolete(own), Reason::Superseded, own)?;
    if replaced.try_exists()? {
        check().with_context(|| {
            let (own, replaced) = (own.display(), replaced.display());
            format!("failed to open {own} after an interrupted replacement; move it away to continue with {replaced}")
        })?;
        // The process may have ended before it synced the rename.
        own.parent().map_or(Ok(()), sync_directory)?;
        discard_replaced(own)?;
    }
    Ok(())
}

fn discard_replaced(own: &Path) -> io::Result<()> {
    rename(&replaced(own), &obsolete(own))?;
    discard(&obsolete(own), Reason::Superseded, own)
}

/// Syncs a directory, so that its new entries survive a power cut.
///
/// # Errors
/// The directory cannot be opened or synced.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn replaced(own: &Path) -> PathBuf {
    own.with_added_extension("replaced")
}

fn obsolete(own: &Path) -> PathBuf {
    own.with_added_extension("obsolete")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn made(home: &Path, name: &str) -> PathBuf {
        let path = home.join(name);
        fs::create_dir(&path).unwrap();
        fs::write(path.join("text"), name).unwrap();
        path
    }

    fn read(own: &Path) -> anyhow::Result<String> {
        let text = fs::read_to_string(own.join("text"))?;
        anyhow::ensure!(text != "broken", "it is broken");
        Ok(text)
    }

    #[test]
    fn the_new_one_is_in_place_or_the_old_one_again() {
        let home = tempfile::tempdir().unwrap();
        let own = made(home.path(), "own");
        let broken = made(home.path(), "broken");
        let kept = exchange(&own, &broken, || read(&own)).unwrap();
        assert!(matches!(kept, Exchanged::Old(text, _) if text == "own"));
        let new = made(home.path(), "new");
        let done = exchange(&own, &new, || read(&own)).unwrap();
        assert!(matches!(done, Exchanged::New(text) if text == "new"));
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_crash_in_the_middle_leaves_one_that_is_whole() {
        let home = tempfile::tempdir().unwrap();
        let own = made(home.path(), "own");
        recover(&own, || read(&own)).unwrap();
        fs::rename(&own, replaced(&own)).unwrap();
        recover(&own, || read(&own)).unwrap();
        assert_eq!(read(&own).unwrap(), "own");
        made(home.path(), "own.replaced");
        recover(&own, || read(&own)).unwrap();
        assert!(!replaced(&own).exists());
    }

    #[test]
    fn the_old_directory_is_kept_when_a_crash_left_a_new_one_that_cannot_be_opened() {
        let home = tempfile::tempdir().unwrap();
        let own = made(home.path(), "own");
        fs::rename(&own, replaced(&own)).unwrap();
        fs::rename(made(home.path(), "broken"), &own).unwrap();
        let error = recover(&own, || read(&own)).unwrap_err().to_string();
        assert!(error.contains("own.replaced"), "{error}");
        assert_eq!(read(&replaced(&own)).unwrap(), "own");
    }

    #[test]
    fn a_crash_during_a_rollback_leaves_the_old_directory() {
        let home = tempfile::tempdir().unwrap();
        let own = made(home.path(), "own");
        fs::rename(&own, replaced(&own)).unwrap();
        made(home.path(), "own.obsolete");
        recover(&own, || read(&own)).unwrap();
        assert_eq!(read(&own).unwrap(), "own");
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }
}
