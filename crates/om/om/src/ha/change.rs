//! Adds OMs to the Raft group, removes them, and transfers leadership.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hadoop_rpc::server::RpcError;
use hdds_client::addresses::HostPort;
use om_core::{FeatureLevel, OmError};
use om_proto::feature_level::Newcomer;
use om_proto::{
    BootstrapOmRequest, BootstrapOmResponse, DecommissionOmRequest, DecommissionOmResponse,
    ErrorCode, NodeState, OmConfigurationResponse, OmNodeInfo, Status, gateways,
};
use ozone_config::Configuration;
use ozone_http::{PageClient, digests};
use parking_lot::Mutex;
use prost::Message;
use ratis_proto::common::{RaftPeerProto, RaftPeerRole};

use super::feature_level::{lowering, review};
use super::{Member, member, members};
use crate::admin::{ADMIN, INTER_SERVICE};
use crate::raft_handle::RaftHandle;
use crate::settings::Settings;
use crate::tables::Tables;

/// How many times a new member asks the other OMs to add it before it fails.
const JOIN_TRIES: u32 = 30;
const JOIN_PAUSE: Duration = Duration::from_secs(1);
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// The members of the HA service, and the changes to them.
pub(crate) struct Membership {
    pub settings: Arc<Settings>,
    /// The configuration, which is reloaded to find new members.
    pub conf: Configuration,
    pub raft: Arc<RaftHandle>,
    pub tables: Arc<Tables>,
    /// Calls the HTTP endpoints of the other members.
    pub pages: PageClient,
    /// The members that are known to run Ozonide.
    pub ours: digests::OzonideMembers,
    /// Serializes changes of the members and of the feature level, so that each starts from the result of the previous one.
    pub changing: tokio::sync::Mutex<()>,
    /// The members of the reloaded configuration, and when it was read.
    pub reloaded: Mutex<Option<(Instant, Vec<Member>)>>,
}

impl Membership {
    /// Returns the voters and the listeners of the Raft group. Addresses come from the
    /// configuration, because a formerly standalone OM may have recorded an unreachable one.
    fn group_members(&self) -> (Vec<RaftPeerProto>, Vec<RaftPeerProto>) {
        let mut peers =
            self.raft.server.info(self.raft.group).map(|info| info.peers).unwrap_or_default();
        for peer in &mut peers {
            let known =
                self.settings.members.iter().find(|member| peer.id == member.node.as_bytes());
            if let Some(known) = known {
                peer.address = known.peer().address;
            }
        }
        peers.into_iter().partition(|peer| peer.startup_role() != RaftPeerRole::Listener)
    }

    /// The members of the service by now. The settings have only those of this OM's start.
    pub(crate) fn members(&self) -> Vec<Member> {
        let group = self.raft.peer_ids();
        member::current(&self.settings.members, &group, || {
            let mut reloaded = self.reloaded.lock();
            reloaded.take_if(|(at, _)| at.elapsed() > RELOAD_INTERVAL);
            reloaded.get_or_insert_with(|| (Instant::now(), self.reload_members())).1.clone()
        })
    }

    /// The voters and their RPC addresses, unless there is only one.
    pub(crate) fn voters(&self) -> Vec<gateways::Member> {
        let voters = Some(self.group_members().0).filter(|voters| voters.len() > 1);
        let members = self.members();
        let found = voters.into_iter().flatten().filter_map(|peer| {
            let member = members.iter().find(|member| peer.id == member.node.as_bytes())?;
            Some(gateways::Member::new(member.node.clone(), member.rpc.to_string()))
        });
        found.collect()
    }

    fn reload_members(&self) -> Vec<Member> {
        let conf = self.conf.reloaded().map_err(anyhow::Error::from);
        conf.and_then(|conf| self.listed_in(&conf)).unwrap_or_else(|error| {
            tracing::warn!("failed to reload the list of Ozone Managers: {error:#}");
            self.settings.members.clone()
        })
    }

    fn listed_in(&self, conf: &Configuration) -> anyhow::Result<Vec<Member>> {
        let own = self.settings.members.iter().find(|member| member.node == self.settings.node);
        listed(conf, &self.settings.service, own.context("the service does not list this node")?)
    }

    /// Waits until the feature level is known and no other change is running.
    ///
    /// # Errors
    /// This OM is not the ready leader.
    pub(crate) async fn begin_change(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, RpcError> {
        self.raft.check_leader()?;
        Box::pin(review::settle(self)).await;
        let changing = self.changing.lock().await;
        self.raft.check_leader().map(|()| changing)
    }

    /// Adds an OM that was started with `--bootstrap` to the Raft group.
    ///
    /// # Errors
    /// This OM is not the ready leader. Other failures are in the response.
    pub(crate) async fn add_member(
        &self,
        request: BootstrapOmRequest,
        newcomer: Newcomer,
    ) -> Result<BootstrapOmResponse, RpcError> {
        let _changing = self.begin_change().await?;
        let host = request.host_address.clone();
        let port = u16::try_from(request.ratis_port).unwrap_or_default();
        let role =
            if request.is_listener() { RaftPeerRole::Listener } else { RaftPeerRole::Follower };
        let new = RaftPeerProto {
            id: Bytes::from(request.node_id.clone()),
            address: HostPort { host, port }.to_string(),
            startup_role: Some(role.into()),
            ..RaftPeerProto::default()
        };
        let (mut voters, mut listeners) = self.group_members();
        voters.retain(|peer| peer.id != new.id);
        listeners.retain(|peer| peer.id != new.id);
        if request.is_listener() { &mut listeners } else { &mut voters }.push(new);
        tracing::info!(node = request.node_id, ?role, "adding an Ozone Manager to the Raft group");
        let release = newcomer.feature_level.map(FeatureLevel::from_number);
        let done = match lowering::admit(self, &request.node_id, release).await {
            Ok(()) => {
                let done = self.raft.server.set_configuration(self.raft.group, voters, listeners);
                done.await.map_err(|error| error.to_string())
            }
            rejected => rejected,
        };
        Ok(match done {
            Ok(()) => BootstrapOmResponse { success: true, error_code: None, error_msg: None },
            Err(error) => BootstrapOmResponse {
                success: false,
                error_code: Some(ErrorCode::RatisBootstrapError.into()),
                error_msg: Some(format!(
                    "Failed to add {} to the Raft group: {error}",
                    request.node_id
                )),
            },
        })
    }

    /// Removes an OM from the Raft group permanently.
    ///
    /// # Errors
    /// This OM is not the ready leader. Other failures are in the response.
    pub(crate) async fn remove_member(
        &self,
        request: DecommissionOmRequest,
    ) -> Result<DecommissionOmResponse, RpcError> {
        let _changing = self.begin_change().await?;
        let node = request.node_id;
        let rejected =
            |message: String| DecommissionOmResponse { success: false, error_msg: Some(message) };
        let (mut voters, mut listeners) = self.group_members();
        let before = voters.len() + listeners.len();
        voters.retain(|peer| peer.id != node.as_bytes());
        listeners.retain(|peer| peer.id != node.as_bytes());
        if voters.len() + listeners.len() == before {
            return Ok(rejected("OM node not present in the OM peer list.".to_owned()));
        }
        if node == self.settings.node {
            return Ok(rejected(format!(
                "{node} is the leader: transfer leadership first, with `ozone admin om transfer`"
            )));
        }
        tracing::info!(node, "decommissioning an Ozone Manager");
        Ok(match self.raft.server.set_configuration(self.raft.group, voters, listeners).await {
            Ok(()) => DecommissionOmResponse { success: true, error_msg: None },
            Err(error) => rejected(error.to_string()),
        })
    }

    /// Transfers leadership to the member `to`, or to any other member if `to` is empty.
    ///
    /// # Errors
    /// There is no such member, or it did not become the leader.
    pub(crate) async fn transfer_leadership(&self, to: &str) -> Result<(), OmError> {
        let done = self.raft.server.hand_over(self.raft.group, to).await;
        done.map_err(|message| OmError::new(Status::InternalError, message))
    }

    /// The highest feature level that `node` states at its RPC port. Java Ozone and older releases state none.
    pub(super) async fn stated_level(&self, node: &str) -> anyhow::Result<Option<FeatureLevel>> {
        let member = self.members().into_iter().find(|member| member.node == node);
        let (member, rpc) = (member.context("the service does not list it")?, client(&self.conf)?);
        let response = call(&rpc, &member, ADMIN, "getOMConfiguration", Vec::new()).await?;
        Ok(Newcomer::decode(response)?.feature_level.map(FeatureLevel::from_number))
    }

    /// The members as this process knows them, and as the configuration says by now.
    pub(crate) fn configuration(&self) -> OmConfigurationResponse {
        let reloaded = self.conf.reloaded().map_err(anyhow::Error::from).and_then(|conf| {
            let service = &self.settings.service;
            let mut new: Vec<_> = self.listed_in(&conf)?.iter().map(active).collect();
            let gone = member::decommissioned(&conf, service, &self.settings.members)?;
            let node_state = Some(NodeState::Decommissioned.into());
            new.extend(gone.iter().map(|member| OmNodeInfo { node_state, ..active(member) }));
            Ok(new)
        });
        let (nodes_in_new_conf, error_msg) = match reloaded {
            Ok(nodes) => (nodes, None),
            Err(error) => (Vec::new(), Some(format!("{error:#}"))),
        };
        OmConfigurationResponse {
            success: error_msg.is_none(),
            error_msg,
            nodes_in_memory: self.members().iter().map(active).collect(),
            nodes_in_new_conf,
        }
    }
}

/// Returns the configured members of a service, or just `only` if none are listed.
pub(crate) fn listed(
    conf: &Configuration,
    service: &str,
    only: &Member,
) -> anyhow::Result<Vec<Member>> {
    if conf.is_set(&format!("ozone.om.nodes.{service}")) {
        members(conf, service)
    } else {
        Ok(vec![only.clone()])
    }
}

fn active(member: &Member) -> OmNodeInfo {
    OmNodeInfo {
        node_id: member.node.clone(),
        host_address: member.rpc.host.clone(),
        rpc_port: member.rpc.port.into(),
        ratis_port: member.ratis_port.into(),
        node_state: Some(NodeState::Active.into()),
        is_listener: Some(member.is_listener),
    }
}

/// The client with which a new OM asks to join the Raft group of its service.
pub(crate) struct Bootstrapper<'a> {
    conf: &'a Configuration,
    own: &'a Member,
    others: Vec<&'a Member>,
}

impl<'a> Bootstrapper<'a> {
    /// # Errors
    /// The service does not list this node.
    pub fn of(conf: &'a Configuration, settings: &'a Settings) -> anyhow::Result<Self> {
        let (own, others): (Vec<&Member>, Vec<&Member>) =
            settings.members.iter().partition(|member| member.node == settings.node);
        let own = own.into_iter().next().context("the service does not list this node")?;
        Ok(Self { conf, own, others })
    }

    /// Checks that every other member that runs has this one in its configuration: it could not get a checkpoint from
    /// this one, or would drop it with the next change.
    ///
    /// # Errors
    /// One does not, or none responds.
    pub async fn check(&self) -> anyhow::Result<()> {
        let rpc = client(self.conf)?;
        let mut unreachable = 0;
        for member in &self.others {
            let answer = match call(&rpc, member, ADMIN, "getOMConfiguration", Vec::new()).await {
                Ok(answer) => answer,
                Err(error) if unreachable + 1 == self.others.len() => {
                    return Err(error.context("no other Ozone Manager responds; start one that has the service's state first"));
                }
                Err(error) => {
                    tracing::warn!("failed to check the configuration of a member: {error:#}");
                    unreachable += 1;
                    continue;
                }
            };
            let answer = OmConfigurationResponse::decode(answer)?;
            let own = active(self.own);
            let knows = answer.nodes_in_new_conf.iter().any(|node| {
                node.node_id == own.node_id
                    && node.rpc_port == own.rpc_port
                    && node.ratis_port == own.ratis_port
                    && node.node_state() == NodeState::Active
            });
            ensure!(
                knows,
                "{} does not have {} in its configuration, or with other ports; update its ozone-site.xml, or \
                 use --force",
                member.node,
                own.node_id
            );
        }
        Ok(())
    }

    /// Asks the leader to add this OM, and returns once it is a member.
    ///
    /// # Errors
    /// The leader rejects the request, or is not found.
    pub async fn join(&self, pages: &PageClient) -> anyhow::Result<()> {
        let rpc = client(self.conf)?;
        let request = BootstrapOmRequest {
            node_id: self.own.node.clone(),
            host_address: self.own.rpc.host.clone(),
            ratis_port: self.own.ratis_port.into(),
            is_listener: Some(self.own.is_listener),
        };
        let request = with_own_level(&request);
        let mut last = None;
        for _ in 0..JOIN_TRIES {
            for member in &self.others {
                // The other cluster's leader would replace its own member that has this node id.
                if digests::is_of_other_cluster(pages, &member.pages(pages).to_string()).await {
                    bail!(
                        "cluster id mismatch: {} at {} belongs to another cluster; check the OM and SCM addresses",
                        member.node,
                        member.rpc
                    );
                }
                let asked = call(&rpc, member, INTER_SERVICE, "bootstrap", request.clone()).await;
                match asked {
                    Ok(answer) => {
                        let answer = BootstrapOmResponse::decode(answer)?;
                        ensure!(
                            answer.success,
                            "{}; start again with --bootstrap",
                            answer.error_msg()
                        );
                        return Ok(());
                    }
                    Err(error) => last = Some(error),
                }
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
        match last {
            Some(error) => {
                Err(error.context("the service has no leader (docs/recover/recovery.md)"))
            }
            None => bail!("ozone.om.nodes.<service> lists no other node to join"),
        }
    }
}

/// Encodes `message`, and appends the highest feature level of this release.
pub(crate) fn with_own_level(message: &impl Message) -> Vec<u8> {
    let own = Newcomer { feature_level: Some(FeatureLevel::CURRENT.number()) };
    [message.encode_to_vec(), own.encode_to_vec()].concat()
}

fn client(conf: &Configuration) -> anyhow::Result<RpcClient> {
    Ok(RpcClient::new(ClientSettings::read(conf)?, &*crate::users::process_user()))
}

async fn call(
    rpc: &RpcClient,
    member: &Member,
    protocol: &'static str,
    method: &'static str,
    body: Vec<u8>,
) -> anyhow::Result<Bytes> {
    let address: SocketAddr = member.rpc.resolve().await?;
    let answer = rpc.call(address, protocol, method, rpc.next_call(), Bytes::from(body)).await;
    answer.map_err(|error: CallError| {
        anyhow::Error::from(error)
            .context(format!("request to {} at {} failed", member.node, member.rpc))
    })
}
