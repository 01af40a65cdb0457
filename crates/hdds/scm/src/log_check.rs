//! Checks at startup that this version can apply the rest of the Raft log.
//!
//! A killed SCM leaves log entries that its tables lack. An unsupported entry cannot be skipped,
//! since later ones depend on it. It must be found before ports open and rows are written, so that
//! another version can still use the directory.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use multiraft::GroupId;
use prost::Message;
use ratis_log::format::{self, Frame, Kind};
use ratis_proto::common::LogEntryProto;
use ratis_proto::common::log_entry_proto::LogEntryBody;
use scm_core::ReplicatedCall;

/// A log entry that this version cannot apply, and the reason.
struct Obstacle {
    index: u64,
    text: String,
}

/// Scans the log of `group` in `ratis`, after the last flushed index `durable`, for a call that
/// cannot be decoded or that `obstacle` rejects. Changes nothing.
///
/// # Errors
/// There is such a call, or a file cannot be read. The message includes the remedy.
pub fn check(
    ratis: &Path,
    group: GroupId,
    durable: Option<u64>,
    obstacle: &dyn Fn(&ReplicatedCall) -> Option<String>,
) -> anyhow::Result<()> {
    let directory = ratis.join(group.to_string()).join("current");
    let from = durable.map_or(0, |durable| durable + 1);
    let found = first_obstacle(&directory, from, obstacle)?;
    let Some(Obstacle { index, text }) = found else { return Ok(()) };
    bail!(
        "this version cannot apply entry {index} of the Raft log in {}: {text}. Nothing was changed. Start the SCM version that wrote it and stop it cleanly, which flushes the entry to scm.db; then start this version again",
        directory.display()
    )
}

fn first_obstacle(
    directory: &Path,
    from: u64,
    obstacle: &dyn Fn(&ReplicatedCall) -> Option<String>,
) -> anyhow::Result<Option<Obstacle>> {
    for path in segments(directory, from)? {
        let bytes =
            fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
        let mut rest = bytes.strip_prefix(format::MAGIC).unwrap_or_default();
        // Opening the log later truncates a torn tail and rejects corruption before it.
        while let Frame::Entry { body, length } = format::decode(rest) {
            rest = rest.get(length..).unwrap_or_default();
            let (_, index, kind) =
                format::peek(body).with_context(|| format!("{} is corrupt", path.display()))?;
            if kind != Kind::StateMachine || index < from {
                continue;
            }
            if let Some(text) = check_entry(body, obstacle) {
                return Ok(Some(Obstacle { index, text }));
            }
        }
    }
    Ok(None)
}

fn check_entry(
    body: &[u8],
    obstacle: &dyn Fn(&ReplicatedCall) -> Option<String>,
) -> Option<String> {
    let entry = match LogEntryProto::decode(body) {
        Ok(entry) => entry,
        Err(error) => return Some(error.to_string()),
    };
    let Some(LogEntryBody::StateMachineLogEntry(entry)) = entry.log_entry_body else { return None };
    match ReplicatedCall::decode(&entry.log_data) {
        Ok(call) => obstacle(&call),
        Err(error) => Some(error.to_string()),
    }
}

/// Returns the segment files that hold entries at or after index `from`, in log order.
fn segments(directory: &Path, from: u64) -> anyhow::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error).context(format!("failed to read {}", directory.display())),
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(range) = name.strip_prefix("log_") else { continue };
        let (first, last) = match range.strip_prefix("inprogress_") {
            Some(first) => (first.parse::<u64>(), u64::MAX),
            None => match range.split_once('-') {
                Some((first, last)) => (first.parse(), last.parse().unwrap_or(u64::MAX)),
                None => continue,
            },
        };
        if let (Ok(first), true) = (first, last >= from) {
            found.push((first, entry.path()));
        }
    }
    found.sort_unstable();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hdds_proto::scm_log::{Method, RequestType, ScmRatisRequestProto};
    use ratis_proto::common::StateMachineLogEntryProto;

    use super::*;

    const GROUP: GroupId = GroupId::from_u128(7);

    fn call(kind: RequestType, name: &str) -> Bytes {
        let method = Method { name: Some(name.to_owned()), args: Vec::new() };
        ScmRatisRequestProto { r#type: Some(kind.into()), method: Some(method) }
            .encode_to_vec()
            .into()
    }

    fn write_log(ratis: &Path, calls: &[Bytes]) {
        let directory = ratis.join(GROUP.to_string()).join("current");
        fs::create_dir_all(&directory).unwrap();
        let mut segment = format::MAGIC.to_vec();
        for (index, call) in calls.iter().enumerate() {
            let body = StateMachineLogEntryProto { log_data: call.clone(), ..Default::default() };
            let entry = LogEntryProto {
                term: 1,
                index: index as u64,
                log_entry_body: Some(LogEntryBody::StateMachineLogEntry(body)),
            };
            format::encode(&entry, &mut segment);
        }
        segment.extend([0; 100]);
        fs::write(directory.join("log_inprogress_0"), segment).unwrap();
    }

    #[test]
    fn an_entry_that_cannot_be_carried_out_is_named() {
        let ratis = tempfile::tempdir().unwrap();
        let known = call(RequestType::Finalize, "addFinalizingMark");
        let rotation = call(RequestType::CertRotate, "rotationPrepare");
        write_log(ratis.path(), &[known.clone(), rotation, known]);
        let error = check(ratis.path(), GROUP, Some(0), &|_| None).unwrap_err().to_string();
        assert!(error.contains("entry 1 of the Raft log"), "{error}");
        assert!(error.contains("rotationPrepare requires root CA rotation"), "{error}");
        assert!(error.contains("stop it cleanly"), "{error}");
        // The tables have it: it does not matter any more.
        check(ratis.path(), GROUP, Some(1), &|_| None).unwrap();
        let object = |call: &ReplicatedCall| Some(format!("no {}", call.name()));
        let error = check(ratis.path(), GROUP, Some(1), &object).unwrap_err().to_string();
        assert!(error.contains("entry 2") && error.contains("no addFinalizingMark"), "{error}");
    }

    #[test]
    fn a_new_scm_has_no_log_to_look_at() {
        let directory = tempfile::tempdir().unwrap();
        check(directory.path(), GROUP, None, &|_| None).unwrap();
    }
}
