//! Offline recovery of an Ozone Manager: from a backup, as the lone survivor, or from the other members.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use multiraft::TermIndex;
use om_core::{Applied, deletion, tables};
use ozone_config::Configuration;
use ozone_daemon::recovery::{Backup, Repair, ids_within, require_stopped};
use ozone_daemon::{durable, outvoted, properties};
use ozone_db::{Batch, Durability};

use crate::ring::Member;
use crate::ring::install::ORIGIN;
use crate::settings::Settings;
use crate::snapshots::FOLDER as SNAPSHOTS;
pub use crate::snapshots::export::export as export_snapshots;
use crate::storage::group_id;
use crate::{database, identity, init};

/// Object ids, update ids and upload ids derive from the log index.
const ENTRIES_PER_SECOND_MAX: u64 = 1_000_000;
const TERMS_PER_SECOND_MAX: u64 = 1;

/// Replaces the state of this Ozone Manager by that of a backup, and makes it the only member of its service.
///
/// # Errors
/// A member is running, the directory belongs to another cluster, or the disk failed.
pub fn restore(
    conf: &Configuration,
    backup: &Backup,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let settings = &Settings::read(conf)?;
    let (own, directory) = (voter(settings)?, &settings.directory);
    require_stopped(settings.members.iter().map(named))?;
    let version = init::version_path(directory);
    let cluster = properties::read_torn(&version)?.and_then(|mut pairs| pairs.remove("clusterID"));
    if let Some(cluster) = cluster.filter(|cluster| *cluster != backup.cluster_id) {
        anyhow::bail!(
            "{} belongs to the cluster {cluster}, the backup to {}. Nothing was changed",
            version.display(),
            backup.cluster_id
        );
    }
    let layout = backup.layout_version("om/current/VERSION")?;
    ensure!(
        layout.is_none_or(|layout| layout <= init::LAYOUT_VERSION),
        "the backup was written by a newer release. Nothing was changed"
    );
    repair.atomically(directory, "om", |repair| {
        state(settings).iter().chain([&version]).try_for_each(|path| repair.set_aside(path))?;
        let what = format!("Restoring {}", database::path(directory).display());
        repair.step(&what, || {
            backup.copy("om.db", &database::path(directory))?;
            backup.copy(SNAPSHOTS, &directory.join(SNAPSHOTS))?;
            let applied = skip_lost_history(directory, backup)?;
            init::write_restored(settings, &backup.cluster_id, layout)?;
            force_sole_member(settings, own, Some(applied)).map(drop)
        })
    })?;
    repair.note(&format!(
        "Writes after the backup are lost. Access keys and permissions that were revoked since are valid again: revoke them \
         once more. {}, and run `ozone admin fsck` for the keys whose blocks were deleted since.",
        next_steps(settings)
    ));
    Ok(())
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
        std::ops::ControlFlow::Continue(())
    })?;
    let what = format!("Making {} the only member of {}", settings.node, settings.service);
    repair.step(&what, || force_sole_member(settings, own, applied).map(drop))?;
    repair.note(&format!(
        "{} has the log up to entry {}. If it was down or behind when the others were lost, the writes after that are lost. \
         {}, and run `ozone admin fsck`.",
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
    repair.atomically(&settings.directory, "om", |repair| {
        state(settings).iter().try_for_each(|path| repair.set_aside(path))
    })?;
    repair.note("Start it with `ozone om --bootstrap`.");
    Ok(())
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

/// What belongs to one history of the namespace.
fn state(settings: &Settings) -> Vec<PathBuf> {
    let directory = &settings.directory;
    let logs = [&*settings.service, identity::SERVICE_DEFAULT]
        .map(|service| settings.ratis_directory.join(group_id(service).to_string()));
    let database = database::path(directory);
    let replaced = database.with_added_extension("replaced");
    let mut paths = vec![database, replaced, directory.join(SNAPSHOTS), directory.join(ORIGIN)];
    paths.extend(logs.into_iter().chain(outvoted::markers(directory, "om")));
    paths.dedup();
    paths
}

/// Moves the log index beyond any that the service has used since the backup, and forgets the open keys: they may have been
/// committed, and their expiry would delete the blocks.
fn skip_lost_history(directory: &Path, backup: &Backup) -> anyhow::Result<TermIndex> {
    let cache = database::open(directory)?;
    let store = &**cache.store();
    let at = Applied::in_store(store)?.context("the backup has no transaction info")?;
    let at = Applied {
        term: at.term + ids_within(backup.age, TERMS_PER_SECOND_MAX),
        index: at.index + ids_within(backup.age, ENTRIES_PER_SECOND_MAX),
    };
    let mut batch = Batch::default();
    deletion::forget_open_keys(store, &mut batch)?;
    om_core::snapshots::keep_valid(store, at.index, &mut batch)?;
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, at.to_row());
    store.write(batch, Durability::Synced)?;
    Ok(TermIndex::new(at.term, at.index))
}

fn force_sole_member(
    settings: &Settings,
    own: &Member,
    applied: Option<TermIndex>,
) -> anyhow::Result<Option<u64>> {
    let (log, group) = (&settings.ratis_directory, group_id(&settings.service));
    durable::create_directory(log)?;
    Ok(multiraft::force_sole_member(log, group, own.peer(), applied)?)
}

fn next_steps(settings: &Settings) -> &'static str {
    match settings.members.len() {
        1 => "Start the Ozone Manager",
        _ => {
            "Start this Ozone Manager; on each of the others run `ozone repair reset --om`, then `ozone om --bootstrap`"
        }
    }
}
