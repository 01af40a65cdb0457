//! Offline recovery of an SCM: from a backup, from the datanodes, as the lone survivor, or from the other members.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use hdds_client::addresses::ScmPort;
use hdds_types::lost_ids;
use multiraft::{GroupId, TermIndex};
use ozone_config::Configuration;
use ozone_daemon::archive::Copy;
use ozone_daemon::recovery::{Backup, Repair, require_stopped};
use ozone_daemon::{directories, diverged, durable, removed};
use ozone_db::{Batch, Durability, Store};
use scm_core::ledger::load::local_id_start;
use scm_core::node::LAYOUT_VERSION;
use scm_core::{Ledger, ReplicatedCall, tables};

use crate::ha::{Member, change};
use crate::settings::ScmSettings;
use crate::storage::{self, DB_DIRS, Initialized};
use crate::{database, prepare, security};

/// An upper bound on the election rate, used to skip past every term that the lost history may have
/// used.
const TERMS_PER_SECOND_MAX: u64 = 1;

/// Replaces the state of this SCM by that of a backup, and makes it the only member of its service.
///
/// # Errors
/// A member is running, the directory belongs to another cluster, or the disk failed.
pub fn restore(
    conf: &Configuration,
    backup: &Backup,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let settings = &ScmSettings::read(conf)?;
    require_all_stopped(&settings.members)?;
    let base = &directories::metadata_directory(conf, DB_DIRS)?;
    let group = storage::raft_group(&backup.cluster_id)?;
    // A corrupt VERSION file is set aside with the rest.
    let known = storage::read(conf, base).ok().flatten();
    if let Some(known) = &known {
        ensure!(
            storage::raft_group(&known.cluster_id)? == group,
            "{} belongs to the cluster {}, the backup to {}. Nothing was changed",
            known.directory.display(),
            known.cluster_id,
            backup.cluster_id
        );
    }
    let layout = backup.layout_version("scm/current/VERSION")?.unwrap_or(LAYOUT_VERSION);
    ensure!(layout <= LAYOUT_VERSION, "the backup is of a newer release. Nothing was changed");
    repair.note(&backup.description());
    repair.atomically(base, "scm", |repair| {
        let mut replaced = state(settings, base, Some(group));
        if known.is_none() {
            replaced.extend(identity(conf, base)?);
        }
        replaced.iter().try_for_each(|path| repair.set_aside(path))?;
        let path = ScmSettings::database(base);
        repair.step(&format!("Restoring {}", path.display()), || {
            let version = match known {
                Some(known) => known,
                None => storage::create_restored(base, &backup.cluster_id, layout)?,
            };
            backup.copy("scm.db", &path)?;
            let applied = skip_lost_history(&*database::open(&path)?)?;
            force_sole_member(settings, &version, applied)
        })
    })?;
    repair.note(&format!(
        "Containers that are newer than the backup are adopted from the datanodes' reports. {}",
        next_steps(settings)
    ));
    Ok(())
}

/// Initializes this SCM for a cluster whose SCMs are all lost, as the only member of its service. It adopts the containers that
/// datanodes report, and deletes nothing. An SCM that has containers already is left as it is.
///
/// # Errors
/// A member is running, the directory has containers of another cluster, the id is needed and missing, or the disk failed.
pub fn rebuild(
    conf: &Configuration,
    cluster_id: Option<&str>,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let settings = &ScmSettings::read(conf)?;
    require_all_stopped(&settings.members)?;
    let base = &directories::metadata_directory(conf, DB_DIRS)?;
    let (path, known) = (ScmSettings::database(base), storage::read(conf, base).ok().flatten());
    let known_group = known.as_ref().map(|it| storage::raft_group(&it.cluster_id)).transpose()?;
    let local = prepare::local_clusters(conf)?.pop().map(|(_, cluster_id)| cluster_id);
    let group =
        cluster_id.or(local.as_deref()).map(|id| storage::raft_group(id.trim())).transpose()?;
    if let Some(known) = &known
        && ozone_daemon::recovery::check(base, "scm").is_ok()
        && has_containers(settings, &path, known)?
    {
        ensure!(
            group.is_none_or(|group| known_group == Some(group)),
            "{} has containers of another cluster, {}. Nothing was changed",
            path.display(),
            known.cluster_id
        );
        repair.note(&format!("{} has the cluster's containers, and is kept", path.display()));
        return Ok(());
    }
    let group = group.context(
        "--clusterid is required. It is the name of the directory hdds/CID-... on every data disk of a datanode",
    )?;
    let cluster_id = format!("{}{group}", storage::CLUSTER_PREFIX);
    if let Some(local) = local.filter(|local| storage::raft_group(local).ok() != Some(group)) {
        repair.note(&format!("Another daemon on this machine belongs to the cluster {local}"));
    }
    repair.atomically(base, "scm", |repair| {
        let replaced = [
            state(settings, base, known_group),
            state(settings, base, Some(group)),
            identity(conf, base)?,
        ];
        replaced.iter().flatten().try_for_each(|path| repair.set_aside(path))?;
        repair.step(&format!("Initializing SCM for the cluster {cluster_id}"), || {
            let version = storage::create_restored(base, &cluster_id, LAYOUT_VERSION)?;
            let (store, mut batch) = (database::open(&path)?, Batch::default());
            tables::put_transaction_info(&mut batch, 0, 0);
            store.write(batch, Durability::Synced)?;
            force_sole_member(settings, &version, skip_lost_history(&*store)?)
        })
    })
}

/// Whether the database at `path` or the Raft log has a container.
fn has_containers(
    settings: &ScmSettings,
    path: &Path,
    version: &Initialized,
) -> anyhow::Result<bool> {
    if !path.join("CURRENT").exists() {
        return Ok(false);
    }
    let unreadable = "failed to read scm.db; to rebuild it, move the directories whose names begin with `scm` aside";
    let store = database::open(path).context(unreadable)?;
    let mut is_found = Ledger::load(&*store, ozone_daemon::now_ms())
        .context(unreadable)?
        .first_container()
        .is_some();
    let (group, applied) =
        (storage::raft_group(&version.cluster_id)?, tables::transaction_info(&*store)?);
    multiraft::look_behind(
        &settings.ratis_directory,
        group,
        applied.map(|(_, index)| index),
        &mut |_, entry| {
            is_found |= matches!(
                ReplicatedCall::decode(&entry.log_data),
                Ok(ReplicatedCall::AddContainer(_))
            );
            if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        },
    )?;
    Ok(is_found)
}

/// Makes this SCM, the last one with a state, the only member of its service.
///
/// # Errors
/// A member is running, this one has no state or a corrupt one, or the disk failed.
pub fn recover(conf: &Configuration, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let settings = &ScmSettings::read(conf)?;
    require_all_stopped(&settings.members)?;
    let empty =
        "this SCM has no state; run this on the member that has survived. Nothing was changed";
    let (base, version) = storage::require(conf).context(empty)?;
    ozone_daemon::recovery::check(&base, "scm")?;
    let (path, group) = (ScmSettings::database(&base), storage::raft_group(&version.cluster_id)?);
    ensure!(path.join("CURRENT").exists(), empty);

    // The database stays as it is until its successor is complete.
    let mut draft = None;
    repair.step("Applying the Raft log to a checkpoint of scm.db", || {
        let original = database::open(&path)?;
        let copy = Copy::make(&path, |target| Ok(original.checkpoint(target)?))?;
        let store = database::open(copy.path())?;
        replay(&*store, &settings.ratis_directory, group, &version)?;
        draft = Some((skip_lost_history(&*store)?, copy));
        Ok(())
    })?;
    repair.atomically(&base, "scm", |repair| {
        state(settings, &base, Some(group)).iter().try_for_each(|path| repair.set_aside(path))?;
        repair.step(&format!("Making {} the only member", settings.own.node.node), || {
            let (applied, copy) = draft.context("the checkpoint is missing")?;
            durable::rename(copy.path(), &path)?;
            force_sole_member(settings, &version, applied)
        })
    })?;
    repair.note(&format!(
        "If this SCM was down or behind when the others were lost, it adopts newer containers from the datanodes' reports, \
         and blocks that were deleted meanwhile stay until `ozone admin fsck --reclaim`. {}",
        next_steps(settings)
    ));
    Ok(())
}

/// Sets the state and the identity of this SCM aside, so that it can be bootstrapped as a new member.
///
/// # Errors
/// It is running or has no peers, or the disk failed.
pub fn reset(conf: &Configuration, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let settings = &ScmSettings::read(conf)?;
    ensure!(
        settings.members.len() > 1,
        "this SCM has no peers to get its state from; use `ozone repair restore DIR --scm`"
    );
    require_all_stopped(std::slice::from_ref(&settings.own))?;
    let base = &directories::metadata_directory(conf, DB_DIRS)?;
    let version = storage::read(conf, base).ok().flatten();
    let group = version.map(|version| storage::raft_group(&version.cluster_id)).transpose()?;
    let paths = [state(settings, base, group), identity(conf, base)?].concat();
    repair.atomically(base, "scm", |repair| {
        paths.iter().try_for_each(|path| repair.set_aside(path))
    })?;
    repair.note("Run `ozone scm --bootstrap`, and start it.");
    Ok(())
}

fn require_all_stopped(members: &[Member]) -> anyhow::Result<()> {
    for Member { node, .. } in members {
        require_stopped([(&*node.node, node.require(ScmPort::Client)?.to_string())])?;
    }
    Ok(())
}

/// Returns the paths of the database, Raft log and markers, which a reset or restore moves aside.
fn state(settings: &ScmSettings, base: &Path, group: Option<GroupId>) -> Vec<PathBuf> {
    let database = ScmSettings::database(base);
    let mut paths = vec![database.with_added_extension("replaced"), database];
    paths.extend(group.map(|group| settings.ratis_directory.join(group.to_string())));
    paths.extend(diverged::markers(base, "scm"));
    paths.push(removed::marker(base, "scm"));
    paths
}

/// The folders of the `VERSION` file, and of keys and certificates.
fn identity(conf: &Configuration, base: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut folders = vec![base.join("scm"), security::folder(conf)?];
    folders.dedup();
    Ok(folders)
}

/// Applies the entries that the tables lack, committed or not: no other log is left that could contradict them.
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

fn force_sole_member(
    settings: &ScmSettings,
    version: &Initialized,
    applied: TermIndex,
) -> anyhow::Result<()> {
    let (log, group) = (&settings.ratis_directory, storage::raft_group(&version.cluster_id)?);
    durable::create_directory(log)?;
    let own = change::peer(&version.scm_id, &settings.own.ratis.to_string());
    multiraft::force_sole_member(log, group, own, Some(applied))?;
    Ok(())
}

fn next_steps(settings: &ScmSettings) -> String {
    let start = match settings.members.len() {
        1 => "Start SCM",
        _ => {
            "Start this SCM; on each of the others run `ozone repair reset --scm` and `ozone scm --bootstrap`, and start it"
        }
    };
    format!(
        "{start}. In a secure cluster, restart the other daemons. No block is deleted until `ozone admin recovery release`."
    )
}
