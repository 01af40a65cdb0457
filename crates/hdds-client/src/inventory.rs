//! The inventory of a replica: a ListBlock that also reports what is on the disk and what waits for deletion.
//!
//! A client asks for it with a ReadContainer part in a ListBlock command. A datanode that supports it answers with
//! both parts; its blocks have no chunk lists, and their `flags` and `metadata` are those below. Any other datanode
//! ignores the extra part and answers a plain ListBlock.

use hdds_proto::datanode::{ContainerCommandRequestProto, ListBlockRequestProto, Type};

use crate::scm::CLIENT_VERSION;

/// Flag: the datanode has accepted the block's deletion and not carried it out yet.
pub const PENDING_DELETION: i64 = 1;
/// Flag: the data file is absent or shorter than the committed length. `size` is what the file holds.
pub const DATA_FILE_SHORT: i64 = 2;
/// Flag: a block file without a row in the block table. These come first in the first page and are not in key order.
pub const UNLISTED: i64 = 4;
/// Flag: the block belongs to the archive of an OM service.
pub const ARCHIVE: i64 = 8;
/// The metadata key for the milliseconds since the block's file last changed, by the datanode's
/// clock. This is a lower bound on the block's age.
pub const AGE_MS: &str = "ageMs";

/// A command without a body for a container on the datanode `node` (its UUID).
pub fn command(
    kind: Type,
    container: i64,
    node: &str,
    token: Option<&str>,
) -> ContainerCommandRequestProto {
    ContainerCommandRequestProto {
        cmd_type: kind.into(),
        trace_id: Some(hadoop_rpc::trace::current()),
        container_id: container,
        datanode_uuid: node.to_owned(),
        encoded_token: token.map(str::to_owned),
        version: Some(CLIENT_VERSION),
        ..Default::default()
    }
}

/// Builds a ReadContainer command, whose response includes the state of the replica.
pub fn read_container(
    container: i64,
    node: &str,
    token: Option<&str>,
) -> ContainerCommandRequestProto {
    let envelope = command(Type::ReadContainer, container, node, token);
    ContainerCommandRequestProto { read_container: Some(Box::default()), ..envelope }
}

/// Asks for `count` blocks of the inventory, from `start` on (inclusive).
pub fn page(
    container: i64,
    node: &str,
    token: Option<&str>,
    start: Option<i64>,
    count: u32,
) -> ContainerCommandRequestProto {
    ContainerCommandRequestProto {
        cmd_type: Type::ListBlock.into(),
        list_block: Some(Box::new(ListBlockRequestProto { start_local_id: start, count })),
        ..read_container(container, node, token)
    }
}
