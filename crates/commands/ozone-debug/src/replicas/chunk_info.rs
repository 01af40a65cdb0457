//! `ozone debug replicas chunk-info` (`ChunkKeyHandler`).

use futures_util::future::join_all;
use hdds_proto::datanode::{BlockData, ChunkInfo};
use hdds_types::ReplicationConfig;
use ozone_cli::address::Kind;
use ozone_cli::output::stderr_line;
use ozone_cli::{Failure, Session};
use serde_json::{Value, json};

use super::cluster::{Cluster, Replica, ScmOptions};

pub(super) fn run(session: &Session, uri: &str) -> Result<(), Failure> {
    let address = session.address(uri, Kind::Key, 0)?;
    let options = ScmOptions::default();
    let cluster = Cluster::new(session.client(&address)?, session, &options);
    let (volume, bucket, name) = (&address.volume, &address.bucket, &address.key);
    let blocks = session.block_on(async {
        let key = cluster.client.stored_key(volume, bucket, name, true).await?;
        let mut blocks = Vec::new();
        for location in &key.locations {
            let token = cluster.container_token(location.block.container).await?;
            let replicas = Replica::all(location).into_iter();
            let described = replicas
                .map(|one| describe(&cluster, one, token.as_deref(), key.summary.replication));
            blocks.push(join_all(described).await.into_iter().flatten().collect::<Vec<_>>());
        }
        Ok(blocks)
    })?;
    if blocks.is_empty() {
        stderr_line!("No key locations found.");
        return Ok(());
    }
    session.print_json(
        &json!({"volumeName": volume, "bucketName": bucket, "name": name, "keyLocations": blocks}),
    )
}

/// `None`, and a line on stderr, for a replica that cannot be read.
async fn describe(
    cluster: &Cluster<'_>,
    replica: Replica<'_>,
    token: Option<&str>,
    replication: Option<ReplicationConfig>,
) -> Option<Value> {
    let node = replica.node;
    let (block, container) =
        futures_util::try_join!(cluster.block(replica), cluster.container(replica, token))
            .inspect_err(|error| {
                stderr_line!("Error getting block from datanode {}: {error}", node.host)
            })
            .ok()?;
    let file = if block.chunks.is_empty() {
        String::new()
    } else {
        format!("{}/chunks/{}.block", container.container_path(), block.block_id.local_id)
    };
    let mut shown = json!({
        "datanode": {"hostname": node.host, "ip": node.ip, "uuid": node.uuid},
        "file": file,
        "blockData": block_data(&block),
    });
    if let Some(ReplicationConfig::Ec(ec)) = replication {
        let is_parity = replica.index as usize > ec.data as usize;
        shown["chunkType"] = json!(if is_parity { "PARITY" } else { "DATA" });
        shown["replicaIndex"] = json!(replica.index);
    }
    Some(shown)
}

fn block_data(block: &BlockData) -> Value {
    let id = &block.block_id;
    json!({
        "blockID": {
            "containerID": id.container_id,
            "localID": id.local_id,
            "blockCommitSequenceId": id.block_commit_sequence_id(),
        },
        "size": block.chunks.iter().map(|chunk| chunk.len).fold(0, u64::saturating_add),
        "chunks": block.chunks.iter().map(chunk).collect::<Vec<_>>(),
    })
}

fn chunk(chunk: &ChunkInfo) -> Value {
    let data = &chunk.checksum_data;
    let mut shown = json!({
        "offset": chunk.offset,
        "len": chunk.len,
        "checksums": data.checksums.iter().map(hex::encode).collect::<Vec<_>>(),
        "checksumType": data.r#type().as_str_name(),
        "bytesPerChecksum": data.bytes_per_checksum,
    });
    let checksum_bytes = data.checksums.first().map(|first| first.len()).filter(|bytes| *bytes > 0);
    if let (Some(stripe), Some(bytes)) = (&chunk.stripe_checksum, checksum_bytes) {
        shown["stripeChecksum"] = stripe.chunks_exact(bytes).map(hex::encode).collect();
    }
    shown
}
