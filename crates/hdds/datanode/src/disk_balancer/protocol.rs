//! The RPC protocol with which operators control the disk balancer, on port 19864.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use hadoop_rpc::class;
use hadoop_rpc::server::{CallContext, Protocol, RpcError};
use hdds_proto::hdds::{
    DatanodeDiskBalancerInfoProto, DiskBalancerRunningStatus as Status,
    GetDiskBalancerInfoResponseProto, StartDiskBalancerRequestProto,
    StartDiskBalancerResponseProto, StopDiskBalancerResponseProto,
    UpdateDiskBalancerConfigurationRequestProto, UpdateDiskBalancerConfigurationResponseProto,
};
use hdds_types::OperationalState;
use prost::Message;

use crate::authorization::DISK_BALANCER_FOR_USERS;
use crate::heartbeat::reports::details;
use crate::node::{Node, Services};

/// The server side of the disk balancer's RPC protocol.
#[derive(Clone)]
pub struct DiskBalancerProtocol {
    node: Weak<Node>,
    services: Weak<Services>,
}

impl DiskBalancerProtocol {
    /// Creates the handler with weak references, so that it does not keep the datanode alive.
    pub fn new(node: &Arc<Node>, services: &Arc<Services>) -> Self {
        Self { node: Arc::downgrade(node), services: Arc::downgrade(services) }
    }
}

#[async_trait]
impl Protocol for DiskBalancerProtocol {
    fn methods(&self) -> &'static [&'static str] {
        &[
            "getDiskBalancerInfo",
            "startDiskBalancer",
            "stopDiskBalancer",
            "updateDiskBalancerConfiguration",
        ]
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let (Some(node), Some(services)) = (self.node.upgrade(), self.services.upgrade()) else {
            return Err(RpcError::io("the datanode is stopping"));
        };
        let balancer = &node.disk_balancer;
        if !DISK_BALANCER_FOR_USERS.contains(&method) {
            if let Some(security) = &node.security {
                let checked = security.admins.check(&context.user).await;
                checked.map_err(|message| RpcError::new(class::ACCESS_CONTROL, message))?;
            }
            tracing::info!(method, user = %context.user, "disk balancer configuration request");
        }
        let to_rpc_error = |error: anyhow::Error| RpcError::io(format!("{error:#}"));
        Ok(match method {
            "getDiskBalancerInfo" => {
                encode(&GetDiskBalancerInfoResponseProto { info: info(&node, &services) })
            }
            "startDiskBalancer" => {
                let wanted: StartDiskBalancerRequestProto = decode(request)?;
                let serves = node.identity.lock().state == OperationalState::InService;
                let updated = balancer.update_config(|config| {
                    config.status = if serves { Status::Running } else { Status::Paused };
                    wanted.config.as_ref().map_or(Ok(()), |proto| config.update(proto))
                });
                updated.map_err(to_rpc_error)?;
                encode(&StartDiskBalancerResponseProto {})
            }
            "stopDiskBalancer" => {
                let updated = balancer.update_config(|config| {
                    config.status = Status::Stopped;
                    Ok(())
                });
                updated.map_err(to_rpc_error)?;
                encode(&StopDiskBalancerResponseProto {})
            }
            _ => {
                let wanted: UpdateDiskBalancerConfigurationRequestProto = decode(request)?;
                balancer
                    .update_config(|config| config.update(&wanted.config))
                    .map_err(to_rpc_error)?;
                encode(&UpdateDiskBalancerConfigurationResponseProto {})
            }
        })
    }
}

fn info(node: &Node, services: &Services) -> DatanodeDiskBalancerInfoProto {
    let (balancer, disks) = (&node.disk_balancer, node.disk_balancer.disks(&services.store));
    let config = balancer.config.lock().clone();
    let runs = config.status == Status::Running;
    DatanodeDiskBalancerInfoProto {
        node: details(node, Some(services)),
        current_volume_density_sum: disks.density(),
        running_status: Some(config.status.into()),
        disk_balancer_conf: Some(config.to_proto()),
        success_move_count: Some(balancer.moved.load(Ordering::Relaxed)),
        failure_move_count: Some(balancer.failed.load(Ordering::Relaxed)),
        bytes_to_move: Some(if runs { disks.bytes_to_move(&config) } else { 0 }),
        bytes_moved: Some(balancer.bytes.load(Ordering::Relaxed)),
        ideal_usage: Some(disks.ideal()),
        volume_info: disks.report(),
    }
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, RpcError> {
    M::decode(bytes).map_err(RpcError::malformed)
}

fn encode(message: &impl Message) -> Bytes {
    Bytes::from(message.encode_to_vec())
}
