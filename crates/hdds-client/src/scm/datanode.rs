//! `StorageContainerDatanodeProtocol`, port 9861: a datanode's reports to one SCM (or to Recon).

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hadoop_rpc::sasl::ClientSecurity;
use hdds_proto::claims::{Claim, LogCommits, Verdict};
use hdds_proto::hdds::{
    ScmDatanodeRequest, ScmDatanodeResponse, ScmHeartbeatRequestProto, ScmHeartbeatResponseProto,
    ScmRegisterRequestProto, ScmRegisteredResponseProto, ScmVersionRequestProto,
    ScmVersionResponseProto, Status, Type,
};
use prost::Message;

use super::{ScmClientSettings, ScmError};
use crate::addresses::HostPort;

/// Name of the protocol in RPC headers.
pub const PROTOCOL: &str = "org.apache.hadoop.ozone.protocol.StorageContainerDatanodeProtocol";
/// The protocol name under which a datanode sends its SCM reports to Recon.
pub const RECON_PROTOCOL: &str = "org.apache.hadoop.ozone.protocol.ReconDatanodeProtocol";
/// The protocol's only RPC method.
pub const METHOD: &str = "submitRequest";

/// A datanode's client for one SCM. Each call is attempted once, and the heartbeat loop decides
/// what to retry. Clones share the connection.
#[derive(Clone)]
pub struct ScmDatanodeClient {
    rpc: RpcClient,
    protocol: &'static str,
    address: HostPort,
}

impl ScmDatanodeClient {
    /// A client of the SCM at `address` that acts as `user`.
    pub fn new(address: HostPort, settings: &ScmClientSettings, user: &str) -> Self {
        Self::with_protocol(PROTOCOL, address, settings, user)
    }

    /// A client of Recon at `address`.
    pub fn recon(address: HostPort, settings: &ScmClientSettings, user: &str) -> Self {
        Self::with_protocol(RECON_PROTOCOL, address, settings, user)
    }

    fn with_protocol(
        protocol: &'static str,
        address: HostPort,
        settings: &ScmClientSettings,
        user: &str,
    ) -> Self {
        let rpc = ClientSettings {
            call_timeout: settings.heartbeat_timeout,
            connect_timeout: settings.connect_timeout.min(settings.heartbeat_timeout),
            // Heartbeats come every 30 s: keep the connection between them.
            idle_timeout: std::time::Duration::from_secs(120),
            ..Default::default()
        };
        Self { rpc: RpcClient::new(rpc, user), protocol, address }
    }

    /// Returns a client that authenticates with `login`, or the unchanged client if `login` is
    /// `None`.
    #[must_use]
    pub fn logged_in(self, login: Option<&ClientSecurity>) -> Self {
        match login {
            Some(login) => Self { rpc: self.rpc.secured(login.clone()), ..self },
            None => self,
        }
    }

    /// Makes every call fail while the address leads to the SCM of another cluster.
    pub fn expect_cluster(&self, cluster_id: &str) {
        let mut request = envelope(Type::GetVersion);
        request.get_version_request = Some(Box::default());
        let cluster_of = |response: Bytes| {
            let keys = ScmDatanodeResponse::decode(response).ok()?.get_version_response?.keys;
            keys.into_iter().find(|pair| pair.key == "clusterID")?.value
        };
        let (target, request) = ((self.protocol, METHOD), request.encode_to_vec());
        self.rpc.check_servers(super::cluster::check(target, request, cluster_of, cluster_id));
    }

    /// Returns the address of the SCM or Recon that this client calls.
    pub fn address(&self) -> &HostPort {
        &self.address
    }

    /// Cluster id and SCM id, as keys `clusterID` and `scmUuid`.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_version(&self) -> Result<ScmVersionResponseProto, ScmError> {
        let mut request = envelope(Type::GetVersion);
        request.get_version_request = Some(Box::new(ScmVersionRequestProto {}));
        let response = self.send(&request).await?.get_version_response;
        Ok(*response.ok_or_else(|| missing("getVersionResponse"))?)
    }

    /// Asks whether this process may use its datanode id. SCM takes a client and its clones for one process.
    #[doc(hidden)]
    pub async fn claim(&self, claim: &Claim) -> Result<Verdict, ScmError> {
        let mut request = envelope(Type::GetVersion);
        request.get_version_request = Some(Box::default());
        let response = self.call([request.encode_to_vec(), claim.encode_to_vec()].concat()).await?;
        Verdict::decode(response).map_err(|error| ScmError::Malformed(error.to_string()))
    }

    /// Registers the datanode with its initial reports and the OM services that it remembers. The caller must check `error_code` in
    /// the response.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn register(
        &self,
        request: ScmRegisterRequestProto,
        om_services: Vec<String>,
    ) -> Result<ScmRegisteredResponseProto, ScmError> {
        let mut message = ScmDatanodeRequest { om_services, ..envelope(Type::Register) };
        message.register_request = Some(Box::new(request));
        let response = self.send(&message).await?.register_response;
        Ok(*response.ok_or_else(|| missing("registerResponse"))?)
    }

    /// Sends a heartbeat with reports, and with the commit indexes that SCM returns at the next [`Self::claim`]. Returns SCM's commands,
    /// and the OM services that the datanode should remember.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn send_heartbeat(
        &self,
        request: ScmHeartbeatRequestProto,
        commits: &LogCommits,
    ) -> Result<(ScmHeartbeatResponseProto, Vec<String>), ScmError> {
        let mut message = envelope(Type::SendHeartbeat);
        message.send_heartbeat_request = Some(Box::new(request));
        let mut encoded = message.encode_to_vec();
        encoded.extend(commits.encode_to_vec());
        let ScmDatanodeResponse { send_heartbeat_response: response, om_services, .. } =
            self.send_encoded(encoded).await?;
        Ok((*response.ok_or_else(|| missing("sendHeartbeatResponse"))?, om_services))
    }

    async fn call(&self, request: Vec<u8>) -> Result<Bytes, ScmError> {
        let unavailable = |last: String| ScmError::Unavailable { tries: 1, last };
        let address = self.address.resolve().await;
        let address = address.map_err(|error| unavailable(format!("{}: {error}", self.address)))?;
        let id = self.rpc.next_call();
        match self.rpc.call(address, self.protocol, METHOD, id, request.into()).await {
            Ok(bytes) => Ok(bytes),
            Err(CallError::Remote { class, message, .. }) => {
                Err(ScmError::Remote { class, message })
            }
            Err(other) => Err(unavailable(other.to_string())),
        }
    }

    async fn send(&self, request: &ScmDatanodeRequest) -> Result<ScmDatanodeResponse, ScmError> {
        self.send_encoded(request.encode_to_vec()).await
    }

    async fn send_encoded(&self, request: Vec<u8>) -> Result<ScmDatanodeResponse, ScmError> {
        let response = ScmDatanodeResponse::decode(self.call(request).await?)
            .map_err(|error| ScmError::Malformed(error.to_string()))?;
        if response.status != i32::from(Status::Ok) {
            return Err(ScmError::Remote {
                class: "java.io.IOException".to_owned(),
                message: response.message.unwrap_or_default(),
            });
        }
        Ok(response)
    }
}

fn envelope(kind: Type) -> ScmDatanodeRequest {
    ScmDatanodeRequest { cmd_type: kind.into(), ..Default::default() }
}

fn missing(field: &str) -> ScmError {
    ScmError::Malformed(format!("{field} is missing"))
}
