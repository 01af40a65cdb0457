//! The leader's side of snapshot installation: notifies a lagging follower
//! (`notifyInstallSnapshot`).

use ratis_proto::common::install_snapshot_reply_proto::InstallSnapshotReplyBody;
use ratis_proto::common::install_snapshot_request_proto::{
    InstallSnapshotRequestBody, NotificationProto,
};
use ratis_proto::common::{
    InstallSnapshotReplyProto, InstallSnapshotRequestProto, InstallSnapshotResult,
};

use crate::core::Core;
use crate::effect::{Effect, Message};
use crate::progress::Progress;
use crate::types::{Millis, PeerId, TermIndex, after};

impl Core {
    /// Whether the follower needs a snapshot, because its next entry is purged or the term of the
    /// entry before it is unknown.
    pub(crate) fn needs_snapshot(&self, peer: &Progress) -> bool {
        if peer.next >= self.log.next() && peer.next > self.log.start() {
            return false;
        }
        if peer.next < self.log.start() {
            return true;
        }
        let knows_previous = peer.next == 0
            || self.log.term_at(peer.next - 1).is_some()
            || self.snapshot.is_some_and(|at| at.index == peer.next - 1)
            || after(peer.snapshot) == peer.next;
        !knows_previous && peer.next < self.log.next()
    }

    /// Sends a follower the snapshot notification, at most once per heartbeat interval.
    pub(crate) fn notify_snapshot(&mut self, id: &PeerId) {
        let (now, interval) = (self.now, self.settings.heartbeat_interval());
        let start = self.log.start();
        let term = self.log.term_at(start).unwrap_or(self.hard.term);
        let conf = self.conf().to_entry();
        let Some(peer) = self.peer_mut(id) else { return };
        if peer.notified_at.is_some_and(|at| now.saturating_sub(at) < interval) {
            return;
        }
        (peer.notified_at, peer.may_lack_members) = (Some(now), true);
        let Some(leading) = self.leading_mut() else { return };
        let call = leading.next_call();
        let request = InstallSnapshotRequestProto {
            server_request: self.request_header(id, call),
            leader_term: self.hard.term,
            install_snapshot_request_body: Some(InstallSnapshotRequestBody::Notification(
                NotificationProto {
                    first_available_term_index: Some(TermIndex::new(term, start).into()),
                },
            )),
            last_raft_configuration_log_entry_proto: self.conf().at.map(|_| conf),
        };
        self.push(Effect::Send(id.clone(), Message::Snapshot(request)));
    }

    /// Appends the current configuration again for a follower that installed a snapshot and got no
    /// notification afterwards. Without either, that follower does not know the members.
    pub(crate) fn restate_configuration(&mut self) {
        let (conf, Some(leading)) = (self.conf(), self.leading()) else { return };
        let is_busy = conf.is_joint()
            || !self.is_settled(conf)
            || leading.staging.is_some()
            || leading.is_handing_over();
        let waits = |peer: &Progress| {
            peer.may_lack_members && peer.held() >= self.commit && !self.needs_snapshot(peer)
        };
        let Some((id, _)) = leading.progress.iter().find(|(_, peer)| !is_busy && waits(peer))
        else {
            return;
        };
        let (id, proto) = (id.clone(), conf.proto.clone());
        if let Some(peer) = self.peer_mut(&id) {
            peer.may_lack_members = false;
        }
        self.append_configuration(proto);
    }

    /// Handles a follower's reply to a snapshot notification.
    pub fn snapshot_reply(
        &mut self,
        now: Millis,
        from: &PeerId,
        reply: &InstallSnapshotReplyProto,
    ) {
        self.advance_clock(now);
        let now = self.now;
        let last = self.log.last_index();
        let term = self.hard.term;
        let Some(peer) = self.peer_mut(from) else { return };
        let Ok(result) = InstallSnapshotResult::try_from(reply.result) else { return };
        if result == InstallSnapshotResult::NotLeader {
            let caught_up = peer.caught_up;
            if caught_up && reply.term > term {
                self.become_follower(reply.term, None);
            }
            return;
        }
        peer.last_reply = now;
        peer.slow_reported = false;
        let installed = matches!(
            result,
            InstallSnapshotResult::AlreadyInstalled | InstallSnapshotResult::SnapshotInstalled
        );
        let Some(InstallSnapshotReplyBody::SnapshotIndex(index)) =
            reply.install_snapshot_reply_body
        else {
            return;
        };
        if installed && Some(index) <= last {
            peer.snapshot = peer.snapshot.max(Some(index));
            peer.commit = peer.commit.max(Some(index));
            (peer.notified_at, peer.may_lack_members) = (None, false);
            peer.in_flight.clear();
            peer.loading = None;
            peer.next = after(Some(index)).max(after(peer.matched));
            self.progress_made();
        }
    }
}
