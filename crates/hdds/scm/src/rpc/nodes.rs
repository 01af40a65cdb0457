//! Port 9860: decommissioning, maintenance and recommissioning of datanodes.

use std::net::IpAddr;

use hadoop_rpc::server::RpcError;
use hdds_proto::container::*;
use hdds_proto::hdds::ContainerId;
use hdds_types::DatanodeId;
use scm_core::convert;
use scm_core::node::{HostFailure, HostName, Task};
use tokio::net::lookup_host;

use super::{LocationProtocol, need, permanent_error};

const SECONDS_PER_HOUR: i64 = 3600;
/// The longest maintenance window in hours, which keeps the end time within its field.
const HOURS_MAX: i64 = 1_000_000;
/// The maximum number of container ids in each list for one datanode.
const IDS_MAX: usize = 100_000;

impl LocationProtocol {
    /// Serves the requests that change the operational state of datanodes, or report their
    /// progress.
    pub(super) async fn serve_decommission(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        let shared = &self.0.shared;
        match kind {
            Type::DecommissionNodes => {
                let part = need(request.decommission_nodes_request)?;
                let (hosts, force) = (resolve(&part.hosts).await, part.force.unwrap_or(false));
                let failed =
                    shared.with(|core, now| core.dismiss(&hosts, Task::Decommission, force, now));
                response.decommission_nodes_response =
                    Some(Box::new(DecommissionNodesResponseProto {
                        failed_hosts: to_failed_hosts(failed),
                    }));
            }
            Type::StartMaintenanceNodes => {
                let part = need(request.start_maintenance_nodes_request)?;
                let (hosts, force) = (resolve(&part.hosts).await, part.force.unwrap_or(false));
                let hours = part.end_in_hours.unwrap_or(0);
                if !(0..=HOURS_MAX).contains(&hours) {
                    return Err(permanent_error(format!(
                        "the maintenance duration must be 0 to {HOURS_MAX} hours (0: unlimited), got {hours}"
                    )));
                }
                let failed = shared.with(|core, now| {
                    let wall = (core.ledger.wall(now) / 1000).cast_signed();
                    let until = if hours == 0 { 0 } else { wall + hours * SECONDS_PER_HOUR };
                    core.dismiss(&hosts, Task::Maintenance { until }, force, now)
                });
                response.start_maintenance_nodes_response =
                    Some(Box::new(StartMaintenanceNodesResponseProto {
                        failed_hosts: to_failed_hosts(failed),
                    }));
            }
            Type::RecommissionNodes => {
                let hosts = resolve(&need(request.recommission_nodes_request)?.hosts).await;
                let failed = shared.with(|core, now| core.recommission(&hosts, now));
                response.recommission_nodes_response =
                    Some(Box::new(RecommissionNodesResponseProto {
                        failed_hosts: to_failed_hosts(failed),
                    }));
            }
            _ => {
                let part = need(request.get_containers_on_decom_node_request)?;
                let id = convert::datanode_id(&part.datanode_details);
                response.get_containers_on_decom_node_response =
                    Some(Box::new(GetContainersOnDecomNodeResponseProto {
                        containers_on_decom_node: self.held_up(id),
                    }));
            }
        }
        Ok(())
    }

    /// Returns the containers that block a datanode's decommissioning. The list is empty before the
    /// first check.
    fn held_up(&self, id: Option<DatanodeId>) -> Vec<ContainersOnDecomNodeProto> {
        let named = |name: &str, ids: &mut dyn Iterator<Item = &hdds_types::ContainerId>| {
            ContainersOnDecomNodeProto {
                name: name.to_owned(),
                id: ids.take(IDS_MAX).map(|id| ContainerId { id: id.0 }).collect(),
            }
        };
        self.0.shared.read(|core| {
            let progress = core.decommissions().find(|(node, _)| Some(node.id) == id);
            progress.map_or_else(Vec::new, |(_, progress)| {
                vec![
                    named("UnderReplicated", &mut progress.lacking.iter()),
                    named("UnClosed", &mut progress.unclosed.iter()),
                ]
            })
        })
    }
}

fn to_failed_hosts(failures: Vec<HostFailure>) -> Vec<DatanodeAdminErrorResponseProto> {
    let to_failed_hosts =
        |HostFailure { host, error }| DatanodeAdminErrorResponseProto { host, error };
    failures.into_iter().map(to_failed_hosts).collect()
}

/// Parses `host[:port]` entries and resolves the host names, since SCM knows datanodes by IP
/// address.
async fn resolve(texts: &[String]) -> Vec<HostName> {
    let mut hosts = Vec::with_capacity(texts.len());
    for text in texts {
        let bare = text.trim();
        let split = bare.rsplit_once(':').filter(|_| bare.parse::<IpAddr>().is_err());
        let (host, port) = match split.map(|(host, port)| (host, port.parse().ok())) {
            Some((host, Some(port))) => (host, Some(port)),
            _ => (bare, None),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let found = lookup_host((host.as_str(), 0)).await;
        let addresses = found.into_iter().flatten().map(|a| a.ip().to_canonical().to_string());
        let addresses = addresses.collect();
        hosts.push(HostName { text: text.clone(), host, port, addresses });
    }
    hosts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hosts_have_a_port_or_none_whatever_kind_of_address_they_are() {
        let texts =
            ["127.0.0.1", "127.0.0.1:9858", "[::1]:7", "::1", " localhost "].map(str::to_owned);
        let hosts = resolve(&texts).await;
        let seen: Vec<_> = hosts.iter().map(|host| (host.host.as_str(), host.port)).collect();
        let wanted = [
            ("127.0.0.1", None),
            ("127.0.0.1", Some(9858)),
            ("::1", Some(7)),
            ("::1", None),
            ("localhost", None),
        ];
        assert_eq!(seen, wanted);
        assert!(hosts[4].addresses.contains(&"127.0.0.1".to_owned()));
    }
}
