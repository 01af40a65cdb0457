//! The NameNode's `ClientProtocol`: the dispatch of its calls to their handlers, and the retry cache.

mod attributes;
mod changes;
mod delegation;
mod forwarding;
mod reads;
mod snapshots;
mod writes;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::server::{CallContext, Protocol, RpcError};
use md5::{Digest, Md5};
use om_proto::inode::CallOrigin;
use prost::Message;
use quick_cache::sync::Cache;

use crate::exception::{Class, Result};
use crate::forwarder;
use crate::gateway::Shared;
use crate::namespace::{Namespace, Path};

pub const PROTOCOL: &str = "org.apache.hadoop.hdfs.protocol.ClientProtocol";
const STANDBY: &str = "org.apache.hadoop.ipc.StandbyException";
const REPLIES_CACHED_MAX: usize = 16_384;
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Calls that must not take effect twice when a client retries them.
const AT_MOST_ONCE: [&str; 13] = [
    "truncate",
    "concat",
    "setXAttr",
    "removeXAttr",
    "create",
    "append",
    "complete",
    "rename",
    "rename2",
    "delete",
    "createSnapshot",
    "renameSnapshot",
    "deleteSnapshot",
];

pub struct NameNode {
    shared: Arc<Shared>,
    /// The retry cache: replies by their [`origin`]. It also covers calls that take more than one request to the Ozone Manager.
    replies: Cache<u128, Bytes>,
    /// When the delegation token of each connection was last found not to be cancelled.
    confirmed: Cache<(SocketAddr, Arc<[u8]>), Instant>,
}

/// One call in progress.
struct NamenodeCall<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    method: &'a str,
    namespace: Namespace,
}

impl NamenodeCall<'_> {
    async fn path(&self, text: &str) -> Result<Path> {
        self.namespace.resolve(text).await
    }
}

/// Returns an id that all retries of a call share. A client that does not count its retries gets `None`, because it may reuse call ids on
/// each connection.
fn origin(context: &CallContext, method: &str, request: &[u8]) -> Option<CallOrigin> {
    let parts = [
        &context.client_id[..],
        &context.call_id.to_be_bytes(),
        context.user.as_bytes(),
        &[0],
        method.as_bytes(),
        request,
    ];
    let digest = || parts.into_iter().fold(Md5::new(), Digest::chain_update).finalize();
    (context.retry_count >= 0 && context.client_id != [0; 16])
        .then(|| CallOrigin(u128::from_be_bytes(digest().into())))
}

fn decode<T: Message + Default>(method: &str, request: Bytes) -> Result<T> {
    let malformed = |error| format!("Malformed {method} request: {error}");
    T::decode(request).map_err(|error| Class::IllegalArgument.with(malformed(error)))
}

macro_rules! calls {
    ($($($method:literal)|+ => $handler:ident,)* unsupported: $($unsupported:literal)*) => {
        const METHODS: &[&str] = &[$($($method,)+)* $($unsupported,)* forwarder::METHOD];

        impl NamenodeCall<'_> {
            fn dispatch(&self, method: &str, request: Bytes) -> Result<BoxFuture<'_, Result<Bytes>>> {
                match method {
                    $($($method)|+ => {
                        let request = decode(method, request)?;
                        Ok(Box::pin(async move { Ok(self.$handler(request).await?.encode_to_vec().into()) }))
                    })*
                    _ => Err(Class::Unsupported.with(format!("{method} is not supported by the Ozonide HDFS gateway"))),
                }
            }
        }
    };
}

calls! {
    "getFileInfo" | "getFileLinkInfo" => file_info,
    "getListing" => listing,
    "getBlockLocations" => block_locations,
    "getLocatedFileInfo" => located_file_info,
    "isFileClosed" => is_file_closed,
    "getContentSummary" => content_summary,
    "getQuotaUsage" => quota_usage,
    "getPreferredBlockSize" => preferred_block_size,
    "getAclStatus" => acl_status,
    "getLinkTarget" => link_target,
    "getServerDefaults" => server_defaults,
    "getFsStats" => fs_stats,
    "getDatanodeReport" => datanode_report,
    "getSnapshottableDirListing" => snapshottable_directories,
    "getEnclosingRoot" => enclosing_root,
    "listEncryptionZones" => encryption_zones,
    "setSafeMode" => safe_mode,
    "getHAServiceState" => ha_state,
    "checkAccess" => check_access,
    "getXAttrs" | "listXAttrs" => xattrs,
    "getSnapshotListing" => snapshots,
    "getSnapshotDiffReport" => diff,
    "getSnapshotDiffReportListing" => diff_listing,
    // An empty reply means no zone, no policy and no key.
    "getEZForPath" | "getErasureCodingPolicy" | "getErasureCodingPolicies" | "getStoragePolicies"
        | "getDataEncryptionKey" | "msync" | "reportBadBlocks" => nothing,
    "getDelegationToken" => issue_token,
    "renewDelegationToken" => renew_token,
    "cancelDelegationToken" => cancel_token,
    "create" => create,
    "append" => append,
    "addBlock" => add_block,
    // These have nothing to do: a block is only a position in its file, and a pipeline only a list for the client.
    "abandonBlock" | "updatePipeline" => nothing,
    "getAdditionalDatanode" => additional_node,
    "updateBlockForPipeline" => update_block,
    "fsync" => fsync,
    "complete" => complete,
    "renewLease" => renew_lease,
    "recoverLease" => recover_lease,
    "mkdirs" => mkdirs,
    "rename" => rename,
    "rename2" => rename_exactly,
    "delete" => delete,
    "setTimes" => set_times,
    "setReplication" => set_replication,
    "createSnapshot" => create_snapshot,
    "renameSnapshot" => rename_snapshot,
    "deleteSnapshot" => delete_snapshot,
    "allowSnapshot" => allow_snapshot,
    "truncate" => truncate,
    "concat" => concat,
    "setPermission" => set_permission,
    "setOwner" => set_owner,
    "setQuota" => set_quota,
    "modifyAclEntries" | "removeAclEntries" | "removeDefaultAcl" | "removeAcl" | "setAcl" => edit_acl,
    "setXAttr" => set_xattr,
    "removeXAttr" => remove_xattr,
    // `setErasureCodingPolicy` is left out, so it fails as an unknown method, as in Hadoop 2. MapReduce accepts only that error for its
    // staging directory.
    unsupported: "createSymlink" "setStoragePolicy" "unsetStoragePolicy" "getStoragePolicy" "satisfyStoragePolicy" "disallowSnapshot"
        "createEncryptionZone" "unsetErasureCodingPolicy" "listCorruptFileBlocks" "listOpenFiles"
        "getBatchedListing"
}

impl NameNode {
    pub fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            replies: Cache::new(REPLIES_CACHED_MAX),
            confirmed: Cache::new(REPLIES_CACHED_MAX),
        }
    }

    async fn confirm_token(&self, context: &CallContext, namespace: &Namespace) -> Result<()> {
        let Some((tokens, identifier)) =
            self.shared.users.tokens.as_ref().zip(context.token.as_ref())
        else {
            return Ok(());
        };
        let connection = (context.remote, identifier.clone());
        if self.confirmed.get(&connection).is_none_or(|at| at.elapsed() > TOKEN_CHECK_INTERVAL) {
            Box::pin(tokens.confirm(identifier, namespace)).await?;
            self.confirmed.insert(connection, Instant::now());
        }
        Ok(())
    }
}

#[async_trait]
impl Protocol for NameNode {
    fn methods(&self) -> &'static [&'static str] {
        METHODS
    }

    fn no_such_method(&self) -> &'static str {
        "org.apache.hadoop.ipc.RpcNoSuchMethodException"
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> std::result::Result<Bytes, RpcError> {
        if let Some(reason) = self.shared.standby_reason().filter(|_| method != "getHAServiceState")
        {
            return Err(RpcError::new(STANDBY, reason));
        }
        let (context, method, request) = match method {
            forwarder::METHOD => forwarder::unwrap(context, decode(method, request)?)?,
            _ => (context, method, request),
        };
        let origin =
            AT_MOST_ONCE.contains(&method).then(|| origin(&context, method, &request)).flatten();
        let mut namespace =
            self.shared.users.namespace(&context.user).for_client_at(context.remote.ip());
        namespace.origin = origin;
        self.confirm_token(&context, &namespace).await?;
        let call = NamenodeCall { shared: &self.shared, context: &context, method, namespace };
        let work = call.serve(request);
        let reply = match origin {
            Some(CallOrigin(id)) => self.replies.get_or_insert_async(&id, work).await,
            None => work.await,
        };
        tracing::debug!(method, user = &*context.user, client = %context.remote, error = reply.as_ref().err().map(|it| &it.message), "call");
        reply
    }
}
