//! Probes each Ozone Manager and SCM: its role by RPC, which Java Ozone also serves, and its readiness by HTTP.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use cluster_clock::ACCEPT_METHOD;
use futures_util::future::{join, join_all, join3, try_join};
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_client::addresses::{self, HostPort, HttpAddressKeys, OM_HTTP, SCM_HTTP, ScmPort};
use hdds_proto::container::{self, ScmContainerLocationRequest};
use hdds_proto::hdds::GetScmInfoRequestProto;
use om_proto::extended::{self, Extended};
use om_proto::gateways::{self, Gateway, Gateways};
use om_proto::recovery::{ProtectionRecord, RECORD_METHOD};
use om_proto::usage::{self, ContainerQuery};
use om_proto::{OmRequest, OmResponse, ServiceListRequest};
use ozone_config::Configuration;
use ozone_http::health::{Condition, Readiness};
use ozone_http::{PageClient, Policy};
use prost::Message;
use prost::bytes::Bytes;
use serde::Serialize;

use crate::findings::Findings;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const OWN_METHOD_TIMEOUT: Duration = Duration::from_secs(10);
const OM_PROTOCOL: &str = "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol";
const OM_ADMIN_PROTOCOL: &str = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
const CLIENT_VERSION: u32 = 3;
const SCM_RATIS_PORT: (&str, u16) = ("ozone.scm.ratis.port", 9894);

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
    /// `None` for one that is down, and for one of Java Ozone unless it is the leading SCM.
    #[serde(skip)]
    pub cluster_id: Option<String>,
    #[serde(skip)]
    pub(crate) findings: Findings,
    /// What the findings of other daemons call it.
    #[serde(skip)]
    pub(crate) peer_names: Vec<String>,
    /// Those that an Ozone Manager knows.
    #[serde(skip)]
    pub(crate) gateways: Vec<Gateway>,
    /// The guards that an Ozone Manager stores.
    #[serde(skip)]
    pub(crate) guards: Option<om_proto::guards::Response>,
}

impl Member {
    pub(crate) fn has(&self, condition: Condition) -> bool {
        self.readiness.as_ref().is_some_and(|it| it.conditions.contains(&condition))
    }
}

/// The cluster that most of these members belong to; that of the first in a tie.
pub(crate) fn common_cluster<'a>(members: impl Iterator<Item = &'a Member>) -> Option<&'a str> {
    let ids: Vec<&str> = members.filter_map(|member| member.cluster_id.as_deref()).collect();
    let count = |id: &&str| ids.iter().filter(|other| *other == id).count();
    ids.iter().copied().rev().max_by_key(count)
}

/// The leader, and of several the one of the cluster that most SCMs belong to.
pub(crate) fn leading_scm(scms: &[Member]) -> Option<&Member> {
    let cluster = common_cluster(scms.iter());
    let leaders = scms.iter().filter(|scm| scm.role == Role::Leader);
    leaders.min_by_key(|scm| scm.cluster_id.as_deref() != cluster)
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
    /// Their roles. Takes 2 s at most.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub async fn probe(
        conf: &Configuration,
        om_service: Option<&str>,
        user: &str,
    ) -> anyhow::Result<Self> {
        let prober = Prober::new(conf, user)?;
        let (ozone_managers, scms) =
            try_join(prober.ozone_managers(om_service), prober.scms()).await?;
        Ok(Self { ozone_managers, scms })
    }
}

/// Probes all members of a service at once, for 2 s at most.
pub struct Prober<'a> {
    conf: &'a Configuration,
    rpc: RpcClient,
    http: Option<PageClient>,
}

impl<'a> Prober<'a> {
    /// One that determines only the roles.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub fn new(conf: &'a Configuration, user: &str) -> anyhow::Result<Self> {
        Ok(Self { conf, rpc: RpcClient::new(ClientSettings::read(conf)?, user), http: None })
    }

    /// One that also determines readiness and cluster ids.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub fn thorough(conf: &'a Configuration, user: &str) -> anyhow::Result<Self> {
        Ok(Self::new(conf, user)?.with_health(crate::findings::client(conf)?))
    }

    /// Also fetches readiness and findings.
    pub(crate) fn with_health(self, http: PageClient) -> Self {
        Self { http: Some(http), ..self }
    }

    /// Those of `om_service`, or the only ones.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub async fn ozone_managers(&self, om_service: Option<&str>) -> anyhow::Result<Vec<Member>> {
        let conf = self.conf;
        let internal = conf.get("ozone.om.internal.service.id")?;
        let om_service = om_service.or(internal.as_deref());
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
            let id = suffix.map_or("om", |it| it.1);
            let om = self.member(id, node.rpc.clone(), OM_HTTP, suffix)?;
            let om = Member { peer_names: vec![id.to_owned()], ..om };
            oms.push(self.probe(om, OM_PROTOCOL, service_list()));
        }
        Ok(join_all(oms).await)
    }

    /// The SCMs.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub async fn scms(&self) -> anyhow::Result<Vec<Member>> {
        let mut scms = Vec::new();
        for node in addresses::scm_nodes(self.conf)? {
            let rpc = node.require(ScmPort::Client)?;
            let (key, default) = SCM_RATIS_PORT;
            let own_key = addresses::suffixed(key, &node.service, &node.node);
            let port = self.conf.integer(&own_key, self.conf.integer(key, default)?)?;
            let ratis = HostPort { host: rpc.host.clone(), port };
            let ports = [&rpc, &ratis].into_iter().chain(&node.datanode);
            let peer_names = ports.map(HostPort::to_string).collect();
            let scm =
                self.member(&node.node, rpc, SCM_HTTP, Some((&*node.service, &*node.node)))?;
            let protocol = hdds_client::scm::location::PROTOCOL;
            scms.push(self.probe(Member { peer_names, ..scm }, protocol, scm_info()));
        }
        Ok(join_all(scms).await)
    }

    /// Makes the running Ozone Managers forget the gateways that are not running.
    ///
    /// # Errors
    /// None is running, or one denies it.
    pub async fn forget_gateways(&self, om_service: Option<&str>) -> anyhow::Result<()> {
        let mut oms = self.ozone_managers(om_service).await?;
        oms.retain(|om| om.role != Role::Down);
        ensure!(!oms.is_empty(), "failed to forget the gateways: no Ozone Manager is running");
        for om in &oms {
            let called = self.call_gateways(om, gateways::FORGET).await;
            called.with_context(|| format!("failed to forget the gateways at {}", om.rpc))?;
        }
        Ok(())
    }

    /// Tells each Ozone Manager and SCM that its machine's clock is right, and returns the outcomes.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub async fn accept_clocks(
        &self,
        om_service: Option<&str>,
    ) -> anyhow::Result<Vec<(Member, anyhow::Result<()>)>> {
        let (oms, scms) = try_join(self.ozone_managers(om_service), self.scms()).await?;
        let oms = oms.into_iter().map(|om| (om, OM_ADMIN_PROTOCOL));
        let scms = scms.into_iter().map(|scm| (scm, hdds_client::scm::location::PROTOCOL));
        let calls = oms.chain(scms).map(|(member, protocol)| async move {
            // A member that lacks the method always follows its clock.
            let outcome = self.call_own_method(&member, protocol, ACCEPT_METHOD).await;
            (member, outcome.map(drop))
        });
        Ok(join_all(calls).await)
    }

    /// Has each Ozone Manager record when the last protection of a backup expires, and returns their records. That of a member
    /// which lacks the method is `None`.
    ///
    /// # Errors
    /// The configuration is malformed.
    pub async fn record_protections(
        &self,
        om_service: Option<&str>,
    ) -> anyhow::Result<Vec<anyhow::Result<Option<ProtectionRecord>>>> {
        let record = async |om: Member| -> anyhow::Result<_> {
            let response = self.call_own_method(&om, OM_ADMIN_PROTOCOL, RECORD_METHOD).await?;
            Ok(response.map(ProtectionRecord::decode).transpose()?)
        };
        Ok(join_all(self.ozone_managers(om_service).await?.into_iter().map(record)).await)
    }

    /// Calls a method without a request. Returns `None` if the member lacks it, as Java Ozone and earlier releases do.
    async fn call_own_method(
        &self,
        member: &Member,
        protocol: &'static str,
        method: &'static str,
    ) -> anyhow::Result<Option<Bytes>> {
        let (address, id) = (member.rpc.resolve().await?, self.rpc.next_call());
        let call = self.rpc.call(address, protocol, method, id, Bytes::new());
        match tokio::time::timeout(OWN_METHOD_TIMEOUT, call).await.context("timed out")? {
            Ok(response) => Ok(Some(response)),
            Err(CallError::Remote { class, .. }) if class.ends_with("RpcNoSuchMethodException") => {
                Ok(None)
            }
            Err(CallError::Remote { message, .. }) => bail!(message),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the leading Ozone Manager confirms that no key or version has a block in a container.
    pub(crate) async fn has_no_keys(&self, leader: &Member, container: u64) -> bool {
        let mut query = ContainerQuery::default();
        (query.container, query.limit) = (container.cast_signed(), 1);
        let request = encoded(Extended::ContainerKeys(query).into_request());
        let call = async {
            let (address, id) = (leader.rpc.resolve().await.ok()?, self.rpc.next_call());
            let call = self.rpc.call(address, OM_PROTOCOL, extended::METHOD, id, request.into());
            usage::Response::from_response(&OmResponse::decode(call.await.ok()?).ok()?)?.keys
        };
        let page = tokio::time::timeout(PROBE_TIMEOUT, call).await.ok().flatten();
        page.is_some_and(|page| page.keys.is_empty() && page.next.is_none())
    }

    async fn call_gateways(
        &self,
        om: &Member,
        method: &'static str,
    ) -> anyhow::Result<(Vec<Gateway>, Option<om_proto::guards::Response>)> {
        let mut query = om_proto::guards::Query::default();
        query.finds_deny = true;
        let call = async {
            let (address, id) = (om.rpc.resolve().await?, self.rpc.next_call());
            let response = self
                .rpc
                .call(address, OM_PROTOCOL, method, id, query.encode_to_vec().into())
                .await?;
            let guards = om_proto::guards::Listed::decode(response.clone())?.guards;
            Ok((Gateways::decode(response)?.gateways, guards))
        };
        tokio::time::timeout(PROBE_TIMEOUT, call).await.context("timed out")?
    }

    /// `suffix` is its service id and node id.
    fn member(
        &self,
        id: &str,
        rpc: HostPort,
        keys: HttpAddressKeys,
        suffix: Option<(&str, &str)>,
    ) -> anyhow::Result<Member> {
        let is_secure = Policy::read(self.conf)? == Policy::Https;
        let http = keys.address(self.conf, &rpc.host, suffix, is_secure)?;
        let (id, http) = (id.to_owned(), http.to_string());
        Ok(Member {
            id,
            rpc,
            http,
            role: Role::Down,
            error: None,
            readiness: None,
            cluster_id: None,
            findings: Findings::default(),
            peer_names: Vec::new(),
            gateways: Vec::new(),
            guards: None,
        })
    }

    async fn probe(&self, member: Member, protocol: &'static str, request: Vec<u8>) -> Member {
        let mut cluster_id = None;
        let call = async {
            let address = match member.rpc.resolve().await {
                Ok(address) => address,
                Err(error) => {
                    return (Role::Down, Some(format!("failed to resolve its host: {error}")));
                }
            };
            let id = self.rpc.next_call();
            match self.rpc.call(address, protocol, "submitRequest", id, request.into()).await {
                Ok(_) if protocol == OM_PROTOCOL => (Role::Leader, None),
                Ok(response) => {
                    let response = container::ScmContainerLocationResponse::decode(response).ok();
                    cluster_id = response.and_then(|it| Some(it.get_scm_info_response?.cluster_id));
                    (Role::Leader, None)
                }
                Err(error) => role_after(error),
            }
        };
        let health = async {
            let Some(http) = &self.http else { return (None, Findings::default()) };
            let readiness = Readiness::fetch(http, &member.http, PROBE_TIMEOUT);
            join(readiness, Findings::fetch(http, &member.http, PROBE_TIMEOUT)).await
        };
        let gateways = async {
            if self.http.is_none() || protocol != OM_PROTOCOL {
                return (Vec::new(), None);
            }
            Box::pin(self.call_gateways(&member, gateways::LIST)).await.unwrap_or_default()
        };
        let (called, (readiness, findings), (gateways, guards)) =
            join3(tokio::time::timeout(PROBE_TIMEOUT, call), health, gateways).await;
        let (role, error) = called.unwrap_or_else(|_| (Role::Down, Some("timed out".to_owned())));
        let cluster_id = cluster_id.or_else(|| findings.diagnosis.cluster_id.clone());
        Member { role, error, readiness, cluster_id, findings, gateways, guards, ..member }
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
    encoded(OmRequest {
        cmd_type: om_proto::Type::ServiceList.into(),
        service_list_request: Some(Box::new(ServiceListRequest {})),
        ..OmRequest::default()
    })
}

fn encoded(request: OmRequest) -> Vec<u8> {
    OmRequest { client_id: "status".to_owned(), version: Some(CLIENT_VERSION), ..request }
        .encode_to_vec()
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
