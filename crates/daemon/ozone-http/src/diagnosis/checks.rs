//! Tests of disks and connections, which find a fault before a client's request does.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ozone_daemon::directories;

use super::{Finding, Kind};

/// The timeout of a connection check, long enough for one lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A disk is slow if no sync of a write test is faster. A busy one has fast syncs between its slow ones.
const SLOW_SYNC: Duration = Duration::from_millis(100);
/// A write test repeats a slow sync until this time has passed.
const SLOW_TEST_TIME: Duration = Duration::from_secs(1);

/// Something that a daemon depends on.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Check {
    /// A file can be written and synced in this directory, and in the databases (`*.db`) directly below it.
    Directory(PathBuf),
    /// This `host:port` accepts a connection.
    Connection(String),
}

impl Check {
    /// Runs the check and returns a finding if it fails. Does not return while a disk hangs.
    pub async fn run(&self) -> Option<Finding> {
        match self {
            Self::Directory(directory) => {
                let directory = directory.clone();
                tokio::task::spawn_blocking(move || check_directory(&directory)).await.ok()?
            }
            Self::Connection(address) => {
                let connect = ozone_transport::resolver::connect(address);
                match tokio::time::timeout(CONNECT_TIMEOUT, connect).await {
                    Ok(connected) => connected.err().map(|error| self.failed(error)),
                    Err(_) => Some(self.failed("timed out").lasting(CONNECT_TIMEOUT)),
                }
            }
        }
    }

    pub(super) fn failed(&self, error: impl ToString) -> Finding {
        let finding = match self {
            Self::Directory(path) => Finding::new(Kind::DiskError, path.to_string_lossy()),
            Self::Connection(address) => Finding::new(Kind::Unreachable, address),
        };
        Finding { error: error.to_string(), ..finding }
    }
}

fn check_directory(directory: &Path) -> Option<Finding> {
    if directories::lacks_inodes(directory) {
        return Some(Finding::new(Kind::NoInodes, directory.to_string_lossy()));
    }
    if directories::is_nearly_full(directory) {
        return Some(Finding::new(Kind::DiskFull, directory.to_string_lossy()));
    }
    let began = Instant::now();
    let mut slow = None;
    let mut test = |path: &Path| {
        let sync = write_test(path)?;
        if sync >= SLOW_SYNC && slow.is_none() {
            let finding = Finding::new(Kind::DiskSlow, path.to_string_lossy());
            slow = Some(finding.because(format!("{} ms", sync.as_millis())));
        }
        io::Result::Ok(())
    };
    if let Err(error) = test(directory) {
        return Some(Check::Directory(directory.to_owned()).failed(error));
    }
    // A database may be linked to another disk, and is missing for a moment while a checkpoint replaces it.
    let entries = std::fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path());
    let mut databases = entries.filter(|path| path.extension().is_some_and(|it| it == "db"));
    let failed = databases.find_map(|database| {
        let error = test(&database).err().filter(|_| database.is_dir())?;
        Some(Check::Directory(database).failed(error))
    });
    failed.or(slow.map(|finding| finding.lasting(began.elapsed())))
}

/// Returns the time of the fastest sync. The file has no name, so that neither a listing sees it nor a crash leaves it behind.
fn write_test(directory: &Path) -> io::Result<Duration> {
    // Without this, the error of a missing directory would name a temporary file.
    std::fs::metadata(directory)?;
    let mut file = tempfile::tempfile_in(directory)?;
    let (began, mut fastest) = (Instant::now(), Duration::MAX);
    while fastest == Duration::MAX || fastest >= SLOW_SYNC && began.elapsed() < SLOW_TEST_TIME {
        file.write_all(b"write test")?;
        let sync_began = Instant::now();
        file.sync_data()?;
        fastest = fastest.min(sync_began.elapsed());
    }
    Ok(fastest)
}
