//! Dispatches the requests of [`om_proto::extended`].

use om_proto::extended::Extended;
use om_proto::{OmRequest, Status, Type};

use super::file::{append, move_to};
use super::old_clients::BUCKET_LAYOUTS_SINCE;
use super::snapshot::restore;
use super::{Caller, Transaction};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;

/// Checks a client's request and its rights, and returns it for the log.
pub(super) fn prepare(
    request: Extended,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Extended, Failure> {
    match request {
        Extended::Restore(body) => restore::prepare(body, ns, caller).map(Extended::Restore),
        Extended::Append(body) => {
            check_level("Append", ns)?;
            append::prepare(&body, ns, caller).map(Extended::Append)
        }
        Extended::Move(body) => {
            check_level("An atomic rename", ns)?;
            move_to::prepare(&body, ns, caller).map(Extended::Move)
        }
        other => Err(unknown(&other)),
    }
}

pub(super) fn apply(request: &Extended, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    match request {
        Extended::Restore(body) => restore::apply(body, tx),
        Extended::Append(body) => append::apply(body, tx),
        Extended::Move(body) => move_to::apply(body, tx),
        other => Err(unknown(other)),
    }
}

/// An empty request of a current client version. An extended request reuses the validation and
/// permission checks of such an ordinary request.
pub(super) fn like(kind: Type) -> OmRequest {
    OmRequest { cmd_type: kind.into(), version: Some(BUCKET_LAYOUTS_SINCE), ..OmRequest::default() }
}

/// Rejects an operation that some member of the Raft group could not apply.
pub(super) fn check_level(operation: &str, ns: &Namespace<'_>) -> Result<(), Failure> {
    if ns.has_level(FeatureLevel::SNAPSHOTS) {
        return Ok(());
    }
    let message = format!(
        "{operation} requires all Ozone Managers to run this release of Ozonide, but one runs Java Ozone or an older release, \
         or has never been reachable. After an upgrade, run `ozone admin om finalizeupgrade`"
    );
    Err(Failure::new(Status::NotSupportedOperation, message))
}

fn unknown(request: &Extended) -> Failure {
    let message = format!("{} is not supported by this Ozone Manager", request.operation());
    Failure::new(Status::NotSupportedOperation, message)
}
