//! A store for unit tests.

use std::sync::Arc;

use hdds_types::ContainerId;
use ozone_db::MemoryStore;
use tempfile::TempDir;

use crate::{
    Container, ContainerStore, NewContainer, OpenDatabase, StorageType, StoreSettings,
    VolumeSettings,
};

/// A store with one empty, open container.
pub(crate) fn open_container() -> (TempDir, ContainerStore, Arc<Container>) {
    let dir = tempfile::tempdir().unwrap();
    let volume = VolumeSettings {
        root: dir.path().join("disk"),
        storage_type: StorageType::Disk,
        reserved_bytes: None,
    };
    let mut settings = StoreSettings::new(vec![volume], dir.path().join("meta"));
    settings.container_bytes_max = 1 << 20;
    let open: OpenDatabase = Arc::new(|_, _| Ok(Arc::new(MemoryStore::default())));
    let store = ContainerStore::open(settings, "CID-1", "dn1", &open, Arc::new(|_| ())).unwrap();
    let (container, _) = store.reserve(ContainerId(1), &NewContainer::open("pipeline", 0)).unwrap();
    (dir, store, container)
}
