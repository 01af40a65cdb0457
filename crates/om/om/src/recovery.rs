//! The Ozone Manager's part of `ozone repair restore`: from a backup or the archive, or as the lone survivor.

use std::ops::ControlFlow;
use std::path::Path;

use anyhow::{Context, ensure};
use hdds_client::security::{SecuritySettings, Service};
use hdds_proto::recovery::{Cause, Epoch};
use hdds_types::lost_ids;
use multiraft::{Committed, StateMachine, TermIndex};
pub use om_archive::{Progress, utc};
use om_core::epoch;
use om_core::{Agreed, Applied, FeatureLevel, GroupLevel, deletion, tables};
use om_proto::fsck::Referrer;
use ozone_config::Configuration;
use ozone_daemon::recovery::{Backup, LocalState, Member, Peer, Repair, TERMS_PER_SECOND_MAX};
use ozone_daemon::{durable, properties, removed};
use ozone_db::{Batch, DbError, Durability, Range, Store};
use ozone_http::PageClient;

use crate::archive::DEFAULT_MARK;
pub use crate::archive::fetch::{ArchiveQuery, Archived};
pub use crate::archive::revoked::{Restored, Revoked};
pub use crate::archive::survey::Survey;
use crate::ha::install::ORIGIN;
use crate::ids::now_ms;
use crate::reference_scan::scan_all;
use crate::settings::Settings;
use crate::snapshots::FOLDER as SNAPSHOTS;
pub use crate::snapshots::export::export as export_snapshots;
use crate::storage::{Storage, group_id};
use crate::upgrade::{LevelHold, java_guard};
use crate::{database, ha, identity, init, takeover};

/// Describes the Ozone Manager of this machine and its files.
///
/// # Errors
/// The configuration is malformed, or names no Ozone Manager on this machine.
pub fn member(conf: &Configuration) -> anyhow::Result<Member> {
    member_of(&Settings::read(conf)?)
}

fn member_of(settings: &Settings) -> anyhow::Result<Member> {
    let directory = &settings.directory;
    let peer = |it: &ha::Member| Peer { node: it.node.clone(), address: it.rpc.to_string() };
    let log = |service| settings.ratis_directory.join(group_id(service).to_string());
    let mut logs = vec![log(&*settings.service), log(identity::SERVICE_DEFAULT)];
    logs.dedup();
    Ok(Member {
        daemon: "om",
        service: settings.service.clone(),
        own: peer(own(settings)?),
        peers: settings.members.iter().filter(|it| it.node != settings.node).map(peer).collect(),
        directory: directory.clone(),
        logs,
        attachments: vec![directory.join(SNAPSHOTS), directory.join(ORIGIN)],
        identity: vec![init::version_path(directory)],
    })
}

/// Returns the configuration with the credentials of this Ozone Manager.
///
/// # Errors
/// The configuration is malformed.
pub fn logged_in(conf: &Configuration) -> anyhow::Result<Configuration> {
    Ok(SecuritySettings::logged_in(conf, Service::OzoneManager, &Settings::read(conf)?.rpc.host)?)
}

/// Returns a summary of what this Ozone Manager has stored, if anything. With `verifies`, it reads the whole database.
///
/// # Errors
/// Its files cannot be used.
pub fn local_state(conf: &Configuration, verifies: bool) -> anyhow::Result<Option<LocalState>> {
    let settings = &Settings::read(conf)?;
    ozone_daemon::recovery::check(&settings.directory, "om")?;
    let (mut state, mut last) = (LocalState::default(), None);
    if let Some(store) = database::look_in(&settings.directory)? {
        ensure!(
            epoch::read(&store, "")?.cause() != Cause::Inspection,
            "this Ozone Manager was restored with --inspect; restore it again without that option"
        );
        if verifies {
            store.verify()?;
        }
        (state.has_data, last) = (has_keys(&store)?, Applied::in_store(&store)?);
    }
    let (log, group) = (&settings.ratis_directory, group_id(&settings.service));
    let applied = last.map(|at| at.index);
    member_of(settings)?.require_log_after(applied)?;
    multiraft::look_behind(log, group, applied, &mut |at, _| {
        last = Some(Applied { term: at.term, index: at.index });
        ControlFlow::Continue(())
    })?;
    let Some(Applied { term, index }) = last else { return Ok(None) };
    state.cluster_id =
        init::read_version(settings)?.context("om/current/VERSION is missing")?.cluster_id;
    (state.term, state.index, state.is_alone) = (term, index, settings.members.len() == 1);
    Ok(Some(state))
}

/// Whether this Ozone Manager is set to write an archive.
pub fn archives(conf: &Configuration) -> bool {
    Settings::read(conf).is_ok_and(|it| it.archive.is_enabled)
}

/// Whether a restore of this Ozone Manager's state is known to have abandoned the change at a log index.
pub fn has_abandoned(member: &Member, index: u64) -> bool {
    let origin =
        database::look(&member.database()).and_then(|it| crate::archive::Origin::read(&it));
    origin.is_ok_and(|it| it.has_abandoned(index))
}

/// Why the archive's selected state is newer than that of this Ozone Manager, whatever their log indexes are.
pub fn why_overtaken(member: &Member, local: &LocalState, survey: &Survey) -> Option<&'static str> {
    let (archived, store) =
        (survey.selected.as_ref().ok()?, database::look(&member.database()).ok()?);
    let epoch = epoch::read(&store, "").ok()?.number;
    if epoch == archived.writer.epoch {
        return (survey.term > Some(local.term)).then_some("a later leader has gone on without it");
    }
    let began_ms = crate::archive::Origin::read(&store).ok()?.began_ms;
    let last_ms = began_ms.max(member.written_ms()?);
    (epoch > archived.writer.epoch && last_ms < archived.end.time_ms)
        .then_some("it is from a restore, after which the former history has gone on")
}

/// The last log index of a backup.
///
/// # Errors
/// Its database cannot be opened.
pub fn index_of(backup: &Backup) -> anyhow::Result<u64> {
    Ok(database::applied(linked(backup)?.path())?.map_or(0, |at| at.index))
}

/// Replaces the state of this Ozone Manager by that of a backup, and makes it the only member of its service, in a new epoch. For
/// `inspection`, that epoch is read-only and stays unknown to SCM.
///
/// # Errors
/// A member is running, the directory belongs to another cluster, or the disk failed.
pub fn restore(
    conf: &Configuration,
    backup: &Backup,
    inspection: bool,
    revoked: Option<&Revoked>,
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
        revoked,
        index: &|| index_of(backup),
        place: &|name, target| backup.copy(name, target),
    };
    install(&Settings::read(conf)?, &source, inspection, repair)
}

/// As [`restore`], with a state from the archive.
///
/// # Errors
/// See [`restore`].
pub fn restore_archived(
    conf: &Configuration,
    archived: Archived,
    inspection: bool,
    revoked: Option<&Revoked>,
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
        revoked,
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
    revoked: Option<&'a Revoked>,
    /// Returns the state's last log index.
    index: &'a dyn Fn() -> anyhow::Result<u64>,
    /// Puts the state's directory of this name, if it has one, at the given path.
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
    let version = init::version_path(directory);
    let cluster = properties::read_torn(&version)?.and_then(|mut pairs| pairs.remove("clusterID"));
    if let Some(cluster) = cluster.filter(|cluster| cluster != cluster_id) {
        let has_keys = database::look_in(directory)
            .and_then(|found| found.map_or(Ok(false), |store| has_keys(&store)));
        ensure!(
            matches!(has_keys, Ok(false)),
            "{} belongs to the cluster {cluster}, the {name} to {cluster_id}. Nothing was changed",
            version.display()
        );
    }
    ensure!(
        layout.is_none_or(|layout| layout <= init::LAYOUT_VERSION),
        "the {name} was written by a newer release. Nothing was changed"
    );
    source.description.iter().for_each(|line| repair.note(line));
    // An error is ignored, since a corrupt database is a reason to restore.
    if let Ok(Some(replaced)) = database::applied(directory) {
        repair.note(&format!(
            "The database here is at log entry {}, the {name} at {}",
            replaced.index,
            (source.index)()?
        ));
    }
    let (what, mut revocations) =
        (format!("Restoring {}", database::path(directory).display()), Vec::new());
    member_of(settings)?.restore(&what, repair, || {
        (source.place)("om.db", &database::path(directory))?;
        (source.place)(SNAPSHOTS, &directory.join(SNAPSHOTS))?;
        revocations = revoke(directory, source.revoked)?;
        let cause = if inspection { Cause::Inspection } else { Cause::Restore };
        let applied = begin_epoch(directory, source.service.unwrap_or(&settings.service), cause)?;
        init::write_restored(settings, cluster_id, layout, source.archives)?;
        java_guard::after_restore(
            settings,
            &database::open(directory, database::CACHE_BYTES_SMALL, None)?,
        )?;
        if let Some(level) = source.held_level {
            LevelHold::restore(directory).hold(FeatureLevel::from_number(level))?;
        }
        force_sole_member(settings, own, applied)
    })?;
    repair.note(&match inspection {
        true => format!(
            "This Ozone Manager serves the {name} read-only, and changes nothing in SCM: deleted keys stay readable only while a hold, \
             the retention time or a protection keeps their blocks."
        ),
        false => format!("Writes after the {name} are lost."),
    });
    Revoked::report(source.revoked, &revocations, repair);
    Ok(())
}

fn revoke(directory: &Path, revoked: Option<&Revoked>) -> anyhow::Result<Vec<String>> {
    let Some(revoked) = revoked else { return Ok(Vec::new()) };
    revoked.apply(&database::open(directory, database::CACHE_BYTES_SMALL, None)?)
}

fn has_rows(store: &dyn Store, table: &'static str) -> Result<bool, DbError> {
    let mut is_found = false;
    store.visit(table, Range::ALL, &mut |_, _| {
        is_found = true;
        ControlFlow::Break(())
    })?;
    Ok(is_found)
}

fn has_keys(store: &dyn Store) -> Result<bool, DbError> {
    Ok(has_rows(store, tables::KEY.def.name)? || has_rows(store, tables::FILE.def.name)?)
}

/// Whether this Ozone Manager has a namespace, which a rebuild leaves alone. A new service without a bucket has none, nor has the
/// result of an interrupted repair.
///
/// # Errors
/// The configuration is malformed, or names no Ozone Manager on this machine.
pub fn has_namespace(conf: &Configuration) -> anyhow::Result<bool> {
    let directory = &Settings::read(conf)?.directory;
    let path = database::path(directory);
    let is_used = || {
        let store = database::look(&path)?;
        anyhow::Ok(
            has_rows(&store, tables::BUCKET.def.name)? || epoch::read(&store, "")?.number != 0,
        )
    };
    Ok(ozone_daemon::recovery::check(directory, "om").is_ok()
        && path.exists()
        && is_used().unwrap_or(true))
}

/// Makes this Ozone Manager, the last one with a state, the only member of its service.
///
/// # Errors
/// A member is running, this one has no state or a corrupt one, or the disk failed.
pub fn recover(
    conf: &Configuration,
    revoked: Option<&Revoked>,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let settings = &Settings::read(conf)?;
    let (own, directory, mut revocations) = (voter(settings)?, &settings.directory, Vec::new());
    let member = member_of(settings)?;
    if !repair.is_dry_run() {
        member.require_all_stopped()?;
        database::recover(directory)?;
    }
    let state = local_state(conf, false)?.with_context(|| {
        format!(
            "{} has no namespace; run this on the member that has survived. Nothing was changed",
            directory.display()
        )
    })?;
    let begin = || {
        revocations = revoke(directory, revoked)?;
        force_sole_member(settings, own, begin_epoch(directory, &settings.service, Cause::Recover)?)
    };
    member.recover(repair, || replay(conf, settings), begin)?;
    repair.note(&format!(
        "{} has the log up to entry {}. If it was down or behind when the others were lost, the writes after that are lost.",
        settings.node, state.index
    ));
    if revoked.is_some() {
        Revoked::report(revoked, &revocations, repair);
    }
    Ok(())
}

/// Moves the state of a removed member aside, so that it can be bootstrapped. It stays in its cluster.
pub(crate) fn reset_if_removed(settings: &Settings) -> anyhow::Result<()> {
    if !removed::marker(&settings.directory, "om").try_exists()? {
        return Ok(());
    }
    let member = Member { identity: Vec::new(), ..member_of(settings)? };
    member.reset(&mut Repair::new(false, &mut |line| tracing::info!("{line}")))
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

pub(crate) fn linked(backup: &Backup) -> anyhow::Result<tempfile::TempDir> {
    let links = tempfile::tempdir()?;
    backup.link(links.path())?;
    Ok(links)
}

fn replay(conf: &Configuration, settings: &Settings) -> anyhow::Result<()> {
    let group = group_id(&settings.service);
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

fn own(settings: &Settings) -> anyhow::Result<&ha::Member> {
    let own = settings.members.iter().find(|member| member.node == settings.node);
    own.context("the service does not list this node")
}

fn voter(settings: &Settings) -> anyhow::Result<&ha::Member> {
    let own = own(settings)?;
    ensure!(
        !own.is_listener,
        "{} is a listener; remove it from ozone.om.listener.nodes first",
        own.node
    );
    Ok(own)
}

/// Moves the log index beyond any that the service has used, and names the new epoch after it.
fn begin_epoch(directory: &Path, service: &str, cause: Cause) -> anyhow::Result<TermIndex> {
    let cache = database::open(directory, database::CACHE_BYTES_SMALL, None)?;
    let (store, now) = (&**cache.store(), now_ms());
    let at = Applied::in_store(store)?.context("om.db has no transaction info")?;
    let restored = at;
    let at = Applied {
        term: lost_ids::skip(at.term, 0, TERMS_PER_SECOND_MAX, now),
        index: lost_ids::skip(at.index, 0, lost_ids::OM_ENTRIES_PER_SECOND_MAX, now),
    };
    let mut batch = Batch::default();
    // Open keys may have been committed since the backup, and their expiry would delete the blocks.
    if cause != Cause::Recover {
        deletion::forget_open_keys(store, &mut batch)?;
    }
    GroupLevel::keep_valid(store, restored.index, at.index, &mut batch);
    om_core::usage::invalidate(&mut batch);
    om_core::snapshots::keep_valid(store, at.index, &mut batch)?;
    let service = epoch::read(store, service)?.service;
    let next = Epoch { service, number: at.index, cause: cause.into() };
    crate::archive::Origin::read(store)?.put_next(restored, &next, now, &mut batch);
    epoch::put(&mut batch, &next);
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, at.to_row());
    store.write(batch, Durability::Synced)?;
    Ok(TermIndex::new(at.term, at.index))
}

fn force_sole_member(
    settings: &Settings,
    own: &ha::Member,
    applied: TermIndex,
) -> anyhow::Result<()> {
    let (log, group) = (&settings.ratis_directory, group_id(&settings.service));
    durable::create_directory(log)?;
    multiraft::force_sole_member(log, group, own.peer(), Some(applied))?;
    Ok(())
}
