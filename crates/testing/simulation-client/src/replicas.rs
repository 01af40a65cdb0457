//! Compares the replicas of keys byte by byte. Checksums show only that each replica agrees with itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context;
use hdds_client::{BlockLocation, BlockReader, Pipeline, StripeReader};
use hdds_types::ReplicationConfig;
use ozone_client::key::Key;
use ozone_client::{ClientError, OzoneClient};
use serde::Serialize;

#[derive(Default, Serialize)]
pub struct Comparison {
    /// The number of reads that have succeeded.
    reads: u64,
    /// The errors of the other reads.
    failed: Vec<String>,
    /// The blocks whose bytes depend on the replicas that are read.
    differing: Vec<String>,
}

/// Compares all keys of a bucket.
pub async fn compare(
    client: &OzoneClient,
    volume: &str,
    bucket: &str,
) -> Result<Comparison, ClientError> {
    let listed = client.bucket(volume, bucket).await?;
    let mut comparison = Comparison::default();
    let mut start: Option<String> = None;
    loop {
        let (page, has_more) = client.list_keys(&listed, "", start.as_deref(), 1000).await?;
        start = page.last().map(|key| key.name.clone());
        for file in page.iter().filter(|key| key.is_file) {
            comparison.add(client, &client.key(volume, bucket, &file.name, true).await?).await;
        }
        if !has_more {
            return Ok(comparison);
        }
    }
}

impl Comparison {
    async fn add(&mut self, client: &OzoneClient, key: &Key) {
        let pipelines = key.locations.iter().filter_map(|location| location.pipeline.as_ref());
        let replicas = pipelines.map(|pipeline| pipeline.nodes.len()).max().unwrap_or(1);
        for location in &key.locations {
            let block = format!("block {} of {}", location.block, key.summary.name);
            let mut contents = BTreeSet::new();
            for first in 0..replicas {
                match read(client, key, location, first).await {
                    Ok(content) => {
                        self.reads += 1;
                        contents.insert(content);
                    }
                    Err(error) => self.failed.push(format!("{block}: {error:#}")),
                }
            }
            if contents.len() > 1 {
                self.differing.push(block);
            }
        }
    }
}

/// Reads a block from the fewest datanodes that can serve it, beginning with the one at position `first` in its pipeline.
async fn read(
    client: &OzoneClient,
    key: &Key,
    location: &BlockLocation,
    first: usize,
) -> anyhow::Result<Vec<u8>> {
    let (datanodes, mut content) = (client.datanodes(), Vec::new());
    if let Some(ReplicationConfig::Ec(ec)) = key.summary.replication {
        let location = narrowed(location, first, ec.data as usize)?;
        let mut reader = StripeReader::new(datanodes, &location, ec, 0, location.length)?;
        while let Some(piece) = reader.next().await? {
            content.extend_from_slice(&piece);
        }
    } else {
        let location = narrowed(location, first, 1)?;
        let mut reader =
            BlockReader::open(datanodes, &location, location.offset, location.length).await?;
        while let Some(piece) = reader.next().await? {
            content.extend_from_slice(&piece);
        }
    }
    Ok(content)
}

fn narrowed(location: &BlockLocation, first: usize, count: usize) -> anyhow::Result<BlockLocation> {
    let whole = location.pipeline.as_deref().context("the block has no pipeline")?;
    let replicas = whole.nodes.len();
    // Another block of the key may have a surplus replica, which this one need not match.
    anyhow::ensure!(first < replicas || replicas >= 3, "the block has only {replicas} replicas");
    let pipeline = Pipeline {
        nodes: whole.nodes.iter().cycle().skip(first).take(count).cloned().collect(),
        replica_indexes: whole
            .replica_indexes
            .iter()
            .cycle()
            .skip(first)
            .take(count)
            .copied()
            .collect(),
        order: Vec::new(),
        ..whole.clone()
    };
    Ok(BlockLocation { pipeline: Some(Arc::new(pipeline)), ..location.clone() })
}
