//! The simulated network: packets, loss, delay and partitions.

use std::collections::BTreeSet;

use ratis_proto::common::{
    AppendEntriesRequestProto, InstallSnapshotRequestProto, ReadIndexRequestProto,
    RequestVoteRequestProto, StartLeaderElectionRequestProto,
};
use seeded::Random;

use crate::Reply;

/// A request with its entries.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Vote(RequestVoteRequestProto),
    Append(AppendEntriesRequestProto),
    Snapshot(InstallSnapshotRequestProto),
    StartElection(StartLeaderElectionRequestProto),
    ReadIndex(ReadIndexRequestProto),
}

/// A message or failure notification that the simulated network delivers to a node.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    /// A request. `life` and `to_life` are the incarnations of sender and receiver when it was
    /// sent.
    Request { life: u64, to_life: u64, request: Request },
    /// A reply, delivered only if the requester is still in incarnation `life`.
    Reply { life: u64, asked: Option<RequestVoteRequestProto>, reply: Reply },
    /// Notifies the sender that its request was lost.
    Failed { life: u64, request: Request },
}

/// The fault rates (per mille), delays and partitions of the simulated network.
#[derive(Clone, Debug)]
pub(crate) struct Net {
    pub(crate) loss: u64,
    pub(crate) duplication: u64,
    pub(crate) stray: u64,
    pub(crate) delay_max: u64,
    /// Probability, per mille, that the sender is notified of a lost request.
    pub(crate) noticed: u64,
    /// Whether a cut link rejects connections, as a firewall's REJECT does, although the node is
    /// alive.
    pub(crate) refuses: bool,
    pub(crate) cut: BTreeSet<(usize, usize)>,
    /// A node whose acknowledgements of entries are lost.
    pub(crate) loses_acks_of: Option<usize>,
}

impl Net {
    pub(crate) fn new(rng: &mut Random) -> Self {
        let calm = rng.chance(300);
        Self {
            loss: if calm { 0 } else { rng.range(0, 200) },
            duplication: if calm { 0 } else { rng.range(0, 100) },
            stray: match rng.range(0, 9) {
                0..=4 => 0,
                5..=8 => rng.range(0, 60),
                _ => rng.range(60, 400),
            },
            delay_max: rng.range(1, 40),
            noticed: rng.range(0, 1000),
            refuses: rng.chance(500),
            cut: BTreeSet::new(),
            loses_acks_of: None,
        }
    }

    pub(crate) fn heal(&mut self) {
        self.loss = 0;
        self.duplication = 0;
        self.stray = 0;
        self.delay_max = self.delay_max.min(10);
        self.cut.clear();
    }

    /// Draws a message's delay in virtual milliseconds; a stray message takes up to 1500.
    pub(crate) fn delay(&self, rng: &mut Random) -> u64 {
        if rng.chance(self.stray) {
            return rng.range(self.delay_max, 1500);
        }
        rng.range(0, self.delay_max)
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Splits the nodes into two camps, sometimes in one direction only.
    pub(crate) fn partition(&mut self, nodes: usize, rng: &mut Random) {
        self.cut.clear();
        let camps: Vec<bool> = (0..nodes).map(|_| rng.chance(500)).collect();
        let one_way = rng.chance(200);
        for from in 0..nodes {
            for to in 0..nodes {
                if camps[from] != camps[to] && (!one_way || camps[from]) {
                    self.cut.insert((from, to));
                }
            }
        }
    }
}
