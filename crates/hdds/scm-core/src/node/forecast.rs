//! Explains the progress of decommissioning or maintenance to operators: what is done, the
//! estimated time remaining, and what blocks it.

use hdds_types::{ContainerId, DatanodeId};

use super::DecommissionProgress;
use crate::{Core, Millis};

/// The maximum blocking containers that an explanation lists, each with its reason.
const NAMED_MAX: usize = 20;

impl Core {
    /// Estimates the time until a datanode is drained, from the replication rate so far; `None`
    /// until some data is replicated.
    fn rest_ms(&self, progress: &DecommissionProgress, now: Millis) -> Option<Millis> {
        // Datanodes that drain together share the replication work and finish together.
        // Replications in progress count with the bytes sent so far.
        let all = || self.leader.decommissions.values();
        let bytes: u64 = all().map(|progress| progress.bytes).sum();
        let ready = all().map(|progress| progress.bytes_ready).sum();
        let most = all().map(|progress| progress.bytes_ready + progress.bytes_coming).sum();
        let sent_before = all().map(|progress| progress.sent_before).min()?;
        let done = self.bytes_sent.saturating_sub(sent_before).clamp(ready, most);
        let taken = now.saturating_sub(all().map(|progress| progress.began).min()?);
        let rest = u128::from(bytes.saturating_sub(done)) * u128::from(taken);
        let rest = u64::try_from(rest.checked_div(u128::from(done))?).ok()?;
        let rest = if progress.is_ready() { 0 } else { rest };
        let of_pipelines = progress.pipelines_go_ms.saturating_sub(now);
        Some(rest.max(if progress.pipelines > 0 { of_pipelines } else { 0 }))
    }

    /// Describes a datanode's state and draining progress, one fact per line; `None` if the
    /// datanode is unknown.
    pub fn explain_datanode(&self, id: DatanodeId, now: Millis) -> Option<Vec<String>> {
        let node = self.nodes.get(id)?;
        let mut lines = vec![format!(
            "Datanode {id} ({}) in {} is {} and {}, with {} containers and {} pipelines",
            node.details.host_name,
            node.location(),
            node.operational,
            node.health,
            node.containers.len(),
            self.ledger.pipelines_of(id).count()
        )];
        let Some(progress) = self.leader.decommissions.get(&id) else { return Some(lines) };
        let taken = self.ledger.wall(now).saturating_sub(progress.since_ms) / 1000;
        lines.push(format!(
            "Draining for {taken} s: {} of {} containers are sufficiently replicated, {} of {} bytes",
            progress.ready,
            progress.ready + progress.lacking.len() + progress.unclosed.len(),
            progress.bytes_ready,
            progress.bytes
        ));
        lines.push(match self.rest_ms(progress, now) {
            Some(rest) => format!("Estimated time remaining: {} s", rest.div_ceil(1000)),
            None => "Estimated time remaining: unknown until the first container is replicated"
                .to_owned(),
        });
        if progress.pipelines > 0 {
            lines.push(format!(
                "{} pipelines are not removed yet: their members have {} s to close them",
                progress.pipelines,
                self.rules.pipeline_destroy_timeout_ms / 1000
            ));
        }
        let held_up = progress.unclosed.iter().chain(&progress.lacking);
        lines.extend(held_up.take(NAMED_MAX).map(|container| self.why_it_stays(*container, now)));
        let more = (progress.unclosed.len() + progress.lacking.len()).saturating_sub(NAMED_MAX);
        if more > 0 {
            lines.push(format!("  and {more} more"));
        }
        if !progress.lacking.is_empty() {
            lines.extend(self.why_not_now(now));
        }
        Some(lines)
    }

    fn why_it_stays(&self, id: ContainerId, now: Millis) -> String {
        let Some(container) = self.ledger.container(id) else {
            return format!("  container {id} no longer exists");
        };
        let plan = self.examine(container, &[], now);
        let ops = self.replication.under_way(id);
        let why = match plan.obstacle {
            Some(obstacle) => obstacle.to_string(),
            None if ops > 0 => format!("{ops} commands in progress"),
            None => plan.health.name().to_owned(),
        };
        format!("  container {id}, {}, {} bytes: {why}", container.state, container.used_bytes)
    }
}
