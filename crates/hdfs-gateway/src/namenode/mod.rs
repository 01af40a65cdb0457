//! The NameNode's `ClientProtocol`: which call goes where.

mod delegation;
mod reads;
mod writes;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::server::{CallContext, Protocol, RpcError};
use prost::Message;
use quick_cache::sync::Cache;

use crate::exception::{Class, Result};
use crate::gateway::Shared;
use crate::namespace::Namespace;

pub const PROTOCOL: &str = "org.apache.hadoop.hdfs.protocol.ClientProtocol";
const REPLIES_CACHED_MAX: usize = 16_384;

/// Calls that must not take effect twice when a client retries them.
const AT_MOST_ONCE: [&str; 9] = [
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
    /// By user, client id and call id.
    replies: Cache<(Arc<str>, [u8; 16], i32), Bytes>,
}

/// One call in progress.
struct NamenodeCall<'a> {
    shared: &'a Shared,
    context: &'a CallContext,
    namespace: Arc<Namespace>,
}

macro_rules! calls {
    ($($($method:literal)|+ => $handler:ident,)* unsupported: $($unsupported:literal)*) => {
        const METHODS: &[&str] = &[$($($method,)+)* $($unsupported,)*];

        impl NamenodeCall<'_> {
            fn dispatch(&self, method: &str, request: Bytes) -> Result<BoxFuture<'_, Result<Bytes>>> {
                let malformed = |error| Class::IllegalArgument.with(format!("Malformed {method} request: {error}"));
                match method {
                    $($($method)|+ => {
                        let request = Message::decode(request).map_err(malformed)?;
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
    // Ozone has ACLs instead of modes and groups. As over ofs://, these only need the path to exist.
    "setPermission" | "setOwner" | "checkAccess" | "getXAttrs" | "listXAttrs" => check_exists,
    // An empty reply means no zone, no policy and no key.
    "getEZForPath" | "getErasureCodingPolicy" | "getErasureCodingPolicies" | "getStoragePolicies"
        | "getDataEncryptionKey" | "msync" | "reportBadBlocks" => nothing,
    "getDelegationToken" => issue_token,
    "renewDelegationToken" => renew_token,
    "cancelDelegationToken" => cancel_token,
    "create" => create,
    "append" => append,
    "addBlock" => add_block,
    "abandonBlock" => abandon_block,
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
    unsupported: "concat" "truncate" "createSymlink" "setQuota" "setStoragePolicy" "unsetStoragePolicy" "getStoragePolicy"
        "satisfyStoragePolicy" "modifyAclEntries" "removeAclEntries" "removeDefaultAcl" "removeAcl" "setAcl" "setXAttr" "removeXAttr"
        "allowSnapshot" "disallowSnapshot" "getSnapshotListing" "getSnapshotDiffReport" "getSnapshotDiffReportListing"
        "createEncryptionZone" "setErasureCodingPolicy" "unsetErasureCodingPolicy" "getAdditionalDatanode" "updatePipeline"
        "listCorruptFileBlocks" "listOpenFiles" "getBatchedListing"
}

impl NameNode {
    pub fn new(shared: Arc<Shared>) -> Self {
        Self { shared, replies: Cache::new(REPLIES_CACHED_MAX) }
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
        let call = NamenodeCall {
            shared: &self.shared,
            context: &context,
            namespace: self.shared.users.namespace(&context.user),
        };
        let work = call.dispatch(method, request)?;
        let reply = if AT_MOST_ONCE.contains(&method) {
            let id = (Arc::clone(&context.user), context.client_id, context.call_id);
            if context.retry_count <= 0 {
                // Some clients number the calls of each connection from the start.
                self.replies.remove(&id);
            }
            self.replies.get_or_insert_async(&id, work).await
        } else {
            work.await
        };
        tracing::debug!(method, user = &*context.user, client = %context.remote, error = reply.as_ref().err().map(|it| &it.message), "call");
        Ok(reply?)
    }
}
