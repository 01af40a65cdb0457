//! `ozone admin container scan`: has datanodes verify the checksums of their replicas now.

use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use hdds_client::block::token;
use hdds_client::scm::{ScmClient, ScmError};
use hdds_client::{BlockSettings, Datanodes, Node, scan};
use hdds_proto::common::TokenProto;
use hdds_proto::container::GetContainerTokenRequestProto;
use hdds_proto::datanode::ContainerDataProto;
use hdds_proto::hdds::{self, LifeCycleState, ScmContainerReplicaProto};
use hdds_types::ContainerId;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;

use super::items;
use super::scm::{ScmOption, failed};

/// Exit code if a replica is corrupt.
const EXIT_CORRUPT: u8 = 1;
/// Between two looks with `--wait`.
const POLL: Duration = Duration::from_secs(1);

/// Options of `scan`.
#[derive(Args, Debug)]
#[command(after_help = "Exit status: 0 no corruption was found so far, 1 a replica is corrupt, \
                        255 a replica could not be scanned")]
pub struct ScanArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Only show the latest scan of each replica
    #[arg(long)]
    status: bool,
    /// Print the progress until the scans have ended
    #[arg(long)]
    wait: bool,
    /// Service id of the Ozone Managers, which serve the CA certificate of a secure cluster (default: the only one)
    #[arg(long = "om-service-id", value_name = "serviceID")]
    om_service: Option<String>,
    /// Container IDs, or - to read them from standard input, one per line
    #[arg(required = true, value_name = "container ID", allow_negative_numbers = true)]
    ids: Vec<String>,
}

/// The scan of one replica, from good to bad.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Clean,
    Pending,
    Failed,
    Corrupt,
}

struct Scanner {
    scm: ScmClient,
    datanodes: Datanodes,
    is_secure: bool,
    /// `--status`.
    only_shows: bool,
}

/// Runs `ozone admin container scan`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: &ScanArgs) -> Result<(), Failure> {
    let ids = items::containers(&args.ids)?;
    let is_secure = session.conf.boolean("ozone.security.enabled", false)?;
    let datanodes = if is_secure {
        let om = super::Service { id: args.om_service.clone() }.address(session)?;
        session.client_of(&om)?.datanodes().clone()
    } else {
        Datanodes::new(BlockSettings::load(&session.conf)?)
    };
    let scanner =
        Scanner { scm: args.scm.client(session)?, datanodes, is_secure, only_shows: args.status };
    session.block_on(async {
        let (mut worst, mut starts) = (Outcome::Clean, !args.status);
        let mut pending: Vec<_> = ids.into_iter().map(|id| (ContainerId(id), Vec::new())).collect();
        while !pending.is_empty() {
            for (id, printed) in std::mem::take(&mut pending) {
                let replicas = match scanner.ask_replicas(id, starts).await {
                    Ok(replicas) => replicas,
                    Err(error @ ScmError::Remote { .. }) => {
                        stderr_line!("{}", failed(error));
                        worst = worst.max(Outcome::Failed);
                        continue;
                    }
                    Err(error) => return Err(failed(error)),
                };
                let (outcomes, lines): (Vec<_>, Vec<String>) = replicas.into_iter().unzip();
                for line in lines.iter().filter(|line| !printed.contains(*line)) {
                    session.print(line)?;
                }
                worst = outcomes.iter().copied().fold(worst, Outcome::max);
                if args.wait && outcomes.contains(&Outcome::Pending) {
                    pending.push((id, lines));
                }
            }
            starts = false;
            if !pending.is_empty() {
                tokio::time::sleep(POLL).await;
            }
        }
        match worst {
            Outcome::Clean | Outcome::Pending => Ok(()),
            Outcome::Failed => Err(Failure::Said),
            Outcome::Corrupt => Err(Failure::Status(EXIT_CORRUPT)),
        }
    })
}

impl Scanner {
    /// A line for each replica.
    async fn ask_replicas(
        &self,
        id: ContainerId,
        starts: bool,
    ) -> Result<Vec<(Outcome, String)>, ScmError> {
        let rejected = |cause: String| ScmError::Remote {
            class: "java.io.IOException".to_owned(),
            message: format!("Cannot scan container {id}: {cause}"),
        };
        if self.scm.get_container(id).await?.state() == LifeCycleState::Open && starts {
            return Err(rejected(format!("it is open; run `ozone admin container close {id}`")));
        }
        let mut replicas = self.scm.get_container_replicas(id).await?;
        if replicas.is_empty() {
            return Err(rejected("it has no replica".to_owned()));
        }
        replicas.sort_by_key(|it| (it.replica_index, it.datanode_details.uuid.clone()));
        let token = self.token(id).await?;
        Ok(join_all(replicas.iter().map(|it| self.ask(id, it, token.as_deref(), starts))).await)
    }

    async fn token(&self, id: ContainerId) -> Result<Option<String>, ScmError> {
        if !self.is_secure {
            return Ok(None);
        }
        let request =
            GetContainerTokenRequestProto { container_id: hdds::ContainerId { id: id.0 } };
        let found = self.scm.container_token(request).await?.token;
        Ok(Some(token::encode(&TokenProto {
            identifier: found.identifier,
            password: found.password,
            kind: found.kind,
            service: found.service,
        })))
    }

    async fn ask(
        &self,
        id: ContainerId,
        replica: &ScmContainerReplicaProto,
        token: Option<&str>,
        starts: bool,
    ) -> (Outcome, String) {
        let Some(node) = Node::from_wire(&replica.datanode_details) else {
            return (Outcome::Failed, format!("Container {id}: FAILED: a datanode has no id"));
        };
        let request = scan::request(id.0.cast_signed(), &node.uuid, token, starts);
        let (outcome, state) = match self.datanodes.send(&node, request).await {
            Ok(it) => describe(
                &it.read_container.and_then(|it| it.container_data).unwrap_or_default(),
                self.only_shows,
            ),
            Err(error) => (Outcome::Failed, format!("FAILED: {error}")),
        };
        let index = replica.replica_index.filter(|index| *index > 0);
        let index = index.map(|index| format!(" index {index}")).unwrap_or_default();
        (outcome, format!("Container {id}{index} on {} ({}): {state}", node.host, node.uuid))
    }
}

fn describe(replica: &ContainerDataProto, only_shows: bool) -> (Outcome, String) {
    let get = |key| replica.metadata.iter().rfind(|pair| pair.key == key).map(|pair| pair.value());
    let Some(state) = get(scan::STATE) else {
        return (
            Outcome::Failed,
            "FAILED: the datanode does not support on-demand scans".to_owned(),
        );
    };
    // A corrupt replica stays UNHEALTHY until it is repaired.
    let is_repaired =
        only_shows && state == scan::CORRUPT && replica.state().as_str_name() == "CLOSED";
    let outcome = match state {
        _ if is_repaired => Outcome::Clean,
        scan::QUEUED | scan::RUNNING => Outcome::Pending,
        scan::HEALTHY | scan::NONE => Outcome::Clean,
        scan::CORRUPT => Outcome::Corrupt,
        _ => Outcome::Failed,
    };
    let mut text = if is_repaired { "REPAIRED" } else { state }.to_owned();
    if let Some(bytes) = get(scan::BYTES).and_then(|bytes| bytes.parse::<i64>().ok()) {
        let percent = bytes.saturating_mul(100) / replica.bytes_used().max(1);
        text += &format!(" {}%", percent.min(100));
    }
    if let Some(detail) = get(scan::DETAIL) {
        text += &format!(": {detail}");
    }
    if outcome != Outcome::Pending {
        text += &format!("; the replica is {}", replica.state().as_str_name());
        let last = get(scan::LAST_MS).and_then(|ms| ms.parse().ok());
        if let Some(last) = last.and_then(chrono::DateTime::from_timestamp_millis) {
            text += &format!(", last scanned {}", last.format("%Y-%m-%dT%H:%M:%SZ"));
        }
    }
    (outcome, text)
}
