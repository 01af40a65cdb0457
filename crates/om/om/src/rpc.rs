//! Handles `OzoneManagerProtocol`, whose `submitRequest` method carries all client requests.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use hadoop_rpc::server::{CallContext, Placement, Protocol, RpcError};
use hadoop_rpc::trace;
use hdds_client::scm::ScmError;
use hdds_proto::convert;
use om_core::command::server::delegation_token;
use om_core::command::snapshot::inside;
use om_core::command::{self, Answer, Unlocated, job};
use om_core::request_type::{self, Route};
use om_core::rights::Callers;
use om_core::snapshots::View;
use om_core::{Namespace, OmError, Operation, TableCache};
use om_proto::extended::{self, Extended};
use om_proto::recovery::JobStep;
use om_proto::{
    FinalizeUpgradeProgressResponse, GetQuotaRepairStatusResponse, OmRequest, OmResponse,
    ReadConsistencyProto, RefetchSecretKeyResponse, SafeMode, SetSafeModeResponse, Status, Type,
    gateways, partial,
};
use uuid::Uuid;

use crate::admission::{self, Methods};
use crate::ha::feature_level::review;
use crate::ids::random_bytes;
use crate::locations::ClientLocation;
use crate::parts::Service;
use crate::raft_handle::ReadLease;
use crate::submit::{encode, error_response};
use crate::users::RecordedUsers;
use crate::{audit, locations, updates, vault};

/// Name of the protocol in RPC headers.
pub const PROTOCOL: &str = "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol";

/// A method that Java Ozone lacks. The response is the cluster id as text.
const GET_CLUSTER_ID: &str = "getClusterId";
/// Another such method. The response is the earliest and the latest cluster time, in milliseconds, as two big-endian 64-bit numbers.
const GET_CLUSTER_TIME: &str = "getClusterTime";
/// Another such method: see [`crate::clock::utc_offset`].
const GET_UTC_OFFSET: &str = "getUtcOffset";

/// The RPC handler for the requests of Ozone clients.
pub struct OzoneManagerProtocol(pub Arc<Service>);

/// The two methods that carry requests are open, because each request names its own callers.
const METHODS: Methods<8> = [
    ("submitRequest", Callers::Anybody),
    (extended::METHOD, Callers::Anybody),
    (GET_CLUSTER_ID, Callers::Users),
    (GET_CLUSTER_TIME, Callers::Users),
    (GET_UTC_OFFSET, Callers::Users),
    (gateways::HEARTBEAT, Callers::Users),
    (gateways::LIST, Callers::Users),
    (gateways::FORGET, Callers::Users),
];

#[async_trait]
impl Protocol for OzoneManagerProtocol {
    fn methods(&self) -> &'static [&'static str] {
        const { &admission::names(&METHODS) }
    }

    fn placement(&self, method: &str, request: &Bytes) -> Placement {
        let is_file = |change: &_| self.0.tables.look(|ns| command::inode::names_file(change, ns));
        if method == extended::METHOD && !crate::inodes::is_quick(request, is_file)
            || method == gateways::LIST && !request.is_empty()
            || takes_long(request)
        {
            Placement::Task
        } else {
            Placement::Connection
        }
    }

    async fn call(
        &self,
        mut context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        admission::admit_call((&self.0.access, &self.0.tables), &METHODS, &context, method)
            .await
            .map_err(admission::denied)?;
        if method == GET_CLUSTER_ID {
            return Ok(self.0.cluster_id.clone().into());
        }
        if method == GET_CLUSTER_TIME {
            self.0.raft.check_leader()?;
            self.0.settings.clock.catch_up().await;
            let now = self.0.settings.clock.now();
            return Ok([now.earliest_ms(), now.latest_ms()].map(u64::to_be_bytes).concat().into());
        }
        if method == GET_UTC_OFFSET {
            self.0.raft.check_leader()?;
            return crate::clock::utc_offset(request);
        }
        if matches!(method, gateways::HEARTBEAT | gateways::LIST | gateways::FORGET) {
            return Box::pin(self.0.serve_gateways(&context, method, request)).await;
        }
        let step = JobStep::of(&request);
        let mut request = parse(request)?;
        if method == extended::METHOD {
            request.set_cmd_type(extended::CARRIER);
        } else if request.cmd_type() == extended::CARRIER {
            request.agreed = None;
        }
        let operation = Operation::of_request(&request);
        if method == extended::METHOD && operation.extended().is_none() {
            let message = "This Ozone Manager does not support the requested operation";
            return Ok(error_response(
                &request,
                OmError::new(Status::NotSupportedOperation, message),
            ));
        }
        if self.0.checks_gateway_groups(&context, &request) {
            self.0.access.resolve_groups(&context.user).await;
        }
        if !self.0.raft.levels.is_settled() && self.0.raft.check_leader().is_ok() {
            Box::pin(review::settle(&self.0.membership)).await;
        }
        let (begun, term) = (Instant::now(), self.0.raft.term());
        let evidence = match self.0.identify(&mut context, &operation, &mut request) {
            Ok(evidence) => evidence,
            Err(error) => {
                let reply = Box::pin(self.0.reject(term, &request, error)).await?;
                return self.0.unless_unreadable(begun, reply);
            }
        };
        if self.0.modes_need_groups(&operation, &request) {
            self.0.access.groups.resolve(&context.user).await;
        } else {
            self.0.access.resolve_groups(&context.user).await;
        }
        if request.get_acl_request.as_ref().is_some_and(|body| body.explained_user.is_some()) {
            Box::pin(self.0.resolve_explained_users(&context, &request)).await;
        }
        if let Some(message) = command::volume::malformed(&request) {
            return Err(RpcError::new("java.lang.IllegalStateException", message));
        }
        if request.cmd_type == i32::from(Type::CheckVolumeAccess) {
            let message = "This operation is not supported.";
            return Err(RpcError::new("java.lang.UnsupportedOperationException", message));
        }
        if let Some(message) = command::acl::malformed(&mut request) {
            return Err(RpcError::new("java.lang.IllegalArgumentException", message));
        }
        if let Some(message) = updates::malformed(&request) {
            return Err(RpcError::new("java.lang.IllegalArgumentException", message));
        }
        let name = operation.name();
        let call = self.0.metrics.calls.begin(operation.number());
        let carried = context.trace_of(request.trace_id.as_deref());
        // Each busy gateway reads the guards twice a second.
        let is_audited = !matches!(operation.extended(), Some(Extended::ReadGuards(_)));
        let audited = self
            .0
            .audit
            .as_ref()
            .filter(|_| is_audited)
            .map(|log| (log, audit::begin(&context, &operation, &request)));
        let answer = trace::traced(carried.as_deref(), name, async {
            if let Err(error) = self.0.admit(&context, &operation, &request, evidence) {
                let reply = Box::pin(self.0.reject(term, &request, error)).await?;
                return self.0.unless_unreadable(begun, reply);
            }
            let is_logged = self.0.access.secured.is_some() && delegation_token::is_about(&request);
            let answer = match operation {
                Operation::Extended(query) if query.is_read() => match *query {
                    Extended::PlanRestore(query) => {
                        Box::pin(self.0.plan_restore(&context, request, query)).await
                    }
                    Extended::ReadInode(query) => self.0.read_inode(&context, request, query).await,
                    Extended::ReadIdentity(query) => {
                        Box::pin(self.0.query(&context, &request, |ns, caller| {
                            command::identity::read(&query, ns, caller)
                        }))
                        .await
                    }
                    Extended::ReadGuards(query) => {
                        Box::pin(self.0.query(&context, &request, |ns, caller| {
                            let mut response = self.0.guards.read(&query, ns, caller)?;
                            response.relay_key = self.0.access.relay_key_for(caller).to_vec();
                            Ok(response)
                        }))
                        .await
                    }
                    Extended::CheckAccess(query) => {
                        Box::pin(self.0.query(&context, &request, |ns, caller| {
                            om_core::rights::check_dry_run(&query, &request, ns, caller)
                        }))
                        .await
                    }
                    query => Box::pin(self.0.read_usage(&context, request, query)).await,
                },
                _ if command::is_read(&request) && !is_logged => {
                    self.0.read(&context, &request).await
                }
                operation => {
                    let has_secret = vault::has_secret(&request);
                    // Boxed, to keep the future small for reads, which rarely wait.
                    let reply = Box::pin(self.0.write(&context, step, operation, request)).await;
                    reply.map(|reply| {
                        if has_secret { vault::open(&self.0.settings.rules, reply) } else { reply }
                    })
                }
            };
            tracing::debug!(
                op = name,
                user = &*context.user,
                client = %context.remote,
                call = context.call_id,
                answered = answer.is_ok(),
                "request"
            );
            answer.and_then(|reply| self.0.unless_unreadable(begun, reply))
        })
        .await;
        if answer.as_ref().map_or(true, |reply| partial::is_rejection(reply)) {
            call.fail();
        }
        if let Some((log, entry)) = audited {
            log.note(audit::end(entry, &answer));
        }
        answer.map(|reply| self.0.with_epoch(step, reply))
    }
}

/// Whether a request, such as a listing, reads so many rows that it would delay the other calls on
/// its connection.
fn takes_long(request: &[u8]) -> bool {
    partial::request_type(request).is_some_and(|kind| request_type::of(kind).is_slow)
}

/// Decodes a request. Like Java Ozone, it rejects missing required fields and an unknown request
/// type.
fn parse(bytes: Bytes) -> Result<Box<OmRequest>, RpcError> {
    let malformed = |message: String| {
        RpcError::new("com.google.protobuf.InvalidProtocolBufferException", message)
    };
    let mut request = Box::<OmRequest>::default();
    request.merge_from(&bytes).map_err(|error| malformed(error.to_string()))?;
    let mut missing = Vec::new();
    if Type::try_from(request.cmd_type).is_err() {
        missing.push("cmdType");
    }
    if request.client_id.is_empty() {
        missing.push("clientId");
    }
    if missing.is_empty() {
        return Ok(request);
    }
    Err(malformed(format!("Message missing required fields: {}", missing.join(", "))))
}

impl Service {
    /// Responds to a request whose sender is not accepted. A secret, tenant or administrator may be newer than the tables of a member that
    /// has not led since `term`.
    async fn reject(
        &self,
        term: u64,
        request: &OmRequest,
        error: OmError,
    ) -> Result<Bytes, RpcError> {
        self.raft.confirm_leadership(term, ReadLease::of(request)).await?;
        Ok(error_response(request, error))
    }

    /// Reads of a bucket without modes must not wait for a lookup of groups.
    fn modes_need_groups(&self, operation: &Operation, request: &OmRequest) -> bool {
        let rules = self.settings.current_rules();
        if !rules.checks_any_modes(&self.tables.current.get()) {
            return false;
        }
        let of_key = || audit::key_args(request).map(|it| (&*it.volume_name, &*it.bucket_name));
        operation.extended().map(Extended::bucket).or_else(of_key).is_none_or(|bucket| {
            self.tables.look(|ns| om_core::rights::modes_need_groups(bucket, request, ns, rules))
        })
    }

    fn with_epoch(&self, step: Option<JobStep>, reply: Bytes) -> Bytes {
        let Some(step) = step else { return reply };
        // The tables that stand in during a Raft snapshot's installation have no epoch.
        let Some(tables) = self.tables.current.open() else { return reply };
        job::announce(&Namespace::new(&tables, &self.tables.agreed()), step, reply)
    }

    /// Makes the client fail over if a rejection may be due to this member's disk. A failed read can also surface as a denial.
    fn unless_unreadable(&self, begun: Instant, reply: Bytes) -> Result<Bytes, RpcError> {
        if partial::is_rejection(&reply)
            && let Some(error) = self.tables.current.read_failure(begun.elapsed())
            && let Some(redirect) = self.raft.giving_way(&format!("It failed to read: {error}"))
        {
            tracing::warn!(%error, "failed to read om.db; the client fails over");
            return Err(redirect);
        }
        Ok(reply)
    }

    /// Waits for the groups of the users that an explanation of permissions is about. A dry run finds them.
    async fn resolve_explained_users(&self, context: &CallContext, request: &OmRequest) {
        let groups = RecordedUsers::beside(&context.user, &self.access.groups);
        self.tables.look(|ns| {
            let caller = self.access.sender(request, context);
            drop(command::read(request, ns, &command::Caller { groups: &groups, ..caller }));
        });
        let users = groups.into_others();
        join_all(users.iter().map(|user| self.access.groups.resolve(user))).await;
    }

    async fn read(&self, context: &CallContext, request: &OmRequest) -> Result<Bytes, RpcError> {
        if request.cmd_type == i32::from(Type::PrepareStatus) {
            // Every OM serves `PrepareStatus`, whatever its Raft role.
            let mut reply = command::reply_to(request);
            reply.prepare_status_response = Some(Box::new(self.upgrade.prepared.status()));
            return Ok(encode(&reply));
        }
        // Futures that may wait are boxed, to keep the future of other reads small.
        match self.raft.check_leader() {
            Ok(()) => self.raft.await_readable(ReadLease::of(request)).await?,
            Err(elsewhere) => Box::pin(self.catch_up(request, elsewhere)).await?,
        }
        if route_of(request) == Route::Administration {
            let reply = Box::pin(self.administrate(context, request)).await;
            return Ok(encode(&reply));
        }
        let Some(tables) = self.tables.current.open() else { return Err(self.raft.installing()) };
        if route_of(request) == Route::SnapshotDiff {
            drop(tables);
            let reply = Box::pin(self.snapshot_diff(context, request)).await;
            return Ok(
                reply.map_or_else(|error| error_response(request, error), |reply| encode(&reply))
            );
        }
        let answer = if inside::is_inside(request) {
            Box::pin(self.read_snapshot(&tables, context, request)).await?
        } else {
            self.read_from(&tables, None, context, request).await?
        };
        Ok(match &self.access.secured {
            Some(secured) => Box::pin(secured.security.let_read(&context.user, answer)).await,
            None => answer,
        })
    }

    /// Waits on a follower until all entries committed before the request are applied, if the client allows follower reads.
    async fn catch_up(&self, request: &OmRequest, elsewhere: RpcError) -> Result<(), RpcError> {
        let hint = request.read_consistency_hint.as_ref();
        let allowed = hint.is_some_and(|hint| {
            hint.read_consistency() == ReadConsistencyProto::LinearizableAllowFollower
        });
        if !allowed
            || matches!(route_of(request), Route::Administration | Route::SnapshotDiff)
            || self.raft.suspension.check().is_err()
            // The leader may know of a deny that this member does not.
            || self.settings.ranger.as_ref().is_some_and(|ranger| !ranger.is_current())
        {
            return Err(elsewhere);
        }
        self.raft
            .server
            .read_barrier_anywhere(self.raft.group)
            .await
            .map(drop)
            .map_err(|_| elsewhere)
    }

    /// Reads from these tables, or from a snapshot of them, and adds where blocks are.
    pub(crate) async fn read_from(
        &self,
        tables: &TableCache,
        view: Option<View>,
        context: &CallContext,
        request: &OmRequest,
    ) -> Result<Bytes, RpcError> {
        let answer = {
            let caller = self.access.sender(request, context);
            let agreed = self.tables.agreed();
            let namespace = Namespace::new(tables, &agreed);
            let snapshot = view.map(|view| namespace.with_view(view));
            command::read(request, snapshot.as_ref().unwrap_or(&namespace), &caller)
        };
        match answer {
            None => Ok(self.service_list.respond(request, self.access.secured.as_ref())),
            Some(Answer::Encoded(bytes)) => Ok(bytes),
            Some(Answer::Message { reply, locate: false }) => Ok(encode(&reply)),
            Some(Answer::Message { mut reply, locate: true }) => {
                let refresh = wants_refresh(request);
                if refresh || !self.locations.fill_known(command::keys_in(&mut reply)) {
                    let keys = command::keys_in(&mut reply);
                    if let Err(error) = Box::pin(self.locations.fill(keys, refresh)).await {
                        reply = unlocated(request, &error);
                    }
                }
                if let [key] = &mut command::keys_in(&mut reply)[..]
                    && let Some(block) = self.locations.doubtful_block(key)
                {
                    Box::pin(self.preparer.lengths.guard_reader(block)).await;
                }
                if let Some(client) = self.client_location(context, request).await {
                    let keys = command::keys_in(&mut reply);
                    locations::nearest_first(keys, &client, random_bytes());
                }
                Ok(encode(&reply))
            }
            Some(Answer::Stored(rows)) => match self.locations.encoded_known(rows.containers()) {
                Some(known) => {
                    let client = self.client_location(context, request).await;
                    encode_stored(&*rows, &known, client.as_ref())
                }
                None => Box::pin(self.locate_stored(context, request, rows)).await,
            },
        }
    }

    /// Returns the client's network location if the request asks for datanodes sorted by distance.
    async fn client_location(
        &self,
        context: &CallContext,
        request: &OmRequest,
    ) -> Option<ClientLocation> {
        if !wants_nearest_first(request) {
            return None;
        }
        Some(self.topology.client_location(&context.remote_ip, self.locations.nodes()).await)
    }

    /// Asks SCM where the blocks of rows are.
    async fn locate_stored(
        &self,
        context: &CallContext,
        request: &OmRequest,
        rows: Box<dyn Unlocated>,
    ) -> Result<Bytes, RpcError> {
        match self.locations.encoded(rows.containers()).await {
            Ok(known) => {
                let client = self.client_location(context, request).await;
                encode_stored(&*rows, &known, client.as_ref())
            }
            Err(error) => Ok(encode(&unlocated(request, &error))),
        }
    }
}

/// Encodes a response from stored rows, adding the pipelines of their blocks.
fn encode_stored(
    rows: &dyn Unlocated,
    known: &HashMap<i64, Bytes>,
    client: Option<&ClientLocation>,
) -> Result<Bytes, RpcError> {
    rows.encode(&|container| {
        let pipeline = known.get(&container)?.clone();
        let Some(client) = client else { return Some(pipeline) };
        Some(locations::encoded_nearest_first(pipeline, client, random_bytes()))
    })
    .map_err(|error| RpcError::io(format!("failed to decode a stored row: {error}")))
}

fn route_of(request: &OmRequest) -> Route {
    request_type::of(request.cmd_type()).route
}

impl Service {
    /// The answer to a request of [`Route::Administration`]: safe mode, repair of quotas, an upgrade.
    async fn administrate(&self, context: &CallContext, request: &OmRequest) -> Box<OmResponse> {
        let mut reply = command::reply_to(request);
        let done = match request.cmd_type() {
            Type::SetSafeMode => {
                let body = request.set_safe_mode_request.as_deref();
                let wanted = body.map_or(SafeMode::Enter, |body| body.safe_mode());
                self.safe_mode(context, wanted).await.map(|response| {
                    let response = Some(response);
                    reply.set_safe_mode_response = Some(Box::new(SetSafeModeResponse { response }));
                })
            }
            Type::TransferLeadership => {
                let body = request.transfer_om_leadership_request.as_deref();
                let to = body.map(|body| body.new_leader_id.clone()).unwrap_or_default();
                let transferred = self.membership.transfer_leadership(&to).await;
                transferred.map(|()| reply.transfer_om_leadership_response = Some(Box::default()))
            }
            Type::GetQuotaRepairStatus => {
                let status = Some(self.quota_repair.status());
                let response = GetQuotaRepairStatusResponse { status };
                reply.get_quota_repair_status_response = Some(Box::new(response));
                Ok(())
            }
            Type::StartQuotaRepair => {
                let body = request.start_quota_repair_request.as_deref();
                let buckets = body.map(|body| body.buckets.clone()).unwrap_or_default();
                let started = self.quota_repair.start(buckets);
                started.map(|()| reply.start_quota_repair_response = Some(Box::default()))
            }
            Type::FinalizeUpgradeProgress => {
                let body = request.finalize_upgrade_progress_request.as_deref().cloned();
                let is_rising = self.raft.levels.awaits_members();
                let report = self.upgrade.finalization.report(&body.unwrap_or_default(), is_rising);
                report.map(|status| {
                    let response = FinalizeUpgradeProgressResponse { status };
                    reply.finalize_upgrade_progress_response = Some(Box::new(response));
                })
            }
            Type::RefetchSecretKey => self.refetch_secret_key().await.map(|id| {
                let id = Some(convert::uuid_proto(id));
                reply.refetch_secret_key_response = Some(Box::new(RefetchSecretKeyResponse { id }));
            }),
            Type::DbUpdates => {
                let body = request.db_updates_request.as_deref().cloned();
                self.tables
                    .updates(body.unwrap_or_default())
                    .await
                    .map(|updates| reply.db_updates_response = Some(Box::new(updates)))
            }
            other => {
                let message = format!("{} is not a server request", other.as_str_name());
                Err(OmError::new(Status::InvalidRequest, message))
            }
        };
        if let Err(error) = done {
            command::set_error(&mut reply, error);
        }
        reply
    }

    async fn refetch_secret_key(&self) -> Result<Uuid, OmError> {
        let secured = self.access.secured.as_ref().ok_or_else(|| {
            let message = "Secret keys are not available: ozone.security.enabled is false";
            OmError::new(Status::NotSupportedOperation, message)
        })?;
        let fetched = secured.security.secrets.refetch().await;
        fetched.map_err(|error| OmError::new(Status::InternalError, error.to_string()))
    }

    async fn safe_mode(&self, context: &CallContext, wanted: SafeMode) -> Result<bool, OmError> {
        let answer = match wanted {
            SafeMode::Get => self.scm.in_safe_mode().await,
            SafeMode::ForceExit => {
                self.access.check_admin(context, "end safe mode")?;
                self.scm.force_exit_safe_mode().await
            }
            SafeMode::Enter => {
                return Err(OmError::new(Status::InternalError, "Enter safe mode is unsupported"));
            }
            SafeMode::Leave => {
                let message = "Unsupported safe mode action LEAVE";
                return Err(OmError::new(Status::InternalError, message));
            }
        };
        answer.map_err(|error| OmError::new(Status::InternalError, error.to_string()))
    }
}

/// Returns the error response for a failed container lookup in SCM.
fn unlocated(request: &OmRequest, error: &ScmError) -> Box<OmResponse> {
    let mut error_reply = command::reply_to(request);
    let error = OmError::new(Status::ScmGetPipelineException, error.to_string());
    command::set_error(&mut error_reply, error);
    error_reply
}

fn wants_refresh(request: &OmRequest) -> bool {
    let args = request.get_key_info_request.as_ref().map(|body| &body.key_args);
    args.is_some_and(|args| args.force_update_container_cache_from_scm.unwrap_or(false))
}

/// Whether a read that returns block locations sets `sortDatanodes`.
fn wants_nearest_first(request: &OmRequest) -> bool {
    let args = [
        request.get_key_info_request.as_ref().map(|body| &body.key_args),
        request.lookup_key_request.as_ref().map(|body| &body.key_args),
        request.lookup_file_request.as_ref().map(|body| &body.key_args),
        request.get_file_status_request.as_ref().map(|body| &body.key_args),
        request.list_status_request.as_ref().map(|body| &body.key_args),
    ];
    args.into_iter().flatten().any(|args| args.sort_datanodes.unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn a_slow_request_is_recognized_by_its_first_bytes() {
        let of = |kind: Type| {
            takes_long(&OmRequest { cmd_type: kind.into(), ..OmRequest::default() }.encode_to_vec())
        };
        assert!(of(Type::ListStatusLight) && of(Type::ListKeys) && of(Type::DeleteKeys));
        assert!(!of(Type::CreateKey) && !takes_long(&[8]) && !takes_long(&[]));
    }
}
