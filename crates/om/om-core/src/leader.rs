//! The leader's part of a client's write, without its I/O. The server and the simulator both run this code.
//!
//! ```text
//!  submit ─► retry cache ─► Leader::execute ─► prepare ─► Needs: blocks, quota, lengths ─► log ─► the response gets its pipelines
//! ```

mod kind;

use bytes::Bytes;
use md5::{Digest, Md5};
use om_proto::abort::Abort;
use om_proto::inode::CallOrigin;
use om_proto::partial::is_rejection;
use om_proto::recovery::JobStep;
use om_proto::{OmRequest, Status, UserInfo};

pub use self::kind::WriteKind;
use crate::command::key::new_blocks::NewBlocks;
use crate::command::{self, BlocksWanted, Caller, job};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::rules::operation::Operation;
use crate::rules::quota::directories::{self, Demand};
use crate::rules::snapshots::open_files::Query;

/// The client id and call id by which a retried write is recognized.
pub type RetryKey = ([u8; 16], u64);

/// The client that sends a write, and the properties of its call.
pub struct Sender<'a> {
    /// The short name of the user.
    pub user: &'a str,
    /// The client's IP address.
    pub address: String,
    /// The client id and call id from the RPC header.
    pub call: RetryKey,
    /// The client has sent this call before.
    pub is_retry: bool,
    /// Whether an authenticated gateway sends the write on behalf of the user.
    pub is_trusted_proxy: bool,
    /// The job that the write belongs to, if it is one of several calls.
    pub step: Option<JobStep>,
}

/// A decoded write.
pub struct Write {
    /// The requested operation.
    pub operation: Operation,
    /// What the leader has to do for the write besides logging it.
    pub kind: WriteKind,
    /// The request, which becomes the log entry.
    pub request: Box<OmRequest>,
}

/// The outcome of [`Leader::locate_new_blocks`].
pub enum Located {
    /// The response with its pipelines.
    Response(Bytes),
    /// The response is that of an earlier attempt to allocate a block, and SCM no longer has these containers open.
    Unwritable(Vec<i64>),
}

/// What [`submit`] needs of the OM that serves one call. All responses are encoded.
pub trait Leader: Sync {
    /// An error that makes the client retry, here or at another OM.
    type Error;

    /// Reads the namespace as it is now.
    fn look<T>(&self, look: impl FnOnce(&Namespace<'_>) -> T) -> T;

    /// A new retry key that no client uses.
    fn own_call(&self) -> RetryKey;

    /// The response to a call that is in the log already.
    fn repeated(&self, call: RetryKey) -> impl Future<Output = Option<Bytes>> + Send;

    /// Aborts an open key or releases reserved blocks. The call is idempotent.
    fn abort(
        &self,
        request: &OmRequest,
        abort: Abort,
    ) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;

    /// Calls [`prepare`], provides what it needs, and logs the write.
    fn execute(
        &self,
        call: RetryKey,
        write: Write,
    ) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;

    /// Adds the pipelines to the response to an earlier attempt.
    fn locate_new_blocks(
        &self,
        blocks: NewBlocks,
        response: &Bytes,
    ) -> impl Future<Output = Result<Located, Self::Error>> + Send;

    /// Adds pipelines and tokens to the last blocks in the response to a [`WriteKind::Recovery`].
    fn locate_recovered(&self, response: Bytes) -> impl Future<Output = Bytes> + Send;
}

/// Handles a client's write, which takes effect once however often it is sent.
///
/// # Errors
/// The errors of the [`Leader`]. A rejection is no error, but is part of the response.
pub async fn submit<L: Leader>(
    leader: &L,
    sender: Sender<'_>,
    operation: Operation,
    mut request: Box<OmRequest>,
) -> Result<Bytes, L::Error> {
    if let Operation::Abort(abort) = operation {
        // Boxed, like other rare paths, to keep the future of ordinary writes small.
        return Box::pin(leader.abort(&request, *abort)).await;
    }
    let kind = WriteKind::of(&operation, &request);
    // Each cancellation stores a row, so only gateways may send one.
    if matches!(kind, WriteKind::GatewayToken) && !sender.is_trusted_proxy {
        let message = "Only an HDFS gateway may cancel its tokens";
        return Ok(rejection(&request, OmError::new(Status::PermissionDenied, message)));
    }
    // Only the leader writes these fields.
    request.agreed = None;
    request.user_info = Some(Box::new(UserInfo {
        user_name: Some(sender.user.to_owned()),
        remote_address: Some(sender.address.clone()),
        host_name: Some(sender.address),
    }));
    let origin = CallOrigin::of(&request.client_id);
    let mut call = origin.map_or(sender.call, |origin| key_of(origin, sender.user));
    // A retry must not be prepared again, because the first attempt may already be applied.
    if sender.is_retry
        && let Some(response) = leader.repeated(call).await
    {
        let containers = match kind {
            WriteKind::Allocation(blocks) => {
                match leader.locate_new_blocks(blocks, &response).await? {
                    Located::Response(response) => return Ok(response),
                    Located::Unwritable(containers) => containers,
                }
            }
            WriteKind::Recovery => return Ok(Box::pin(leader.locate_recovered(response)).await),
            _ => return Ok(response),
        };
        // The client has not seen the block, so it may get another. A lease recovery then expects the first to be empty.
        if let Some(allocate) = &mut request.allocate_block_request {
            allocate.exclude_list.get_or_insert_default().container_ids.extend(containers);
        }
        call = leader.own_call();
    }
    // The epoch is checked after the retry cache, because a call that the restored state includes has succeeded.
    if let Some(step) = sender.step
        && let Err(response) = leader.look(|ns| job::admit(ns, step, &operation, &request))
    {
        return Ok(response);
    }
    let mut response = leader.execute(call, Write { operation, kind, request }).await?;
    // A first attempt may arrive after its retry, or after the same call from another gateway. The log would recognize the duplicate, but prepare may
    // reject it first.
    if !matches!(kind, WriteKind::Allocation(_)) && is_rejection(&response) {
        // A cached rejection may say less: that of a small key is the commit's, not that of the creation before it.
        response = leader.repeated(call).await.filter(|it| !is_rejection(it)).unwrap_or(response);
    }
    Ok(match kind {
        WriteKind::Recovery => Box::pin(leader.locate_recovered(response)).await,
        _ => response,
    })
}

/// The retry key of an HDFS client's call, which is the same through every gateway. It includes the user, so that no user gets another's response.
fn key_of(CallOrigin(origin): CallOrigin, user: &str) -> RetryKey {
    (Md5::new().chain_update(origin.to_be_bytes()).chain_update(user).finalize().into(), 0)
}

/// What the leader must obtain before it logs a prepared write.
pub struct Needs {
    /// New blocks, for [`command::provide`].
    pub blocks: Option<BlocksWanted>,
    /// What the write adds below directories that have quotas.
    pub quota: Vec<Demand>,
    /// The lengths of open files, which only datanodes know.
    pub lengths: Option<Query>,
}

/// Checks a write and completes it, as the leader of `term`.
///
/// # Errors
/// The write is rejected, or the store failed.
pub fn prepare(
    operation: &mut Operation,
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    term: u64,
) -> Result<Needs, Failure> {
    let renewals = &ns.cache().renewals;
    if caller.doubt_ms > 0 {
        // The write may date a lease, which would count from the next periodic check if only that noted the jump.
        renewals.lead(term, caller.now);
        renewals.note_doubt(caller.now, caller.doubt_ms);
    } else if operation.inode_action().is_some() || request.recover_lease_request.is_some() {
        renewals.lead(term, caller.now);
    }
    Ok(Needs {
        blocks: command::prepare_decoded(operation, request, ns, caller)?,
        quota: directories::demands(operation, request, ns)?,
        lengths: Query::of(operation, request),
    })
}

/// Encodes the response that rejects `request` with `error`.
pub fn rejection(request: &OmRequest, error: OmError) -> Bytes {
    let mut response = command::reply_to(request);
    command::set_error(&mut response, error);
    response.encoded().into()
}
