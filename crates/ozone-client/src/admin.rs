//! Administrative requests to the Ozone Manager: upgrade preparation and finalization, HA roles,
//! open files and quota repair.

use bytes::Bytes;
use hdds_proto::convert;
use hdds_proto::hdds::TransferLeadershipRequestProto;
use hdds_types::ReplicationConfig;
use om_proto::feature_level::{LOWER_METHOD, LowerRequest, LowerResponse};
use om_proto::prepare_status_response::PrepareStatus;
use om_proto::{
    CancelPrepareRequest, DecommissionOmRequest, DecommissionOmResponse,
    FinalizeUpgradeProgressRequest, FinalizeUpgradeRequest, GetQuotaRepairStatusRequest, KeyInfo,
    ListOpenFilesRequest, NodeState, OmConfigurationResponse, OmNodeInfo, OmRequest,
    PrepareRequest, PrepareRequestArgs, PrepareStatusRequest, RefetchSecretKeyRequest,
    ServiceListRequest, StartQuotaRepairRequest, Status, Type,
};
use prost::Message;

pub use hdds_proto::hdds::UpgradeFinalizationStatus;

use crate::om::Method;
use crate::{ClientError, OmError, OzoneClient};

/// The node type that marks an Ozone Manager in the service list.
const NODE_TYPE_OM: i32 = hdds_proto::hdds::NodeType::Om as i32;

/// The state of an Ozone Manager's preparation for an upgrade or downgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Preparation {
    /// As Ozone names it: `NOT_PREPARED`, `PREPARE_GATE_ENABLED` or `PREPARE_COMPLETED`.
    pub status: &'static str,
    /// The Raft log index up to which all entries are flushed to the database; -1 if the OM is not
    /// prepared.
    pub index: i64,
}

impl Preparation {
    /// Whether the preparation has completed, so that the OM can be restarted with another version.
    pub fn is_complete(&self) -> bool {
        self.status == PrepareStatus::PrepareCompleted.as_str_name()
    }
}

/// An Ozone Manager and its role in the Raft group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OmRole {
    /// The OM's node id in the HA service.
    pub node: String,
    /// `LEADER`, `FOLLOWER` or `LISTENER`.
    pub role: String,
    /// The OM's host name.
    pub host: String,
}

/// A file that is open for writing.
#[derive(Clone, PartialEq, Debug)]
pub struct OpenFile {
    /// The client id of the writer.
    pub client: i64,
    /// The OM's current record of the open key.
    pub key: KeyInfo,
}

impl OpenFile {
    /// Returns the file's replication config, or `None` if this client does not recognize it.
    pub fn replication(&self) -> Option<ReplicationConfig> {
        let ec = self.key.ec_replication_config.as_ref();
        convert::replication(self.key.r#type, self.key.factor, ec)
    }
}

/// A page of open files.
#[derive(Clone, PartialEq, Debug)]
pub struct OpenFiles {
    /// The approximate number of open files in the whole cluster.
    pub total: u64,
    /// The open files on this page.
    pub files: Vec<OpenFile>,
    /// The continuation token for the next page, if there is one.
    pub next: Option<String>,
}

/// Builds an `OmRequest` of the given type around a request body.
macro_rules! request {
    ($kind:ident, $field:ident, $body:expr) => {
        OmRequest {
            cmd_type: Type::$kind.into(),
            $field: Some(Box::new($body)),
            ..OmRequest::default()
        }
    };
}

impl OzoneClient {
    /// Prepares all Ozone Managers for an upgrade: they flush their Raft logs and reject further
    /// writes. Returns the prepare index. `wait` and `check_interval` are the server's timeout and
    /// polling interval, in seconds.
    ///
    /// # Errors
    /// `ACCESS_DENIED`, `PREPARE_FAILED`, or see [`ClientError`].
    pub async fn prepare(&self, wait: u64, check_interval: u64) -> Result<u64, ClientError> {
        let args = PrepareRequestArgs {
            txn_apply_wait_timeout_seconds: Some(wait),
            txn_apply_check_interval_seconds: Some(check_interval),
        };
        let request = request!(Prepare, prepare_request, PrepareRequest { args });
        let answer = self.om.submit(request).await?.prepare_response.take();
        Ok(answer.ok_or(ClientError::Malformed("prepareResponse"))?.txn_id)
    }

    /// Returns the upgrade preparation state of the contacted Ozone Manager. Each OM reports only
    /// its own state.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn preparation(&self, index: u64) -> Result<Preparation, ClientError> {
        let body = PrepareStatusRequest { txn_id: index };
        let request = request!(PrepareStatus, prepare_status_request, body);
        let answer = self.om.submit(request).await?.prepare_status_response.take();
        let answer = answer.ok_or(ClientError::Malformed("prepareStatusResponse"))?;
        Ok(Preparation {
            status: answer.status().as_str_name(),
            index: answer.current_txn_index().cast_signed(),
        })
    }

    /// Cancels the upgrade preparation, so that the Ozone Managers accept writes again.
    ///
    /// # Errors
    /// `ACCESS_DENIED`, or see [`ClientError`].
    pub async fn cancel_prepare(&self) -> Result<(), ClientError> {
        let request = request!(CancelPrepare, cancel_prepare_request, CancelPrepareRequest {});
        self.om.submit(request).await.map(drop)
    }

    /// Finalizes an upgrade, after which a rollback is no longer possible.
    ///
    /// # Errors
    /// `ACCESS_DENIED`, or see [`ClientError`].
    pub async fn finalize_upgrade(
        &self,
        upgrade_client_id: &str,
    ) -> Result<UpgradeFinalizationStatus, ClientError> {
        let body = FinalizeUpgradeRequest { upgrade_client_id: upgrade_client_id.to_owned() };
        let request = request!(FinalizeUpgrade, finalize_upgrade_request, body);
        let answer = self.om.submit(request).await?.finalize_upgrade_response.take();
        Ok(answer.ok_or(ClientError::Malformed("finalizeUpgradeResponse"))?.status)
    }

    /// Returns the progress of an upgrade's finalization. Clients other than the finalizing one
    /// must set `readonly`, or set `takeover` to become that client.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for another client, or see [`ClientError`].
    pub async fn finalization(
        &self,
        upgrade_client_id: &str,
        takeover: bool,
        readonly: bool,
    ) -> Result<UpgradeFinalizationStatus, ClientError> {
        let body = FinalizeUpgradeProgressRequest {
            upgrade_client_id: upgrade_client_id.to_owned(),
            takeover: Some(takeover),
            readonly: Some(readonly),
        };
        let request = request!(FinalizeUpgradeProgress, finalize_upgrade_progress_request, body);
        let answer = self.om.submit(request).await?.finalize_upgrade_progress_response.take();
        Ok(answer.ok_or(ClientError::Malformed("finalizeUpgradeProgressResponse"))?.status)
    }

    /// Lowers the feature level of the Ozone Managers, so that an older release or Java Ozone can be a member. It stays there until
    /// [`Self::finalize_upgrade`].
    ///
    /// # Errors
    /// The level is above the present one or lacks a feature in use, the caller is no administrator, or see [`ClientError`].
    pub async fn lower_feature_level(&self, level: u32) -> Result<(), ClientError> {
        let body = LowerRequest { level }.encode_to_vec().into();
        let answer = LowerResponse::decode(self.om.call_admin(LOWER_METHOD, body).await?)
            .map_err(|_| ClientError::Malformed("LowerResponse"))?;
        answer.rejection.map_or(Ok(()), |it| Err(OmError::new(Status::InvalidRequest, it).into()))
    }

    /// Returns the members of the OM Raft group with their roles.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn om_roles(&self) -> Result<Vec<OmRole>, ClientError> {
        let request = request!(ServiceList, service_list_request, ServiceListRequest {});
        let answer = self.om.submit(request).await?.service_list_response.take();
        let services = answer.ok_or(ClientError::Malformed("serviceListResponse"))?.service_info;
        let members = services.into_iter().filter(|service| service.node_type == NODE_TYPE_OM);
        Ok(members
            .filter_map(|service| {
                let role = service.om_role?;
                let (node, role) = (role.node_id, role.server_role);
                Some(OmRole { node, role, host: service.hostname })
            })
            .collect())
    }

    /// Makes the leader refetch the token signing key from SCM, and returns the key's id.
    ///
    /// # Errors
    /// Security is disabled, or see [`ClientError`].
    pub async fn refetch_secret_key(&self) -> Result<String, ClientError> {
        let request =
            request!(RefetchSecretKey, refetch_secret_key_request, RefetchSecretKeyRequest {});
        let answer = self.om.submit(request).await?.refetch_secret_key_response.take();
        let id = answer.and_then(|answer| answer.id);
        let id = id.as_ref().map(|id| convert::uuid(id).to_string());
        id.ok_or(ClientError::Malformed("refetchSecretKeyResponse"))
    }

    /// Transfers leadership to the OM with node id `to`, or to any other OM if `to` is `None`.
    ///
    /// # Errors
    /// The target does not exist or did not take over; `PERMISSION_DENIED`; or see [`ClientError`].
    pub async fn transfer_om_leadership(&self, to: Option<&str>) -> Result<(), ClientError> {
        let new_leader_id = to.unwrap_or_default().to_owned();
        let body = TransferLeadershipRequestProto { new_leader_id };
        let request = request!(TransferLeadership, transfer_om_leadership_request, body);
        self.om.submit(request).await.map(drop)
    }

    /// Removes an Ozone Manager from the Raft group.
    ///
    /// # Errors
    /// The node is not a member, or the remaining members have no quorum; `PERMISSION_DENIED`; or
    /// see [`ClientError`].
    pub async fn decommission_om(&self, node: &str, address: &str) -> Result<(), ClientError> {
        let request =
            DecommissionOmRequest { node_id: node.to_owned(), node_address: address.to_owned() };
        let body = Bytes::from(request.encode_to_vec());
        let answer = self.om.ask_leader_as(Method::of_admins("decommission"), body).await?;
        let answer = DecommissionOmResponse::decode(answer)
            .map_err(|_| ClientError::Malformed("DecommissionOMResponse"))?;
        if answer.success {
            return Ok(());
        }
        Err(OmError::new(Status::InternalError, answer.error_msg.unwrap_or_default()).into())
    }

    /// Returns the other OMs whose current on-disk configuration does not list `node` as
    /// decommissioned.
    ///
    /// # Errors
    /// An Ozone Manager does not respond.
    pub async fn not_knowing_decommissioned(&self, node: &str) -> Result<Vec<String>, ClientError> {
        let mut others = Vec::new();
        for target in self.om.targets().iter().filter(|target| target.node != node) {
            let method = Method::of_admins("getOMConfiguration");
            let answer = self.om.ask_member(target, method, Bytes::new()).await?;
            let answer = OmConfigurationResponse::decode(answer)
                .map_err(|_| ClientError::Malformed("OMConfigurationResponse"))?;
            let is_listed = |found: &OmNodeInfo| {
                found.node_id == node && found.node_state() == NodeState::Decommissioned
            };
            if !answer.nodes_in_new_conf.iter().any(is_listed) {
                others.push(target.node.clone());
            }
        }
        Ok(others)
    }

    /// Returns the lowest `OzoneManagerVersion` among the OMs, since an older OM silently ignores
    /// fields that it does not know. Returns `i32::MAX` if the response lists no OM.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn om_version(&self) -> Result<i32, ClientError> {
        let request = request!(ServiceList, service_list_request, ServiceListRequest {});
        let answer = self.om.submit(request).await?.service_list_response.take();
        let services = answer.map(|answer| answer.service_info).unwrap_or_default();
        let members = services.iter().filter(|service| service.node_type == NODE_TYPE_OM);
        Ok(members.map(|service| service.om_version()).min().unwrap_or(i32::MAX))
    }

    /// Lists up to `count` open files under `path`, continuing after the token `start`.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for others than administrators, or see [`ClientError`].
    pub async fn open_files(
        &self,
        path: &str,
        count: u32,
        start: &str,
    ) -> Result<OpenFiles, ClientError> {
        let body = ListOpenFilesRequest {
            path: Some(path.to_owned()),
            count: Some(count),
            token: Some(start.to_owned()),
        };
        let request = request!(ListOpenFiles, list_open_files_request, body);
        let answer = self.om.submit(request).await?.list_open_files_response.take();
        let answer = *answer.ok_or(ClientError::Malformed("listOpenFilesResponse"))?;
        let next = answer.has_more().then(|| answer.continuation_token().to_owned());
        let total = answer.total_open_key_count();
        let clients = answer.client_id.into_iter().map(u64::cast_signed);
        let files = clients.zip(answer.key_info).map(|(client, key)| OpenFile { client, key });
        Ok(OpenFiles { total, files: files.collect(), next })
    }

    /// Starts recomputing quota usage in the background, for the given buckets
    /// (`/<volume>/<bucket>`) or for all.
    ///
    /// # Errors
    /// `QUOTA_ERROR` if a repair is already running, `PERMISSION_DENIED`, or see [`ClientError`].
    pub async fn start_quota_repair(&self, buckets: &[String]) -> Result<(), ClientError> {
        let body = StartQuotaRepairRequest { buckets: buckets.to_vec() };
        let request = request!(StartQuotaRepair, start_quota_repair_request, body);
        self.om.submit(request).await.map(drop)
    }

    /// Returns the status of the last quota repair, as JSON.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, or see [`ClientError`].
    pub async fn quota_repair_status(&self) -> Result<String, ClientError> {
        let body = GetQuotaRepairStatusRequest {};
        let request = request!(GetQuotaRepairStatus, get_quota_repair_status_request, body);
        let answer = self.om.submit(request).await?.get_quota_repair_status_response.take();
        let answer = answer.ok_or(ClientError::Malformed("getQuotaRepairStatusResponse"))?;
        Ok(answer.status.unwrap_or_default())
    }
}
