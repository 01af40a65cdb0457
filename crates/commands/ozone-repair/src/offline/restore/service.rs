//! Finds the state of each member of one service: that of this machine's member from its files, and those of the others by probing them.

use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use cluster_status::{Prober, Role};
use hdds_client::addresses;
use ozone_config::Configuration;
use ozone_daemon::recovery::{LocalState, Member, Repair};

use super::request::{Form, Request};

/// How long running members get to elect a leader.
const ELECTION_WAIT: Duration = Duration::from_secs(15);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// A kind of daemon.
pub struct Daemon {
    pub title: &'static str,
    /// The commands with which an empty member joins its service and runs.
    pub bootstrap: &'static str,
    member: fn(&Configuration) -> anyhow::Result<Member>,
    local_state: fn(&Configuration, bool) -> anyhow::Result<Option<LocalState>>,
    logged_in: fn(&Configuration) -> anyhow::Result<Configuration>,
}

pub static OM: Daemon = Daemon {
    title: "the Ozone Manager",
    bootstrap: "ozone om --bootstrap",
    member: om::recovery::member,
    local_state: om::recovery::local_state,
    logged_in: om::recovery::logged_in,
};

pub static SCM: Daemon = Daemon {
    title: "SCM",
    bootstrap: "ozone scm --bootstrap && ozone scm",
    member: scm::recovery::member,
    local_state: scm::recovery::local_state,
    logged_in: scm::recovery::logged_in,
};

pub struct Service {
    pub daemon: &'static Daemon,
    /// The member on this machine.
    pub member: Member,
    pub is_running: bool,
    pub local: anyhow::Result<Option<LocalState>>,
    /// Whether this machine's member is to be emptied, so that it gets the leader's state.
    pub joins: bool,
    /// The results of probing all members. The list is empty if the request leaves no choice of the source.
    pub probed: Vec<cluster_status::Member>,
}

impl Service {
    pub async fn examine(
        daemon: &'static Daemon,
        conf: &Configuration,
        request: &Request,
        repair: &mut Repair<'_>,
    ) -> anyhow::Result<Self> {
        let member = (daemon.member)(conf)?;
        if request.form == Form::Restore && !request.dry_run && !request.as_root {
            require_owner(&member)?;
        }
        member.undo_interrupted(repair)?;
        // The member is read again, because the undo may have brought back the file that names its Raft group.
        let member = (daemon.member)(conf)?;
        let chooses = request.form == Form::Restore && !request.inspect;
        let probed =
            if chooses { probe(&(daemon.logged_in)(conf)?, &member).await? } else { Vec::new() };
        let (is_running, has_leader) =
            (member.own.is_running(), probed.iter().any(|it| it.role == Role::Leader));
        let joins =
            request.form == Form::Reset || has_leader && !is_running && !request.is_specific();
        let may_be_taken = chooses && !joins && !is_running && !request.selects_in_archive();
        let local = (daemon.local_state)(conf, may_be_taken);
        Ok(Self { daemon, member, is_running, local, joins, probed })
    }

    pub fn usable(&self) -> Option<&LocalState> {
        self.local.as_ref().ok()?.as_ref()
    }

    pub fn leader(&self) -> Option<&cluster_status::Member> {
        self.probed.iter().find(|it| it.role == Role::Leader)
    }

    /// Whether the member's own state is usable and the daemon only needs a start. An operator who names the daemon is assumed to have tried that.
    pub fn is_intact(&self, request: &Request) -> bool {
        request.is_automatic()
            && self.member.rejection().is_none()
            && self.usable().is_some_and(|it| it.is_alone)
    }

    /// Fails if the running members have created a new cluster, as their systemd units do on empty disks.
    pub fn check_leader(&self, conf: &Configuration, request: &Request) -> anyhow::Result<()> {
        const ADVICE: &str = "If it was started on an empty disk, stop all Ozone Managers and SCMs, and repeat this command; \
                              otherwise add --force. Nothing was changed";
        let Some(cluster_status::Member { id, cluster_id: Some(led), .. }) = self.leader() else {
            return Ok(());
        };
        let own = self.usable().filter(|it| it.has_data).map(|it| it.cluster_id.clone());
        let known = request
            .options
            .cluster_id
            .clone()
            .or(scm::recovery::cluster_of_data_disks(conf)?)
            .or(own);
        match known {
            Some(known) => ensure!(
                is_same_cluster(&known, led),
                "{id} leads the cluster {led}, not {known}. {ADVICE}"
            ),
            None if self.joins
                && self.member.daemon == "scm"
                && self.usable().is_some_and(|it| it.cluster_id == *led) =>
            {
                bail!("{id} leads a cluster without containers. {ADVICE}")
            }
            None => {}
        }
        Ok(())
    }
}

/// Fails if root runs the command on another user's directory, because the daemon could not open the files that root would create.
fn require_owner(member: &Member) -> anyhow::Result<()> {
    let owner =
        member.directory.ancestors().find_map(|it| it.metadata().ok()).map_or(0, |it| it.uid());
    ensure!(
        owner == 0 || !rustix::process::geteuid().is_root(),
        "{} belongs to the user {owner}; run this as the daemon's user, as with `sudo -u ozone`. If that is root, add --as-root. Nothing was changed",
        member.directory.display()
    );
    Ok(())
}

pub fn is_same_cluster(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|id| id.trim().trim_start_matches("CID-"));
    one.eq_ignore_ascii_case(other)
}

async fn probe(
    conf: &Configuration,
    member: &Member,
) -> anyhow::Result<Vec<cluster_status::Member>> {
    let (prober, began) =
        (Prober::thorough(conf, &ozone_client::user::process_user())?, Instant::now());
    let service = addresses::om_services(conf)?.into_iter().find(|it| *it == member.service);
    loop {
        let members = match member.daemon {
            "om" => prober.ozone_managers(service.as_deref()).await?,
            _ => prober.scms().await?,
        };
        let has = |role| members.iter().any(|it| it.role == role);
        if has(Role::Leader) || !has(Role::Follower) || began.elapsed() >= ELECTION_WAIT {
            return Ok(members);
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}
