//! Decodes the less common calls that a Java SCM's log may contain: those of older versions, of
//! secure clusters, and of features that are not implemented yet.

use hdds_proto::scm_log::{RequestType, ScmRatisRequestProto};
use prost::Message;

use super::codec::Arguments;
use super::{LogError, ReplicatedCall, container, expired};
use crate::convert;
use hdds_types::ContainerState;

/// The calls that have no effect in Ozonide, as request type, method and number of arguments.
/// * Deletion retries are no longer counted; Java Ozone 2.2 ignores these calls too.
/// * An interrupted container move leaves one replica too many, never one too few.
/// * Expired certificates that a Java leader removes stay until `ozone admin cert clean`.
const WITHOUT_EFFECT: [(RequestType, &str, usize); 5] = [
    (RequestType::Block, "increaseRetryCountOfTransactionInDB", 1),
    (RequestType::Block, "resetRetryCountOfTransactionInDB", 1),
    (RequestType::Move, "startMove", 2),
    (RequestType::Move, "completeMove", 1),
    (RequestType::CertStore, expired::METHOD, 0),
];

/// The calls that Ozonide can neither apply nor safely skip, each with the feature that it belongs
/// to.
const NOT_YET: [(RequestType, &str, &str); 5] = [
    (RequestType::CertStore, "revokeCertificates", "revoked certificates"),
    (RequestType::CertRotate, "rotationPrepare", "root CA rotation"),
    (RequestType::CertRotate, "rotationPrepareAck", "root CA rotation"),
    (RequestType::CertRotate, "rotationCommit", "root CA rotation"),
    (RequestType::CertRotate, "rotationCommitted", "root CA rotation"),
];

/// Returns the method name of a call without effect, for log messages.
pub(super) fn name(request: &ScmRatisRequestProto) -> &'static str {
    let method = request.method.as_ref().and_then(|method| method.name.as_deref());
    let known = WITHOUT_EFFECT.iter().find(|(_, name, _)| Some(*name) == method);
    known.map_or("withoutEffect", |(_, name, _)| name)
}

/// Decodes a call that the main decoder does not handle; `None` if the call is unknown.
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
        // Until Ozone 2.1 the entry had no sequence id, and each SCM used the one that it had
        // observed.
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
