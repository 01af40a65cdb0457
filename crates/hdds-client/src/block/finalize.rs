//! Finalizes a block whose writer may have died, so that its length can no longer change.

use hdds_proto::datanode::{ContainerCommandResponseProto, Result as Code};
use prost::Message;

use super::{BlockLength, BlockLocation, Replicas, longest_replica};
use crate::datanode::TICK;
use crate::datanode::command::{BlockCommands, ratis_message};
use crate::{BlockError, Datanodes};

/// Makes the datanodes reject further writes to a block, and returns its final length in bytes. If
/// the pipeline is closed or does not respond, the length is that of the longest replica.
///
/// # Errors
/// No datanode has the block, or neither the pipeline nor all replicas answer.
pub async fn finalize_block(
    datanodes: &Datanodes,
    location: &BlockLocation,
) -> Result<u64, BlockError> {
    let length = match finalize_in_pipeline(datanodes, location).await {
        Ok(length) => length,
        Err(error) => {
            tracing::debug!(%error, block = %location.block, "failed to finalize a block");
            longest_replica(datanodes, location, Replicas::All).await?
        }
    };
    let missing =
        BlockError::Location { block: location.block, message: "no datanode has the block" };
    length.map(|length| length.bytes).ok_or(missing)
}

/// Finalizes a block through the Raft log of its pipeline, behind every write that was acknowledged. `None` if
/// nothing was committed to it.
///
/// # Errors
/// The pipeline or the container is closed, or the pipeline does not answer.
pub async fn finalize_in_pipeline(
    datanodes: &Datanodes,
    location: &BlockLocation,
) -> Result<Option<BlockLength>, BlockError> {
    let wrong = |message| BlockError::Location { block: location.block, message };
    let pipeline = location.pipeline.as_ref().ok_or_else(|| wrong("no pipeline"))?;
    let failed =
        |message: String| BlockError::Pipeline { pipeline: pipeline.id.to_string(), message };
    let commands = BlockCommands {
        block: location.block,
        replica_index: 0,
        node: pipeline.nodes.first().map(|node| node.uuid.clone()).unwrap_or_default(),
        token: location.token.clone(),
    };
    let request = ratis_message(&commands.finalize_block(), &[]);
    // Java leaders and those of earlier releases reject the command while they still acknowledge writes that they have admitted.
    let closing = format!("Container {} in CLOSING state", location.block.container.0);
    let mut is_closing = false;
    let writing = async {
        loop {
            match datanodes.raft_group(pipeline).write(request.clone()).await {
                Err(error) if error.to_string().contains(&closing) => {
                    is_closing = true;
                    tokio::time::sleep(TICK).await
                }
                reply => return reply,
            }
        }
    };
    let limit = datanodes.settings().stall_timeout;
    let reply = tokio::time::timeout(limit, writing).await;
    let reply = reply.map_err(|_elapsed| match is_closing {
        true => {
            failed(format!("timed out after {limit:?}: {closing}; retry once SCM has closed it"))
        }
        false => failed(format!("timed out after {limit:?}")),
    })?;
    // Nothing was written to the container yet. Java leaders and those of earlier releases answer that without a result code.
    let absent = format!("ContainerID {} does not exist", location.block.container.0);
    let reply = match reply {
        Err(error) if error.to_string().contains(&absent) => return Ok(None),
        reply => reply.map_err(|error| {
            BlockError::of_raft_group(&error, pipeline.id, location.block.container)
        })?,
    };
    let answer = ContainerCommandResponseProto::decode(reply.message)
        .map_err(|error| failed(format!("failed to decode the response: {error}")))?;
    let code = Code::try_from(answer.result).unwrap_or(Code::ContainerInternalError);
    if matches!(code, Code::NoSuchBlock | Code::ContainerNotFound) {
        return Ok(None);
    }
    if code != Code::Success {
        let message = answer.message.unwrap_or_default();
        return Err(BlockError::Refused { node: pipeline.id.to_string(), code, message });
    }
    let block = answer.finalize_block.map(|found| found.block_data);
    let block = block.ok_or_else(|| failed("the response has no block".to_owned()))?;
    Ok(Some(BlockLength::of(&block)))
}
