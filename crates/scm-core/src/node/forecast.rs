//! How far a datanode is that leaves, when it will be done, and what holds it up: in words.

use hdds_types::{ContainerId, DatanodeId};

use super::Leaving;
use crate::{Core, Millis};

/// Containers that are named, each with its reason.
const NAMED_MAX: usize = 20;

impl Core {
    /// How long a datanode needs yet to leave, if it goes on as until now; `None` while nobody can tell.
    fn rest_ms(&self, leaving: &Leaving, now: Millis) -> Option<Millis> {
        // Datanodes that leave together share the copying, and end together. What is under way is not there yet, but sent in part.
        let all = || self.leaving.values();
        let bytes: u64 = all().map(|leaving| leaving.bytes).sum();
        let ready = all().map(|leaving| leaving.bytes_ready).sum();
        let most = all().map(|leaving| leaving.bytes_ready + leaving.bytes_coming).sum();
        let sent_before = all().map(|leaving| leaving.sent_before).min()?;
        let done = self.bytes_sent.saturating_sub(sent_before).clamp(ready, most);
        let taken = now.saturating_sub(all().map(|leaving| leaving.began).min()?);
        let rest = u128::from(bytes.saturating_sub(done)) * u128::from(taken);
        let rest = u64::try_from(rest.checked_div(u128::from(done))?).ok()?;
        let rest = if leaving.is_ready() { 0 } else { rest };
        let of_pipelines = leaving.pipelines_go_ms.saturating_sub(now);
        Some(rest.max(if leaving.pipelines > 0 { of_pipelines } else { 0 }))
    }

    /// A line for each fact; `None` where SCM knows no such datanode.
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
        let Some(leaving) = self.leaving.get(&id) else { return Some(lines) };
        let taken = self.ledger.wall(now).saturating_sub(leaving.since_ms) / 1000;
        lines.push(format!(
            "Draining for {taken} s: {} of {} containers are sufficiently replicated, {} of {} bytes",
            leaving.ready,
            leaving.ready + leaving.lacking.len() + leaving.unclosed.len(),
            leaving.bytes_ready,
            leaving.bytes
        ));
        lines.push(match self.rest_ms(leaving, now) {
            Some(rest) => format!("Estimated time remaining: {} s", rest.div_ceil(1000)),
            None => "Estimated time remaining: unknown until the first container is replicated"
                .to_owned(),
        });
        if leaving.pipelines > 0 {
            lines.push(format!(
                "{} pipelines are not removed yet: their members have {} s to close them",
                leaving.pipelines,
                self.rules.pipeline_destroy_timeout_ms / 1000
            ));
        }
        let held_up = leaving.unclosed.iter().chain(&leaving.lacking);
        lines.extend(held_up.take(NAMED_MAX).map(|container| self.why_it_stays(*container, now)));
        let more = (leaving.unclosed.len() + leaving.lacking.len()).saturating_sub(NAMED_MAX);
        if more > 0 {
            lines.push(format!("  and {more} more"));
        }
        if !leaving.lacking.is_empty() {
            lines.extend(self.why_not_now(now));
        }
        Some(lines)
    }

    fn why_it_stays(&self, id: ContainerId, now: Millis) -> String {
        let Some(container) = self.ledger.container(id) else {
            return format!("  container {id} no longer exists");
        };
        let plan = self.examine(container, &[], now);
        let orders = self.replication.under_way(id);
        let why = match plan.obstacle {
            Some(obstacle) => obstacle.to_string(),
            None if orders > 0 => format!("{orders} commands in progress"),
            None => plan.health.name().to_owned(),
        };
        format!("  container {id}, {}, {} bytes: {why}", container.state, container.used_bytes)
    }
}
