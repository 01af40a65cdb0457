//! Keeps revocations in force across a restore. The archive and this member's database show what was revoked after the restored state.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::LocalBoxFuture;
use om_core::command::revocations::Revocations;
use om_core::{Applied, TableCache, epoch, tables};
use ozone_config::Configuration;
use ozone_daemon::recovery::{Backup, Repair};
use ozone_db::Durability;
use ozone_db_rocks::RocksStore;

use super::Origin;
use super::fetch::{ArchiveQuery, Archived, Connection};
use crate::database;
use crate::recovery::{linked, member};
use crate::settings::Settings;

/// A state that is about to be restored.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Restored<'a> {
    /// The state of this member.
    Local,
    /// The state in a backup.
    Backup(&'a Backup),
    /// A state from the archive.
    Archived(&'a Archived),
}

/// The revocations that a state lacks.
#[derive(Debug, Default)]
pub struct Revoked {
    found: Revocations,
    /// The error that ended the search, if any. There may then be more revocations.
    failure: Option<anyhow::Error>,
    /// Whether the revocations are only listed and not applied, so that the restore undoes them.
    pub are_undone: bool,
}

impl Revoked {
    /// Finds the revocations after `state`, as many as it can. It never fails, because no error here may prevent a restore.
    pub fn after<'a>(
        conf: &'a Configuration,
        query: &'a ArchiveQuery,
        state: Restored<'a>,
    ) -> LocalBoxFuture<'a, Self> {
        Box::pin(async move {
            let mut found = Revocations::default();
            let searching = async {
                match state {
                    Restored::Local => {
                        search(conf, query, &Settings::read(conf)?.directory, None, &mut found)
                            .await
                    }
                    Restored::Backup(backup) => {
                        search(conf, query, linked(backup)?.path(), None, &mut found).await
                    }
                    Restored::Archived(it) => {
                        // The archived state occupies the default directory for downloads, so further downloads go below it.
                        let directory = &it.fetched.directory;
                        search(conf, query, directory, Some(directory), &mut found).await
                    }
                }
            };
            let failure = searching.await.err();
            Self { found, failure, are_undone: false }
        })
    }

    /// Adds the revocations to the restored tables, unless they are to be undone. Returns a line of text for each.
    pub(crate) fn apply(&self, restored: &TableCache) -> anyhow::Result<Vec<String>> {
        let planned = self.found.plan(restored);
        if self.are_undone {
            return Ok(planned.map_or_else(
                |error| vec![format!("failed to list them: {error}")],
                |it| Vec::from_iter(it.0),
            ));
        }
        let (lines, batch) = planned.context(
            "failed to keep later revocations in force; --undo-revocations restores without them",
        )?;
        restored.store().write(batch, Durability::Synced)?;
        Ok(Vec::from_iter(lines))
    }

    /// Prints what [`Self::apply`] has returned. `revoked` is absent if the archive was not searched.
    pub(crate) fn report(revoked: Option<&Self>, lines: &[String], repair: &mut Repair<'_>) {
        const VALID: &str = "Access keys and permissions that were revoked since may be valid again: revoke them once more.";
        if !lines.is_empty() {
            repair.note(match revoked.is_some_and(|it| it.are_undone) {
                true => "These later revocations are undone:",
                false => "These later revocations stay in force; to undo them, repeat the restore with --undo-revocations:",
            });
        }
        // The lines contain names that users have chosen, so control characters are escaped.
        lines.iter().for_each(|line| repair.note(&format!("  {}", line.escape_debug())));
        match revoked.map(|it| &it.failure) {
            None if !repair.is_dry_run() => repair.note(VALID),
            Some(Some(error)) => repair.note(&format!(
                "Warning: failed to find all later revocations: {error:#}. {VALID}"
            )),
            _ => {}
        }
    }
}

/// Collects the revocations after the state of the `om.db` in `directory`. If the log does not reach back to that state, later states of its
/// epoch are fetched to `downloads`.
async fn search(
    conf: &Configuration,
    query: &ArchiveQuery,
    directory: &Path,
    downloads: Option<&Path>,
    found: &mut Revocations,
) -> anyhow::Result<()> {
    let (connection, store) =
        (Connection::open(conf, query).await?, database::look(&database::path(directory))?);
    let (own, index) =
        (epoch::read(&store, "")?.number, Applied::in_store(&store)?.map_or(0, |at| at.index));
    let observe_log = async |found: &mut Revocations, after: u64| {
        let observe = &mut |epoch, batch| found.observe(&store, epoch, batch);
        connection.reader.later_changes(own, after, &tables::ALL, observe).await
    };
    let observe_state = async |found: &mut Revocations, wanted: &ArchiveQuery| {
        let state = Archived::fetch(conf, wanted, &|_| ()).await?;
        let reached = state.fetched.end.index;
        if reached > index {
            let later = database::look(&database::path(&state.fetched.directory))?;
            found.observe_state(&store, own, &later)?;
        }
        state.remove().map(|()| reached)
    };
    let last = ArchiveQuery {
        at_ms: None,
        epoch: Some(own),
        stream: None,
        force: true,
        patience: Duration::ZERO,
        directory: downloads.map(Path::to_owned),
        holds_deletions: false,
        ..query.clone()
    };
    let mut log = observe_log(found, index).await?;
    // Bridge a gap in the log with the first checkpoint after it. The last state alone would not do: it lacks what was deleted or renamed
    // since that checkpoint, and the log has no permissions of a deleted object.
    if log.incomplete.contains(&own)
        && let Some(first) = first_checkpoint_after(conf, &connection, &last, index).await
    {
        let reached = observe_state(found, &first).await?;
        log = observe_log(found, reached).await?;
    }
    if log.incomplete.remove(&own) {
        observe_state(found, &last).await?;
    }
    // The member's own database has more changes if the archive was failing or turned off when the member made them.
    let local = successor(conf, index, log.index);
    if let Some((local, epoch)) = &local {
        found.observe_state(&store, *epoch, local)?;
    }
    ensure!(log.incomplete.is_empty(), "the archive no longer has all changes of a later history");
    ensure!(
        !log.is_disabled || local.is_some_and(|(_, epoch)| epoch == own),
        "the archive was turned off"
    );
    Ok(())
}

/// The query for the oldest checkpoint that has changes after a log index, in the epoch of the query `last`.
async fn first_checkpoint_after(
    conf: &Configuration,
    connection: &Connection,
    last: &ArchiveQuery,
    index: u64,
) -> Option<ArchiveQuery> {
    let (mut streams, _) = connection.reader.streams().await.ok()?;
    streams.retain(|it| Some(it.writer.epoch) == last.epoch && it.since_ms.is_some());
    streams.sort_by_key(|it| it.since_ms);
    for it in streams {
        let first = ArchiveQuery { at_ms: it.since_ms, stream: Some(it.stream), ..last.clone() };
        let trial = ArchiveQuery { is_dry_run: true, ..first.clone() };
        let planned = Archived::fetch(conf, &trial, &|_| ()).await;
        if planned.is_ok_and(|state| state.fetched.end.index > index) {
            return Some(first);
        }
    }
    None
}

/// This member's database and its epoch, if it follows from the state at the log index `restored`, and has changes after `archived`.
fn successor(conf: &Configuration, restored: u64, archived: u64) -> Option<(RocksStore, u64)> {
    let member = member(conf).ok().filter(|it| it.rejection().is_none())?;
    let store = database::look_in(&member.directory).ok()??;
    let (epoch, last) = (epoch::read(&store, "").ok()?.number, Applied::in_store(&store).ok()??);
    let follows = !Origin::read(&store).ok()?.has_abandoned(restored);
    (follows && last.index > archived.max(epoch)).then_some((store, epoch))
}
