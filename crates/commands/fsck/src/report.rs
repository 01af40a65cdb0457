//! The result of a check. Its serialized form is the output of `--json`.

use std::sync::Arc;

use om_proto::fsck::ReferrerKind;
use serde::{Serialize, Serializer};

use crate::cluster::Datanode;
use crate::inconsistency::NamespaceFinding;
use crate::verdict::{Status, Verdict};

/// The result in one word; the most severe that applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum Outcome {
    /// There is no finding.
    #[default]
    Healthy,
    /// All data is there, but keys are under-replicated, blocks are unreferenced or the namespace is inconsistent.
    Degraded,
    /// Something could not be examined.
    Incomplete,
    /// Data is missing.
    Missing,
}

/// What a check found. `Display` gives the text for people.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub(crate) status: Outcome,
    pub(crate) complete: bool,
    pub(crate) summary: Summary,
    pub(crate) keys: Vec<KeyFinding>,
    pub(crate) inconsistencies: Vec<NamespaceFinding>,
    pub(crate) unreferenced_blocks: Vec<Unreferenced>,
    pub(crate) unreachable_datanodes: Vec<UnreachableDatanode>,
    /// Why the check is incomplete.
    pub(crate) problems: Vec<String>,
    pub(crate) notes: Vec<String>,
    /// The block volumes in the scope.
    #[serde(skip)]
    pub(crate) disks: Vec<crate::disks::DiskPath>,
    /// Whether there is an archive to check.
    #[serde(skip)]
    pub(crate) is_archived: bool,
}

impl Report {
    /// The result in one word.
    pub fn outcome(&self) -> Outcome {
        self.status
    }

    /// Derives the status and the counts of findings from the lists.
    pub(crate) fn conclude(&mut self) {
        let count = |status| self.keys.iter().filter(|key| key.status == status).count() as u64;
        let summary = &mut self.summary;
        summary.missing_keys = count(Status::Missing);
        summary.unverified_keys = count(Status::Unverified);
        summary.under_replicated_keys = count(Status::UnderReplicated);
        let unreferenced = &self.unreferenced_blocks;
        summary.unreferenced_blocks = unreferenced.len() as u64;
        summary.unreferenced_bytes =
            unreferenced.iter().fold(0, |sum, block| sum.saturating_add(block.length));
        summary.reclaimed_blocks = unreferenced.iter().filter(|one| one.reclaimed).count() as u64;
        self.complete = self.problems.is_empty() && summary.unverified_keys == 0;
        summary.inconsistencies = self.inconsistencies.len() as u64;
        self.status =
            if summary.missing_keys > 0 || self.inconsistencies.iter().any(|it| it.data_missing) {
                Outcome::Missing
            } else if !self.complete {
                Outcome::Incomplete
            } else if self.keys.is_empty()
                && unreferenced.is_empty()
                && self
                    .inconsistencies
                    .iter()
                    .all(|it| it.kind == crate::inconsistency::UNENCRYPTED_KEY)
            {
                Outcome::Healthy
            } else {
                Outcome::Degraded
            };
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    /// Keys, versions, parts and keys of snapshots.
    pub keys: u64,
    /// Their blocks, each counted once.
    pub blocks: u64,
    /// The data in these, without replication.
    pub bytes: u64,
    pub containers: u64,
    pub missing_keys: u64,
    pub unverified_keys: u64,
    pub under_replicated_keys: u64,
    pub inconsistencies: u64,
    /// Whether unreferenced blocks were looked for.
    pub unreferenced_checked: bool,
    pub unreferenced_blocks: u64,
    pub unreferenced_bytes: u64,
    pub reclaimed_blocks: u64,
    pub pending_deletion_blocks: u64,
    /// Containers of other OM services.
    pub foreign_containers: u64,
}

/// A key with blocks that are not fully replicated.
#[derive(Debug, Serialize)]
pub(crate) struct KeyFinding {
    pub path: Box<str>,
    #[serde(serialize_with = "kind_name")]
    pub kind: ReferrerKind,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub detail: Box<str>,
    pub status: Status,
    pub blocks: Box<[BlockFinding]>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BlockFinding {
    pub container_id: i64,
    pub local_id: i64,
    pub length: u64,
    /// Shared: the blocks of a container mostly have the same one.
    #[serde(flatten, serialize_with = "shared")]
    pub verdict: Arc<Verdict>,
}

/// A block that nothing refers to.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Unreferenced {
    pub container_id: i64,
    pub local_id: i64,
    /// Of its longest replica.
    pub length: u64,
    /// It is at least so old.
    pub age_seconds: Option<u64>,
    pub reclaimed: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct UnreachableDatanode {
    #[serde(flatten)]
    pub datanode: Datanode,
    pub error: String,
}

fn shared<S: Serializer>(verdict: &Arc<Verdict>, serializer: S) -> Result<S::Ok, S::Error> {
    Verdict::serialize(verdict, serializer)
}

fn kind_name<S: Serializer>(kind: &ReferrerKind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(match kind {
        ReferrerKind::Version => "VERSION",
        ReferrerKind::Part => "PART",
        ReferrerKind::SnapshotKey => "SNAPSHOT_KEY",
        _ => "KEY",
    })
}
