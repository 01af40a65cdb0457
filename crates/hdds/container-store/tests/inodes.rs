//! A volume whose file system runs out of inodes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use container_store::{
    Code, ContainerStore, NewContainer, OpenDatabase, StorageType, StoreSettings, VolumeSettings,
};
use hdds_types::ContainerId;
use ozone_db::{MemoryStore, Store};
use ozone_host::{Capacity, Entry, File, Host, Inodes, Metadata, OpenMode, Platform};

const INODES: u64 = 400;

/// This machine, where the files below a directory have [`INODES`] inodes.
struct FewInodes(Host, PathBuf);

impl FewInodes {
    fn used(&self, dir: &Path) -> u64 {
        self.0.entries(dir).iter().map(|entry| 1 + self.used(&entry.path)).sum()
    }
}

macro_rules! delegate {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result { self.0.$name($($argument),*) })*
    };
}

impl Platform for FewInodes {
    delegate! {
        open(path: &Path, mode: OpenMode) -> io::Result<File>;
        metadata(path: &Path) -> io::Result<Metadata>;
        read_dir(dir: &Path) -> io::Result<Vec<Entry>>;
        create_dir(dir: &Path) -> io::Result<()>;
        rename(from: &Path, to: &Path) -> io::Result<()>;
        remove_file(path: &Path) -> io::Result<()>;
        remove_dir_all(dir: &Path) -> io::Result<()>;
        sync_dir(dir: &Path) -> io::Result<()>;
        now() -> Instant;
        wall_clock() -> SystemTime;
        sleep(duration: Duration) -> ();
        random() -> u64;
    }

    fn capacity(&self, _: &Path) -> io::Result<Capacity> {
        Ok(Capacity { capacity: 1 << 40, available: 1 << 40 })
    }

    fn inodes(&self, _: &Path) -> Option<Inodes> {
        Some(Inodes { total: INODES, available: INODES.saturating_sub(self.used(&self.1)) })
    }
}

#[test]
fn writes_stop_before_the_inodes_run_out_and_a_reserve_is_released_when_they_do() {
    let dir = tempfile::tempdir().unwrap();
    let (root, others) = (dir.path().join("disk"), dir.path().join("others"));
    let host = Host::new(Arc::new(FewInodes(Host::default(), dir.path().to_owned())));
    let volume = VolumeSettings { root, storage_type: StorageType::Disk, reserved_bytes: None };
    let settings = StoreSettings::new(vec![volume], dir.path().join("meta"));
    let open: OpenDatabase =
        Arc::new(|_, _| Ok(Arc::new(MemoryStore::default()) as Arc<dyn Store>));
    let settings = StoreSettings { host: host.clone(), ..settings };
    let store = ContainerStore::open(settings, "CID-1", "dn", &open, Arc::new(drop)).unwrap();
    let volume = &store.volumes()[0];
    volume.manage_inode_reserve();
    let available = || host.inodes(dir.path()).unwrap().available;
    let take_one = || host.write(&others.join(available().to_string()), b"").unwrap();
    host.create_dir(&others).unwrap();

    while available() > 0 && !volume.usage().unwrap().is_full() {
        take_one();
    }
    assert_eq!(available(), INODES / 4);
    let new = NewContainer::open("pipeline", 0);
    assert_eq!(store.reserve(ContainerId(1), &new).unwrap_err().code, Code::DiskOutOfSpace);

    while available() > 0 {
        take_one();
    }
    volume.manage_inode_reserve();
    assert!(available() > 16 && volume.usage().unwrap().is_full());

    host.remove_dir_all(&others).unwrap();
    store.reserve(ContainerId(1), &new).unwrap();
}
