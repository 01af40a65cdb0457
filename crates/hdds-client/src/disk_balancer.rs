//! The client of `DiskBalancerProtocol` (port 19864), with which operators control a datanode's
//! disk balancer.

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_proto::hdds::{
    DatanodeDiskBalancerInfoProto, DiskBalancerConfigurationProto, GetDiskBalancerInfoRequestProto,
    GetDiskBalancerInfoResponseProto, StartDiskBalancerRequestProto,
    StartDiskBalancerResponseProto, StopDiskBalancerRequestProto, StopDiskBalancerResponseProto,
    UpdateDiskBalancerConfigurationRequestProto, UpdateDiskBalancerConfigurationResponseProto,
};
use ozone_config::{ConfigError, Configuration};
use prost::Message;

use crate::addresses::HostPort;
use crate::scm::ScmError;

/// The default port of a datanode's admin RPC service.
pub const PORT: u16 = 19864;
const PROTOCOL: &str = "org.apache.hadoop.hdds.protocol.DiskBalancerProtocol";
/// The newest version that Java clients know (`ClientVersion`).
const CLIENT_VERSION: u32 = 3;

/// A client for the disk balancer of one datanode.
#[derive(Clone)]
pub struct DiskBalancerClient {
    rpc: RpcClient,
    address: HostPort,
}

impl DiskBalancerClient {
    /// Creates a client for the datanode at `address` that acts as `user`.
    ///
    /// # Errors
    /// A setting of RPC clients is malformed.
    pub fn new(address: HostPort, conf: &Configuration, user: &str) -> Result<Self, ConfigError> {
        Ok(Self { rpc: RpcClient::new(ClientSettings::read(conf)?, user), address })
    }

    /// Returns the status of the disk balancer and the usage of the datanode's disks.
    ///
    /// # Errors
    /// See [`ScmError`], which is used for datanode failures too.
    pub async fn info(&self) -> Result<DatanodeDiskBalancerInfoProto, ScmError> {
        let request = GetDiskBalancerInfoRequestProto { client_version: CLIENT_VERSION };
        let answer: GetDiskBalancerInfoResponseProto =
            self.call("getDiskBalancerInfo", &request).await?;
        Ok(answer.info)
    }

    /// Starts the disk balancer, applying the settings given in `config`.
    ///
    /// # Errors
    /// As [`Self::info`].
    pub async fn start(&self, config: DiskBalancerConfigurationProto) -> Result<(), ScmError> {
        let request = StartDiskBalancerRequestProto { config: Some(config) };
        let _: StartDiskBalancerResponseProto = self.call("startDiskBalancer", &request).await?;
        Ok(())
    }

    /// Stops the disk balancer.
    ///
    /// # Errors
    /// As [`Self::info`].
    pub async fn stop(&self) -> Result<(), ScmError> {
        let request = StopDiskBalancerRequestProto {};
        let _: StopDiskBalancerResponseProto = self.call("stopDiskBalancer", &request).await?;
        Ok(())
    }

    /// Updates the disk balancer's configuration.
    ///
    /// # Errors
    /// As [`Self::info`].
    pub async fn update(&self, config: DiskBalancerConfigurationProto) -> Result<(), ScmError> {
        let request = UpdateDiskBalancerConfigurationRequestProto { config };
        let _: UpdateDiskBalancerConfigurationResponseProto =
            self.call("updateDiskBalancerConfiguration", &request).await?;
        Ok(())
    }

    async fn call<A: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<A, ScmError> {
        let unavailable = |last: String| ScmError::Unavailable { tries: 1, last };
        let address = self.address.resolve().await;
        let address = address.map_err(|error| unavailable(format!("{}: {error}", self.address)))?;
        let request = Bytes::from(request.encode_to_vec());
        let id = self.rpc.next_call();
        match self.rpc.call(address, PROTOCOL, method, id, request).await {
            Ok(bytes) => A::decode(bytes).map_err(|error| ScmError::Malformed(error.to_string())),
            Err(CallError::Remote { class, message, .. }) => {
                Err(ScmError::Remote { class, message })
            }
            Err(other) => Err(unavailable(other.to_string())),
        }
    }
}
