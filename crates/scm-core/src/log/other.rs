//! Calls that this SCM never makes itself but may find in the log that a Java SCM left: of older versions,
//! and of features that are not here yet.

use hdds_proto::scm_log::{RequestType, ScmRatisRequestProto};
use prost::Message;

use super::codec::Arguments;
use super::{LogError, ReplicatedCall, container, expired};
use crate::convert;
use hdds_types::ContainerState;

/// Calls from which nothing follows: type, method, number of arguments.
/// * Retries of deletions are not counted any more; Java Ozone 2.2 passes over these, too.
/// * A move that was cut short leaves a copy more than needed, never one less.
/// * Expired certificates that a Java leader removes stay until `ozone admin cert clean`.
const WITHOUT_EFFECT: [(RequestType, &str, usize); 5] = [
    (RequestType::Block, "increaseRetryCountOfTransactionInDB", 1),
    (RequestType::Block, "resetRetryCountOfTransactionInDB", 1),
    (RequestType::Move, "startMove", 2),
    (RequestType::Move, "completeMove", 1),
    (RequestType::CertStore, expired::METHOD, 0),
];

/// Calls that must not be passed over, though they cannot be carried out, and what they belong to.
const NOT_YET: [(RequestType, &str, &str); 5] = [
    (RequestType::CertStore, "revokeCertificates", "revoked certificates"),
    (RequestType::CertRotate, "rotationPrepare", "root CA rotation"),
    (RequestType::CertRotate, "rotationPrepareAck", "root CA rotation"),
    (RequestType::CertRotate, "rotationCommit", "root CA rotation"),
    (RequestType::CertRotate, "rotationCommitted", "root CA rotation"),
];

/// The method of a call without effect, for logs.
pub(super) fn name(request: &ScmRatisRequestProto) -> &'static str {
    let method = request.method.as_ref().and_then(|method| method.name.as_deref());
    let known = WITHOUT_EFFECT.iter().find(|(_, name, _)| Some(*name) == method);
    known.map_or("withoutEffect", |(_, name, _)| name)
}

/// `None` for a call that nobody knows.
pub(super) fn decode(
    kind: RequestType,
    args: &Arguments<'_>,
    bytes: &[u8],
) -> Result<Option<ReplicatedCall>, LogError> {
    let (name, count) = (args.method, args.args.len());
    if let Some((.., feature)) = NOT_YET.iter().find(|(of, call, _)| (*of, *call) == (kind, name)) {
        return Err(LogError::NotYet { method: name.to_owned(), feature });
    }
    if (kind, name) == (RequestType::CertStore, expired::METHOD) {
        let expired = expired::Expired::decode(bytes);
        let serials = expired.map_err(|error| LogError::Malformed(error.to_string()))?.serials;
        if !serials.is_empty() {
            return Ok(Some(ReplicatedCall::RemoveCertificates(serials)));
        }
    }
    if WITHOUT_EFFECT.contains(&(kind, name, count)) {
        let request = ScmRatisRequestProto::decode(bytes);
        let request = request.map_err(|error| LogError::Malformed(error.to_string()))?;
        return Ok(Some(ReplicatedCall::WithoutEffect(Box::new(request))));
    }
    Ok(Some(match (kind, name, count) {
        // Until 2.1 each SCM went by the sequence id that it had seen itself.
        (RequestType::Container, "updateContainerState", 2) => {
            ReplicatedCall::UpdateContainerState {
                id: container(args, 0)?,
                event: convert::container_event(args.integer(1)?)
                    .ok_or_else(|| args.wrong(1, "no such event"))?,
                sequence: 0,
            }
        }
        (
            RequestType::Container,
            "transitionDeletingToClosedState" | "transitionDeletingOrDeletedToClosedState",
            1,
        ) => {
            ReplicatedCall::RestoreContainer { id: container(args, 0)?, to: ContainerState::Closed }
        }
        (RequestType::CertStore, "storeValidCertificate", 3) => ReplicatedCall::StoreCertificate {
            serial: args.bytes(0)?,
            certificate: args.bytes(1)?,
            role: args.integer(2)?,
        },
        (RequestType::SecretKey, "updateKeys", 1) => ReplicatedCall::UpdateKeys(args.messages(0)?),
        _ => return Ok(None),
    }))
}
