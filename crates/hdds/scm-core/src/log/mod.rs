//! The entries of SCM's Raft log. Each is a call of a Java method, by name
//! (`SCMRatisRequestProto`).
//!
//! Method names, argument classes and encodings are those of Java Ozone, so that Ozonide can share
//! a Raft group with Java SCMs and replay their log.

mod codec;
mod display;
mod expired;
mod other;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use hdds_proto::hdds::{
    ContainerId as ContainerIdProto, ContainerInfoProto, DeletedBlocksTransaction,
    DeletedBlocksTransactionSummary, Pipeline, PipelineId as PipelineIdProto,
};
use hdds_proto::scm_log::{
    Method, MethodArgument, RequestType, ScmRatisRequestProto, ScmRatisResponseProto,
};
use hdds_proto::security::symmetric::ManagedSecretKey;
use hdds_types::{ContainerEvent, ContainerId, ContainerState, PipelineId, PipelineState};
use prost::Message;
use thiserror::Error;

use crate::convert;
use codec::{Arguments, class};

/// One change of the replicated state.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplicatedCall {
    /// Adds a new container.
    AddContainer(Box<ContainerInfoProto>),
    /// Removes a container's record.
    RemoveContainer(ContainerId),
    /// Replace a container's record.
    UpdateContainerInfo(Box<ContainerInfoProto>),
    /// Applies a life cycle event to a container.
    UpdateContainerState {
        /// The container whose state changes.
        id: ContainerId,
        /// The life cycle event to apply.
        event: ContainerEvent,
        /// Highest block commit sequence id known to the leader.
        sequence: i64,
    },
    /// Restores a DELETING or DELETED container.
    RestoreContainer {
        /// The container to restore.
        id: ContainerId,
        /// The state to restore the container to: CLOSED or QUASI_CLOSED.
        to: ContainerState,
    },
    /// Adds a new pipeline.
    AddPipeline(Box<Pipeline>),
    /// Removes a closed pipeline's record.
    RemovePipeline(PipelineId),
    /// Changes a pipeline's state.
    UpdatePipelineState {
        /// The pipeline whose state changes.
        id: PipelineId,
        /// The pipeline's new state.
        state: PipelineState,
    },
    /// Adds block deletion transactions to the deleted block log.
    AddTransactions {
        /// The deletion transactions to add, each for one container.
        transactions: Vec<DeletedBlocksTransaction>,
        /// The totals of the deleted block log after this change; `None` in older layout versions.
        summary: Option<DeletedBlocksTransactionSummary>,
    },
    /// Removes finished or cancelled transactions from the deleted block log.
    RemoveTransactions {
        /// The ids of the deletion transactions to remove.
        ids: Vec<i64>,
        /// The totals of the deleted block log after this change; `None` in older layout versions.
        summary: Option<DeletedBlocksTransactionSummary>,
    },
    /// Reserves the ids `expected + 1 ..= last` of a sequence, if `expected` is still its last
    /// reserved id.
    AllocateBatch {
        /// The name of the id sequence: `localId`, `containerId`, `delTxnId` or `CertificateId`.
        name: String,
        /// The last id that was reserved before this batch.
        expected: i64,
        /// Last id of the batch.
        last: i64,
    },
    /// Stores the configuration of an SCM service, such as the container balancer.
    SaveConfiguration {
        /// The name of the service, which is the row's key.
        service: String,
        /// The configuration, encoded in the service's own format.
        value: Bytes,
    },
    /// Removes settings of a service.
    DeleteConfiguration {
        /// The name of the service whose configuration is removed.
        service: String,
    },
    /// Marks that the finalization of an upgrade has begun.
    AddFinalizingMark,
    /// Marks that the finalization of an upgrade has finished.
    RemoveFinalizingMark,
    /// Finalizes the layout feature with this version.
    FinalizeLayoutFeature(i32),
    /// Stores a certificate that the CA of a secure cluster has issued.
    StoreCertificate {
        /// Serial number, as Java writes a `BigInteger`.
        serial: Bytes,
        /// The certificate, in PEM.
        certificate: Bytes,
        /// The `NodeType` of the daemon that the certificate was issued to.
        role: i32,
    },
    /// Removes the certificates with these serial numbers, which have expired.
    RemoveCertificates(Vec<Bytes>),
    /// Replaces all secret keys of the cluster. They are stored outside the tables.
    UpdateKeys(Vec<ManagedSecretKey>),
    /// A call of a Java SCM that has no effect in Ozonide, kept as it was written.
    WithoutEffect(Box<ScmRatisRequestProto>),
}

/// The error for a log entry that cannot be interpreted. SCM must stop, since skipping the entry
/// would make it diverge from the other SCMs.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum LogError {
    /// The entry is not a valid protobuf message.
    #[error("failed to decode the entry: {0}")]
    Malformed(String),
    /// A call that this software does not know.
    #[error("unknown call {kind}.{method} with {arguments} arguments; newer software wrote it")]
    Unknown {
        /// The entry's `RequestType` number.
        kind: i32,
        /// The name of the unknown Java method.
        method: String,
        /// The number of arguments in the entry.
        arguments: usize,
    },
    /// A call of a feature that is not implemented yet, and that cannot be skipped safely.
    #[error("{method} requires {feature}, which this version does not support yet")]
    NotYet {
        /// The name of the unsupported Java method.
        method: String,
        /// The unsupported feature that the method belongs to.
        feature: &'static str,
    },
    /// An argument is not what the method takes.
    #[error("argument {at} of {method}: {message}")]
    Argument {
        /// The name of the Java method with the invalid argument.
        method: String,
        /// The position of the invalid argument, from 0.
        at: usize,
        /// Why the argument is invalid.
        message: String,
    },
}

/// The return value of an applied call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A method without a result.
    Void,
    /// The result of a method that returns a boolean.
    Boolean(bool),
}

impl Answer {
    /// Encodes the result as the message of a Raft reply.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Void => Bytes::new(),
            Self::Boolean(value) => ScmRatisResponseProto {
                r#type: Some(class::BOOLEAN.to_owned()),
                value: Some(Bytes::from(value.to_string())),
            }
            .encode_to_vec()
            .into(),
        }
    }

    /// Decodes the message of a Raft reply. Anything but a boolean counts as no result.
    pub fn decode(bytes: &[u8]) -> Self {
        match ScmRatisResponseProto::decode(bytes).ok().and_then(|reply| reply.value) {
            Some(value) if value.as_ref() == b"true" => Self::Boolean(true),
            Some(value) if value.as_ref() == b"false" => Self::Boolean(false),
            _ => Self::Void,
        }
    }
}

impl ReplicatedCall {
    /// Encodes the call as a Raft log entry.
    pub fn encode(&self) -> Bytes {
        if let Self::WithoutEffect(request) = self {
            return request.encode_to_vec().into();
        }
        let (kind, args) = self.parts();
        let request = ScmRatisRequestProto {
            r#type: Some(kind.into()),
            method: Some(Method { name: Some(self.name().to_owned()), args }),
        };
        let mut entry = request.encode_to_vec();
        if let Self::RemoveCertificates(serials) = self {
            entry.extend(expired::Expired { serials: serials.clone() }.encode_to_vec());
        }
        entry.into()
    }

    /// Returns the name of the call's Java method.
    pub fn name(&self) -> &'static str {
        match self {
            Self::AddContainer(_) => "addContainer",
            Self::RemoveContainer(_) => "removeContainer",
            Self::UpdateContainerInfo(_) => "updateContainerInfo",
            Self::UpdateContainerState { .. } => "updateContainerStateWithSequenceId",
            Self::RestoreContainer { .. } => "transitionDeletingOrDeletedToTargetState",
            Self::AddPipeline(_) => "addPipeline",
            Self::RemovePipeline(_) => "removePipeline",
            Self::UpdatePipelineState { .. } => "updatePipelineState",
            Self::AddTransactions { .. } => "addTransactionsToDB",
            Self::RemoveTransactions { .. } => "removeTransactionsFromDB",
            Self::AllocateBatch { .. } => "allocateBatch",
            Self::SaveConfiguration { .. } => "saveConfiguration",
            Self::DeleteConfiguration { .. } => "deleteConfiguration",
            Self::AddFinalizingMark => "addFinalizingMark",
            Self::RemoveFinalizingMark => "removeFinalizingMark",
            Self::FinalizeLayoutFeature(_) => "finalizeLayoutFeature",
            Self::StoreCertificate { .. } => "storeValidCertificate",
            Self::RemoveCertificates(_) => expired::METHOD,
            Self::UpdateKeys(_) => "updateKeys",
            Self::WithoutEffect(request) => other::name(request),
        }
    }

    fn parts(&self) -> (RequestType, Vec<MethodArgument>) {
        use RequestType as R;
        match self {
            Self::AddContainer(info) => {
                (R::Container, vec![codec::message(class::CONTAINER_INFO, &**info)])
            }
            Self::RemoveContainer(id) => (R::Container, vec![container_argument(*id)]),
            Self::UpdateContainerInfo(info) => {
                let info = codec::message(class::CONTAINER_INFO, &**info);
                (R::Container, vec![info])
            }
            Self::UpdateContainerState { id, event, sequence } => {
                let event = convert::container_event_proto(*event);
                let args = vec![
                    container_argument(*id),
                    codec::enumeration(class::LIFE_CYCLE_EVENT, event.into()),
                    codec::long(*sequence),
                ];
                (R::Container, args)
            }
            Self::RestoreContainer { id, to } => {
                let state = convert::container_state_proto(*to);
                let state = codec::enumeration(class::LIFE_CYCLE_STATE, state.into());
                let args = vec![container_argument(*id), state];
                (R::Container, args)
            }
            Self::AddPipeline(pipeline) => {
                (R::Pipeline, vec![codec::message(class::PIPELINE, &**pipeline)])
            }
            Self::RemovePipeline(id) => (R::Pipeline, vec![pipeline_argument(*id)]),
            Self::UpdatePipelineState { id, state } => {
                let state = convert::pipeline_state_proto(*state);
                let state = codec::enumeration(class::PIPELINE_STATE, state.into());
                (R::Pipeline, vec![pipeline_argument(*id), state])
            }
            Self::AddTransactions { transactions, summary } => {
                let mut args = vec![codec::messages(class::TRANSACTION, transactions)];
                args.extend(summary.as_ref().map(|s| codec::message(class::SUMMARY, s)));
                (R::Block, args)
            }
            Self::RemoveTransactions { ids, summary } => {
                let mut args = vec![codec::longs(ids)];
                args.extend(summary.as_ref().map(|s| codec::message(class::SUMMARY, s)));
                (R::Block, args)
            }
            Self::AllocateBatch { name, expected, last } => {
                let args = vec![codec::string(name), codec::long(*expected), codec::long(*last)];
                (R::SequenceId, args)
            }
            Self::SaveConfiguration { service, value } => {
                let args = vec![codec::string(service), codec::byte_string(value)];
                (R::StatefulServiceConfig, args)
            }
            Self::DeleteConfiguration { service } => {
                (R::StatefulServiceConfig, vec![codec::string(service)])
            }
            Self::AddFinalizingMark => (R::Finalize, Vec::new()),
            Self::RemoveFinalizingMark => (R::Finalize, Vec::new()),
            Self::FinalizeLayoutFeature(version) => (R::Finalize, vec![codec::integer(*version)]),
            Self::StoreCertificate { serial, certificate, role } => {
                let args = vec![
                    codec::argument(class::BIG_INTEGER, serial.clone()),
                    codec::argument(class::CERTIFICATE, certificate.clone()),
                    codec::enumeration(class::NODE_TYPE, *role),
                ];
                (R::CertStore, args)
            }
            Self::UpdateKeys(keys) => {
                let keys = codec::messages(class::SECRET_KEY, keys);
                (
                    R::SecretKey,
                    vec![MethodArgument { r#type: Some(class::ANY_LIST.to_owned()), ..keys }],
                )
            }
            // These calls have no arguments here: `encode` appends the serial numbers, or uses the
            // original request.
            Self::RemoveCertificates(_) => (R::CertStore, Vec::new()),
            Self::WithoutEffect(_) => (R::Unspecified, Vec::new()),
        }
    }

    /// Decodes a Raft log entry.
    ///
    /// # Errors
    /// [`LogError`]; the entry cannot be applied.
    pub fn decode(bytes: &[u8]) -> Result<Self, LogError> {
        let request =
            ScmRatisRequestProto::decode(bytes).map_err(|e| LogError::Malformed(e.to_string()))?;
        let kind = request.r#type.unwrap_or_default();
        let method = request.method.unwrap_or_default();
        let name = method.name.unwrap_or_default();
        let args = Arguments { method: &name, args: &method.args };
        let count = method.args.len();
        let kind_known = RequestType::try_from(kind).unwrap_or(RequestType::Unspecified);
        let call = match kind_known {
            RequestType::Container => container_call(&name, &args)?,
            RequestType::Pipeline => pipeline_call(&name, &args)?,
            RequestType::Block => block_call(&name, &args)?,
            RequestType::SequenceId if (name.as_str(), count) == ("allocateBatch", 3) => {
                let (expected, last) = (args.long(1)?, args.long(2)?);
                Some(Self::AllocateBatch { name: args.string(0)?, expected, last })
            }
            RequestType::StatefulServiceConfig => match (name.as_str(), count) {
                ("saveConfiguration", 2) => {
                    let (service, value) = (args.string(0)?, args.bytes(1)?);
                    Some(Self::SaveConfiguration { service, value })
                }
                ("deleteConfiguration", 1) => {
                    Some(Self::DeleteConfiguration { service: args.string(0)? })
                }
                _ => None,
            },
            RequestType::Finalize => match (name.as_str(), count) {
                ("addFinalizingMark", 0) => Some(Self::AddFinalizingMark),
                ("removeFinalizingMark", 0) => Some(Self::RemoveFinalizingMark),
                ("finalizeLayoutFeature", 1) => Some(Self::FinalizeLayoutFeature(args.integer(0)?)),
                _ => None,
            },
            _ => None,
        };
        let call = match call {
            Some(call) => Some(call),
            None => other::decode(kind_known, &args, bytes)?,
        };
        call.ok_or(LogError::Unknown { kind, method: name.clone(), arguments: count })
    }
}

fn container_call(name: &str, args: &Arguments<'_>) -> Result<Option<ReplicatedCall>, LogError> {
    Ok(Some(match (name, args.args.len()) {
        ("addContainer", 1) => ReplicatedCall::AddContainer(Box::new(args.message(0)?)),
        ("removeContainer", 1) => ReplicatedCall::RemoveContainer(container(args, 0)?),
        ("updateContainerInfo", 1) => {
            ReplicatedCall::UpdateContainerInfo(Box::new(args.message(0)?))
        }
        ("updateContainerStateWithSequenceId", 3) => ReplicatedCall::UpdateContainerState {
            id: container(args, 0)?,
            event: convert::container_event(args.integer(1)?)
                .ok_or_else(|| args.wrong(1, "no such event"))?,
            sequence: args.long(2)?,
        },
        ("transitionDeletingOrDeletedToTargetState", 2) => ReplicatedCall::RestoreContainer {
            id: container(args, 0)?,
            to: convert::container_state(args.integer(1)?)
                .ok_or_else(|| args.wrong(1, "no such state"))?,
        },
        _ => return Ok(None),
    }))
}

fn pipeline_call(name: &str, args: &Arguments<'_>) -> Result<Option<ReplicatedCall>, LogError> {
    Ok(Some(match (name, args.args.len()) {
        ("addPipeline", 1) => ReplicatedCall::AddPipeline(Box::new(args.message(0)?)),
        ("removePipeline", 1) => ReplicatedCall::RemovePipeline(pipeline(args, 0)?),
        ("updatePipelineState", 2) => ReplicatedCall::UpdatePipelineState {
            id: pipeline(args, 0)?,
            state: convert::pipeline_state(args.integer(1)?)
                .ok_or_else(|| args.wrong(1, "no such state"))?,
        },
        _ => return Ok(None),
    }))
}

fn block_call(name: &str, args: &Arguments<'_>) -> Result<Option<ReplicatedCall>, LogError> {
    let summary = |args: &Arguments<'_>| match args.args.len() {
        2 => args.message(1).map(Some),
        _ => Ok(None),
    };
    Ok(Some(match (name, args.args.len()) {
        ("addTransactionsToDB", 1 | 2) => ReplicatedCall::AddTransactions {
            transactions: args.messages(0)?,
            summary: summary(args)?,
        },
        ("removeTransactionsFromDB", 1 | 2) => {
            ReplicatedCall::RemoveTransactions { ids: args.longs(0)?, summary: summary(args)? }
        }
        _ => return Ok(None),
    }))
}

fn container_argument(id: ContainerId) -> MethodArgument {
    codec::message(class::CONTAINER_ID, &ContainerIdProto { id: id.0 })
}

fn pipeline_argument(id: PipelineId) -> MethodArgument {
    codec::message(class::PIPELINE_ID, &convert::pipeline_id_proto(id))
}

fn container(args: &Arguments<'_>, at: usize) -> Result<ContainerId, LogError> {
    args.message::<ContainerIdProto>(at).map(|id| ContainerId(id.id))
}

fn pipeline(args: &Arguments<'_>, at: usize) -> Result<PipelineId, LogError> {
    let id: PipelineIdProto = args.message(at)?;
    convert::pipeline_id(&id).ok_or_else(|| args.wrong(at, "no pipeline id"))
}
