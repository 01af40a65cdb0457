//! What `ozone admin om` and `ozone admin scm` ask in the same way of the members of a service.

use clap::Args;
use cluster_status::{Member, Members, Role};
use ozone_cli::{Failure, Session, tell};
use ozone_client::user;
use ozone_config::Configuration;

/// Reports on stderr what the output of `roles` cannot show: it comes from the leader, and calls every other member a follower.
pub async fn warn_of_failed_members(
    conf: &Configuration,
    om_service: Option<&str>,
    select: fn(&Members) -> &[Member],
) {
    // The request itself reports a malformed configuration.
    if let Ok(members) = Box::pin(Members::probe(conf, om_service, &user::current())).await {
        warnings(select(&members)).iter().for_each(|line| tell!("{line}"));
    }
}

fn warnings(members: &[Member]) -> Vec<String> {
    let ids = |role| members.iter().filter(move |it| it.role == role).map(|it| it.id.as_str());
    let followers: Vec<&str> = ids(Role::Follower).collect();
    let has_leader = ids(Role::Leader).next().is_some();
    if followers.is_empty() && !has_leader {
        return Vec::new();
    }
    let down = members.iter().filter(|it| it.role == Role::Down).map(|it| {
        format!("{} ({}) is down: {}", it.id, it.rpc, it.error.as_deref().unwrap_or_default())
    });
    let no_leader = (!has_leader).then(|| {
        format!("There is no leader; running: {}. See `ozone admin status`.", followers.join(", "))
    });
    down.chain(no_leader).collect()
}

/// How `roles` shows the members; else a line for each.
#[derive(Args, Debug)]
pub struct RolesForm {
    /// As JSON
    #[arg(long)]
    pub json: bool,
    /// As a table
    #[arg(long, conflicts_with = "json")]
    pub table: bool,
}

/// To whom `transfer` hands leadership.
#[derive(Args, Debug)]
pub struct NewLeader {
    /// Id of the member that shall lead, as `roles` has it
    #[arg(
        short = 'n',
        long = "new-leader-id",
        alias = "newLeaderId",
        value_name = "ID",
        required_unless_present = "random",
        conflicts_with = "random"
    )]
    pub to: Option<String>,
    /// Any other member
    #[arg(short, long)]
    pub random: bool,
}

impl NewLeader {
    /// Says that it leads.
    ///
    /// # Errors
    /// Nobody reads the output any more.
    pub fn confirm(&self, session: &Session) -> Result<(), Failure> {
        let to = self.to.as_deref().unwrap_or("random node");
        session.print(&format!("Transfer leadership successfully to {to}."))
    }
}
