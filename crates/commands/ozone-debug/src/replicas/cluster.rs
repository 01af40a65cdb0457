//! Requests to one replica of a block, and to SCM about its container.

use std::cell::OnceCell;

use clap::Args;
use hdds_client::block::token;
use hdds_client::command::BlockCommands;
use hdds_client::scm::ScmClient;
use hdds_client::{BlockError, BlockLocation, Node, inventory};
use hdds_proto::common::TokenProto;
use hdds_proto::container::GetContainerTokenRequestProto;
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{BlockData, ChunkInfo, ContainerDataProto};
use hdds_proto::hdds;
use hdds_types::ContainerId;
use ozone_cli::{Failure, Session};
use ozone_client::{OzoneClient, user};

/// How long an SCM that does not respond is retried, unless the configuration sets it.
const SCM_RETRIES: [(&str, &str); 2] =
    [("hdds.scmclient.max.retry.timeout", "6s"), ("hdds.scmclient.failover.max.retry", "3")];

/// Which SCM.
#[derive(Args, Debug, Default)]
pub(super) struct ScmOptions {
    /// SCM address (default: from the configuration)
    #[arg(long, value_name = "host:port")]
    scm: Option<String>,
    /// SCM service ID; required if several are configured
    #[arg(long, value_name = "serviceID")]
    service_id: Option<String>,
}

/// One datanode's instance of a block.
#[derive(Clone, Copy)]
pub(super) struct Replica<'a> {
    pub location: &'a BlockLocation,
    pub node: &'a Node,
    /// The EC replica index, from 1; otherwise 0.
    pub index: u32,
}

impl<'a> Replica<'a> {
    pub fn all(location: &'a BlockLocation) -> Vec<Self> {
        let Some(pipeline) = &location.pipeline else { return Vec::new() };
        let index = |at: usize| pipeline.replica_indexes.get(at).copied().unwrap_or(0);
        let nodes = pipeline.nodes.iter().enumerate();
        nodes.map(|(at, node)| Self { location, node, index: index(at) }).collect()
    }

    fn commands(self) -> BlockCommands {
        BlockCommands {
            block: self.location.block,
            replica_index: self.index.cast_signed(),
            node: self.node.uuid.clone(),
            token: self.location.token.clone(),
        }
    }
}

pub(super) struct Cluster<'a> {
    pub client: OzoneClient,
    session: &'a Session,
    options: &'a ScmOptions,
    /// Most commands need no SCM.
    scm: OnceCell<ScmClient>,
}

impl<'a> Cluster<'a> {
    pub fn new(client: OzoneClient, session: &'a Session, options: &'a ScmOptions) -> Self {
        Self { client, session, options, scm: OnceCell::new() }
    }

    pub fn scm(&self) -> Result<&ScmClient, Failure> {
        if let Some(scm) = self.scm.get() {
            return Ok(scm);
        }
        let mut conf = self.session.conf.clone();
        for (key, value) in SCM_RETRIES {
            if !conf.is_set(key) {
                conf.set(key, value);
            }
        }
        if let Some(address) = &self.options.scm {
            conf.set("ozone.scm.client.address", address);
        }
        if let Some(service) = &self.options.service_id {
            conf.set("ozone.scm.default.service.id", service);
        }
        let scm = ScmClient::from_conf(&conf, &user::current());
        let scm = scm.map_err(|error| Failure::new(error.to_string()))?;
        Ok(self.scm.get_or_init(|| scm))
    }

    /// `None` in a cluster without security.
    pub async fn container_token(&self, id: ContainerId) -> Result<Option<String>, Failure> {
        if !self.session.conf.boolean("ozone.security.enabled", false)? {
            return Ok(None);
        }
        let request =
            GetContainerTokenRequestProto { container_id: hdds::ContainerId { id: id.0 } };
        let found = self.scm()?.container_token(request).await;
        let found = found.map_err(|error| Failure::new(error.to_string()))?.token;
        Ok(Some(token::encode(&TokenProto {
            identifier: found.identifier,
            password: found.password,
            kind: found.kind,
            service: found.service,
        })))
    }

    pub async fn block(&self, replica: Replica<'_>) -> Result<BlockData, BlockError> {
        let request = replica.commands().get_block();
        let response = self.client.datanodes().send(replica.node, request).await?;
        let block = response.get_block.map(|found| found.block_data);
        block.ok_or_else(|| self.malformed(replica, "the response has no block".to_owned()))
    }

    pub async fn container(
        &self,
        replica: Replica<'_>,
        token: Option<&str>,
    ) -> Result<ContainerDataProto, BlockError> {
        let id = replica.location.block.container.0.cast_signed();
        let request = inventory::read_container(id, &replica.node.uuid, token);
        let response = self.client.datanodes().send(replica.node, request).await?;
        let container = response.read_container.and_then(|found| found.container_data);
        container.ok_or_else(|| self.malformed(replica, "the response has no container".to_owned()))
    }

    /// Reads a chunk and verifies it, whatever `ozone.client.verify.checksum` is.
    pub async fn verify_chunk(
        &self,
        replica: Replica<'_>,
        chunk: &ChunkInfo,
    ) -> Result<(), BlockError> {
        let (datanodes, block) = (self.client.datanodes(), replica.location.block);
        let request = replica.commands().read_chunk(chunk.clone());
        let response = datanodes.send(replica.node, request).await?;
        let buffers = match response.read_chunk.and_then(|read| read.response_data) {
            Some(ResponseData::Data(data)) => vec![data],
            Some(ResponseData::DataBuffers(data)) => data.buffers,
            None => Vec::new(),
        };
        let read: u64 = buffers.iter().map(|buffer| buffer.len() as u64).sum();
        if read != chunk.len {
            let message = format!("{} has {read} of {} bytes", chunk.chunk_name, chunk.len);
            return Err(self.malformed(replica, message));
        }
        chunk_checksum::verify_buffers(&chunk.checksum_data, 0, &buffers).map_err(|source| {
            BlockError::Corrupt { node: datanodes.address(replica.node), block, source }
        })
    }

    fn malformed(&self, replica: Replica<'_>, message: String) -> BlockError {
        BlockError::Malformed { node: self.client.datanodes().address(replica.node), message }
    }
}
