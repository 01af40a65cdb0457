//! `ozone repair om skip-ratis-transaction`: replaces one entry of a Raft log segment by an `EchoRPC` (`OMRatisLogRepair`).
//!
//! All other bytes of the segment stay as they are, a torn tail included.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::{ArgGroup, Args};
use om_proto::{EchoRpcRequest, OmRequest, Type};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_daemon::durable;
use ozone_daemon::recovery::Repair;
use prost::Message;
use ratis_log::format::{self, Frame, MAGIC};
use ratis_proto::common::LogEntryProto;
use ratis_proto::common::log_entry_proto::LogEntryBody;

use crate::Mode;

/// Options of `skip-ratis-transaction`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("log").required(true))]
pub struct SkipArgs {
    /// The segment file that has the entry
    #[arg(short = 's', long, value_name = "segmentFile", group = "log")]
    segment_path: Option<PathBuf>,
    /// The directory with the segment files
    #[arg(short = 'd', long, value_name = "logDir", group = "log")]
    ratis_log_dir: Option<PathBuf>,
    /// The directory that gets the original segment file
    #[arg(short = 'b', long, value_name = "backupDir")]
    backup: PathBuf,
    /// The index of the entry
    #[arg(long)]
    index: u64,
    #[command(flatten)]
    mode: Mode,
}

pub(crate) fn run(session: &Session, args: &SkipArgs) -> Result<(), Failure> {
    args.mode.run(session, |repair| skip(args, repair))
}

fn skip(args: &SkipArgs, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let index = args.index;
    let segment = match (&args.segment_path, &args.ratis_log_dir) {
        (Some(path), _) => path.clone(),
        (None, directory) => {
            let path = find_segment(
                directory.as_deref().context("a segment file or a log directory is required")?,
                index,
            )?;
            repair.note(&format!(
                "Segment file \"{}\" contains the index ({index}).",
                path.display()
            ));
            path
        }
    };
    let segment = fs::canonicalize(&segment)
        .with_context(|| format!("failed to open the segment file {}", segment.display()))?;
    ensure!(indexes(&segment).is_some(), "Invalid Segment File");
    let directory = segment.parent().context("Invalid Segment File")?;
    ensure!(
        fs::canonicalize(&args.backup).ok().as_deref() != Some(directory),
        "Backup directory cannot be same as segment file's parent directory."
    );
    let _lock = args.mode.lock(&directory.with_file_name("in_use.lock"), "OM")?;

    let original = fs::read(&segment)?;
    repair.note(&format!(
        "Processing Raft Log file: {} size:{}",
        segment.display(),
        original.len()
    ));
    let (place, mut entry) = find_entry(&original, index)?;
    let replaced = replace_request(&mut entry)?;
    let mut repaired = original[..place.start].to_vec();
    format::encode(&entry, &mut repaired);
    repaired.extend_from_slice(&original[place.end..]);

    back_up(&segment, &original, &args.backup, repair)?;
    repair.step(
        &format!("Replacing {{{replaced}}} with EchoRPC command at index {index}"),
        || {
            let permissions = segment.metadata()?.permissions();
            durable::replace(&segment, &repaired)?;
            Ok(fs::set_permissions(&segment, permissions)?)
        },
    )?;
    repair.note(&format!(
        "Skip entry {index} on every OM that has it before you start any. If one has applied it, its tables differ from \
         those of the others: run `ozone repair restore --om` on the OMs that fail instead (docs/recover/repair.md)."
    ));
    Ok(())
}

/// The indexes that a segment can hold, by its name.
fn indexes(segment: &Path) -> Option<Range<u64>> {
    let (first, last) = ratis_log::parse_segment_name(segment.file_name()?.to_str()?)?;
    Some(first..last.unwrap_or(u64::MAX).saturating_add(1))
}

fn find_segment(directory: &Path, index: u64) -> anyhow::Result<PathBuf> {
    let shown = directory.display();
    for file in
        fs::read_dir(directory).with_context(|| format!("Invalid log directory: {shown}"))?
    {
        let path = file?.path();
        if indexes(&path).is_some_and(|indexes| indexes.contains(&index)) {
            return Ok(path);
        }
    }
    bail!(
        "Invalid index ({index}) for log directory: \"{shown}\". None of the segment files have the index."
    )
}

/// The entry with this index, and the bytes of its frame.
fn find_entry(segment: &[u8], index: u64) -> anyhow::Result<(Range<usize>, LogEntryProto)> {
    ensure!(segment.starts_with(MAGIC), "Invalid Segment File");
    let mut offset = MAGIC.len();
    loop {
        let (body, length) = match format::decode(&segment[offset..]) {
            Frame::Entry { body, length } => (body, length),
            Frame::End => bail!("the segment has no entry {index}. Nothing was changed"),
            Frame::Short { .. } | Frame::Bad(_) => bail!(
                "the segment is corrupt at byte {offset}; use `ozone repair restore --om`. Nothing was changed"
            ),
        };
        if format::peek(body)?.1 == index {
            return Ok((offset..offset + length, LogEntryProto::decode(body)?));
        }
        offset += length;
    }
}

/// Returns a description of the old request. Its body is left out: it may hold secrets.
fn replace_request(entry: &mut LogEntryProto) -> anyhow::Result<String> {
    let Some(LogEntryBody::StateMachineLogEntry(body)) = &mut entry.log_entry_body else {
        bail!(
            "entry {} is a Raft configuration or metadata entry, not a transaction. Nothing was changed",
            entry.index
        )
    };
    ensure!(
        body.state_machine_entry.is_none(),
        "this is the log of a datanode. Nothing was changed"
    );
    let described = match OmRequest::decode(body.log_data.clone()) {
        Ok(old) => {
            let kind = Type::try_from(old.cmd_type).map(|kind| kind.as_str_name().to_owned());
            let kind = kind.unwrap_or_else(|_| old.cmd_type.to_string());
            format!("cmdType: {kind}  clientId: {:?}", old.client_id)
        }
        Err(error) => error.to_string(),
    };
    let echo = EchoRpcRequest { read_only: Some(false), ..EchoRpcRequest::default() };
    let request = OmRequest {
        cmd_type: Type::EchoRpc.into(),
        client_id: "skip-ratis-transaction-repair-tool".to_owned(),
        echo_rpc_request: Some(Box::new(echo)),
        ..OmRequest::default()
    };
    body.log_data = request.encode_to_vec().into();
    // Otherwise the retry cache would acknowledge the client's write with the response of the echo.
    body.client_id = vec![0; body.client_id.len()].into();
    Ok(described)
}

fn back_up(
    segment: &Path,
    bytes: &[u8],
    directory: &Path,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let backup = directory.join(segment.file_name().unwrap_or_default());
    // An identical backup is that of an interrupted run.
    let exists = backup.try_exists()?;
    ensure!(
        !exists || fs::read(&backup)? == bytes,
        "Error: Backup file for segment file \"{}\" already exists. Use another backup directory.",
        segment.display()
    );
    let what = format!(
        "Taking back up of Raft Log file: {} to location: {}",
        segment.display(),
        backup.display()
    );
    repair.step(&what, || {
        durable::create_directory(directory)?;
        Ok(if exists {
            fs::File::open(directory)?.sync_all()
        } else {
            durable::create_private(&backup, bytes)
        }?)
    })
}

#[cfg(test)]
mod tests {
    use ratis_proto::common::StateMachineLogEntryProto;

    use super::super::output_of;
    use super::*;

    /// Entry 10 is a configuration, 11 and 12 are transactions, and a torn one follows.
    fn segment() -> Vec<u8> {
        let request = OmRequest { cmd_type: Type::CreateSnapshot.into(), ..OmRequest::default() };
        let transaction = LogEntryBody::StateMachineLogEntry(StateMachineLogEntryProto {
            log_data: request.encode_to_vec().into(),
            client_id: vec![7; 16].into(),
            ..Default::default()
        });
        let configuration = LogEntryBody::ConfigurationEntry(Default::default());
        let mut bytes = MAGIC.to_vec();
        for (body, index) in [configuration, transaction.clone(), transaction].into_iter().zip(10..)
        {
            format::encode(
                &LogEntryProto { term: 1, index, log_entry_body: Some(body) },
                &mut bytes,
            );
        }
        [&bytes[..], b"\x40torn"].concat()
    }

    fn run(home: &Path, index: u64, dry_run: bool) -> anyhow::Result<String> {
        let (ratis_log_dir, backup) = (Some(home.join("current")), home.join("backup"));
        let mode = Mode { dry_run, force: false };
        let args = SkipArgs { segment_path: None, ratis_log_dir, backup, index, mode };
        output_of(mode, |repair| skip(&args, repair))
    }

    fn log() -> (tempfile::TempDir, PathBuf) {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("current/log_inprogress_10");
        durable::replace(&path, &segment()).unwrap();
        (home, path)
    }

    #[test]
    fn only_the_entry_is_replaced_also_when_an_interrupted_run_is_repeated() {
        let (home, path) = log();
        let (original, backup) = (segment(), home.path().join("backup/log_inprogress_10"));
        durable::replace(&backup, &original).unwrap();
        let output = run(home.path(), 11, false).unwrap();
        assert!(output.contains("Replacing {cmdType: CreateSnapshot"), "{output}");

        let repaired = fs::read(&path).unwrap();
        let (old, (new, entry)) =
            (find_entry(&original, 11).unwrap().0, find_entry(&repaired, 11).unwrap());
        assert_eq!(repaired[..new.start], original[..old.start]);
        assert_eq!(repaired[new.end..], original[old.end..]);
        let Some(LogEntryBody::StateMachineLogEntry(body)) = entry.log_entry_body else { panic!() };
        assert_eq!(body.client_id[..], [0; 16]);
        assert_eq!(OmRequest::decode(body.log_data).unwrap().cmd_type, i32::from(Type::EchoRpc));

        let error = run(home.path(), 12, false).unwrap_err().to_string();
        assert!(error.contains("already exists"), "{error}");
        assert_eq!(fs::read(backup).unwrap(), original);
    }

    #[test]
    fn a_dry_run_and_an_index_without_a_transaction_change_nothing() {
        let (home, path) = log();
        run(home.path(), 11, true).unwrap();
        for (index, reason) in
            [(9, "Invalid index"), (10, "not a transaction"), (13, "corrupt at byte")]
        {
            let error = run(home.path(), index, false).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
        assert_eq!(fs::read(path).unwrap(), segment());
        assert!(!home.path().join("backup").exists());
    }
}
