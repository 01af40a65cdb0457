//! Which release each daemon runs, which shows how far an upgrade has come.

use std::collections::BTreeMap;

use ozone_http::diagnosis::Release;
use serde::Serialize;

use crate::{Datanode, Gateway, GatewayState, Members, Role};

/// The running daemons of one release.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ReleaseInUse {
    /// The release, or `None` for Java Ozone, for earlier releases, and for daemons whose HTTP port is not reachable.
    pub release: Option<Release>,
    /// The names of the daemons, such as `SCM scm1` or `datanode a.example.com`.
    pub daemons: Vec<String>,
}

pub(crate) fn of(
    members: &Members,
    datanodes: &[Datanode],
    gateways: &[Gateway],
) -> Vec<ReleaseInUse> {
    let mut names = BTreeMap::<Option<Release>, Vec<String>>::new();
    let mut add =
        |release: &Option<Release>, name| names.entry(release.clone()).or_default().push(name);
    for (title, members) in [("OM", &members.ozone_managers), ("SCM", &members.scms)] {
        for member in members.iter().filter(|member| member.role != Role::Down) {
            add(&member.findings.diagnosis.release, format!("{title} {}", member.id));
        }
    }
    for node in datanodes.iter().filter(|node| node.is_running()) {
        add(&node.findings.diagnosis.release, format!("datanode {}", node.host));
    }
    for gateway in gateways.iter().filter(|gateway| gateway.state == GatewayState::Up) {
        add(&gateway.release, format!("{} gateway {}", gateway.kind, gateway.address));
    }
    names.into_iter().rev().map(|(release, daemons)| ReleaseInUse { release, daemons }).collect()
}
