//! A replica as JSON, with the fields of `KeyValueContainerData` and `KeyValueContainerMetadataInspector`.

use container_store::tables::{
    BCSID, BLOCK_COUNT, BYTES_USED, DATA_CHECKSUM, DELETE_TRANSACTION, PENDING_DELETE_BYTES,
    PENDING_DELETE_COUNT,
};
use container_store::{ChunkLayout, ReplicaState};
use ozone_cli::Failure;
use serde_json::{Map, Value, json};

use super::replica::Replica;
use super::volumes::entries;

pub(super) fn info(replica: &Replica) -> Result<Value, Failure> {
    let (descriptor, state) = (&replica.descriptor, replica.descriptor.state);
    let counter = |name| replica.counter(name).map(Option::unwrap_or_default);
    // As a datanode does, count the rows where the counters were never written.
    let (blocks, bytes) = match replica.counter(BLOCK_COUNT)?.zip(replica.counter(BYTES_USED)?) {
        Some(counters) => counters,
        None => replica.aggregates().map(|totals| (totals.blocks, totals.bytes))?,
    };
    let layout = match ChunkLayout::from_version(descriptor.layout_version) {
        Some(ChunkLayout::FilePerChunk) => "FILE_PER_CHUNK",
        Some(ChunkLayout::FilePerBlock) => "FILE_PER_BLOCK",
        Some(ChunkLayout::Packed) => "PACKED",
        None => "UNKNOWN",
    };
    let text = |path: &std::path::Path| path.display().to_string();
    Ok(json!({
        "containerType": "KeyValueContainer",
        "containerID": descriptor.id.0,
        "metadata": descriptor.metadata,
        "chunksPath": text(&replica.chunks_dir()),
        "state": state.name(),
        "maxSize": descriptor.bytes_max,
        "originPipelineId": descriptor.origin_pipeline,
        "originNodeId": descriptor.origin_node,
        "dataChecksum": counter(DATA_CHECKSUM)?,
        "replicaIndex": descriptor.replica_index,
        "dataScanTimestamp": descriptor.data_scan_timestamp,
        "metadataPath": text(&replica.dir.join("metadata")),
        "containerDBType": "RocksDB",
        "dbFile": text(&replica.database_path),
        "schemaVersion": replica.schema.version(),
        "deleteTransactionId": counter(DELETE_TRANSACTION)?,
        "blockCommitSequenceId": counter(BCSID)?,
        "numPendingDeletionBlocks": counter(PENDING_DELETE_COUNT)?,
        "blockPendingDeletionBytes": counter(PENDING_DELETE_BYTES)?,
        "containerPath": text(&replica.dir),
        "open": state == ReplicaState::Open,
        "layoutVersion": layout,
        "closing": state == ReplicaState::Closing,
        "quasiClosed": state == ReplicaState::QuasiClosed,
        "unhealthy": state == ReplicaState::Unhealthy,
        "bytesUsed": bytes,
        "blockCount": blocks,
        "containerFileChecksum": replica.checksum,
        "closed": state == ReplicaState::Closed,
    }))
}

pub(super) fn inspect(replica: &Replica) -> Result<Value, Failure> {
    let totals = replica.aggregates()?;
    let expected = [
        (BLOCK_COUNT, Some(totals.blocks)),
        (BYTES_USED, Some(totals.bytes)),
        (PENDING_DELETE_COUNT, Some(totals.pending_blocks)),
        // Older versions do not keep this counter.
        (
            PENDING_DELETE_BYTES,
            replica.counter(PENDING_DELETE_BYTES)?.map(|_| totals.pending_bytes),
        ),
        (DELETE_TRANSACTION, None),
        (BCSID, None),
    ];
    let error = |property: &str, expected: Value, actual: Value| json!({"property": property, "expected": expected, "actual": actual, "repaired": false});
    let (mut counters, mut errors) = (Map::new(), Vec::new());
    for (name, expected) in expected {
        let actual = replica.counter(name)?;
        counters.insert(name.to_owned(), json!(actual));
        if expected.is_some_and(|expected| expected != actual.unwrap_or(0)) {
            errors.push(error(&format!("dBMetadata.{name}"), json!(expected), json!(actual)));
        }
    }
    let chunks = replica.chunks_dir();
    let is_present = chunks.is_dir();
    if !is_present {
        errors.push(error("chunksDirectory.present", json!(true), json!(false)));
    }
    let files = if is_present { entries(&chunks)?.len() } else { 0 };
    Ok(json!({
        "containerID": replica.descriptor.id.0,
        "schemaVersion": replica.schema.version(),
        "containerState": replica.descriptor.state.name(),
        "currentDatanodeID": replica.datanode,
        "originDatanodeID": replica.descriptor.origin_node,
        "dBMetadata": counters,
        "aggregates": {
            "blockCount": totals.blocks,
            "usedBytes": totals.bytes,
            "pendingDeleteBlocks": totals.pending_blocks,
            "pendingDeleteBytes": totals.pending_bytes,
        },
        "chunksDirectory": {"path": chunks.display().to_string(), "present": is_present, "fileCount": files},
        "correct": errors.is_empty(),
        "errors": errors,
    }))
}
