//! Recognizes a Raft log that has gone back in time, as on a clone or on a disk that was restored from a snapshot.
//!
//! Such a member and one that lags are a majority without the latest acknowledged writes. They would close containers without
//! them, and SCM would then delete the replica that has them. If only the log has gone back, new entries reuse the indexes that its
//! replicas have applied, and would be acknowledged as replays without being stored.
//!
//! The log itself looks intact, but a committed entry is never truncated. So a log is stale if it lacks an index that is known
//! elsewhere to be committed: by an open replica, or by SCM, which returns those of the last heartbeat when a process claims the id.

use hdds_proto::claims::LogCommit;
use multiraft::GroupId;
use rustc_hash::FxHashMap;

use super::Pipelines;

/// The highest commit index that an earlier process with this datanode's id has reported for each pipeline.
#[derive(Clone, Default)]
pub struct ReportedCommits(FxHashMap<GroupId, u64>);

impl ReportedCommits {
    /// Adds what one SCM remembers. The SCMs may have missed different heartbeats.
    pub fn add(&mut self, commits: &[LogCommit]) {
        for commit in commits {
            if let Ok(group) = GroupId::from_slice(&commit.pipeline) {
                let highest = self.0.entry(group).or_default();
                *highest = commit.index.max(*highest);
            }
        }
    }

    fn of(&self, group: GroupId) -> Option<u64> {
        self.0.get(&group).copied()
    }
}

impl Pipelines {
    /// Returns a committed index that a log which ends before index `next` lacks.
    pub(super) fn missing_commit(&self, group: GroupId, next: u64) -> Option<u64> {
        let replicas = self.dispatcher.own_replicas(&group.to_string());
        // A replica that takes no writes may have got later blocks by reconciliation.
        let open = replicas.iter().filter(|replica| replica.state().takes_writes());
        let applied = open.map(|replica| replica.bcsid()).max().filter(|bcsid| *bcsid > 0);
        applied.max(self.reported.of(group)).filter(|index| *index >= next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_index_that_any_scm_remembers_counts() {
        let (group, other) = (GroupId::from_u128(1), GroupId::from_u128(2));
        let commit = |index| LogCommit { pipeline: group.as_bytes().to_vec(), index };
        let mut reported = ReportedCommits::default();
        reported.add(&[commit(7), LogCommit { pipeline: vec![1], index: 99 }]);
        reported.add(&[commit(5)]);
        assert_eq!([reported.of(group), reported.of(other)], [Some(7), None]);
    }
}
