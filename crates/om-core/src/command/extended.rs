//! Dispatches the writes of [`om_proto::extended`].

use om_proto::Status;
use om_proto::extended::Extended;

use super::file::{append, move_to};
use super::snapshot::restore;
use super::{Caller, Transaction};
use crate::error::Failure;
use crate::namespace::Namespace;

/// Validates a client's request, and completes it for the log.
pub(super) fn prepare(
    request: &mut Extended,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    match request {
        Extended::Restore(body) => *body = restore::prepare(std::mem::take(body), ns, caller)?,
        Extended::Append(body) => *body = append::prepare(body, ns, caller)?,
        Extended::Move(body) => *body = move_to::prepare(body, ns, caller)?,
        Extended::Usage(_)
        | Extended::ContainerKeys(_)
        | Extended::Capacity(_)
        | Extended::PlanRestore(_) => {
            return Err(not_a_write(request));
        }
    }
    Ok(())
}

pub(super) fn apply(request: &Extended, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    match request {
        Extended::Restore(body) => restore::apply(body, tx),
        Extended::Append(body) => append::apply(body, tx),
        Extended::Move(body) => move_to::apply(body, tx),
        Extended::Usage(_)
        | Extended::ContainerKeys(_)
        | Extended::Capacity(_)
        | Extended::PlanRestore(_) => Err(not_a_write(request)),
    }
}

fn not_a_write(request: &Extended) -> Failure {
    Failure::new(Status::InvalidRequest, format!("{} is not a write", request.kind().1))
}
