//! Recognizes a Raft log that has gone back in time, as on a clone or on a disk that was restored from a snapshot.
//!
//! Such a member and one that lags are a majority without the latest acknowledged writes. They would close containers without
//! them, and SCM would then delete the replica that has them. The log itself looks intact, so the datanode reports its commit indexes in
//! each heartbeat, and SCM returns them when the next process claims the id. A committed entry is never truncated, so a shorter
//! log is stale.

use hdds_proto::claims::LogCommit;
use multiraft::GroupId;
use rustc_hash::FxHashMap;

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

    /// Returns the reported commit index if a log that ends before index `next` lacks that entry.
    pub(super) fn missing_commit(&self, group: GroupId, next: u64) -> Option<u64> {
        self.0.get(&group).copied().filter(|index| *index >= next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_stale_if_it_lacks_the_highest_entry_that_any_scm_remembers() {
        let (group, other) = (GroupId::from_u128(1), GroupId::from_u128(2));
        let commit = |index| LogCommit { pipeline: group.as_bytes().to_vec(), index };
        let mut reported = ReportedCommits::default();
        reported.add(&[commit(7), LogCommit { pipeline: vec![1], index: 99 }]);
        reported.add(&[commit(5)]);
        assert_eq!(reported.missing_commit(group, 7), Some(7));
        assert_eq!(reported.missing_commit(group, 8), None);
        assert_eq!(reported.missing_commit(other, 0), None);
    }
}
