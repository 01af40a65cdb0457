//! Probes each Ozone Manager and SCM: its role by RPC, which Java Ozone also serves, and its readiness by HTTP.

use std::time::Duration;

use anyhow::bail;
use futures_util::future::{join, join_all};
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_client::addresses::{self, HostPort, ScmPort};
use hdds_proto::container::{self, ScmContainerLocationRequest};
use hdds_proto::hdds::GetScmInfoRequestProto;
use om_proto::{OmRequest, ServiceListRequest};
use ozone_config::Configuration;
use ozone_http::PageClient;
use ozone_http::health::{Condition, Readiness};
use prost::Message;
use serde::Serialize;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const OM_PROTOCOL: &str = "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol";
const CLIENT_VERSION: u32 = 3;
/// The keys of HTTP and HTTPS, and the default port of the first.
type HttpKeys = ([&'static str; 2], u16);
const OM_HTTP: HttpKeys = (["ozone.om.http-address", "ozone.om.https-address"], 9874);
const SCM_HTTP: HttpKeys = (["ozone.scm.http-address", "ozone.scm.https-address"], 9876);

/// How a member responded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum Role {
    /// It served the request.
    Leader,
    /// It runs, and does not lead.
    Follower,
    /// It rejected the request, as for a caller without credentials.
    Unknown,
    /// It did not respond.
    Down,
}

/// An Ozone Manager or SCM of the configuration.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// Its node id.
    pub id: String,
    /// Its RPC port.
    #[serde(rename = "address", serialize_with = "as_text")]
    pub rpc: HostPort,
    /// Its HTTP port, as `host:port`.
    pub http: String,
    /// How it responded.
    pub role: Role,
    /// Why it is `DOWN` or `UNKNOWN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// `None` if its HTTP port does not report that.
    pub readiness: Option<Readiness>,
}

impl Member {
    pub(crate) fn has(&self, condition: Condition) -> bool {
        self.readiness.as_ref().is_some_and(|it| it.conditions.contains(&condition))
    }
}

fn as_text<S: serde::Serializer>(address: &HostPort, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(address)
}

/// The members of both services.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Members {
    /// In the order of the configuration.
    pub ozone_managers: Vec<Member>,
    /// Likewise.
    pub scms: Vec<Member>,
}

impl Members {
    /// Takes 2 s at most.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub async fn probe(
        conf: &Configuration,
        om_service: Option<&str>,
        user: &str,
    ) -> anyhow::Result<Self> {
        let rpc = RpcClient::new(ClientSettings::read(conf)?, user);
        let prober = Prober { conf, rpc, http: PageClient::read(conf, None)? };
        let services = addresses::om_services(conf)?;
        let service = match (om_service, &services[..]) {
            (None, [_, _, ..]) => {
                bail!("ozone.om.service.ids names several services; add --om-service-id")
            }
            (named, only) => named.or(only.first().map(String::as_str)),
        };
        let mut oms = Vec::new();
        for node in addresses::om_nodes(conf, service)? {
            let suffix = service.zip(node.node.as_deref());
            oms.push(prober.member(suffix.map_or("om", |it| it.1), node.rpc, OM_HTTP, suffix)?);
        }
        let mut scms = Vec::new();
        for node in addresses::scm_nodes(conf)? {
            let suffix = Some((&*node.service, &*node.node));
            scms.push(prober.member(
                &node.node,
                node.require(ScmPort::Client)?,
                SCM_HTTP,
                suffix,
            )?);
        }
        let oms = oms.into_iter().map(|om| prober.probe(om, OM_PROTOCOL, service_list()));
        let protocol = hdds_client::scm::location::PROTOCOL;
        let scms = scms.into_iter().map(|scm| prober.probe(scm, protocol, scm_info()));
        let (ozone_managers, scms) = join(join_all(oms), join_all(scms)).await;
        Ok(Self { ozone_managers, scms })
    }
}

struct Prober<'a> {
    conf: &'a Configuration,
    rpc: RpcClient,
    http: PageClient,
}

impl Prober<'_> {
    /// `suffix` is its service id and node id.
    fn member(
        &self,
        id: &str,
        rpc: HostPort,
        (keys, port): HttpKeys,
        suffix: Option<(&str, &str)>,
    ) -> anyhow::Result<Member> {
        let is_secure = self.http.is_secure();
        let (key, port) = (keys[usize::from(is_secure)], port + u16::from(is_secure));
        let own =
            suffix.map(|(service, node)| self.conf.get(&addresses::suffixed(key, service, node)));
        let own = own.transpose()?.flatten().and_then(|text| HostPort::parse(&text, port));
        let common = self.conf.get(key)?.and_then(|text| HostPort::parse(&text, port));
        let http = match own {
            Some(own) if own.host != "0.0.0.0" => own,
            own => {
                HostPort { host: rpc.host.clone(), port: own.or(common).map_or(port, |it| it.port) }
            }
        };
        let (id, http) = (id.to_owned(), http.to_string());
        Ok(Member { id, rpc, http, role: Role::Down, error: None, readiness: None })
    }

    async fn probe(&self, member: Member, protocol: &'static str, request: Vec<u8>) -> Member {
        let call = async {
            let address = match member.rpc.resolve().await {
                Ok(address) => address,
                Err(error) => {
                    return (Role::Down, Some(format!("failed to resolve its host: {error}")));
                }
            };
            let id = self.rpc.next_call();
            match self.rpc.call(address, protocol, "submitRequest", id, request.into()).await {
                Ok(_) => (Role::Leader, None),
                Err(error) => role_after(error),
            }
        };
        let readiness = Readiness::fetch(&self.http, &member.http, PROBE_TIMEOUT);
        let (called, readiness) = join(tokio::time::timeout(PROBE_TIMEOUT, call), readiness).await;
        let (role, error) = called.unwrap_or_else(|_| (Role::Down, Some("timed out".to_owned())));
        Member { role, error, readiness, ..member }
    }
}

fn role_after(error: CallError) -> (Role, Option<String>) {
    match error {
        CallError::Remote { class, .. }
            if class.contains("NotLeader") || class.contains("LeaderNotReady") =>
        {
            (Role::Follower, None)
        }
        CallError::Remote { message, .. } => {
            (Role::Unknown, message.lines().next().map(str::to_owned))
        }
        CallError::Connection { message, .. } => (Role::Down, Some(message)),
        CallError::Timeout { .. } => (Role::Down, Some("timed out".to_owned())),
    }
}

fn service_list() -> Vec<u8> {
    let request = OmRequest {
        cmd_type: om_proto::Type::ServiceList.into(),
        client_id: "status".to_owned(),
        version: Some(CLIENT_VERSION),
        service_list_request: Some(Box::new(ServiceListRequest {})),
        ..OmRequest::default()
    };
    request.encode_to_vec()
}

fn scm_info() -> Vec<u8> {
    let request = ScmContainerLocationRequest {
        cmd_type: container::Type::GetScmInfo.into(),
        version: Some(CLIENT_VERSION),
        get_scm_info_request: Some(Box::<GetScmInfoRequestProto>::default()),
        ..ScmContainerLocationRequest::default()
    };
    request.encode_to_vec()
}
