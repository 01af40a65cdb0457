//! Installs a Raft snapshot: replaces `scm.db` with the leader's checkpoint while SCM runs.
//!
//! The in-memory state of datanodes is kept. Datanodes that had reported containers unknown to this
//! SCM are asked to register again, which brings a full report.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use hdds_client::addresses::HostPort;
use hdds_proto::scm_log::CopyDbCheckpointRequestProto;
use hdds_proto::scm_log::inter_scm_protocol_service_client::InterScmProtocolServiceClient;
use multiraft::{PeerId, TermIndex};
use ozone_daemon::archive::{COMPLETE, PIECES_MAX, Pieces, file_name, save};
use ozone_daemon::discard::{Reason, discard};
use ozone_daemon::exchange::sync_directory;
use ozone_daemon::tasks;
use ozone_transport::Dialer;
use scm_core::{Ledger, Millis, tables};
use tar::Archive;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::HaManager;
use crate::database;
use crate::machine::Machine;

/// The download directory for the leader's checkpoint, beside `scm.db`.
const FOLDER: &str = "scm.db.fetched";
/// The timeout for each step of a checkpoint download: connecting, and each message.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for the Raft configuration that names the leader. It comes with the leader's
/// first message.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest checkpoint message accepted, in bytes. Java Ozone sends parts of 1 MiB; Ozonide's
/// are a little longer.
const MESSAGE_BYTES_MAX: usize = 33 << 20;

/// Downloads and installs the checkpoint of `leader`, and returns its log position.
///
/// # Errors
/// The checkpoint cannot be downloaded or loaded. The local state is then unchanged.
pub async fn install(
    machine: Arc<Machine>,
    ha: HaManager,
    leader: PeerId,
) -> anyhow::Result<TermIndex> {
    let leader = &leader.to_string();
    ozone_daemon::install::attempt(leader, try_install(machine, ha, leader)).await
}

async fn try_install(
    machine: Arc<Machine>,
    ha: HaManager,
    leader: &str,
) -> anyhow::Result<(TermIndex, u64)> {
    let source = source(&ha, leader).await?;
    let folder = machine.directory().join(FOLDER);
    discard(&folder, Reason::Download, &machine.database())?;
    let received = fetch(&source, &folder, &machine.dialer()).await?;
    let at = tasks::spawn_blocking(move || {
        let at = machine.exchange(&folder)?;
        discard(&folder, Reason::Download, &machine.database())?;
        anyhow::Ok(at)
    });
    Ok((at.await??, received))
}

/// Returns the gRPC address at which the leader serves checkpoints.
async fn source(ha: &HaManager, leader: &str) -> anyhow::Result<HostPort> {
    let end = Instant::now() + LEADER_TIMEOUT;
    loop {
        let peer = ha.peers().into_iter().find(|peer| peer.id == leader.as_bytes());
        if let Some(peer) = peer {
            return ha.at(&peer.address).map(|member| member.grpc.clone()).with_context(|| {
                format!(
                    "no SCM in ozone.scm.nodes matches the leader's Raft address {}; correct its address, or ozone.scm.ratis.port",
                    peer.address
                )
            });
        }
        ensure!(Instant::now() < end, "the leader {leader} is not in the Raft configuration");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn fetch(source: &HostPort, folder: &Path, dialer: &Dialer) -> anyhow::Result<u64> {
    std::fs::create_dir_all(folder)?;
    let broken = || format!("failed to download a checkpoint from the SCM at {source}");
    let endpoint = Endpoint::from_shared(format!("http://{source}"))?;
    let channel =
        timeout(SILENCE_TIMEOUT, dialer.connect(&endpoint)).await?.with_context(broken)?;
    let mut client =
        InterScmProtocolServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let request = CopyDbCheckpointRequestProto { flush: true };
    let mut parts = timeout(SILENCE_TIMEOUT, client.download(request))
        .await?
        .with_context(broken)?
        .into_inner();
    let (pieces, rest) = mpsc::channel(PIECES_MAX);
    let target = folder.to_owned();
    let unpacking = tasks::spawn_blocking(move || unpack(Pieces::new(rest), &target));
    let mut received = 0;
    loop {
        let part = match timeout(SILENCE_TIMEOUT, parts.message()).await {
            Ok(Ok(None)) => break,
            Ok(Ok(Some(part))) => Ok(part.data),
            Ok(Err(status)) => Err(io::Error::other(status)),
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the download timed out")),
        };
        received += part.as_ref().map_or(0, |data| data.len() as u64);
        let is_end = part.is_err();
        if pieces.send(part).await.is_err() || is_end {
            break;
        }
    }
    drop(pieces);
    unpacking.await?.with_context(broken).map(|()| received)
}

fn unpack(archive: Pieces, folder: &Path) -> anyhow::Result<()> {
    let mut is_complete = false;
    for entry in Archive::new(archive).entries()? {
        let mut entry = entry?;
        let name = file_name(&entry)?;
        if name == COMPLETE {
            is_complete = true;
        } else {
            save(&mut entry, &folder.join(name))?;
        }
    }
    ensure!(is_complete, "the checkpoint is incomplete");
    Ok(sync_directory(folder)?)
}

/// Loads the ledger from a downloaded checkpoint, and returns it with its log position.
///
/// # Errors
/// The tables are corrupt, or hold unsupported rows.
pub fn inspect(path: &Path, now: Millis) -> anyhow::Result<(Ledger, TermIndex)> {
    let store = database::look(path)?;
    let ledger = Ledger::load(&store, now)?;
    let at = tables::transaction_info(&store)?.context("the checkpoint has no transaction info")?;
    Ok((ledger, TermIndex::new(at.0, at.1)))
}
