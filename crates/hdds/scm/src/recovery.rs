//! SCM's part of `ozone repair restore`: from a backup, from the datanodes, or as the lone survivor.

use std::ops::ControlFlow;
use std::path::Path;

use anyhow::{Context, ensure};
use hdds_client::addresses::ScmPort;
use hdds_client::security::{SecuritySettings, Service};
use hdds_types::lost_ids;
use multiraft::{GroupId, TermIndex};
use ozone_config::Configuration;
use ozone_daemon::recovery::{Backup, LocalState, Member, Peer, Repair, TERMS_PER_SECOND_MAX};
use ozone_daemon::{directories, durable};
use ozone_db::{Batch, Durability, Store};
use scm_core::ledger::load::local_id_start;
use scm_core::node::LAYOUT_VERSION;
use scm_core::{Ledger, ReplicatedCall, tables};

use crate::ha::{self, change};
use crate::settings::ScmSettings;
use crate::storage::{self, DB_DIRS, Initialized};
use crate::{database, prepare, security};

/// Describes the SCM of this machine and its files.
///
/// # Errors
/// The configuration is malformed, or names no SCM on this machine.
pub fn member(conf: &Configuration) -> anyhow::Result<Member> {
    let settings = &ScmSettings::read(conf)?;
    let directory = directories::metadata_directory(conf, DB_DIRS)?;
    let peer = |ha::Member { node, .. }: &ha::Member| {
        anyhow::Ok(Peer {
            node: node.node.clone(),
            address: node.require(ScmPort::Client)?.to_string(),
        })
    };
    let others = settings.members.iter().filter(|it| it.node.node != settings.own.node.node);
    // A corrupt VERSION file is set aside with the rest.
    let version = storage::read(conf, &directory).ok().flatten();
    let group = version.map(|it| storage::raft_group(&it.cluster_id)).transpose()?;
    Ok(Member {
        daemon: "scm",
        service: settings.own.node.service.clone(),
        own: peer(&settings.own)?,
        peers: others.map(peer).collect::<Result<_, _>>()?,
        logs: Vec::from_iter(group.map(|it| settings.ratis_directory.join(it.to_string()))),
        attachments: Vec::new(),
        identity: vec![directory.join("scm"), security::folder(conf)?],
        directory,
    })
}

/// Returns the configuration with the credentials of this SCM.
///
/// # Errors
/// The configuration is malformed.
pub fn logged_in(conf: &Configuration) -> anyhow::Result<Configuration> {
    Ok(SecuritySettings::logged_in(conf, Service::Scm, &ScmSettings::read(conf)?.host)?)
}

/// Returns the id of the cluster to which this machine's data disks belong.
///
/// # Errors
/// The configuration is malformed.
pub fn cluster_of_data_disks(conf: &Configuration) -> anyhow::Result<Option<String>> {
    let last = prepare::local_clusters(conf)?.pop();
    Ok(last.filter(|(file, _)| file.ends_with("hdds/VERSION")).map(|(_, cluster_id)| cluster_id))
}

/// Returns a summary of what this SCM has stored, if anything. With `verifies`, it reads the whole database.
///
/// # Errors
/// Its files cannot be used.
pub fn local_state(conf: &Configuration, verifies: bool) -> anyhow::Result<Option<LocalState>> {
    let (settings, member) = (ScmSettings::read(conf)?, member(conf)?);
    ozone_daemon::recovery::check(&member.directory, "scm")?;
    if !member.database().join("CURRENT").exists() {
        return Ok(None);
    }
    let (store, mut state) = (database::look(&member.database())?, LocalState::default());
    if verifies {
        store.verify()?;
    }
    state.cluster_id = storage::require(conf)?.1.cluster_id;
    state.has_data = Ledger::load(&store, ozone_daemon::now_ms())?.first_container().is_some();
    let mut last = tables::transaction_info(&store)?.map(|(_, index)| index);
    member.require_log_after(last)?;
    let group = storage::raft_group(&state.cluster_id)?;
    multiraft::look_behind(&settings.ratis_directory, group, last, &mut |at, entry| {
        let call = ReplicatedCall::decode(&entry.log_data);
        state.has_data |= matches!(call, Ok(ReplicatedCall::AddContainer(_)));
        last = Some(at.index);
        ControlFlow::Continue(())
    })?;
    state.is_alone = member.peers.is_empty()
        || crate::restore::voters(&settings.ratis_directory, group).len() == 1;
    state.index = last.unwrap_or(0);
    Ok(last.map(|_| state))
}

/// As [`member`], with the files that a restore of the cluster `group` replaces. Fails if this SCM has containers of another cluster.
fn member_for(conf: &Configuration, group: GroupId) -> anyhow::Result<Member> {
    let mut member = member(conf)?;
    if let Ok(Some(local)) = local_state(conf, false) {
        ensure!(
            !local.has_data || storage::raft_group(&local.cluster_id)? == group,
            "{} has containers of another cluster, {}. Nothing was changed",
            member.database().display(),
            local.cluster_id
        );
    }
    member.logs.push(ScmSettings::read(conf)?.ratis_directory.join(group.to_string()));
    Ok(member)
}

/// Replaces the state of this SCM by that of a backup, and makes it the only member of its service.
///
/// # Errors
/// A member is running, the directory has containers of another cluster, or the disk failed.
pub fn restore(
    conf: &Configuration,
    backup: &Backup,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let (settings, group) = (&ScmSettings::read(conf)?, storage::raft_group(&backup.cluster_id)?);
    let mut member = member_for(conf, group)?;
    let known = storage::read(conf, &member.directory).ok().flatten();
    let known = known.filter(|it| storage::raft_group(&it.cluster_id).ok() == Some(group));
    if known.is_some() {
        member.identity.clear();
    }
    let layout = backup.layout_version("scm/current/VERSION")?.unwrap_or(LAYOUT_VERSION);
    ensure!(layout <= LAYOUT_VERSION, "the backup is of a newer release. Nothing was changed");
    repair.note(&backup.description());
    let path = member.database();
    member.restore(&format!("Restoring {}", path.display()), repair, || {
        let version = match known {
            Some(known) => known,
            None => storage::create_restored(&member.directory, &backup.cluster_id, layout)?,
        };
        backup.copy("scm.db", &path)?;
        begin_history(settings, &version, &*database::open(&path)?)
    })?;
    repair
        .note("Containers that are newer than the backup are adopted from the datanodes' reports.");
    Ok(())
}

/// Initializes this SCM for a cluster whose SCMs are all lost, as the only member of its service. It adopts the containers that
/// datanodes report, and deletes nothing.
///
/// # Errors
/// A member is running, the directory has containers of another cluster, the id is needed and missing, or the disk failed.
pub fn rebuild(
    conf: &Configuration,
    cluster_id: Option<&str>,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let settings = &ScmSettings::read(conf)?;
    let local = prepare::local_clusters(conf)?.pop().map(|(_, cluster_id)| cluster_id);
    let wanted = cluster_id.or(local.as_deref()).context(
        "--clusterid is required. It is the name of the directory hdds/CID-... on every data disk of a datanode",
    )?;
    let group = storage::raft_group(wanted.trim())?;
    let (member, cluster_id) =
        (member_for(conf, group)?, format!("{}{group}", storage::CLUSTER_PREFIX));
    if let Some(local) = local.filter(|local| storage::raft_group(local).ok() != Some(group)) {
        repair.note(&format!("Another daemon on this machine belongs to the cluster {local}"));
    }
    member.restore(&format!("Initializing SCM for the cluster {cluster_id}"), repair, || {
        let version = storage::create_restored(&member.directory, &cluster_id, LAYOUT_VERSION)?;
        let (store, mut batch) = (database::open(&member.database())?, Batch::default());
        tables::put_transaction_info(&mut batch, 0, 0);
        store.write(batch, Durability::Synced)?;
        begin_history(settings, &version, &*store)
    })
}

/// Makes this SCM, the last one with a state, the only member of its service.
///
/// # Errors
/// A member is running, this one has no state or a corrupt one, or the disk failed.
pub fn recover(conf: &Configuration, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let (settings, member) = (&ScmSettings::read(conf)?, member(conf)?);
    local_state(conf, false)?.context(
        "this SCM has no state; run this on the member that has survived. Nothing was changed",
    )?;
    let (path, version) = (member.database(), storage::require(conf)?.1);
    let group = storage::raft_group(&version.cluster_id)?;
    member.recover(
        repair,
        || replay(&*database::open(&path)?, &settings.ratis_directory, group, &version),
        || begin_history(settings, &version, &*database::open(&path)?),
    )?;
    repair.note(
        "If this SCM was down or behind when the others were lost, it adopts newer containers from the datanodes' reports, \
         and blocks that were deleted meanwhile stay until `ozone admin fsck --reclaim`.",
    );
    Ok(())
}

fn replay(
    store: &dyn Store,
    log: &Path,
    group: GroupId,
    version: &Initialized,
) -> anyhow::Result<()> {
    let (now, mut batch, mut outcome) = (ozone_daemon::now_ms(), Batch::default(), Ok(()));
    let mut ledger = Ledger::load(store, now)?;
    ledger.set_layout_version(version.layout_version);
    let mut last = tables::transaction_info(store)?;
    multiraft::look_behind(log, group, last.map(|(_, index)| index), &mut |at, entry| {
        match ReplicatedCall::decode(&entry.log_data) {
            // A call that the state does not allow has no effect on any member.
            Ok(call) => drop(ledger.apply(&call, now, &mut batch)),
            Err(error) => {
                outcome = Err(anyhow::anyhow!("failed to decode log entry {at}: {error}"));
                return ControlFlow::Break(());
            }
        }
        last = Some((at.term, at.index));
        ControlFlow::Continue(())
    })?;
    outcome?;
    let (term, index) = last.context("this SCM has never applied an entry")?;
    tables::put_transaction_info(&mut batch, term, index);
    storage::raise_layout(&version.directory, ledger.layout_version())?;
    Ok(store.write(batch, Durability::Synced)?)
}

/// Skips the ids and Raft terms that the lost history may have used. Datanodes ignore commands from
/// a lower term than they have seen.
fn skip_lost_history(store: &dyn Store) -> anyhow::Result<TermIndex> {
    let (now, mut batch) = (ozone_daemon::now_ms(), Batch::default());
    let (term, index) =
        tables::transaction_info(store)?.context("scm.db has no transaction info")?;
    let mut ledger = Ledger::load(store, now)?;
    ledger.start_sequences(store, local_id_start(now))?;
    ledger.skip_lost_history(now, &mut batch)?;
    let at = TermIndex::new(lost_ids::skip(term, 0, TERMS_PER_SECOND_MAX, now), index + 1);
    tables::put_transaction_info(&mut batch, at.term, at.index);
    store.write(batch, Durability::Synced)?;
    Ok(at)
}

fn begin_history(
    settings: &ScmSettings,
    version: &Initialized,
    store: &dyn Store,
) -> anyhow::Result<()> {
    let applied = skip_lost_history(store)?;
    let (log, group) = (&settings.ratis_directory, storage::raft_group(&version.cluster_id)?);
    durable::create_directory(log)?;
    let own = change::peer(&version.scm_id, &settings.own.ratis.to_string());
    multiraft::force_sole_member(log, group, own, Some(applied))?;
    Ok(())
}
