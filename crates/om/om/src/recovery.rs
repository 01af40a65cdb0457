//! Offline recovery of an Ozone Manager: from a backup or the archive, as the lone survivor, or from the other members.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use hdds_proto::recovery::{Cause, Epoch};
use hdds_types::lost_ids;
use multiraft::{Committed, StateMachine, TermIndex};
pub use om_archive::Progress;
use om_core::epoch;
use om_core::{Agreed, Applied, FeatureLevel, GroupLevel, deletion, tables};
use om_proto::fsck::Referrer;
use ozone_config::Configuration;
use ozone_daemon::recovery::{Backup, Repair, require_stopped};
use ozone_daemon::{diverged, durable, properties, removed};
use ozone_db::{Batch, Durability, Range, Store};
use ozone_http::PageClient;

use crate::archive::DEFAULT_MARK;
pub use crate::archive::fetch::{ArchiveQuery, Archived};
use crate::ha::Member;
use crate::ha::install::ORIGIN;
use crate::ids::now_ms;
use crate::reference_scan::scan_all;
use crate::settings::Settings;
use crate::snapshots::FOLDER as SNAPSHOTS;
pub use crate::snapshots::export::export as export_snapshots;
use crate::storage::{Storage, group_id};
use crate::upgrade::LevelHold;
use crate::{database, identity, init, takeover};

const TERMS_PER_SECOND_MAX: u64 = 1;
const HOLD: &str = "Nothing is deleted until `ozone admin recovery release`.";

/// Replaces the state of this Ozone Manager by that of a backup, and makes it the only member of its service, in a new epoch. For
/// `inspection`, that epoch is read-only and stays unknown to SCM.
///
/// # Errors
/// A member is running, the directory belongs to another cluster, or the disk failed.
pub fn restore(
    conf: &Configuration,
    backup: &Backup,
    inspection: bool,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let version =
        backup.files.get("om/current/VERSION").map(|path| properties::read(path)).transpose()?;
    let held = LevelHold::find(|name| backup.files.contains_key(name));
    let source = Source {
        name: "backup",
        archives: version.flatten().is_some_and(|pairs| pairs.contains_key(DEFAULT_MARK)),
        description: vec![backup.description()],
        cluster_id: &backup.cluster_id,
        service: backup.om_service.as_deref(),
        layout: backup.layout_version("om/current/VERSION")?,
        held_level: held.map(|(level, _)| level.number()),
        first_step: None,
        index: &|| Ok(database::applied(linked(backup)?.path())?.map_or(0, |at| at.index)),
        place: &|name, target| backup.copy(name, target),
    };
    install(&Settings::read(conf)?, &source, inspection, repair)
}

/// As [`restore`], with a state from the archive. `first_step` is what the operator must do before starting the Ozone Manager.
///
/// # Errors
/// See [`restore`].
pub fn restore_archived(
    conf: &Configuration,
    archived: Archived,
    inspection: bool,
    first_step: Option<&str>,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let fetched = &archived.fetched;
    // The service may have been finalized after the checkpoint.
    let finalized = init::upgraded_to(&database::path(&fetched.directory))?;
    let source = Source {
        name: "archived state",
        archives: true,
        description: archived.description(),
        cluster_id: &fetched.cluster_id,
        service: Some(&fetched.writer.service),
        layout: finalized.max(Some(fetched.layout_version)),
        held_level: fetched.held_level,
        first_step,
        index: &|| Ok(fetched.end.index),
        place: &|name, target| {
            let path = fetched.directory.join(name);
            if path.try_exists()? {
                durable::rename(&path, target)?;
            }
            Ok(())
        },
    };
    install(&Settings::read(conf)?, &source, inspection, repair)?;
    archived.remove()
}

/// A state to restore.
struct Source<'a> {
    name: &'a str,
    description: Vec<String>,
    cluster_id: &'a str,
    service: Option<&'a str>,
    layout: Option<u32>,
    /// Whether the restored OM archives by default.
    archives: bool,
    /// The feature level of an upgrade that was not finalized.
    held_level: Option<u32>,
    /// What the operator must do before starting the OM.
    first_step: Option<&'a str>,
    /// Returns its last log index.
    index: &'a dyn Fn() -> anyhow::Result<u64>,
    /// Puts its directory of this name, if it has one, at the path.
    place: &'a dyn Fn(&str, &Path) -> anyhow::Result<()>,
}

fn install(
    settings: &Settings,
    source: &Source<'_>,
    inspection: bool,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let (own, directory) = (voter(settings)?, &settings.directory);
    let Source { name, cluster_id, layout, .. } = *source;
    if !repair.is_dry_run() {
        require_stopped(settings.members.iter().map(named))?;
    }
    let version = init::version_path(directory);
    let cluster = properties::read_torn(&version)?.and_then(|mut pairs| pairs.remove("clusterID"));
    if let Some(cluster) = cluster.filter(|cluster| cluster != cluster_id) {
        ensure!(
            is_unused(directory),
            "{} belongs to the cluster {cluster}, the {name} to {cluster_id}. Nothing was changed",
            version.display()
        );
    }
    ensure!(
        layout.is_none_or(|layout| layout <= init::LAYOUT_VERSION),
        "the {name} was written by a newer release. Nothing was changed"
    );
    source.description.iter().for_each(|line| repair.note(line));
    // A corrupt database is a reason to restore.
    if let Ok(Some(replaced)) = database::applied(directory) {
        repair.note(&format!(
            "The database here is at log entry {}, the {name} at {}",
            replaced.index,
            (source.index)()?
        ));
    }
    repair.atomically(directory, "om", |repair| {
        state(settings).iter().chain([&version]).try_for_each(|path| repair.set_aside(path))?;
        let what = format!("Restoring {}", database::path(directory).display());
        repair.step(&what, || {
            (source.place)("om.db", &database::path(directory))?;
            (source.place)(SNAPSHOTS, &directory.join(SNAPSHOTS))?;
            let cause = if inspection { Cause::Inspection } else { Cause::Restore };
            let applied =
                begin_epoch(directory, source.service.unwrap_or(&settings.service), cause)?;
            init::write_restored(settings, cluster_id, layout, source.archives)?;
            if let Some(level) = source.held_level {
                LevelHold::restore(directory).hold(FeatureLevel::from_number(level))?;
            }
            force_sole_member(settings, own, applied)
        })
    })?;
    if inspection {
        repair.note(&format!(
            "Start the Ozone Manager. It serves the {name} read-only, and changes nothing in SCM: deleted keys stay readable only \
             while a window or protection keeps their blocks."
        ));
        return Ok(());
    }
    repair.note(&format!(
        "Writes after the {name} are lost. Access keys and permissions that were revoked since are valid again: revoke them \
         once more."
    ));
    source.first_step.inspect(|step| repair.note(step));
    repair.note(&format!(
        "{}, and run `ozone admin fsck` for the keys whose blocks were deleted since. {HOLD}",
        next_steps(settings)
    ));
    Ok(())
}

/// Whether there is no database, or one of a new service without a bucket, as a start on an empty disk creates it.
fn is_unused(directory: &Path) -> bool {
    let (path, mut has_bucket) = (database::path(directory), false);
    let mut is_new = || {
        let store = database::look(&path)?;
        store.visit(tables::BUCKET.def.name, Range::ALL, &mut |_, _| {
            has_bucket = true;
            ControlFlow::Break(())
        })?;
        anyhow::Ok(!has_bucket && epoch::read(&store, "")?.number == 0)
    };
    !path.exists() || is_new().unwrap_or(false)
}

/// Whether this Ozone Manager has a namespace, which a rebuild leaves alone. The result of an interrupted repair is none.
///
/// # Errors
/// The configuration is malformed, or names no Ozone Manager on this machine.
pub fn has_namespace(conf: &Configuration) -> anyhow::Result<bool> {
    let directory = &Settings::read(conf)?.directory;
    Ok(ozone_daemon::recovery::check(directory, "om").is_ok() && !is_unused(directory))
}

/// # Errors
/// A member of this Ozone Manager's service is running.
pub fn require_all_stopped(conf: &Configuration) -> anyhow::Result<()> {
    require_stopped(Settings::read(conf)?.members.iter().map(named))
}

/// Makes this Ozone Manager, the last one with a state, the only member of its service.
///
/// # Errors
/// A member is running, this one has no state or a corrupt one, or the disk failed.
pub fn recover(conf: &Configuration, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let settings = &Settings::read(conf)?;
    let (own, directory) = (voter(settings)?, &settings.directory);
    require_stopped(settings.members.iter().map(named))?;
    ozone_daemon::recovery::check(directory, "om")?;
    let applied = database::applied(directory)?.map(|at| TermIndex::new(at.term, at.index));
    let group = group_id(&settings.service);
    ensure!(
        applied.is_some() || multiraft::has_log(&settings.ratis_directory, group)?,
        "{} has no namespace; run this on the member that has survived. Nothing was changed",
        directory.display()
    );
    let mut last = applied.map(|at| at.index);
    multiraft::look_behind(&settings.ratis_directory, group, last, &mut |at, _| {
        last = Some(at.index);
        ControlFlow::Continue(())
    })?;
    if applied.is_some() {
        let epoch = epoch::read(&database::look(&database::path(directory))?, &settings.service)?;
        ensure!(
            epoch.cause() != Cause::Inspection,
            "this Ozone Manager was restored with --inspect; restore it again without that option. Nothing was changed"
        );
    }
    repair.atomically(directory, "om", |repair| {
        repair.step("Applying the Raft log to om.db", || replay(conf, settings))?;
        let log = settings.ratis_directory.join(group.to_string());
        [log, removed::marker(directory, "om")]
            .iter()
            .try_for_each(|path| repair.set_aside(path))?;
        repair.step(
            &format!("Making {} the only member of {}", settings.node, settings.service),
            || {
                force_sole_member(
                    settings,
                    own,
                    begin_epoch(directory, &settings.service, Cause::Recover)?,
                )
            },
        )
    })?;
    repair.note(&format!(
        "{} has the log up to entry {}. If it was down or behind when the others were lost, the writes after that are lost. \
         {}, and run `ozone admin fsck`. {HOLD}",
        settings.node,
        last.unwrap_or(0),
        next_steps(settings)
    ));
    Ok(())
}

/// Sets the state of this Ozone Manager aside, so that it gets that of the leader.
///
/// # Errors
/// It is running or has no peers, or the disk failed.
pub fn reset(conf: &Configuration, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let settings = &Settings::read(conf)?;
    ensure!(
        settings.members.len() > 1,
        "this Ozone Manager has no peers to get its state from; use `ozone repair restore DIR --om`"
    );
    require_stopped([named(own(settings)?)])?;
    set_state_aside(settings, repair)?;
    repair.note("Start it with `ozone om --bootstrap`.");
    Ok(())
}

/// Moves the state of a removed member aside, so that it can be bootstrapped.
pub(crate) fn reset_if_removed(settings: &Settings) -> anyhow::Result<()> {
    if !removed::marker(&settings.directory, "om").try_exists()? {
        return Ok(());
    }
    set_state_aside(settings, &mut Repair::new(false, &mut |line| tracing::info!("{line}")))
}

fn set_state_aside(settings: &Settings, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    repair.atomically(&settings.directory, "om", |repair| {
        state(settings).iter().try_for_each(|path| repair.set_aside(path))
    })
}

/// Visits every block reference in a backup, and returns the read errors. Does blocking I/O.
///
/// # Errors
/// The backup's database cannot be opened.
pub fn scan_backup(
    backup: &Backup,
    visit: &mut dyn FnMut(Referrer),
) -> anyhow::Result<Vec<String>> {
    let (links, agreed) = (linked(backup)?, Agreed::default());
    scan_all(&database::path(links.path()), links.path(), &agreed, &mut |referrer| {
        visit(referrer);
        ControlFlow::Continue(())
    })
}

fn linked(backup: &Backup) -> anyhow::Result<tempfile::TempDir> {
    let links = tempfile::tempdir()?;
    backup.link(links.path())?;
    Ok(links)
}

/// Applies the entries that the tables lack, committed or not: no other log is left that could contradict them.
fn replay(conf: &Configuration, settings: &Settings) -> anyhow::Result<()> {
    let group = group_id(&settings.service);
    database::recover(&settings.directory)?;
    takeover::prepare_replay(settings, group)?;
    let version = init::read_version(settings)?.context("om/current/VERSION is missing")?;
    let Storage { machine, buffer, installer, .. } =
        Storage::open(settings, &version, PageClient::read(conf, None)?)?;
    let applied = machine.durable().map(|at| at.index);
    multiraft::look_behind(&settings.ratis_directory, group, applied, &mut |at, entry| {
        machine.apply(vec![Committed { at, entry: entry.clone(), context: None }]);
        ControlFlow::Continue(())
    })?;
    buffer.stop()?;
    Ok(om_core::parts::export(&**installer.tables.get().store())?)
}

fn own(settings: &Settings) -> anyhow::Result<&Member> {
    let own = settings.members.iter().find(|member| member.node == settings.node);
    own.context("the service does not list this node")
}

fn voter(settings: &Settings) -> anyhow::Result<&Member> {
    let own = own(settings)?;
    ensure!(
        !own.is_listener,
        "{} is a listener; remove it from ozone.om.listener.nodes first",
        own.node
    );
    Ok(own)
}

fn named(member: &Member) -> (&str, String) {
    (&member.node, member.rpc.to_string())
}

/// Returns the paths of the database, snapshots, Raft logs and markers, which a reset or restore
/// moves aside.
fn state(settings: &Settings) -> Vec<PathBuf> {
    let directory = &settings.directory;
    let logs = [&*settings.service, identity::SERVICE_DEFAULT]
        .map(|service| settings.ratis_directory.join(group_id(service).to_string()));
    let database = database::path(directory);
    let replaced = database.with_added_extension("replaced");
    let mut paths = vec![database, replaced, directory.join(SNAPSHOTS), directory.join(ORIGIN)];
    paths.extend(logs.into_iter().chain(diverged::markers(directory, "om")));
    paths.push(removed::marker(directory, "om"));
    paths.dedup();
    paths
}

/// Moves the log index beyond any that the service has used, and names the new epoch after it.
fn begin_epoch(directory: &Path, service: &str, cause: Cause) -> anyhow::Result<TermIndex> {
    let cache = database::open(directory, database::CACHE_BYTES_SMALL, None)?;
    let (store, now) = (&**cache.store(), now_ms());
    let at = Applied::in_store(store)?.context("om.db has no transaction info")?;
    let old_index = at.index;
    let at = Applied {
        term: lost_ids::skip(at.term, 0, TERMS_PER_SECOND_MAX, now),
        index: lost_ids::skip(at.index, 0, lost_ids::OM_ENTRIES_PER_SECOND_MAX, now),
    };
    let mut batch = Batch::default();
    // Open keys may have been committed since the backup, and their expiry would delete the blocks.
    if cause != Cause::Recover {
        deletion::forget_open_keys(store, &mut batch)?;
    }
    GroupLevel::keep_valid(store, old_index, at.index, &mut batch);
    om_core::usage::invalidate(&mut batch);
    om_core::snapshots::keep_valid(store, at.index, &mut batch)?;
    let service = epoch::read(store, service)?.service;
    epoch::put(&mut batch, &Epoch { service, number: at.index, cause: cause.into() });
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, at.to_row());
    store.write(batch, Durability::Synced)?;
    Ok(TermIndex::new(at.term, at.index))
}

fn force_sole_member(settings: &Settings, own: &Member, applied: TermIndex) -> anyhow::Result<()> {
    let (log, group) = (&settings.ratis_directory, group_id(&settings.service));
    durable::create_directory(log)?;
    multiraft::force_sole_member(log, group, own.peer(), Some(applied))?;
    Ok(())
}

fn next_steps(settings: &Settings) -> &'static str {
    match settings.members.len() {
        1 => "Start the Ozone Manager",
        _ => {
            "Start this Ozone Manager; on each of the others run `ozone repair reset --om` if it has files, then `ozone om --bootstrap`"
        }
    }
}
