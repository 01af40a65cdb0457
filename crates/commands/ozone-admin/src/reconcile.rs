//! `ozone admin container reconcile`: lets datanodes compare their copies of a container.

use clap::Args;
use hdds_client::scm::{ScmClient, ScmError};
use hdds_proto::container::ReconcileContainerRequestProto;
use hdds_proto::convert;
use hdds_types::ContainerId;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_cli::{Session, model};
use serde_json::{Value, json};

use super::scm::{ScmOption, failed};
use super::{items, shapes};

/// Options of `reconcile`.
#[derive(Args, Debug)]
pub struct ReconcileArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Only show the checksum of each replica
    #[arg(long)]
    status: bool,
    /// Container IDs, or - to read them from standard input, one per line
    #[arg(required = true, value_name = "container ID", allow_negative_numbers = true)]
    ids: Vec<String>,
}

/// Runs `ozone admin container reconcile`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: &ReconcileArgs) -> Result<(), Failure> {
    let ids = items::containers(&args.ids)?;
    let client = args.scm.client(session)?;
    session.block_on(async {
        let (mut failures, mut rows) = (0, Vec::new());
        for id in ids {
            let done = if args.status {
                status(&client, id).await.map(|row| rows.push(row))
            } else {
                let request = ReconcileContainerRequestProto { container_id: id.cast_signed() };
                client.reconcile_container_raw(request).await.map(drop)
            };
            match done {
                Ok(()) if !args.status => {
                    session.print(&format!("Reconciliation has been triggered for container {id}"))?;
                }
                Ok(()) => {}
                Err(error @ ScmError::Remote { .. }) => {
                    stderr_line!("{}", failed(error));
                    failures += 1;
                }
                Err(error) => return Err(failed(error)),
            }
        }
        let plural = if failures == 1 { "" } else { "s" };
        if args.status {
            session.print_json(&json!(rows))?;
            if failures > 0 {
                stderr_line!("Failed to process reconciliation status for {failures} container{plural}");
            }
        } else {
            if failures > 0 {
                stderr_line!("Failed to trigger reconciliation for {failures} container{plural}");
            }
            session.print(
                "\nUse \"ozone admin container reconcile --status\" to see the checksums of each container replica",
            )?;
        }
        if failures > 0 { Err(Failure::Said) } else { Ok(()) }
    })
}

async fn status(client: &ScmClient, id: u64) -> Result<Value, ScmError> {
    let info = client.get_container(ContainerId(id)).await?;
    let state = info.state().as_str_name();
    if state == "OPEN" {
        let message = format!(
            "Cannot get status of container {id}. Reconciliation is not supported for open containers"
        );
        return Err(ScmError::Remote { class: "java.io.IOException".to_owned(), message });
    }
    let replicas = client.get_container_replicas(ContainerId(id)).await?;
    let config = convert::replication(
        info.replication_type,
        info.replication_factor,
        info.ec_replication_config.as_ref(),
    );
    let first = replicas.first().map(|replica| replica.data_checksum.unwrap_or(0));
    let match_all =
        replicas.iter().all(|replica| Some(replica.data_checksum.unwrap_or(0)) == first);
    let rows: Vec<Value> = replicas
        .iter()
        .map(|replica| {
            let details = &replica.datanode_details;
            let mut row = json!({
                "datanode": {
                    "id": shapes::id(details),
                    "hostname": details.host_name,
                    "ipAddress": details.ip_address,
                },
                "state": replica.state,
            });
            if let Some(index) = replica.replica_index.filter(|index| *index > 0) {
                row["replicaIndex"] = json!(index);
            }
            row["dataChecksum"] = json!(format!("{:x}", replica.data_checksum.unwrap_or(0)));
            row
        })
        .collect();
    Ok(json!({
        "containerID": id,
        "state": state,
        "replicationConfig": config.map(model::replication),
        "replicasMatch": match_all,
        "replicas": rows,
    }))
}
