//! Reads over the data port while replicas move.

use std::ops::Range;

use md5::{Digest, Md5};
use tokio::time::Instant;

use super::wire::Packet;
use super::*;
use crate::checksum::{self, BlockSum};
use crate::fake_cluster::{ADDRESS, BLOCK_BYTES, FakeCluster, Place};
use crate::namespace::Path;
use crate::proto::{BlockHeader, ChecksumBlock, ClientHeader, Empty, LocatedBlock, ReadBlock};

const JAVA_CLIENT: &str = "DFSClient_NONMAPREDUCE_1_1";

fn path(name: &str) -> Path {
    Path { text: format!("/vol/buck/{name}"), is_raw: false }
}

pub(super) async fn open(gateway: &Shared, name: &str) -> Vec<BlockHeader> {
    let located =
        gateway.blocks.locate(("alice", ADDRESS), &path(name), 0, u64::MAX).await.unwrap();
    let header = |it: LocatedBlock| BlockHeader { block: it.block, token: Some(it.token) };
    located.blocks.into_iter().map(header).collect()
}

/// Returns the client's and the gateway's end of a connection. The pipe holds a whole response.
fn connect() -> (DuplexStream, Socket) {
    let (client, gateway) = tokio::io::duplex(2 * BLOCK_BYTES);
    (client, BufReader::new(Either::Right(gateway)))
}

/// Reads a range of a block. Returns the bytes that have arrived, and the gateway's result.
pub(super) async fn read_block(
    gateway: &Shared,
    block: &BlockHeader,
    range: Range<usize>,
) -> (Vec<u8>, io::Result<()>) {
    let (mut client, mut socket) = connect();
    wire::send(&mut client, &Empty {}).await.unwrap();
    let (header, offset, length) = (
        ClientHeader { base: block.clone(), client: Some(JAVA_CLIENT.to_owned()) },
        range.start as u64,
        range.len() as u64,
    );
    let outcome =
        Box::pin(read::block(gateway, &mut socket, ReadBlock { header, offset, length })).await;
    drop(socket);
    let reply: OperationReply = wire::receive(&mut client).await.unwrap();
    let mut data = Vec::new();
    while let Ok(packet) = Packet::read(&mut client).await {
        data.extend_from_slice(&packet.data);
    }
    let skipped = reply.read_info.map_or(0, |it| offset - it.first_offset) as usize;
    (data.split_off(skipped.min(data.len())), outcome)
}

pub(super) async fn block_checksum(gateway: &Shared, block: &BlockHeader) -> io::Result<Vec<u8>> {
    let (mut client, mut socket) = connect();
    let request = ChecksumBlock { header: block.clone(), options: None };
    Box::pin(read::checksum(gateway, &mut socket, request)).await?;
    let reply: OperationReply = wire::receive(&mut client).await.unwrap();
    Ok(reply.block_checksum.unwrap().value.to_vec())
}

pub(super) fn checksum_of(data: &[u8]) -> Vec<u8> {
    let mut sum = BlockSum::new(false);
    sum.update(data);
    sum.finish()
}

/// A cluster with the file `f`.
fn cluster_with(length: usize) -> (FakeCluster, Vec<u8>) {
    let (cluster, data) =
        (FakeCluster::default(), Vec::from_iter((0..length).map(|at| (at % 251) as u8)));
    cluster.lock().create("f", &data);
    (cluster, data)
}

async fn expect(gateway: &Shared, block: &BlockHeader, data: &[u8]) {
    let (found, outcome) = read_block(gateway, block, 0..data.len()).await;
    outcome.unwrap();
    assert!(found == data);
}

#[tokio::test(start_paused = true)]
async fn only_hadoops_client_gets_larger_chunks_than_from_hdfs() {
    let gateway = cluster_with(1500).0.gateway(Place::Alone);
    let block = open(&gateway, "f").await.remove(0);
    for (name, expected) in [(JAVA_CLIENT, (16 << 10, 0)), ("go-hdfs-1", (512, 1024))] {
        let (mut client, mut socket) = connect();
        wire::send(&mut client, &Empty {}).await.unwrap();
        let header = ClientHeader { base: block.clone(), client: Some(name.to_owned()) };
        let request = ReadBlock { header, offset: 1492, length: 8 };
        Box::pin(read::block(&gateway, &mut socket, request)).await.unwrap();
        let reply: OperationReply = wire::receive(&mut client).await.unwrap();
        let info = reply.read_info.unwrap();
        assert_eq!((info.checksum.chunk_bytes, info.first_offset), expected);
        assert!(Packet::read(&mut client).await.unwrap().is_intact(&info.checksum));
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_of_moved_replicas_does_not_pause() {
    let (cluster, data) = cluster_with(BLOCK_BYTES);
    let gateway = cluster.gateway(Place::Colocated);
    let (blocks, began) = (open(&gateway, "f").await, Instant::now());
    cluster.lock().move_replicas(|| true);
    expect(&gateway, &blocks[0], &data).await;
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_read_of_lost_replicas_pauses_before_each_of_its_three_retries() {
    let (cluster, _) = cluster_with(10);
    let gateway = cluster.gateway(Place::Colocated);
    let (blocks, began) = (open(&gateway, "f").await, Instant::now());
    cluster.lock().are_datanodes_down = true;
    assert!(read_block(&gateway, &blocks[0], 0..10).await.1.is_err());
    assert_eq!(began.elapsed(), Duration::from_secs(3));
}

#[tokio::test(start_paused = true)]
async fn only_the_first_read_looks_up_moved_replicas() {
    for place in [Place::Alone, Place::Colocated] {
        let (cluster, data) = cluster_with(BLOCK_BYTES);
        let gateway = cluster.gateway(place);
        let blocks = open(&gateway, "f").await;
        cluster.lock().move_replicas(|| true);
        cluster.lock().lookups = 0;
        for _ in 0..3 {
            expect(&gateway, &blocks[0], &data).await;
        }
        assert_eq!(cluster.lock().lookups, 1, "{place:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_checksum_request_looks_up_moved_replicas() {
    let (cluster, data) = cluster_with(BLOCK_BYTES);
    let gateway = cluster.gateway(Place::Colocated);
    let blocks = open(&gateway, "f").await;
    cluster.lock().move_replicas(|| true);
    cluster.lock().lookups = 0;
    for _ in 0..3 {
        assert_eq!(block_checksum(&gateway, &blocks[0]).await.unwrap(), checksum_of(&data));
    }
    assert_eq!(cluster.lock().lookups, 1);
}

#[tokio::test(start_paused = true)]
async fn the_checksum_of_a_file_needs_one_lookup_for_all_its_moved_blocks() {
    for length in [3 * BLOCK_BYTES + 1, 4 * BLOCK_BYTES] {
        let (cluster, data) = cluster_with(length);
        let file = cluster.users().namespace("alice").open(&path("f")).await.unwrap();
        cluster.lock().move_replicas(|| true);
        cluster.lock().lookups = 0;
        let (_, found) = checksum::of_file(&file, BLOCK_BYTES as u64).await.unwrap();
        let sums = Vec::from_iter(data.chunks(BLOCK_BYTES).flat_map(checksum_of));
        assert!(found.ends_with(&Md5::digest(sums)));
        assert_eq!(cluster.lock().lookups, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_reader_is_not_given_the_older_locations_that_were_kept_for_another() {
    for place in [Place::Alone, Place::Colocated] {
        let (cluster, data) = cluster_with(BLOCK_BYTES);
        let gateway = cluster.gateway(place);
        let old = open(&gateway, "f").await;
        cluster.lock().move_replicas(|| true);
        expect(&gateway, &old[0], &data).await;
        cluster.lock().move_replicas(|| true);
        let new = open(&gateway, "f").await;
        cluster.lock().is_om_away = true;
        expect(&gateway, &new[0], &data).await;
    }
}

/// HDFS's client gets the new locations of all blocks when the first fails.
#[tokio::test(start_paused = true)]
async fn a_reader_that_has_outlasted_a_move_also_outlasts_a_later_rename() {
    let (cluster, data) = cluster_with(2 * BLOCK_BYTES);
    let gateway = cluster.gateway(Place::Colocated);
    let blocks = open(&gateway, "f").await;
    cluster.lock().move_replicas(|| true);
    expect(&gateway, &blocks[0], &data[..BLOCK_BYTES]).await;
    cluster.lock().rename("f", "g");
    expect(&gateway, &blocks[1], &data[BLOCK_BYTES..]).await;
}

#[tokio::test(start_paused = true)]
async fn of_a_converted_file_each_block_keeps_only_its_own_locations() {
    let (cluster, data) = cluster_with(10 * BLOCK_BYTES);
    let gateway = cluster.gateway(Place::Colocated);
    let blocks = open(&gateway, "f").await;
    cluster.lock().convert("f");
    cluster.lock().reclaim();
    for (block, data) in blocks.iter().zip(data.chunks(BLOCK_BYTES)) {
        expect(&gateway, block, data).await;
        let grant = gateway.blocks.grant(block).unwrap();
        let kept = gateway.blocks.file_of(&grant, block).await.unwrap();
        // A block overlaps at most three stored ones, and one location stands for all before them.
        assert!(kept.key().locations.len() <= 4, "{}", kept.key().locations.len());
        cluster.lock().is_om_away = true;
        expect(&gateway, block, data).await;
        cluster.lock().is_om_away = false;
    }
}
