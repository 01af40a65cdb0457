//! Read-only inspection of a Raft log that is not open, to see what a daemon would replay at
//! startup.

use std::fs;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use prost::Message;
use ratis_core::TermIndex;
use ratis_log::format::{self, Frame, Kind, MAGIC};
use ratis_proto::common::{
    LogEntryProto, StateMachineLogEntryProto, log_entry_proto::LogEntryBody,
};

use crate::types::GroupId;

/// Passes the transactions after index `after` in the log of `group` under `directory` to `visit`,
/// oldest first, until it breaks. Nothing on disk is changed. Corruption is not reported here, but
/// when the log is opened.
///
/// # Errors
/// The disk cannot be read. A log that does not exist has no entries.
pub fn look_behind(
    directory: &Path,
    group: GroupId,
    after: Option<u64>,
    visit: &mut dyn FnMut(TermIndex, StateMachineLogEntryProto) -> ControlFlow<()>,
) -> io::Result<()> {
    let is_new = |index: u64| after.is_none_or(|after| index > after);
    for (last, path) in segments(&directory.join(group.to_string()).join("current"))? {
        if last.is_some_and(|last| !is_new(last)) {
            continue;
        }
        let bytes = fs::read(&path)?;
        let Some(mut rest) = bytes.strip_prefix(MAGIC.as_slice()) else { return Ok(()) };
        while let Frame::Entry { body, length } = format::decode(rest) {
            rest = rest.get(length..).unwrap_or_default();
            let Ok((term, index, kind)) = format::peek(body) else { return Ok(()) };
            if kind != Kind::StateMachine || !is_new(index) {
                continue;
            }
            let Ok(entry) = LogEntryProto::decode(body) else { return Ok(()) };
            if let Some(LogEntryBody::StateMachineLogEntry(transaction)) = entry.log_entry_body
                && visit(TermIndex::new(term, index), transaction).is_break()
            {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Whether the log of `group` below `directory` has a segment.
///
/// # Errors
/// The disk cannot be read.
pub fn has_log(directory: &Path, group: GroupId) -> io::Result<bool> {
    Ok(!segments(&directory.join(group.to_string()).join("current"))?.is_empty())
}

/// The segments in order, each with its last index if it is closed.
fn segments(current: &Path) -> io::Result<Vec<(Option<u64>, PathBuf)>> {
    let entries = match fs::read_dir(current) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        let Some(range) = name.to_str().and_then(|name| name.strip_prefix("log_")) else {
            continue;
        };
        let parsed = match range.strip_prefix("inprogress_") {
            Some(first) => first.parse::<u64>().ok().map(|first| (first, None)),
            None => range
                .split_once('-')
                .and_then(|(first, last)| Some((first.parse().ok()?, Some(last.parse().ok()?)))),
        };
        found.extend(parsed.map(|(first, last)| (first, last, entry.path())));
    }
    found.sort();
    Ok(found.into_iter().map(|(_, last, path)| (last, path)).collect())
}
