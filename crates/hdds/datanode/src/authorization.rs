//! The authorization rules for each call to a datanode. `docs/deploy/security.md` has the same tables.
//!
//! Container commands need a token, on whichever port they arrive (9855, 9858, 9859). The ports
//! between daemons (9856, 9857, 9886) accept only connections with a certificate of the cluster.

use hadoop_rpc::sasl::Rule;
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, DatanodeBlockId, Type};
use hdds_security::token::{Access, Needed};
use hdds_types::{BlockId, ContainerId, LocalId};

use crate::disk_balancer;

/// The service-level ACL of each protocol of port 19864.
pub const RULES: [Rule; 2] = [
    Rule {
        protocol: disk_balancer::PROTOCOL_NAME,
        list: "hdds.security.client.datanode.disk.balancer.protocol.acl",
        caller: None,
    },
    Rule {
        protocol: ozone_reconfig::PROTOCOL,
        list: "ozone.security.reconfigure.protocol.acl",
        caller: None,
    },
];

/// The methods of the disk balancer that every user may call. All others are for administrators.
pub const DISK_BALANCER_FOR_USERS: [&str; 1] = ["getDiskBalancerInfo"];

/// The token that a container command needs. There is no catch-all arm: a new command type does not compile without a rule.
#[allow(deprecated, reason = "commands that are no longer served have a rule too")]
pub fn token_for(kind: Type, request: &Request) -> Needed {
    let block = |id: Option<DatanodeBlockId>, access| Needed::Block(block_id(id), access);
    let (read, write, delete) = (Access::Read, Access::Write, Access::Delete);
    match kind {
        Type::GetBlock => block(request.get_block.as_ref().map(|it| it.block_id), read),
        Type::ReadChunk => block(request.read_chunk.as_ref().map(|it| it.block_id), read),
        Type::ReadBlock => block(request.read_block.as_ref().map(|it| it.block_id), read),
        Type::GetCommittedBlockLength => {
            block(request.get_committed_block_length.as_ref().map(|it| it.block_id), read)
        }
        Type::GetSmallFile => {
            block(request.get_small_file.as_ref().map(|it| it.block.block_id), read)
        }
        Type::WriteChunk | Type::StreamInit => {
            block(request.write_chunk.as_ref().map(|it| it.block_id), write)
        }
        Type::FinalizeBlock => block(request.finalize_block.as_ref().map(|it| it.block_id), write),
        Type::PutBlock => block(request.put_block.as_ref().map(|it| it.block_data.block_id), write),
        Type::PutSmallFile => {
            block(request.put_small_file.as_ref().map(|it| it.block.block_data.block_id), write)
        }
        Type::DeleteBlock => block(request.delete_block.as_ref().map(|it| it.block_id), delete),
        Type::DeleteChunk => block(request.delete_chunk.as_ref().map(|it| it.block_id), delete),
        Type::CloseContainer
        | Type::CreateContainer
        | Type::DeleteContainer
        | Type::ReadContainer
        | Type::UpdateContainer
        | Type::ListBlock
        | Type::ListContainer
        | Type::ListChunk
        | Type::CompactChunk
        | Type::Echo
        | Type::GetContainerChecksumInfo
        | Type::StreamWrite => Needed::Container(ContainerId(request.container_id.cast_unsigned())),
    }
}

/// Another token that a command accepts. A lease recovery by a user who may not read asks for the length of a block, and learns no
/// more than `FinalizeBlock` tells it.
pub fn other_token_for(request: &Request, needed: &Needed) -> Option<Needed> {
    // A datanode of 0.6.0 reconciles with a token for block 0, which no client gets.
    if let (Needed::Container(container), Type::GetContainerChecksumInfo) =
        (needed, request.cmd_type())
    {
        let block = BlockId { container: *container, local: LocalId(0), bcsid: 0 };
        return Some(Needed::Block(block, Access::Delete));
    }
    let Needed::Block(block, _) = needed else { return None };
    let is_for_length = matches!(
        Type::try_from(request.cmd_type),
        Ok(Type::GetBlock | Type::GetCommittedBlockLength)
    );
    // With these fields, `GetBlock` returns data.
    let has_range = request.read_chunk.is_some() || request.read_block.is_some();
    (is_for_length && !has_range).then_some(Needed::Block(*block, Access::Write))
}

/// Checks that a command acts only on the block of its token. A command names its container twice, and a `WriteChunk` may carry a
/// `PutBlock` with a block id of its own.
///
/// # Errors
/// What else it names.
pub fn check_scope(request: &Request, granted: BlockId) -> Result<(), String> {
    if request.container_id.cast_unsigned() != granted.container.0 {
        return Err(format!(
            "a token for a block of container {} does not grant access to container {}",
            granted.container, request.container_id
        ));
    }
    let carried = request.write_chunk.as_ref().and_then(|write| write.block.as_ref());
    match carried.map(|put| block_id(Some(put.block_data.block_id))) {
        Some(other) if other != granted => {
            Err(format!("a token for block {granted} does not grant access to block {other}"))
        }
        _ => Ok(()),
    }
}

fn block_id(id: Option<DatanodeBlockId>) -> BlockId {
    let id = id.unwrap_or_default();
    BlockId {
        container: ContainerId(id.container_id.cast_unsigned()),
        local: LocalId(id.local_id.cast_unsigned()),
        bcsid: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_token_tells_the_length_of_a_block_and_reads_no_range_of_it() {
        let length = Request { cmd_type: Type::GetBlock.into(), ..Request::default() };
        let chunk = Request { read_chunk: Some(Default::default()), ..length.clone() };
        let range = Request { read_block: Some(Default::default()), ..length.clone() };
        for (request, admits_writer) in [(length, true), (chunk, false), (range, false)] {
            let needed = token_for(Type::GetBlock, &request);
            assert!(matches!(needed, Needed::Block(_, Access::Read)));
            let other = other_token_for(&request, &needed);
            assert_eq!(other.is_some(), admits_writer);
            assert!(other.is_none_or(|it| matches!(it, Needed::Block(_, Access::Write))));
        }
    }
}
