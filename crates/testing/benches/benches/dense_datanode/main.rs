//! The container store of a dense datanode, for `tests/bench/run dense-datanode`.
//!
//! ```text
//! cargo bench -p benches --bench dense_datanode -- fill CONTAINERS CLUSTER_ID DATANODE_ID METADATA_DIR VOLUME...
//! cargo bench -p benches --bench dense_datanode -- delete OBJECTS DIR
//! ```
//! `fill` adds closed containers of one block to the volumes of a stopped datanode. `delete` packs so many objects into one
//! container, and prints the microseconds per object that it takes to delete them, with a round after each transaction.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use container_store::{
    ChunkWrite, Container, ContainerStore, NewContainer, OpenDatabase, PutBlock, StorageType,
    StoreSettings, VolumeSettings,
};
use hdds_proto::datanode::{BlockData, ChunkInfo, DatanodeBlockId};
use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::ContainerId;
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};

/// Above the ids that SCM has given out.
const FIRST_CONTAINER: u64 = 1_000_000;
const FIRST_BLOCK: i64 = 117_883_640_217_600_000;
const OBJECT: &[u8] = &[7; 1024];
const BLOCKS_PER_TRANSACTION: usize = 5_000;

fn main() {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match &words[..] {
        ["fill", containers, cluster, datanode, metadata, volumes @ ..] => {
            let store = open(cluster, datanode, metadata, volumes);
            let ids = (FIRST_CONTAINER..).take(containers.parse().expect("CONTAINERS is a number"));
            ids.for_each(|id| drop(closed_container(&store, id, 1)));
            store.close().expect("the store closes");
        }
        ["delete", objects, dir] => delete(objects.parse().expect("OBJECTS is a number"), dir),
        _ => println!("dense_datanode: nothing to do without `fill` or `delete`"),
    }
}

fn open(cluster: &str, datanode: &str, metadata: &str, volumes: &[&str]) -> ContainerStore {
    let volume = |root: &&str| VolumeSettings {
        root: root.into(),
        storage_type: StorageType::Disk,
        reserved_bytes: None,
    };
    let settings = StoreSettings::new(volumes.iter().map(volume).collect(), metadata.into());
    let settings = StoreSettings { container_bytes_max: 1 << 20, sync_chunks: false, ..settings };
    let database: OpenDatabase = Arc::new(|path: &Path, tables: &[&'static str]| {
        Ok(Arc::new(RocksStore::open(path, tables, &RocksSettings::default())?) as Arc<dyn Store>)
    });
    let store = ContainerStore::open(settings, cluster, datanode, &database, Arc::new(drop));
    let store = store.expect("the store opens");
    store.pack_small_blocks(true);
    store
}

fn closed_container(store: &ContainerStore, id: u64, blocks: usize) -> Arc<Container> {
    let new = NewContainer::open("pipeline", 0);
    let container = store.create(ContainerId(id), &new).expect("there is room");
    for (index, local_id) in (1..).zip(FIRST_BLOCK..).take(blocks) {
        let info = ChunkInfo {
            chunk_name: format!("{local_id}_chunk_1"),
            len: OBJECT.len() as u64,
            checksum_data: chunk_checksum::compute(Algorithm::Crc32, 0, OBJECT),
            ..ChunkInfo::default()
        };
        let write = ChunkWrite { local_id, info, data: Bytes::from_static(OBJECT) };
        store.write_small(&container, &write).expect("the chunk is written");
        let container_id = id.cast_signed();
        let block_id = DatanodeBlockId { container_id, local_id, ..DatanodeBlockId::default() };
        let data = BlockData { block_id, chunks: vec![write.info], ..BlockData::default() };
        store.put_block(&container, PutBlock { data, eof: true, index }).expect("it commits");
    }
    store.close_container(&container).expect("the container closes");
    store.tree(&container).expect("its tree is written");
    container
}

fn delete(objects: usize, dir: &str) {
    let store = open("CID-1", "dn", &format!("{dir}/metadata"), &[&format!("{dir}/volume")]);
    let container = closed_container(&store, FIRST_CONTAINER, objects);
    let blocks: Vec<i64> = (FIRST_BLOCK..).take(objects).collect();
    let begun = Instant::now();
    for (tx_id, blocks) in (1..).zip(blocks.chunks(BLOCKS_PER_TRANSACTION)) {
        let transaction = DeletedBlocksTransaction {
            tx_id,
            container_id: FIRST_CONTAINER.cast_signed(),
            local_id: blocks.to_vec(),
            ..DeletedBlocksTransaction::default()
        };
        store.accept_deletion(&transaction).expect("the transaction is accepted");
        store.delete_blocks(&|_| true);
    }
    while container.blocks() > 0 {
        assert!(store.delete_blocks(&|_| true).blocks > 0, "the deletion is stuck");
    }
    println!("{:.1}", begun.elapsed().as_secs_f64() * 1e6 / objects as f64);
}
