//! The OM's administrative and inter-OM RPC protocols.
//!
//! Failures are returned inside the responses, as Java Ozone's clients expect.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use cluster_clock::ACCEPT_METHOD as ACCEPT_CLOCK;
use hadoop_rpc::server::{CallContext, Placement, Protocol, RpcError};
use om_core::rights::Callers;
use om_proto::feature_level::{LOWER_METHOD as LOWER_LEVEL, LowerRequest, LowerResponse};
use om_proto::recovery::{self, EpochRequest, EpochResponse, ProtectionRecord};
use om_proto::{
    CompactRequest, CompactResponse, DecommissionOmResponse, TriggerSnapshotDefragResponse,
    archive, fsck,
};
use prost::Message;

use crate::admission::{self, Methods, denied};
use crate::archive::{ARCHIVED_INDEX, Archive};
use crate::compaction::Compactions;
use crate::ha::change::{Membership, with_own_level};
use crate::ha::feature_level::lowering;
use crate::reference_scan::ReferenceScans;
use crate::security::AccessControl;
use crate::service::Context;
use crate::tables::Tables;

/// Name of the administrators' protocol in RPC headers.
pub const ADMIN: &str = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
/// Name of the protocol between Ozone Managers.
pub const INTER_SERVICE: &str = "org.apache.hadoop.ozone.om.protocol.OMInterServiceProtocol";
/// Name of the protocol that changes settings of a running server.
pub const RECONFIGURE: &str = ozone_reconfig::PROTOCOL;

const ADMIN_METHODS: Methods<10> = [
    ("getOMConfiguration", Callers::Administrators),
    ("decommission", Callers::Administrators),
    ("compactDB", Callers::Administrators),
    ("triggerSnapshotDefrag", Callers::Administrators),
    (fsck::METHOD, Callers::Administrators),
    (recovery::METHOD, Callers::Administrators),
    (recovery::RECORD_METHOD, Callers::Administrators),
    (archive::METHOD, Callers::Administrators),
    (ACCEPT_CLOCK, Callers::Administrators),
    (LOWER_LEVEL, Callers::Administrators),
];
/// The user of the OMs is an administrator.
const INTER_SERVICE_METHODS: Methods<2> =
    [("bootstrap", Callers::Administrators), (ARCHIVED_INDEX, Callers::Administrators)];

/// The RPC handler for the administrative protocol, [`ADMIN`].
pub(crate) struct OmAdminProtocol {
    pub membership: Arc<Membership>,
    pub access: Arc<AccessControl>,
    pub compactions: Arc<Compactions>,
    pub scans: ReferenceScans,
    pub context: Context,
    pub cluster_id: String,
}

impl OmAdminProtocol {
    async fn epoch(&self, request: EpochRequest) -> Result<EpochResponse, RpcError> {
        let Context { raft, history, settings, .. } = &self.context;
        raft.check_leader()?;
        let failed = |error: anyhow::Error| RpcError::io(format!("{error:#}"));
        if request.releases {
            history.release_locally().await.map_err(failed)?;
        }
        let is_on_hold = history.announce_now().await.map_err(|it| failed(it.into()))?.is_on_hold;
        // A release follows, which gives the containers without an owner to this service.
        if is_on_hold && !history.is_read_only {
            self.context.archive.blocks.describe_containers().await.map_err(failed)?;
        }
        let epoch = history.epoch().map_err(|it| failed(it.into()))?;
        Ok(EpochResponse {
            epoch,
            is_on_hold,
            owner: settings.service.clone(),
            cluster_id: self.cluster_id.clone(),
        })
    }
}

#[async_trait]
impl Protocol for OmAdminProtocol {
    fn methods(&self) -> &'static [&'static str] {
        const { &admission::names(&ADMIN_METHODS) }
    }

    fn placement(&self, method: &str, _: &Bytes) -> Placement {
        match method {
            fsck::METHOD
            | recovery::METHOD
            | recovery::RECORD_METHOD
            | archive::METHOD
            | ACCEPT_CLOCK
            | LOWER_LEVEL => Placement::Task,
            _ => Placement::Connection,
        }
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let gate = (&*self.access, &*self.context.tables);
        if let Err(denial) = admission::admit_call(gate, &ADMIN_METHODS, &context, method).await {
            let error_msg = denial.message.clone();
            return match method {
                "decommission" => Ok(encode(&DecommissionOmResponse { success: false, error_msg })),
                "compactDB" => Ok(encode(&CompactResponse { success: false, error_msg })),
                fsck::METHOD => {
                    Ok(encode(&crate::reference_scan::denial(&error_msg.unwrap_or_default())))
                }
                _ => Err(denied(denial)),
            };
        }
        let unsupported = || Some(format!("{method} is not supported by this Ozone Manager"));
        Ok(match method {
            "getOMConfiguration" => with_own_level(&self.membership.configuration()).into(),
            "decommission" => encode(&self.membership.remove_member(parse(request)?).await?),
            fsck::METHOD => encode(&self.scans.serve(parse(request)?).await?),
            recovery::METHOD => encode(&self.epoch(parse(request)?).await?),
            recovery::RECORD_METHOD => {
                let history = &self.context.history;
                history.update_protections().await;
                encode(&ProtectionRecord { until_ms: history.protections.saved_until_ms().await })
            }
            archive::METHOD => {
                self.context.raft.check_leader()?;
                encode(&self.context.archive.serve(parse(request)?).await)
            }
            ACCEPT_CLOCK => {
                let accepted = self.context.settings.clock.accept().await;
                accepted.map_err(|error| RpcError::io(format!("{error:#}")))?;
                Bytes::new()
            }
            LOWER_LEVEL => {
                let LowerRequest { level } = parse(request)?;
                let rejection = match self.context.history.is_read_only {
                    true => {
                        Some("An Ozone Manager restored with --inspect is read-only".to_owned())
                    }
                    false => lowering::lower(&self.membership, level).await?.err(),
                };
                tracing::info!(
                    level,
                    user = &*context.user,
                    rejection,
                    "request to lower the feature level"
                );
                encode(&LowerResponse { rejection })
            }
            "compactDB" => {
                let CompactRequest { column_family } = parse(request)?;
                let error_msg = self.compactions.start(&column_family).err().map(|e| e.to_string());
                encode(&CompactResponse { success: error_msg.is_none(), error_msg })
            }
            _ => encode(&TriggerSnapshotDefragResponse {
                success: false,
                error_msg: unsupported(),
                result: None,
            }),
        })
    }
}

/// The RPC handler for [`INTER_SERVICE`], through which a new OM asks to join the Raft group, and a follower how far the
/// leader has archived.
pub struct OmInterServiceProtocol {
    pub(crate) membership: Arc<Membership>,
    pub(crate) archive: Arc<Archive>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) tables: Arc<Tables>,
}

#[async_trait]
impl Protocol for OmInterServiceProtocol {
    fn methods(&self) -> &'static [&'static str] {
        const { &admission::names(&INTER_SERVICE_METHODS) }
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let gate = (&*self.access, &*self.tables);
        admission::admit_call(gate, &INTER_SERVICE_METHODS, &context, method)
            .await
            .map_err(denied)?;
        Ok(match method {
            ARCHIVED_INDEX => encode(&self.archive.archived_index()),
            _ => {
                encode(&self.membership.add_member(parse(request.clone())?, parse(request)?).await?)
            }
        })
    }
}

fn parse<M: Message + Default>(bytes: Bytes) -> Result<M, RpcError> {
    M::decode(bytes).map_err(|error| {
        RpcError::new("com.google.protobuf.InvalidProtocolBufferException", error.to_string())
    })
}

fn encode(message: &impl Message) -> Bytes {
    Bytes::from(message.encode_to_vec())
}
