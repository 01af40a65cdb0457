//! The configured members of an OM service.

use anyhow::{Context, bail};
use bytes::Bytes;
use hdds_client::addresses::{self, HostPort, suffixed};
use ozone_config::Configuration;
use ozone_http::PageClient;
use ratis_proto::common::{RaftPeerProto, RaftPeerRole};

/// Default port of `ozone.om.ratis.port`.
pub(crate) const RATIS_PORT: u16 = 9872;
/// Default port of `ozone.om.http-address`.
const HTTP_PORT: u16 = 9874;

/// The node id and addresses of one OM of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Member {
    /// The member's node id, which is also its Raft peer id.
    pub node: String,
    /// The address of the member's client RPC server.
    pub rpc: HostPort,
    /// The member's HTTP address, which serves database checkpoints.
    pub http: HostPort,
    /// The member's HTTPS address.
    pub https: HostPort,
    /// The member's Raft port, on the host of `rpc`.
    pub ratis_port: u16,
    /// Whether the member only replicates, without voting or leading
    /// (`ozone.om.listener.nodes.<service>`).
    pub is_listener: bool,
}

impl Member {
    /// Returns the member's HTTP or HTTPS address, depending on the scheme of `client`.
    pub fn pages(&self, client: &PageClient) -> &HostPort {
        if client.is_secure() { &self.https } else { &self.http }
    }

    /// Returns the member as a Raft peer.
    pub fn peer(&self) -> RaftPeerProto {
        let role = if self.is_listener { RaftPeerRole::Listener } else { RaftPeerRole::Follower };
        RaftPeerProto {
            id: Bytes::from(self.node.clone()),
            address: HostPort { host: self.rpc.host.clone(), port: self.ratis_port }.to_string(),
            startup_role: Some(role.into()),
            ..RaftPeerProto::default()
        }
    }
}

/// The members of `ozone.om.nodes.<service>` that are not decommissioned. Each one needs an address.
///
/// # Errors
/// The list is empty, or an address is missing or malformed.
pub(crate) fn members(conf: &Configuration, service: &str) -> anyhow::Result<Vec<Member>> {
    let gone = conf.list(&format!("ozone.om.decommissioned.nodes.{service}"))?;
    let key = format!("ozone.om.nodes.{service}");
    let mut members = Vec::new();
    for node in conf.list(&key)?.into_iter().filter(|node| !gone.contains(node)) {
        members.push(read(conf, service, node)?);
    }
    if members.is_empty() {
        bail!("{key} names no node; list the node ids of the service there");
    }
    Ok(members)
}

/// The decommissioned members whose address is in the configuration, or among those that were `known` before.
///
/// # Errors
/// The list is malformed.
pub(super) fn decommissioned(
    conf: &Configuration,
    service: &str,
    known: &[Member],
) -> anyhow::Result<Vec<Member>> {
    let nodes = conf.list(&format!("ozone.om.decommissioned.nodes.{service}"))?;
    let found = nodes.into_iter().filter_map(|node| {
        let known = known.iter().find(|member| member.node == node).cloned();
        known.or_else(|| read(conf, service, node).ok())
    });
    Ok(found.collect())
}

/// Adds to the `initial` members those that have joined the Raft `group`, and removes those that have left both it and the
/// configuration. `reload` reads the configuration, which is needed only if the group has changed.
pub(super) fn current(
    initial: &[Member],
    group: &[String],
    reload: impl FnOnce() -> Vec<Member>,
) -> Vec<Member> {
    let is_in_group = |member: &Member| group.contains(&member.node);
    if initial.len() == group.len() && initial.iter().all(is_in_group) {
        return initial.to_vec();
    }
    let configured = reload();
    let is_among =
        |members: &[Member], member: &Member| members.iter().any(|it| it.node == member.node);
    let stayed = initial.iter().filter(|it| is_in_group(it) || is_among(&configured, it));
    let joined = configured.iter().filter(|it| is_in_group(it) && !is_among(initial, it));
    stayed.chain(joined).cloned().collect()
}

fn read(conf: &Configuration, service: &str, node: String) -> anyhow::Result<Member> {
    let listeners = conf.list(&format!("ozone.om.listener.nodes.{service}"))?;
    let key = suffixed("ozone.om.address", service, &node);
    let text = conf.get(&key)?.with_context(|| format!("{key} is not set"))?;
    let rpc = HostPort::parse(&text, addresses::OM_PORT)
        .with_context(|| conf.malformed(&key, &text, "host:port").to_string())?;
    Ok(Member {
        http: pages(conf, ("ozone.om.http-address", HTTP_PORT), service, &node, &rpc)?,
        https: pages(conf, ("ozone.om.https-address", HTTP_PORT + 1), service, &node, &rpc)?,
        ratis_port: conf.integer(
            &suffixed("ozone.om.ratis.port", service, &node),
            conf.integer("ozone.om.ratis.port", RATIS_PORT)?,
        )?,
        is_listener: listeners.contains(&node),
        rpc,
        node,
    })
}

/// Reads a member's HTTP or HTTPS address. A missing or wildcard host defaults to the RPC host
/// (`OmUtils.getHttpAddressForOMPeerNode`).
fn pages(
    conf: &Configuration,
    (key, port): (&str, u16),
    service: &str,
    node: &str,
    rpc: &HostPort,
) -> anyhow::Result<HostPort> {
    let key = suffixed(key, service, node);
    let Some(text) = conf.get(&key)? else {
        return Ok(HostPort { host: rpc.host.clone(), port });
    };
    let mut http = HostPort::parse(&text, port)
        .with_context(|| conf.malformed(&key, &text, "host:port").to_string())?;
    if http.host == "0.0.0.0" {
        http.host.clone_from(&rpc.host);
    }
    Ok(http)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service_of(nodes: &str) -> Configuration {
        let mut conf = Configuration::default();
        conf.set("ozone.om.nodes.s", nodes);
        for node in nodes.split(',') {
            conf.set(format!("ozone.om.address.s.{node}"), node);
        }
        conf
    }

    fn nodes(members: Vec<Member>) -> Vec<String> {
        members.into_iter().map(|member| member.node).collect()
    }

    #[test]
    fn a_member_that_joined_after_the_start_can_be_decommissioned() {
        let initial = members(&service_of("a,b"), "s").unwrap();
        let mut conf = service_of("a,c");
        conf.set("ozone.om.decommissioned.nodes.s", "b,c,unknown");
        assert_eq!(nodes(decommissioned(&conf, "s", &initial).unwrap()), ["b", "c"]);
    }

    #[test]
    fn the_members_follow_the_group_and_a_configured_one_stays_while_it_is_replaced() {
        let initial = members(&service_of("a,replaced,removed"), "s").unwrap();
        let reload = || members(&service_of("a,replaced,joined,planned"), "s").unwrap();
        let group = ["a", "joined"].map(str::to_owned);
        assert_eq!(nodes(current(&initial, &group, reload)), ["a", "replaced", "joined"]);
    }

    #[test]
    fn a_member_has_ports_of_its_own_or_the_usual_ones() {
        let mut conf = Configuration::default();
        for (key, value) in [
            ("ozone.om.nodes.s", "om1,om2,om3,om4"),
            ("ozone.om.decommissioned.nodes.s", "om3"),
            ("ozone.om.listener.nodes.s", "om4"),
            ("ozone.om.address.s.om1", "a:1"),
            ("ozone.om.address.s.om2", "b"),
            ("ozone.om.address.s.om4", "d"),
            ("ozone.om.ratis.port.s.om2", "7"),
            ("ozone.om.http-address.s.om2", "0.0.0.0:8"),
        ] {
            conf.set(key, value);
        }
        let members = members(&conf, "s").unwrap();
        let seen: Vec<String> = members
            .iter()
            .map(|m| format!("{} {} {} {}", m.node, m.rpc, m.http, m.peer().address))
            .collect();
        assert_eq!(
            seen,
            ["om1 a:1 a:9874 a:9872", "om2 b:9862 b:8 b:7", "om4 d:9862 d:9874 d:9872"]
        );
        assert_eq!(members[2].peer().startup_role(), RaftPeerRole::Listener);
        assert!(super::members(&conf, "x").unwrap_err().to_string().contains("names no node"));
    }
}
