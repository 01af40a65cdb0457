//! `ozone admin scm roles`, `transfer` and `decommission`: the SCMs that are one service.

use clap::Args;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use serde_json::{Map, Value, json};

use super::ha::{NewLeader, RolesForm, probed};
use super::scm::{ScmOption, failed};
use super::table::framed;

/// Options of `roles`.
#[derive(Args, Debug)]
pub struct RolesArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    form: RolesForm,
}

/// Options of `transfer`.
#[derive(Args, Debug)]
pub struct TransferArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    leader: NewLeader,
}

/// Options of `decommission`.
#[derive(Args, Debug)]
pub struct DecommissionArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// ID of the SCM, as `roles` prints it
    #[arg(long = "nodeid", value_name = "ID")]
    id: String,
}

/// A line that an SCM answers for each member, taken apart.
struct Member<'a> {
    /// As the Raft group knows it.
    address: &'a str,
    role: &'a str,
    id: &'a str,
    ip: &'a str,
}

impl<'a> Member<'a> {
    /// From `host:port:ROLE:id:ip`; an address may have colons itself. `None` if there is no role.
    fn parse(line: &'a str) -> Option<Self> {
        let is_role = |text: &&str| matches!(*text, "LEADER" | "FOLLOWER" | "LISTENER");
        let role = line.split(':').find(is_role)?;
        let (address, rest) = line.split_once(&format!(":{role}:"))?;
        let (id, ip) = rest.split_once(':').unwrap_or((rest, ""));
        Some(Self { address, role, id, ip })
    }

    fn host(&self) -> &'a str {
        self.address.rsplit_once(':').map_or(self.address, |(host, _)| host)
    }

    fn port(&self) -> &'a str {
        self.address.rsplit_once(':').map_or("", |(_, port)| port)
    }
}

/// Runs `ozone admin scm roles`.
///
/// # Errors
/// What to print, and the exit code.
pub fn roles(session: &Session, args: &RolesArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let conf = args.scm.configuration(session);
    let request = Box::pin(async { client.get_scm_info().await.map_err(failed) });
    let info = session.block_on(probed(&conf, async |it| it.scms().await, request))?;
    let lines = info.peer_roles;
    if !args.form.json && !args.form.table {
        return lines.iter().try_for_each(|line| session.print(line));
    }
    let members: Vec<Member<'_>> = lines.iter().filter_map(|line| Member::parse(line)).collect();
    if args.form.json {
        return session.print_json(&Value::Object(by_host(&members)));
    }
    let row = |m: &Member<'_>| [m.host(), m.port(), m.role, m.id, m.ip].map(str::to_owned).to_vec();
    let header = ["Host Name", "Ratis Port", "Role", "Node ID", "Host Address"];
    let rows = members.iter().map(row).collect();
    session.print(&framed("Storage Container Manager Roles", &header, rows))
}

/// Each member under the name of its host, or under its address where several share one.
fn by_host(members: &[Member<'_>]) -> Map<String, Value> {
    let key = |member: &Member<'_>| {
        let sharing = members.iter().filter(|other| other.host() == member.host()).count();
        if sharing == 1 { member.host() } else { member.address }.to_owned()
    };
    let value = |member: &Member<'_>| {
        json!({
            "address": member.address,
            "raftPeerRole": member.role,
            "ID": member.id,
            "InetAddress": member.ip,
        })
    };
    members.iter().map(|member| (key(member), value(member))).collect()
}

/// Runs `ozone admin scm transfer`.
///
/// # Errors
/// What to print, and the exit code.
pub fn transfer(session: &Session, args: &TransferArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let to = args.leader.to.as_deref().unwrap_or_default();
    session.block_on(async { client.transfer_leadership(to).await.map_err(failed) })?;
    args.leader.confirm(session)
}

/// Runs `ozone admin scm decommission`.
///
/// # Errors
/// What to print, and the exit code.
pub fn decommission(session: &Session, args: &DecommissionArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let id = &args.id;
    let answer = session.block_on(async { client.decommission_scm(id).await.map_err(failed) })?;
    if !answer.success {
        return Err(Failure::new(format!(
            "Error decommissioning Scm {id}, {}",
            answer.error_msg.unwrap_or_default()
        )));
    }
    session.print(&format!("Decommissioned Scm {id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_distinguished_also_when_they_share_a_host_or_have_colons_in_it() {
        let lines = ["a:9894:LEADER:u1:10.0.0.1", "b:1:FOLLOWER:u2:10.0.0.2", "b:2:FOLLOWER:u3:b"];
        let members: Vec<_> = lines.iter().filter_map(|line| Member::parse(line)).collect();
        let map = by_host(&members);
        assert_eq!(map.keys().collect::<Vec<_>>(), ["a", "b:1", "b:2"]);
        assert_eq!(map["a"]["ID"], "u1");
        let six = Member::parse("[::1]:9894:FOLLOWER:u4:0:0:0:0:0:0:0:1").unwrap();
        assert_eq!((six.host(), six.port(), six.id), ("[::1]", "9894", "u4"));
        assert_eq!(six.ip, "0:0:0:0:0:0:0:1");
        assert!(Member::parse("no member").is_none());
    }
}
