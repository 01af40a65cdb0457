//! The administrator's side of the protocol.

use std::net::SocketAddr;

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_proto::hdds::{
    GetReconfigureStatusResponseProto, GetServerNameResponseProto,
    ListReconfigurePropertiesResponseProto, StartReconfigureResponseProto,
};
use ozone_config::{ConfigError, Configuration};
use prost::Message;

/// A client of one daemon. Its calls fail if the daemon is unreachable or denies them, and are not retried.
pub struct Client {
    rpc: RpcClient,
    address: SocketAddr,
}

impl Client {
    /// A client of the daemon at `address`, as `user`.
    ///
    /// # Errors
    /// A setting of RPC clients is malformed.
    pub fn new(address: SocketAddr, conf: &Configuration, user: &str) -> Result<Self, ConfigError> {
        Ok(Self { rpc: RpcClient::new(ClientSettings::read(conf)?, user), address })
    }

    /// `OM`, `SCM` or `DN`.
    pub async fn server_name(&self) -> anyhow::Result<String> {
        Ok(self.call::<GetServerNameResponseProto>("getServerName").await?.name)
    }

    /// Starts a task.
    pub async fn start(&self) -> anyhow::Result<()> {
        self.call::<StartReconfigureResponseProto>("startReconfigure").await.map(drop)
    }

    /// The outcome of the last task.
    pub async fn status(&self) -> anyhow::Result<GetReconfigureStatusResponseProto> {
        self.call("getReconfigureStatus").await
    }

    /// The reconfigurable properties.
    pub async fn properties(&self) -> anyhow::Result<Vec<String>> {
        let response: ListReconfigurePropertiesResponseProto =
            self.call("listReconfigureProperties").await?;
        Ok(response.name)
    }

    /// Every request of the protocol is an empty message.
    async fn call<R: Message + Default>(&self, method: &'static str) -> anyhow::Result<R> {
        let id = self.rpc.next_call();
        match self.rpc.call(self.address, crate::PROTOCOL, method, id, Bytes::new()).await {
            Ok(bytes) => Ok(R::decode(bytes)?),
            Err(CallError::Remote { message, .. }) => Err(anyhow::anyhow!(message)),
            Err(other) => Err(anyhow::anyhow!("{other}")),
        }
    }
}
