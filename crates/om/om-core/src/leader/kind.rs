//! Classifies each write once, by what the leader has to do for it.

use om_proto::extended::Extended;
use om_proto::inode::Action;
use om_proto::snapshot::SCHEDULE_PROPERTY;
use om_proto::{OmRequest, Type, conversion};

use crate::command::key::new_blocks::NewBlocks;
use crate::command::server::delegation_token;
use crate::rules::operation::Operation;

/// What the leader does for a write besides logging it.
#[derive(Clone, Copy, Debug)]
pub enum WriteKind {
    /// An allocation of blocks, whose pipelines are not logged.
    Allocation(NewBlocks),
    /// A commit, after which small blocks may be due for a merge.
    Commit,
    /// A commit that also creates its key, or reserves a block for the client's next one.
    SmallKey,
    /// A write that fences a writer, and whose response locates the last blocks.
    Recovery,
    /// A truncate or concat, for which blocks may have to be rewritten.
    Edit,
    /// The creation, deletion or restore of a snapshot, which leaves work for the purge.
    Snapshot,
    /// A change of bucket properties, some of which start jobs of the leader.
    BucketProperties {
        /// The change starts or cancels a conversion.
        has_conversion: bool,
        /// The change affects the snapshot schedule.
        has_schedule: bool,
    },
    /// A request about a delegation token, which a secure OM signs and verifies.
    DelegationToken,
    /// The cancellation of a token of the HDFS gateways.
    GatewayToken,
    /// A write that only has to be logged.
    Other,
}

impl WriteKind {
    /// Classifies a client's request.
    pub fn of(operation: &Operation, request: &OmRequest) -> Self {
        match operation {
            Operation::Ozone(Type::CommitKey) => match &request.commit_key_request {
                Some(commit) if commit.create_key() || commit.reserve_block() => Self::SmallKey,
                _ => Self::Commit,
            },
            Operation::Ozone(Type::RecoverLease) => Self::Recovery,
            Operation::Ozone(Type::CreateSnapshot | Type::DeleteSnapshot) => Self::Snapshot,
            Operation::Ozone(Type::SetBucketProperty) => {
                let body = request.set_bucket_property_request.as_ref();
                let args = body.and_then(|it| it.bucket_args.as_ref());
                let has = |name| {
                    args.is_some_and(|args| args.metadata.iter().any(|pair| pair.key == name))
                };
                Self::BucketProperties {
                    has_conversion: has(conversion::PROPERTY),
                    has_schedule: has(SCHEDULE_PROPERTY),
                }
            }
            Operation::Ozone(_) if delegation_token::is_about(request) => Self::DelegationToken,
            Operation::Ozone(kind) => NewBlocks::of(*kind).map_or(Self::Other, Self::Allocation),
            Operation::Extended(extended) => match (&**extended, operation.inode_action()) {
                (_, Some(Action::Resume(_))) => Self::Recovery,
                (_, Some(Action::Truncate(_) | Action::Concat(_))) => Self::Edit,
                (Extended::Restore(_), _) => Self::Snapshot,
                (Extended::CancelToken(_), _) => Self::GatewayToken,
                _ => Self::Other,
            },
            Operation::Abort(_) | Operation::ConversionStep(_) | Operation::SnapshotStep(_) => {
                Self::Other
            }
        }
    }
}
