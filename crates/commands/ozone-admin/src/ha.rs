//! What `ozone admin om` and `ozone admin scm` ask in the same way of the members of a service.

use std::time::Duration;

use clap::Args;
use cluster_status::{Member, Prober, Role};
use ozone_cli::{Failure, Session, stderr_line};
use ozone_client::user;
use ozone_config::Configuration;

/// How long `roles` waits for further members while only a minority is running.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

/// The members that a `probe` finds. It finds none with a malformed configuration, which the command's own request reports.
pub async fn members(
    conf: &Configuration,
    probe: impl AsyncFnOnce(&Prober<'_>) -> anyhow::Result<Vec<Member>>,
) -> Vec<Member> {
    match Prober::new(conf, &user::current()) {
        Ok(prober) => probe(&prober).await.unwrap_or_default(),
        Err(_) => Vec::new(),
    }
}

/// Runs the `request` of `roles`, after a `probe` of the members.
///
/// # Errors
/// The request fails, or there is no quorum.
pub async fn probed<T>(
    conf: &Configuration,
    probe: impl AsyncFnOnce(&Prober<'_>) -> anyhow::Result<Vec<Member>>,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let members = members(conf, probe).await;
    warn_of_failed_members(&members);
    let running = members.iter().filter(|it| it.role != Role::Down).count();
    let has_leader = members.iter().any(|it| it.role == Role::Leader);
    if has_leader || !(1..=members.len() / 2).contains(&running) {
        return request.await;
    }
    let no_quorum =
        |_| Failure::new("Timed out waiting for a leader: start a majority of the members");
    tokio::time::timeout(QUORUM_TIMEOUT, request).await.map_err(no_quorum)?
}

/// Reports on stderr what the output of `roles` cannot show: it comes from the leader, and calls every other member a follower.
fn warn_of_failed_members(members: &[Member]) {
    // The request itself reports a lone member that is down.
    if members.len() < 2 {
        return;
    }
    let with = |role| members.iter().filter(move |it| it.role == role);
    for down in with(Role::Down) {
        stderr_line!(
            "{} ({}) is down: {}",
            down.id,
            down.rpc,
            down.error.as_deref().unwrap_or_default()
        );
    }
    if with(Role::Leader).chain(with(Role::Unknown)).next().is_none() {
        let (running, all) = (with(Role::Follower).count(), members.len());
        stderr_line!(
            "There is no leader: {running} of {all} members are running. Waiting for an election; see `ozone admin status`."
        );
    }
}

/// How `roles` shows the members; else a line for each.
#[derive(Args, Debug)]
pub struct RolesForm {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Print a table
    #[arg(long, conflicts_with = "json")]
    pub table: bool,
}

/// To whom `transfer` hands leadership.
#[derive(Args, Debug)]
pub struct NewLeader {
    /// ID of the new leader, as `roles` prints it
    #[arg(
        short = 'n',
        long = "new-leader-id",
        alias = "newLeaderId",
        value_name = "ID",
        required_unless_present = "random",
        conflicts_with = "random"
    )]
    pub to: Option<String>,
    /// Transfer leadership to any follower
    #[arg(short, long)]
    pub random: bool,
}

impl NewLeader {
    /// Prints that the leadership transfer succeeded.
    ///
    /// # Errors
    /// Stdout is closed.
    pub fn confirm(&self, session: &Session) -> Result<(), Failure> {
        let to = self.to.as_deref().unwrap_or("random node");
        session.print(&format!("Transfer leadership successfully to {to}."))
    }
}
