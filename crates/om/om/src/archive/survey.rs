//! Asks SCM and the datanodes what is left of a service whose Ozone Managers are stopped.

use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;
use hdds_client::archive::Locations;
use hdds_proto::recovery::{METHOD, Request, Response};
use om_archive::{Fetched, History, Progress, Reader};
use om_core::tables;
use ozone_config::Configuration;

use super::fetch::{ArchiveQuery, Archived, Connection, hold_deletions};
use super::member::applied_by;
use crate::ids::now_ms;

/// What SCM and the datanodes have of a service, without its Ozone Managers.
#[derive(Debug)]
#[non_exhaustive]
pub struct Survey {
    /// The cluster id that SCM reports.
    pub cluster_id: String,
    /// The host names of the datanodes that send heartbeats.
    pub datanodes: Vec<String>,
    /// The histories in the archive, the highest epoch first.
    pub histories: Vec<History>,
    /// The state that the query selects, with its doubts among the warnings.
    pub selected: anyhow::Result<Fetched>,
    /// The Raft term of the last change of that state, if the log has it and the query names no time.
    pub term: Option<u64>,
    /// The directories of the backups that SCM remembers. They may be on other machines.
    pub backups: Vec<PathBuf>,
}

impl Survey {
    /// Surveys the archive. It waits for datanodes as a fetch does, but downloads and changes nothing.
    ///
    /// # Errors
    /// SCM failed, or belongs to another cluster.
    pub fn take<'a>(
        conf: &'a Configuration,
        query: &'a ArchiveQuery,
        report: &'a dyn Fn(Progress<'_>),
    ) -> LocalBoxFuture<'a, anyhow::Result<Self>> {
        Box::pin(async move {
            let Connection { scm, reader, cluster_id, .. } = &Connection::open(conf, query).await?;
            let trial = ArchiveQuery {
                force: true,
                is_dry_run: true,
                describes_containers: false,
                ..query.clone()
            };
            let selected = Archived::fetch(conf, &trial, report).await.map(|it| it.fetched);
            let term = match selected.as_ref().ok().filter(|_| query.at_ms.is_none()) {
                Some(state) => term_at(reader, state.writer.epoch, state.end.index).await,
                None => None,
            };
            let registered =
                Locations::query(scm).await?.unwrap_or_default().datanodes.into_values();
            let mut datanodes: Vec<_> =
                registered.filter(|it| it.is_alive).map(|it| it.node.host).collect();
            datanodes.sort();
            let response =
                scm.call_extension::<Response>(METHOD, &Request { command: None }).await?;
            let state = response.unwrap_or_default().state;
            let newest =
                state.services.into_iter().filter_map(|it| Some(it.newest_backup?.directory));
            let protected =
                state.protections.into_iter().filter(|it| !it.is_window && it.from_ms.is_none());
            Ok(Self {
                cluster_id: cluster_id.clone(),
                datanodes,
                histories: reader.recovery_points(now_ms()).await?,
                selected,
                term,
                backups: newest
                    .chain(protected.map(|it| it.directory))
                    .map(PathBuf::from)
                    .collect(),
            })
        })
    }

    /// Puts deletions on hold, which keeps the blocks of all states until the hold is released.
    ///
    /// # Errors
    /// SCM failed.
    pub fn hold<'a>(
        conf: &'a Configuration,
        query: &'a ArchiveQuery,
    ) -> LocalBoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            let connection = Connection::open(conf, query).await?;
            hold_deletions(&connection.scm, &connection.reader.service).await
        })
    }
}

/// The Raft term of the change at a log index, if the log has that.
pub(super) async fn term_at(reader: &Reader, epoch: u64, index: u64) -> Option<u64> {
    let mut term = None;
    let note = &mut |_, batch| {
        term = term.or(applied_by(&batch).filter(|at| at.index == index).map(|at| at.term));
        Ok(())
    };
    reader.later_changes(epoch, index.saturating_sub(1), &tables::ALL, note).await.ok()?;
    term
}
