//! Port 9860: the container balancer.

use std::collections::BTreeMap;

use hadoop_rpc::server::RpcError;
use hdds_proto::container::*;
use scm_core::balancer::{self, Balancing, Iteration, Run};
use scm_core::node::NodeIndex;
use scm_core::{Core, Millis};

use super::{LocationProtocol, need};

const MINUTE_MS: u64 = 60_000;
const GB: u64 = 1 << 30;

impl LocationProtocol {
    /// Serves the requests that start or stop the container balancer, or return its status.
    pub(super) fn serve_balancer(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        let shared = &self.0.shared;
        match kind {
            Type::StartContainerBalancer => {
                let part = need(request.start_container_balancer_request)?;
                let started = shared.with(|core, now| {
                    let rules = rules(&core.rules.balancing, &part)?;
                    core.start_balancer(rules, now)
                });
                response.start_container_balancer_response =
                    Some(Box::new(StartContainerBalancerResponseProto {
                        start: started.is_ok(),
                        message: started.err(),
                    }));
            }
            Type::StopContainerBalancer => {
                shared.with(|core, _| core.stop_balancer());
                response.stop_container_balancer_response =
                    Some(Box::new(StopContainerBalancerResponseProto {}));
            }
            Type::GetContainerBalancerStatus => {
                let is_running = shared.read(|core| core.balancer().is_some());
                response.container_balancer_status_response =
                    Some(Box::new(ContainerBalancerStatusResponseProto { is_running }));
            }
            _ => {
                let info = shared.with(|core, now| core.balancer().map(|run| info(core, run, now)));
                response.container_balancer_status_info_response =
                    Some(Box::new(ContainerBalancerStatusInfoResponseProto {
                        is_running: Some(info.is_some()),
                        container_balancer_status_info: info,
                    }));
            }
        }
        Ok(())
    }
}

/// Builds the balancer's settings from a start request, with the configured values in `configured` as
/// defaults.
fn rules(
    configured: &Balancing,
    asked: &StartContainerBalancerRequestProto,
) -> Result<Balancing, String> {
    let number = |asked: Option<i64>, name: &str, unit: u64, default: u64| match asked {
        None => Ok(default),
        Some(number) => match u64::try_from(number) {
            Ok(number) if number > 0 => Ok(number.saturating_mul(unit)),
            _ => Err(format!("{name} must be positive, not {number}")),
        },
    };
    let minutes = |asked: Option<i32>, name: &str, default| {
        number(asked.map(Into::into), name, MINUTE_MS, default)
    };
    let words = |asked: &Option<String>, default: &Vec<String>| {
        asked.as_deref().map_or_else(|| default.clone(), balancer::words)
    };
    let containers = |asked: &Option<String>, default: &_| match asked {
        Some(text) => balancer::containers(&balancer::words(text)),
        None => Clone::clone(default),
    };
    Ok(Balancing {
        threshold: asked.threshold.unwrap_or(configured.threshold),
        iterations: match asked.iterations {
            None => configured.iterations,
            Some(-1) => None,
            Some(count) => Some(u32::try_from(count).unwrap_or(0)),
        },
        nodes_percent_max: match asked.max_datanodes_percentage_to_involve_per_iteration {
            None => configured.nodes_percent_max,
            Some(percent) => u32::try_from(percent).unwrap_or(u32::MAX),
        },
        bytes_max: number(
            asked.max_size_to_move_per_iteration_in_gb,
            "Max size to move per iteration",
            GB,
            configured.bytes_max,
        )?,
        entering_bytes_max: number(
            asked.max_size_entering_target_in_gb,
            "Max size entering a target",
            GB,
            configured.entering_bytes_max,
        )?,
        leaving_bytes_max: number(
            asked.max_size_leaving_source_in_gb,
            "Max size leaving a source",
            GB,
            configured.leaving_bytes_max,
        )?,
        pause_ms: minutes(asked.balancing_interval, "Balancing interval", configured.pause_ms)?,
        move_timeout_ms: minutes(asked.move_timeout, "Move timeout", configured.move_timeout_ms)?,
        copy_timeout_ms: minutes(
            asked.move_replication_timeout,
            "Move replication timeout",
            configured.copy_timeout_ms,
        )?,
        near: asked.network_topology_enable.unwrap_or(configured.near),
        only_containers: containers(&asked.include_containers, &configured.only_containers),
        other_containers: containers(&asked.exclude_containers, &configured.other_containers),
        only_nodes: words(&asked.include_nodes, &configured.only_nodes),
        other_nodes: words(&asked.exclude_nodes, &configured.other_nodes),
    })
}

fn info(core: &Core, run: &Run, now: Millis) -> ContainerBalancerStatusInfoProto {
    let next = run.iterations.front().map_or(0, |iteration| iteration.number);
    ContainerBalancerStatusInfoProto {
        started_at: Some(run.started_ms / 1000),
        configuration: Some(run.rules.to_proto(true, next)),
        // Iterations are stored newest first, and reported oldest first.
        iterations_status_info: run
            .iterations
            .iter()
            .rev()
            .map(|it| iteration(core, it, now))
            .collect(),
    }
}

fn iteration(
    core: &Core,
    it: &Iteration,
    now: Millis,
) -> ContainerBalancerTaskIterationStatusInfoProto {
    let signed = |number: u64| Some(number.cast_signed());
    let nodes = |bytes: &BTreeMap<NodeIndex, u64>| {
        let row = |(node, bytes): (&NodeIndex, &u64)| NodeTransferInfoProto {
            uuid: core.nodes.id(*node).map(|id| id.to_string()),
            data_volume: signed(*bytes),
        };
        bytes.iter().map(row).collect()
    };
    let end = it.ended.map_or(now, |(at, _)| at);
    ContainerBalancerTaskIterationStatusInfoProto {
        iteration_number: i32::try_from(it.number).ok(),
        iteration_result: Some(
            it.ended.map_or_else(String::new, |(_, ending)| ending.name().to_owned()),
        ),
        size_scheduled_for_move: signed(it.bytes_scheduled),
        data_size_moved: signed(it.bytes_moved),
        container_moves_scheduled: signed(it.scheduled),
        container_moves_completed: signed(it.moved),
        container_moves_failed: signed(it.failed),
        container_moves_timeout: signed(it.late),
        size_entering_nodes: nodes(&it.entering),
        size_leaving_nodes: nodes(&it.leaving),
        iteration_duration: signed(end.saturating_sub(it.began) / 1000),
    }
}
