//! The one way into a transaction: what a request or a log entry asks for.
//!
//! Ozonide's own operations travel under the types of Ozone's protocol. They are distinguished once, here. The matches are exhaustive,
//! so a new operation does not compile without its name, feature level, permissions (`rights/needs.rs`) and handler.

use om_proto::abort::Abort;
use om_proto::disks::{DiskRequest, may_be_unmarked};
use om_proto::extended::{CARRIER, Extended};
use om_proto::identity::{self, UserChange};
use om_proto::inode::Action;
use om_proto::{OmRequest, Status, Type};

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::extension::Extension;
use crate::rules::settlement::{DiskAccess, Intent};
use crate::rules::transaction::Transaction;
use crate::rules::{conversion, snapshots};

/// In call metrics, an extended request has this number plus its field number.
const EXTENDED_NUMBERS_FROM: i32 = 1024;

/// A decoded request or log entry.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Operation {
    /// A request with a type of its own. Its body stays in the `OMRequest`, which is what Java Ozone reads from the log.
    Ozone(Type),
    /// A writer gives up its open key or its reserved blocks. The leader logs a `DeleteOpenKeys` for it.
    Abort(Box<Abort>),
    /// A client's request that Ozone's protocol lacks.
    Extended(Box<Extended>),
    /// A step of the leader's key conversion.
    ConversionStep(Box<conversion::Step>),
    /// A step of the leader's snapshot purge or migration.
    SnapshotStep(Box<snapshots::Step>),
}

impl Operation {
    /// Decodes a client's request. It is never one of the leader's steps.
    pub fn of_request(request: &OmRequest) -> Self {
        let extended = Extended::from_request(request).map(|it| Self::Extended(it.into()));
        let abort = || Abort::from_request(request).map(|it| Self::Abort(it.into()));
        extended.or_else(abort).unwrap_or(Self::Ozone(request.cmd_type()))
    }

    /// Decodes a log entry of this type.
    pub(crate) fn of_entry(kind: Type, tx: &Transaction<'_, '_>) -> Self {
        if kind != CARRIER || !tx.ns.has_object_model() {
            return Self::Ozone(kind);
        }
        match tx.extension() {
            Extension { conversion: Some(step), .. } => Self::ConversionStep(step.into()),
            Extension { snapshot: Some(step), .. } => Self::SnapshotStep(step.into()),
            _ => Extended::decode(tx.agreed)
                .map_or(Self::Ozone(kind), |it| Self::Extended(it.into())),
        }
    }

    /// The extended request, if the operation is one.
    pub fn extended(&self) -> Option<&Extended> {
        if let Self::Extended(extended) = self { Some(extended) } else { None }
    }

    /// What the operation does, if it is a call of a NameNode.
    pub fn inode_action(&self) -> Option<&Action> {
        if let Extended::ChangeInode(change) = self.extended()? {
            change.action.as_ref()
        } else {
            None
        }
    }

    /// The name in metrics, traces and errors.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Ozone(kind) => kind.as_str_name(),
            Self::Abort(_) => Type::DeleteOpenKeys.as_str_name(),
            Self::Extended(extended) => extended.kind().1,
            Self::ConversionStep(_) => "ConversionStep",
            Self::SnapshotStep(_) => "SnapshotStep",
        }
    }

    /// The number under which calls are counted; see [`Self::calls`].
    pub fn number(&self) -> i32 {
        match self {
            Self::Ozone(kind) => (*kind).into(),
            Self::Abort(_) => Type::DeleteOpenKeys.into(),
            Self::Extended(extended) => EXTENDED_NUMBERS_FROM + extended.kind().0,
            Self::ConversionStep(_) | Self::SnapshotStep(_) => CARRIER.into(),
        }
    }

    /// The numbers and names of all operations that clients call.
    pub fn calls() -> impl Iterator<Item = (i32, &'static str)> {
        let ozone =
            (0..EXTENDED_NUMBERS_FROM).filter_map(|it| Type::try_from(it).ok()).map(Self::Ozone);
        ozone
            .chain(Extended::all().map(|it| Self::Extended(it.into())))
            .map(|it| (it.number(), it.name()))
    }

    /// The lowest feature level at which an Ozonide leader logs the operation.
    fn level(&self) -> FeatureLevel {
        match self {
            Self::Ozone(Type::CreateSnapshot | Type::DeleteSnapshot | Type::RenameSnapshot)
            | Self::SnapshotStep(_) => FeatureLevel::SNAPSHOTS,
            Self::Ozone(_) | Self::Abort(_) => FeatureLevel::BASE,
            Self::ConversionStep(_) => FeatureLevel::OBJECT_MODEL,
            Self::Extended(extended) => match **extended {
                Extended::Restore(_) | Extended::Append(_) | Extended::Move(_) => {
                    FeatureLevel::SNAPSHOTS
                }
                Extended::PlanRestore(_)
                | Extended::ChangeInode(_)
                | Extended::ReadInode(_)
                | Extended::CancelToken(_) => FeatureLevel::INTEGRITY,
                Extended::ChangeIdentity(identity::Change {
                    action:
                        Some(identity::Action::UpdateUser(UserChange { revokes_logins: true, .. })),
                    ..
                }) => FeatureLevel::REVOCATIONS,
                Extended::ChangeIdentity(ref change) if change.is_of_accounts() => {
                    FeatureLevel::ACCOUNT
                }
                Extended::ChangeIdentity(_) => FeatureLevel::IDENTITIES,
                Extended::ChangeGuards(_) => FeatureLevel::ACCOUNT,
                Extended::Usage(_)
                | Extended::ReadGuards(_)
                | Extended::ContainerKeys(_)
                | Extended::Capacity(_)
                | Extended::ReadIdentity(_)
                | Extended::CheckAccess(_) => FeatureLevel::BASE,
            },
        }
    }

    /// Rejects an operation that some member of the Raft group could not apply.
    pub(crate) fn check_level(&self, ns: &Namespace<'_>) -> Result<(), Failure> {
        check_level(ns, self.level(), self.name())
    }

    /// What the integrity checks at the end of the transaction allow this operation to do.
    pub(crate) fn intent(&self, request: &OmRequest) -> Intent {
        let restores = matches!(self.extended(), Some(Extended::Restore(_)));
        Intent {
            overwrites: restores
                || matches!(self.inode_action(), Some(Action::Create(_)))
                || matches!(self, Self::Ozone(Type::CommitKey | Type::CompleteMultiPartUpload)),
            reads_snapshots: restores || matches!(self, Self::SnapshotStep(_)),
            disks: match self {
                _ if DiskRequest::of(&request.client_id).is_some() => DiskAccess::Any,
                _ if restores => DiskAccess::Restore,
                Self::ConversionStep(_)
                | Self::SnapshotStep(_)
                | Self::Ozone(Type::PurgeDirectories) => DiskAccess::Any,
                Self::Ozone(Type::CommitKey | Type::DeleteKeys)
                    if request.s3_authentication.is_none()
                        && may_be_unmarked(&request.client_id) =>
                {
                    DiskAccess::Unmarked
                }
                _ => DiskAccess::None,
            },
        }
    }
}

pub(crate) fn check_level(
    ns: &Namespace<'_>,
    level: FeatureLevel,
    name: &str,
) -> Result<(), Failure> {
    if ns.has_level(level) {
        return Ok(());
    }
    let message = format!(
        "{name} requires all Ozone Managers to run this release of Ozonide, at feature level {level}, but the level is {}. \
         After an upgrade or `lower-feature-level`, run `ozone admin om finalizeupgrade`. Otherwise a member runs Java Ozone or \
         an older release, or is unreachable",
        ns.agreed.level
    );
    Err(Failure::new(Status::NotSupportedOperation, message))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use om_proto::extended::Append;

    use super::*;

    #[test]
    fn each_call_is_counted_under_a_name_and_a_number_of_its_own() {
        let calls: Vec<_> = Operation::calls().collect();
        let (numbers, names): (BTreeSet<_>, BTreeSet<_>) = calls.iter().copied().unzip();
        assert_eq!((numbers.len(), names.len()), (calls.len(), calls.len()));
        let append = Operation::of_request(&Extended::Append(Append::default()).into_request());
        assert!(calls.contains(&(append.number(), "Append")));
    }

    #[test]
    fn a_client_cannot_send_a_step_of_the_leader() {
        for request in
            [conversion::Step::default().into_request(), snapshots::Step::default().into_request()]
        {
            assert!(matches!(Operation::of_request(&request), Operation::Ozone(CARRIER)));
        }
    }
}
