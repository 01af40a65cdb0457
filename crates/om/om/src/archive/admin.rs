//! The archive as administrators see it: their requests, the diagnosis, and the metrics.

use anyhow::{Context, ensure};
use hdds_proto::recovery::{Command, Retain};
use om_archive::{Archiver, Blocks, Extent, StreamSummary};
use om_proto::archive::{Action, Request, Response, Stream};
use ozone_http::diagnosis::ArchiveState;
use ozone_metrics::Records;

use super::{Archive, DELETION_WAIT};

impl Archive {
    /// Serves an administrator on the leader.
    pub async fn serve(&self, request: Request) -> Response {
        let settings = &self.member.settings;
        let mut response = Response {
            service: settings.service.clone(),
            is_enabled: self.is_enabled(),
            window_ms: settings.archive.window_ms(),
            ..Response::default()
        };
        let served = match Action::try_from(request.action) {
            Ok(Action::Check) => self.check(&mut response).await,
            Ok(Action::Flush) => self.flush().await,
            Ok(Action::Suspend) => self.suspend(),
            Ok(Action::Delete) => {
                self.delete(&request.service).await.map(|count| response.deleted_blocks = count)
            }
            Err(error) => Err(error.into()),
        };
        Response { error: served.err().map(|error| format!("{error:#}")), ..response }
    }

    async fn check(&self, response: &mut Response) -> anyhow::Result<()> {
        let (streams, other_services) = self.reader.streams().await?;
        let (epoch, members) = (self.member.history.epoch()?.number, self.member.raft.peer_ids());
        let describe = |it: &StreamSummary| Stream {
            id: it.stream,
            node: it.writer.node.clone(),
            epoch: it.writer.epoch,
            is_live: it.writer.epoch == epoch
                && members.contains(&it.writer.node)
                && streams
                    .iter()
                    .all(|other| other.writer != it.writer || other.active_ms <= it.active_ms),
            has_checkpoint: it.has_checkpoint,
            since_ms: it.since_ms,
            until_ms: it.end.time_ms,
            index: it.end.index,
            bytes: it.bytes,
            problem: it.problem.clone(),
        };
        (response.streams, response.other_services) =
            (streams.iter().map(describe).collect(), other_services);
        Ok(())
    }

    fn enabled(&self) -> anyhow::Result<&Archiver> {
        self.archiver
            .as_ref()
            .filter(|_| self.is_enabled())
            .context("the archive is not enabled on the leader (ozonide.om.archive.enabled)")
    }

    async fn flush(&self) -> anyhow::Result<()> {
        let archiver = self.enabled()?;
        let has_caught_up =
            self.catch_up(archiver, DELETION_WAIT).await.is_ok() && !archiver.status().is_suspended;
        ensure!(
            has_caught_up,
            "the archive lacks the last {} s; see `ozone admin status`",
            archiver.status().lag.as_secs()
        );
        Ok(())
    }

    fn suspend(&self) -> anyhow::Result<()> {
        ensure!(
            self.enabled()?.suspend(),
            "the archive is being written, so no deletion waits for it"
        );
        tracing::warn!(
            "an administrator has suspended the archive: blocks are freed although it may refer to them"
        );
        Ok(())
    }

    async fn delete(&self, service: &str) -> anyhow::Result<u64> {
        ensure!(
            !self.is_enabled() || service != self.member.settings.service,
            "the archive of {service} is in use; first set ozonide.om.archive.enabled to false, and restart the Ozone Managers"
        );
        ensure!(
            !self.member.history.is_on_hold(),
            "deletions are on hold until `ozone admin recovery release`"
        );
        if self.archiver.is_none() {
            self.mark_disabled().await?;
        }
        let archive = self.blocks.of_service(service);
        let blocks = archive.list().await?.blocks.into_iter();
        let blocks: Vec<_> =
            blocks.map(|(block, it)| Extent { block, bytes: it.location.length }).collect();
        ensure!(!blocks.is_empty(), "the OM service {service} has no archive");
        archive.delete(&blocks).await?;
        self.member
            .history
            .send(Command::Retain(Retain { service: Some(service.to_owned()), window_ms: 0 }))
            .await?;
        tracing::warn!(service, blocks = blocks.len(), "an administrator has deleted an archive");
        Ok(blocks.len() as u64)
    }

    /// `None` if this OM does not archive.
    pub fn state(&self) -> Option<ArchiveState> {
        let (status, mut state) = (self.status()?, ArchiveState::default());
        (state.restorable, state.suspended) = (status.is_restorable, status.is_suspended);
        (state.lag_seconds, state.bytes, state.error) =
            (status.lag.as_secs(), status.bytes, status.error);
        state.window_seconds = self.member.settings.archive.policy.window.as_secs();
        state.oldest_restorable_seconds = status.oldest_ms.map(|ms| ms.div_ceil(1_000));
        if let Some(unreadable) = status.unreadable {
            (state.unreadable_blocks, state.unreadable_cause) =
                (unreadable.count, Some(unreadable.cause));
        }
        Some(state)
    }

    /// Adds the metrics `archive_metrics_*`.
    pub fn collect(&self, records: &mut Records) {
        let status = self.status().unwrap_or_default();
        (records.record("ArchiveMetrics"))
            .gauge("Enabled", u64::from(self.is_enabled()))
            .gauge("Restorable", u64::from(status.is_restorable))
            .gauge("Suspended", u64::from(status.is_suspended))
            .gauge("LagSeconds", status.lag.as_secs_f64())
            .gauge("StoredBytes", status.bytes)
            .gauge("UnreadableBlocks", status.unreadable.map_or(0, |it| it.count))
            .counter("WrittenBytes", status.written_bytes)
            .counter("Appends", status.appends)
            .counter("Checkpoints", status.checkpoints);
    }
}
