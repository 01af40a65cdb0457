//! Membership changes by joint consensus (`LeaderStateImpl.startSetConfiguration`).
//!
//! ```text
//!   set_configuration ─► new peers catch up (initializing) ─► all close: notified, and they acknowledge
//!                         └ unresponsive: change times out             │
//!      done ◄─ committed ◄─ new entry ◄─ committed by both majorities ◄─ joint entry
//! ```
//! A new peer votes only after the leader has notified it that it is caught up. The notification
//! precedes the joint entry, so that every voter of that configuration does vote. It is sent only
//! once the peer holds the current configuration, so that a wiped and re-added peer cannot help
//! elect members that missed its removal.

use ratis_proto::common::{RaftConfigurationProto, RaftPeerProto};

use crate::conf::Conf;
use crate::core::{Core, ProposeError};
use crate::effect::{Outcome, RequestId};
use crate::progress::Progress;
use crate::types::{Millis, PeerId, after};

/// A membership change in the phase in which its new peers catch up with the log.
#[derive(Debug)]
pub(crate) struct Staging {
    pub(crate) id: RequestId,
    target: RaftConfigurationProto,
    since: Millis,
    new: Vec<PeerId>,
    /// The last call id issued before all new peers had caught up. A reply to a later call shows
    /// that the peer knows it is caught up.
    pub(crate) announced_after: Option<u64>,
}

impl Staging {
    /// Whether the new peer has yet to be sent the notification that it is caught up.
    pub(crate) fn has_news_for(&self, id: &PeerId, sent_call: u64) -> bool {
        self.announced_after.is_some_and(|call| sent_call <= call) && self.new.contains(id)
    }
}

impl Core {
    /// Replaces the voters and listeners, after new peers have caught up. Ends with
    /// [`Effect::Finished`].
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub fn set_configuration(
        &mut self,
        now: Millis,
        id: RequestId,
        peers: Vec<RaftPeerProto>,
        listeners: Vec<RaftPeerProto>,
    ) -> Result<(), ProposeError> {
        self.advance_clock(now);
        let now = self.now;
        self.check_leader()?;
        if peers.is_empty() {
            return Err(ProposeError::Invalid("a configuration needs at least one voter"));
        }
        let target =
            RaftConfigurationProto { peers, listeners, ..RaftConfigurationProto::default() };
        let wanted = Conf::new(None, target.clone());
        let unique = wanted.others(&self.settings.id).len()
            + usize::from(wanted.is_member(&self.settings.id));
        if unique != target.peers.len() + target.listeners.len() {
            return Err(ProposeError::Invalid("a peer is listed twice"));
        }
        self.stop_yielding();
        if self.is_changing() {
            return Err(ProposeError::Busy);
        }
        if target.peers == self.conf().proto.peers
            && target.listeners == self.conf().proto.listeners
        {
            self.finish(id, Outcome::Done);
            return Ok(());
        }
        let new: Vec<PeerId> = wanted
            .others(&self.settings.id)
            .into_iter()
            .filter(|peer| !self.conf().is_member(peer))
            .collect();
        let Some(leading) = self.leading_mut() else { return Err(ProposeError::NotLeader) };
        for peer in &new {
            // Replicate from index 0, and start the new peer's timeout now.
            leading.progress.insert(peer.clone(), Progress::new(0, false, now));
        }
        leading.staging = Some(Staging { id, target, since: now, new, announced_after: None });
        self.check_staging();
        Ok(())
    }

    /// Whether a change of configuration or a leadership transfer is in progress.
    pub(crate) fn is_changing(&self) -> bool {
        let conf = self.conf();
        let busy = self.leading().is_some_and(|it| it.staging.is_some() || it.transfer.is_some());
        conf.is_joint() || !self.is_settled(conf) || busy
    }

    /// Advances a membership change once all new peers have caught up, or fails it if one has timed
    /// out.
    pub(crate) fn check_staging(&mut self) {
        let settings = &self.settings;
        let conf_index = self.conf().at.map(|at| at.index);
        let Some(leading) = self.leading() else { return };
        let Some(staging) = &leading.staging else { return };
        let mut all_close = true;
        let mut all_know = true;
        let mut gone = false;
        for peer in staging.new.iter().filter_map(|id| leading.progress.get(id)) {
            let silence = self.now.saturating_sub(peer.last_reply.max(staging.since));
            gone |= silence >= settings.staging_timeout();
            // In an idle group no entry follows a snapshot, so none is ever acknowledged.
            let reached = peer.matched.max(peer.snapshot);
            let near = after(reached).saturating_add(settings.staging_gap_max) > after(self.commit);
            let lively = silence <= settings.election_timeout_max;
            all_close &= near && lively && reached.is_some() && reached >= conf_index;
            all_know &= staging.announced_after.is_some_and(|call| peer.acked_call > call);
        }
        if gone {
            self.give_up_staging();
        } else if all_know {
            self.enter_joint_configuration();
        } else if all_close {
            self.announce_caught_up();
        }
    }

    fn announce_caught_up(&mut self) {
        let Some(leading) = self.leading_mut() else { return };
        let Some(staging) = &mut leading.staging else { return };
        if staging.announced_after.is_none() {
            staging.announced_after = Some(leading.last_call);
            for id in &staging.new {
                if let Some(peer) = leading.progress.get_mut(id) {
                    peer.caught_up = true;
                }
            }
        }
    }

    fn give_up_staging(&mut self) {
        let Some(leading) = self.leading_mut() else { return };
        let Some(staging) = leading.staging.take() else { return };
        leading.progress.retain(|id, _| !staging.new.contains(id));
        self.finish(staging.id, Outcome::TimedOut);
    }

    fn enter_joint_configuration(&mut self) {
        let old = self.conf().proto.clone();
        let Some(leading) = self.leading_mut() else { return };
        let Some(staging) = leading.staging.take() else { return };
        leading.conf_request = Some(staging.id);
        let joint = RaftConfigurationProto {
            old_peers: old.peers,
            old_listeners: old.listeners,
            ..staging.target
        };
        self.append_configuration(if planted!(self, NoJointConfiguration) {
            RaftConfigurationProto { old_peers: Vec::new(), old_listeners: Vec::new(), ..joint }
        } else {
            joint
        });
        self.update_commit();
    }

    /// Appends the new stable configuration after the joint one is committed.
    pub(crate) fn leave_joint_configuration(&mut self) {
        let stable = RaftConfigurationProto {
            old_peers: Vec::new(),
            old_listeners: Vec::new(),
            ..self.conf().proto.clone()
        };
        self.append_configuration(stable);
        self.drop_progress_of_removed_peers();
        self.update_commit();
    }
}
