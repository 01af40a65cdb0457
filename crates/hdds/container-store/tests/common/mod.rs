//! A datanode's store with a closed container.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use container_store::{
    ChunkWrite, Container, ContainerStore, NewContainer, OpenDatabase, PutBlock, StorageType,
    StoreSettings, VolumeSettings,
};
use hdds_proto::datanode::{BlockData, ChunkInfo, DatanodeBlockId};
use hdds_proto::hdds::ContainerReplicaProto;
use hdds_types::ContainerId;
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};
use parking_lot::Mutex;

pub const ID: ContainerId = ContainerId(513);
pub const BLOCKS: i64 = 40;

pub struct Node {
    pub dir: tempfile::TempDir,
    pub reports: Arc<Mutex<Vec<ContainerReplicaProto>>>,
}

impl Node {
    pub fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), reports: Arc::default() }
    }

    pub fn start(&self, name: &str) -> ContainerStore {
        self.start_on(name, &["d1"])
    }

    /// With these disks.
    pub fn start_on(&self, name: &str, disks: &[&str]) -> ContainerStore {
        let volumes = disks.iter().map(|disk| VolumeSettings {
            root: self.dir.path().join(disk),
            storage_type: StorageType::Disk,
            reserved_bytes: None,
        });
        let settings = StoreSettings::new(volumes.collect(), self.dir.path().join("meta"));
        let open: OpenDatabase = Arc::new(|path: &Path, tables: &[&'static str]| {
            let store = RocksStore::open(path, tables, &RocksSettings::default())?;
            Ok(Arc::new(store) as Arc<dyn Store>)
        });
        let reports = self.reports.clone();
        let changes = Arc::new(move |replica| reports.lock().push(replica));
        let settings = StoreSettings { container_bytes_max: 1 << 20, ..settings };
        ContainerStore::open(settings, "CID-1", name, &open, changes).unwrap()
    }
}

pub fn content(local_id: i64) -> Vec<u8> {
    (0..local_id as usize * 300).map(|at| (at % 251) as u8).collect()
}

pub fn block_id(id: ContainerId, local_id: i64) -> DatanodeBlockId {
    let container_id = id.0.cast_signed();
    DatanodeBlockId { container_id, local_id, ..DatanodeBlockId::default() }
}

/// A closed container of some blocks.
pub fn filled(store: &ContainerStore, id: ContainerId) -> Arc<Container> {
    let container = store.reserve(id, &NewContainer::open("pipeline", 0)).unwrap().0;
    (1..=BLOCKS).for_each(|local_id| put(store, &container, local_id, &content(local_id)));
    store.close_container(&container).unwrap();
    container
}

/// Commits a block of one chunk.
pub fn put(store: &ContainerStore, container: &Arc<Container>, local_id: i64, data: &[u8]) {
    let info = ChunkInfo {
        chunk_name: format!("{local_id}_chunk_1"),
        len: data.len() as u64,
        checksum_data: chunk_checksum::compute(Algorithm::Crc32c, 1024, data),
        ..ChunkInfo::default()
    };
    let write = ChunkWrite { local_id, info, data: Bytes::copy_from_slice(data) };
    store.write_small(container, &write).unwrap();
    let (block_id, chunks) = (block_id(container.id(), local_id), vec![write.info]);
    let data = BlockData { block_id, chunks, ..BlockData::default() };
    let put = PutBlock { data, eof: true, index: local_id.unsigned_abs() };
    store.put_block(container, put).unwrap();
}
