//! The client of `ScmBlockLocationProtocol` (port 9863), with which the OM allocates and deletes
//! blocks.

use std::time::Duration;

use bytes::Bytes;
use hadoop_rpc::trace;
use hdds_proto::block::{
    AllocateBlockResponse, AllocateScmBlockRequestProto, DeleteKeyBlocksResultProto,
    DeleteScmKeyBlocksRequestProto, GetClusterTreeRequestProto, KeyBlocks, ScmBlockLocationRequest,
    ScmBlockLocationResponse, SortDatanodesRequestProto, Status, Type,
};
use hdds_proto::hdds::{
    AddScmRequestProto, AddScmResponseProto, DatanodeDetailsProto, GetScmInfoRequestProto,
    GetScmInfoResponseProto, InnerNode,
};
use ozone_config::{ConfigError, Configuration};
use prost::Message;

use super::channel::Channel;
use super::cluster::ScmStatus;
use super::{CLIENT_VERSION, ScmClientSettings, ScmError, allocated};
use crate::addresses::{AddressError, HostPort, ScmPort};

/// Name of the protocol in RPC headers.
pub const PROTOCOL: &str = "org.apache.hadoop.hdds.scm.protocol.ScmBlockLocationProtocol";
/// The protocol's only RPC method.
pub const METHOD: &str = "send";

/// How long [`ScmBlockClient::probe`] waits.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A client that allocates and deletes blocks on the SCM leader. Clones share connections.
#[derive(Clone)]
pub struct ScmBlockClient {
    channel: Channel,
}

impl ScmBlockClient {
    /// A client of these SCMs that acts as `user`.
    pub fn new(nodes: Vec<HostPort>, settings: ScmClientSettings, user: &str) -> Self {
        Self { channel: Channel::new(PROTOCOL, METHOD, nodes, settings, user) }
    }

    /// Creates a client of `nodes` with explicit retry and timeout `settings`. Authentication and
    /// IPC settings come from `conf`.
    ///
    /// # Errors
    /// A configuration value is malformed.
    pub fn of_nodes(
        nodes: Vec<HostPort>,
        settings: ScmClientSettings,
        conf: &Configuration,
        user: &str,
    ) -> Result<Self, ConfigError> {
        Ok(Self { channel: Channel::chosen(PROTOCOL, METHOD, nodes, settings, conf, user)? })
    }

    /// A client of the SCMs that the configuration names.
    ///
    /// # Errors
    /// Addresses are missing or a configuration value is malformed.
    pub fn from_conf(conf: &Configuration, user: &str) -> Result<Self, AddressError> {
        Ok(Self {
            channel: Channel::from_conf(PROTOCOL, METHOD, ScmPort::BlockClient, conf, user)?,
        })
    }

    /// Makes this client and its clones use only the SCMs of this cluster. Each connection is checked before its first request.
    pub fn expect_cluster(&self, cluster_id: &str) {
        self.channel.expect_cluster(cluster_id, info_request().encode_to_vec(), cluster_of);
    }

    /// The SCMs that were recently skipped for their cluster id, with the error.
    pub fn cluster_mismatches(&self) -> Vec<(HostPort, String)> {
        self.channel.mismatches()
    }

    /// The status of each SCM, from a single attempt.
    pub async fn probe(&self) -> Vec<(HostPort, ScmStatus)> {
        let request = info_request().encode_to_vec().into();
        let status = |outcome| match outcome {
            Some(Ok(response)) => {
                cluster_of(response).map_or(ScmStatus::WithoutLeader, ScmStatus::Leader)
            }
            Some(Err(error)) => ScmStatus::after(&error),
            None => ScmStatus::Unreachable,
        };
        let outcomes = Box::pin(self.channel.call_each(request, PROBE_TIMEOUT)).await;
        outcomes.into_iter().map(|(scm, outcome)| (scm, status(outcome))).collect()
    }

    /// Returns the cluster id and SCM id after checking that no other SCM leads a different
    /// cluster. A daemon calls this before it permanently joins a cluster.
    ///
    /// # Errors
    /// See [`Self::get_scm_info`]; also fails if the SCMs belong to several clusters.
    pub async fn get_agreed_scm_info(&self) -> Result<GetScmInfoResponseProto, ScmError> {
        let info = self.get_scm_info().await?;
        for (scm, status) in self.probe().await {
            match status {
                ScmStatus::Leader(other) if other != info.cluster_id => {
                    let message = super::cluster::mismatch(&scm, &other, &info.cluster_id);
                    let message = format!("the SCMs belong to several clusters: {message}");
                    return Err(ScmError::Remote { class: "java.io.IOException".into(), message });
                }
                _ => {}
            }
        }
        Ok(info)
    }

    /// Allocates up to `num_blocks` blocks. SCM may return fewer, or none.
    ///
    /// # Errors
    /// See [`ScmError`]; in safe mode [`ScmError::is_safe_mode`].
    pub async fn allocate_blocks(
        &self,
        request: AllocateScmBlockRequestProto,
    ) -> Result<Vec<AllocateBlockResponse>, ScmError> {
        allocated::blocks(self.allocate(request).await?)
    }

    /// Allocates blocks like [`Self::allocate_blocks`], but converts each distinct pipeline once
    /// and shares it among its blocks.
    ///
    /// # Errors
    /// See [`Self::allocate_blocks`].
    pub async fn allocate_sharing<P>(
        &self,
        request: AllocateScmBlockRequestProto,
        convert: fn(hdds_proto::hdds::Pipeline) -> P,
    ) -> Result<Vec<allocated::SharingBlock<P>>, ScmError> {
        allocated::sharing(self.allocate(request).await?, convert)
    }

    async fn allocate(&self, request: AllocateScmBlockRequestProto) -> Result<Bytes, ScmError> {
        let mut message = envelope(Type::AllocateScmBlock);
        message.allocate_scm_block_request = Some(Box::new(request));
        self.channel.call(Bytes::from(message.encode_to_vec())).await
    }

    /// Hands the blocks of deleted keys to SCM's deletion queue; one result per key.
    ///
    /// # Errors
    /// See [`ScmError`]; then none was taken.
    pub async fn delete_key_blocks(
        &self,
        keys: Vec<KeyBlocks>,
    ) -> Result<Vec<DeleteKeyBlocksResultProto>, ScmError> {
        self.delete_key_blocks_with(keys, &[]).await
    }

    /// As [`Self::delete_key_blocks`], with encoded fields that are appended to the envelope.
    ///
    /// # Errors
    /// See [`Self::delete_key_blocks`].
    pub async fn delete_key_blocks_with(
        &self,
        keys: Vec<KeyBlocks>,
        extension: &[u8],
    ) -> Result<Vec<DeleteKeyBlocksResultProto>, ScmError> {
        let mut message = envelope(Type::DeleteScmKeyBlocks);
        message.delete_scm_key_blocks_request =
            Some(Box::new(DeleteScmKeyBlocksRequestProto { key_blocks: keys }));
        let mut encoded = message.encode_to_vec();
        encoded.extend_from_slice(extension);
        let response = self.send_encoded(encoded).await?.delete_scm_key_blocks_response;
        Ok(response.ok_or_else(|| missing("deleteScmKeyBlocksResponse"))?.results)
    }

    /// Returns the cluster id and the SCM id.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_scm_info(&self) -> Result<GetScmInfoResponseProto, ScmError> {
        let response = self.send(&info_request()).await?.get_scm_info_response;
        Ok(*response.ok_or_else(|| missing("getScmInfoResponse"))?)
    }

    /// Sorts datanodes, given by UUID, by their network distance from `client` (a host name or
    /// address), nearest first.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn sort_datanodes(
        &self,
        nodes: Vec<String>,
        client: &str,
    ) -> Result<Vec<DatanodeDetailsProto>, ScmError> {
        let mut message = envelope(Type::SortDatanodes);
        message.sort_datanodes_request = Some(Box::new(SortDatanodesRequestProto {
            client: client.to_owned(),
            node_network_name: nodes,
        }));
        let response = self.send(&message).await?.sort_datanodes_response;
        Ok(response.ok_or_else(|| missing("sortDatanodesResponse"))?.node)
    }

    /// Asks the leader to add another SCM to the Raft group.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn add_scm(
        &self,
        request: AddScmRequestProto,
    ) -> Result<AddScmResponseProto, ScmError> {
        let mut message = envelope(Type::AddScm);
        message.add_scm_request_proto = Some(Box::new(request));
        let response = self.send(&message).await?.add_scm_response;
        Ok(*response.ok_or_else(|| missing("addScmResponse"))?)
    }

    /// The network topology.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn cluster_tree(&self) -> Result<InnerNode, ScmError> {
        let mut message = envelope(Type::GetClusterTree);
        message.get_cluster_tree_request = Some(Box::new(GetClusterTreeRequestProto {}));
        let response = self.send(&message).await?.get_cluster_tree_response;
        Ok(response.ok_or_else(|| missing("getClusterTreeResponse"))?.cluster_tree)
    }

    /// Sends a complete protocol request to the SCM leader and returns the response.
    ///
    /// # Errors
    /// See [`ScmError`]; a status other than OK is [`ScmError::Refused`].
    pub async fn send(
        &self,
        request: &ScmBlockLocationRequest,
    ) -> Result<ScmBlockLocationResponse, ScmError> {
        self.send_encoded(request.encode_to_vec()).await
    }

    async fn send_encoded(&self, request: Vec<u8>) -> Result<ScmBlockLocationResponse, ScmError> {
        let bytes = self.channel.call(Bytes::from(request)).await?;
        let response = ScmBlockLocationResponse::decode(bytes)
            .map_err(|error| ScmError::Malformed(error.to_string()))?;
        check(response.status, response.message.as_deref())?;
        Ok(response)
    }
}

fn info_request() -> ScmBlockLocationRequest {
    let get_scm_info_request = Some(Box::new(GetScmInfoRequestProto::default()));
    ScmBlockLocationRequest { get_scm_info_request, ..envelope(Type::GetScmInfo) }
}

fn cluster_of(response: Bytes) -> Option<String> {
    Some(ScmBlockLocationResponse::decode(response).ok()?.get_scm_info_response?.cluster_id)
}

fn envelope(kind: Type) -> ScmBlockLocationRequest {
    ScmBlockLocationRequest {
        cmd_type: kind.into(),
        trace_id: Some(trace::current()).filter(|id| !id.is_empty()),
        version: Some(CLIENT_VERSION),
        ..Default::default()
    }
}

/// Turns a status other than OK, including an unknown one, into [`ScmError::Refused`].
pub(super) fn check(status: i32, message: Option<&str>) -> Result<(), ScmError> {
    match Status::try_from(status).unwrap_or(Status::InternalError) {
        Status::Ok => Ok(()),
        status => Err(ScmError::Refused { status, message: message.unwrap_or_default().into() }),
    }
}

pub(super) fn missing(field: &str) -> ScmError {
    ScmError::Malformed(format!("{field} is missing"))
}
