//! What must work in a group that has recovered, without any further write.

use ratis_proto::common::ReplicationLevel;

use super::world::{World, node_of, trace};
use crate::{Core, Outcome, PeerId};

/// Virtual milliseconds for late messages to arrive, and for a leader to yield to a higher priority.
const SETTLE_MS: u64 = 1_500;
/// Virtual milliseconds after which a leader has repeated an unacknowledged append once.
const FIRST_RETRY_MS: u64 = 450;
const TRANSFER_TIMEOUT_MS: u64 = 1_000;

impl World {
    /// Loses one node's acknowledgements of a last write and of its retry. The retry tells the node that the entry is committed, so
    /// it rejects further ones, and no later write makes up for that.
    fn lose_the_last_acks(&mut self) -> Result<(), String> {
        let Some(leader) = self.random_node(true) else { return Ok(()) };
        self.net.loses_acks_of = self.random_node(false);
        let call = self.call();
        self.submit(leader, call)?;
        self.run_until(self.now + FIRST_RETRY_MS)?;
        self.net.loses_acks_of = None;
        Ok(())
    }

    /// A `watch` for all members completes, and so does a transfer to any voter that may lead.
    pub(crate) fn check_idle_group(&mut self) -> Result<(), String> {
        // A change that is still in progress may remove the leader at any moment, so the group is not idle.
        if self.nodes.iter().filter_map(|node| node.core.as_ref()).any(Core::is_changing) {
            return Ok(());
        }
        self.lose_the_last_acks()?;
        self.run_until(self.now + SETTLE_MS)?;
        self.check_recovered()?;
        let Some(leader) = self.random_node(true) else { return Ok(()) };
        let Some(core) = &self.nodes[leader].core else { return Ok(()) };
        let (conf, watched) = (core.conf(), core.level(ReplicationLevel::All));
        if watched != core.commit {
            return Err(format!("idle group: a watch stays at {watched:?} of {:?}", core.commit));
        }
        let highest = conf.voters.iter().map(|id| conf.priority(id)).max().flatten();
        let may_lead = |id: &&PeerId| conf.priority(id) == highest && node_of(id) != leader;
        let targets: Vec<PeerId> = conf.voters.iter().filter(may_lead).cloned().collect();
        let Some(target) = self.rng.pick(&targets).cloned() else { return Ok(()) };

        trace!(self, "n{leader} transfers to {target}");
        let (request, to) = (self.request(), Some(target.clone()));
        let started = self
            .with_core(leader, |core, now| core.transfer(now, request, to, TRANSFER_TIMEOUT_MS))?;
        self.run_until(self.now + TRANSFER_TIMEOUT_MS + 1)?;
        if self.last_outcome == Some((request, Outcome::Done)) {
            return Ok(());
        }
        Err(format!("idle group: transfer to {target}: {started:?}, {:?}", self.last_outcome))
    }
}
