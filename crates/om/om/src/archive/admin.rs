//! Serves the requests of administrators about the archive.

use anyhow::{Context, bail, ensure};
use om_archive::{Archiver, Blocks, Extent, StreamSummary};
use om_proto::archive::{Action, History, Request, Response, Span, Stream};

use super::survey::term_at;
use super::{Archive, DELETION_WAIT};

impl Archive {
    /// Serves an administrator on the leader.
    pub async fn serve(&self, request: Request) -> Response {
        let settings = &self.member.settings;
        let mut response = Response {
            service: settings.service.clone(),
            is_enabled: self.is_enabled(),
            window_ms: settings.archive.window_ms(),
            protected_until_ms: self.member.history.protections.until_ms(),
            ..Response::default()
        };
        let served = match Action::try_from(request.action) {
            Ok(Action::Check) => self.check(&mut response).await,
            Ok(Action::ListPoints) => self.list_points(&mut response).await,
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
        let describe = |summary: &StreamSummary| Stream {
            id: summary.stream,
            node: summary.writer.node.clone(),
            epoch: summary.writer.epoch,
            is_live: summary.writer.epoch == epoch
                && members.contains(&summary.writer.node)
                && streams.iter().all(|other| {
                    other.writer != summary.writer || other.active_ms <= summary.active_ms
                }),
            has_checkpoint: summary.has_checkpoint,
            since_ms: summary.since_ms,
            until_ms: summary.end.time_ms,
            index: summary.end.index,
            bytes: summary.bytes,
            problem: summary.problem.clone(),
        };
        (response.streams, response.other_services) =
            (streams.iter().map(describe).collect(), other_services);
        Ok(())
    }

    async fn list_points(&self, response: &mut Response) -> anyhow::Result<()> {
        // Refresh the state from SCM first, since the administrator's command may just have begun a hold, or given up states.
        self.member.history.announce_now().await?;
        self.member.history.state_window().await?;
        let epoch = self.member.history.epoch()?.number;
        let histories = if let Ok(archiver) = self.enabled() {
            let (status, now_ms) = (archiver.fresh_status().await?, self.now_ms());
            response.kept_since_ms = status.points.labelled_since_ms(now_ms);
            response.protected_until_ms =
                response.protected_until_ms.max(status.points.protected_until_ms());
            response.summary = self.offer(&status).to_string();
            let histories = status.points.histories(now_ms);
            // Fail if an earlier history may be hidden, so that a release does not mistake it for absent.
            if let Some(hidden) = status.points.hidden_before(epoch)
                && self.member.history.awaits_release()
                && !histories.iter().any(|it| self.is_abandoned(it))
            {
                bail!("{hidden}");
            }
            histories
        } else {
            response.summary = self.absence().unwrap_or_default().summary();
            match self.reader.recovery_points(self.now_ms()).await {
                // A service whose archive is turned off must not fail because the remains of an archive cannot be listed.
                Err(_) if self.member.settings.archive.is_decided => Vec::new(),
                found => found?,
            }
        };
        let overtaking = self.overtaking_epochs(&histories).await;
        let describe = |history: om_archive::History| History {
            epoch: history.writer.epoch,
            is_current: history.writer.epoch == epoch,
            is_abandoned: self.is_abandoned(&history) || overtaking.contains(&history.writer.epoch),
            end_ms: history.end.time_ms,
            spans: history
                .spans
                .iter()
                .map(|span| Span { from_ms: *span.start(), to_ms: *span.end() })
                .collect(),
        };
        response.histories = histories.into_iter().map(describe).collect();
        Ok(())
    }

    /// The epochs whose history went on under a later leader than the recovered survivor knew, even if the survivor's log was longer. Only a
    /// release depends on these epochs, so their logs are read only during a hold.
    async fn overtaking_epochs(&self, histories: &[om_archive::History]) -> Vec<u64> {
        let (history, mut epochs) = (&self.member.history, Vec::new());
        let survivors =
            if history.awaits_release() { history.origin().survivors } else { Vec::new() };
        for survivor in survivors {
            if let Some(own) = histories.iter().find(|it| it.writer.epoch <= survivor.index)
                && term_at(&self.reader, own.writer.epoch, own.end.index).await
                    > Some(survivor.term)
            {
                epochs.push(own.writer.epoch);
            }
        }
        epochs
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
        let had_retention =
            service != self.member.settings.service && self.end_retention(service).await?;
        ensure!(had_retention || !blocks.is_empty(), "the OM service {service} has no archive");
        archive.delete(&blocks).await?;
        tracing::warn!(service, blocks = blocks.len(), "an administrator has deleted an archive");
        Ok(blocks.len() as u64)
    }
}
