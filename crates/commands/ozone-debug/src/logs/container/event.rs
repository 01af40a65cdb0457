//! The names and the entries of container logs (`ContainerLogger`).
//!
//! ```text
//! TIME | LEVEL | ID=7 | Index=0 | BCSID=42 | State=CLOSED [| Name=value …] [| MESSAGE] |
//! ```

use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use walkdir::WalkDir;

use crate::logs::records::starts_with_date;

/// The states of replicas and of containers.
pub(super) const STATES: [&str; 9] = [
    "OPEN",
    "CLOSING",
    "QUASI_CLOSED",
    "CLOSED",
    "UNHEALTHY",
    "INVALID",
    "DELETING",
    "DELETED",
    "RECOVERING",
];

/// A log entry about one replica.
pub(super) struct Event {
    pub datanode: String,
    pub container: i64,
    pub timestamp: String,
    pub state: String,
    pub bcsid: i64,
    pub message: String,
    pub level: String,
    /// The EC replica index; 0 for Ratis.
    pub index: i64,
}

impl Event {
    pub fn parse(datanode: &str, record: &str) -> Option<Self> {
        let mut fields = record.lines().next()?.split('|').map(str::trim);
        let mut field = |name: &str| fields.next()?.strip_prefix(name);
        let (timestamp, level) = (field("")?.to_owned(), field("")?.to_owned());
        let container = field("ID=")?.parse().ok()?;
        let index = field("Index=")?.parse().ok()?;
        let bcsid = field("BCSID=")?.parse().ok()?;
        let state = field("State=").filter(|state| STATES.contains(state))?.to_owned();
        let texts: Vec<_> =
            fields.filter(|field| !field.is_empty() && !is_property(field)).collect();
        let message = if texts.is_empty() { "No error".to_owned() } else { texts.join(" ") };
        let datanode = datanode.to_owned();
        Some(Self { datanode, container, timestamp, state, bcsid, message, level, index })
    }
}

fn is_property(field: &str) -> bool {
    field.split_once('=').is_some_and(|(name, _)| name.chars().all(char::is_alphanumeric))
}

pub(super) struct LogFile {
    pub path: PathBuf,
    pub datanode: String,
}

/// The container logs in a directory and its subdirectories.
pub(super) fn find_logs(directory: &Path) -> anyhow::Result<Vec<LogFile>> {
    let mut logs = Vec::new();
    for entry in WalkDir::new(directory).sort_by_file_name() {
        let entry = entry.map_err(|error| anyhow!("failed to list the logs: {error}"))?;
        let name = entry.file_name().to_string_lossy();
        if let Some(datanode) = datanode_of(&name).filter(|_| entry.path().is_file()) {
            logs.push(LogFile { path: entry.path().to_owned(), datanode: datanode.to_owned() });
        }
    }
    ensure!(
        !logs.is_empty(),
        "no container logs found in {}: expected files named dn-container-HOST.log or NAME.log.DATANODE",
        directory.display()
    );
    Ok(logs)
}

/// The datanode in `NAME.log.DATANODE`, `dn-container-HOST.log` or the rotated `dn-container-HOST-DATE-N.log.gz`.
fn datanode_of(name: &str) -> Option<&str> {
    let name = name.strip_suffix(".gz").unwrap_or(name);
    let Some(stem) = name.strip_suffix(".log") else {
        return Some(name.split_once(".log.")?.1).filter(|datanode| !datanode.is_empty());
    };
    let host = stem.strip_prefix("dn-container-")?;
    let date = host.rmatch_indices('-').nth(3).filter(|(at, _)| starts_with_date(&host[at + 1..]));
    Some(date.map_or(host, |(at, _)| &host[..at]))
}
