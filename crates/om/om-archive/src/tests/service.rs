//! Members that apply one log to databases in memory, and archive them.

use std::collections::BTreeMap;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use ozone_daemon::master_keys::MasterKeys;
use ozone_db::{Batch, DbError, Durability, Edit, MemoryStore, Range, Store, WriteObserver};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use crate::*;

const TABLES: [&str; 2] = ["rows", "index"];
/// The first byte of a key decides its file. The log changes one file after the other.
const FILES: u8 = 8;
const ENTRIES_PER_FILE: u64 = 50;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The edits of the log entries in `from + 1..=to`.
fn entries(from: u64, to: u64) -> Batch {
    let mut batch = Batch::default();
    for index in from + 1..=to {
        let (mut rng, file) =
            (StdRng::seed_from_u64(index), (index / ENTRIES_PER_FILE) as u8 % FILES);
        match (rng.random_range(0..20), rng.random_range(0..60)) {
            (0, key) => batch.delete_range(TABLES[0], vec![file, key], vec![file, key + 3]),
            (1..4, key) => batch.delete(TABLES[0], vec![file, key]),
            (_, key) => batch.put(TABLES[0], vec![file, key], rng.random::<[u8; 32]>().to_vec()),
        }
    }
    batch.put(TABLES[1], "last", to.to_be_bytes().to_vec());
    batch
}

fn rows_of(store: &dyn Store) -> Rows {
    let mut rows = Rows::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        rows.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    };
    store.visit(TABLES[0], Range::ALL, &mut visit).unwrap();
    rows
}

fn rows_at(index: u64) -> Rows {
    let store = MemoryStore::default();
    store.write(entries(0, index), Durability::Memory).unwrap();
    rows_of(&store)
}

fn index_of(batch: &Batch) -> Option<u64> {
    match batch.edits.last()? {
        Edit::Put { value, .. } => Some(u64::from_be_bytes(value[..].try_into().ok()?)),
        _ => None,
    }
}

/// What survives a member's process. The rows follow from the index.
pub struct Disk {
    pub directory: TempDir,
    pub index: u64,
    pub sequence: u64,
    pub role: Role,
    /// The leader that the member follows. A leader that was dropped never responds.
    pub leader: Option<Weak<Archiver>>,
    pub requests_to_leader: usize,
}

impl Disk {
    pub fn journal(&self) -> PathBuf {
        self.directory.path().join("ARCHIVE-JOURNAL")
    }
}

#[async_trait]
impl Member for Mutex<Disk> {
    fn checkpoint(&self) -> anyhow::Result<Checkpoint> {
        let (disk, mut files) = (self.lock(), Vec::new());
        let all = rows_at(disk.index);
        for file in 0..FILES {
            let mut batch = Batch::default();
            all.range(vec![file]..vec![file + 1])
                .for_each(|(key, value)| batch.put(TABLES[0], key.clone(), value.clone()));
            let Some(contents) = rows::encode(&batch, |_, _| true) else { continue };
            let name = format!("{}.sst", crc32fast::hash(&contents));
            let path = disk.directory.path().join(&name);
            if !path.exists() {
                fs::write(&path, contents)?;
            }
            files.push((name, path));
        }
        Ok(Checkpoint {
            files,
            cluster_id: "CID-1".to_owned(),
            layout_version: 1,
            guard: Box::new(()),
        })
    }

    fn role(&self) -> Role {
        self.lock().role.clone()
    }

    fn is_follower(&self) -> bool {
        self.lock().leader.is_some()
    }

    async fn archived_by_leader(&self) -> Option<u64> {
        self.lock().requests_to_leader += 1;
        let leader = self.lock().leader.as_ref()?.upgrade();
        match leader {
            Some(leader) => leader.restorable_index(),
            None => std::future::pending().await,
        }
    }
}

pub struct Om {
    pub disk: Arc<Mutex<Disk>>,
    pub recorder: Arc<Recorder>,
    pub archiver: Arc<Archiver>,
    writer: Identity,
    task: JoinHandle<()>,
}

impl Om {
    /// Flushes the log up to `index` in one batch.
    pub fn apply(&self, index: u64) {
        let batch = entries(self.disk.lock().index, index);
        let write = || {
            let mut disk = self.disk.lock();
            (disk.index, disk.sequence) = (index, disk.sequence + batch.edits.len() as u64);
            Ok(disk.sequence)
        };
        self.recorder.observe(&batch, &write).unwrap();
    }

    /// Returns the journal as it is while the database is written; the write then fails.
    pub fn fail_to_apply(&self, index: u64) -> Vec<u8> {
        let (batch, journal) = (entries(self.disk.lock().index, index), Mutex::default());
        let write = || {
            *journal.lock() = fs::read(self.disk.lock().journal()).unwrap();
            Err(DbError::Engine { path: "om.db".to_owned(), message: "full".to_owned() })
        };
        self.recorder.observe(&batch, &write).unwrap_err();
        journal.into_inner()
    }

    /// Makes this member a follower of `leader`, or the leader if `leader` is this member.
    pub fn follow(&self, leader: &Self) {
        let (mut disk, leads) = (self.disk.lock(), self.writer == leader.writer);
        disk.role.is_current_leader = leads;
        disk.leader = (!leads).then(|| Arc::downgrade(&leader.archiver));
    }

    pub async fn kill(&self) {
        self.task.abort();
        // Virtual time passes only once the member's blocking tasks have ended.
        sleep(Duration::from_millis(1)).await;
    }
}

pub struct Service {
    pub cluster: Cluster,
    pub policy: Policy,
    pub keys: Arc<Keys>,
    /// How far the clocks of the members are ahead.
    pub clock_error: Arc<Mutex<Duration>>,
    began: Instant,
}

/// A temporary directory, in memory where that is possible, since a fetch syncs its files.
fn directory() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Each key is its name's first byte, repeated.
pub fn keys(names: &[&str]) -> Arc<Keys> {
    let keys = names.iter().map(|name| ((*name).to_owned(), [name.as_bytes()[0]; 32])).collect();
    Arc::new(Keys::new(
        names.first().map(|usual| MasterKeys { keys, usual: (*usual).to_owned() }),
        Vec::new(),
    ))
}

impl Service {
    pub fn new(seed: u64, window: Duration) -> Self {
        let check_interval = Duration::from_secs(4);
        let policy = Policy {
            optional_below: None,
            replicas: 1,
            window,
            log_bytes_min: 6_000,
            bytes_per_second: 20_000,
            block_bytes: 1_500,
            check_interval,
        };
        Self {
            cluster: Cluster::new(seed),
            policy,
            keys: keys(&["a"]),
            clock_error: Arc::default(),
            began: Instant::now(),
        }
    }

    pub fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// A member with a new database at `index`.
    pub fn start(&self, node: &str, epoch: u64, index: u64) -> Om {
        let role = Role { is_ready: true, ..Role::default() };
        let disk = Arc::new(Mutex::new(Disk {
            directory: directory(),
            index,
            sequence: 0,
            role,
            leader: None,
            requests_to_leader: 0,
        }));
        self.open(Identity { service: "om".to_owned(), node: node.to_owned(), epoch }, disk)
    }

    /// Kills a member, changes its disk, and starts it.
    pub async fn restart(&self, om: &mut Om, change: impl FnOnce(&mut Disk)) {
        om.kill().await;
        change(&mut om.disk.lock());
        *om = self.open(om.writer.clone(), om.disk.clone());
    }

    fn open(&self, writer: Identity, disk: Arc<Mutex<Disk>>) -> Om {
        let (began, schema) = (self.began, Schema { is_archived: |_, _| true, index_of });
        let error = self.clock_error.clone();
        let recorder = Arc::new(Recorder::new(
            schema,
            30_000,
            Arc::new(move || (began.elapsed() + *error.lock()).as_millis() as u64),
        ));
        {
            let Disk { directory, index, sequence, .. } = &*disk.lock();
            recorder.attach(Opened {
                path: directory.path(),
                writer: writer.clone(),
                sequence: *sequence,
                index: *index,
            });
        }
        let archiver = Arc::new(Archiver::new(
            self.reader(self.cluster.clone()),
            recorder.clone(),
            disk.clone(),
            self.policy,
        ));
        let running = archiver.clone();
        Om {
            disk,
            recorder,
            archiver,
            writer,
            task: tokio::spawn(async move { running.run().await }),
        }
    }

    pub fn reader(&self, cluster: Cluster) -> Reader {
        Reader { service: "om".to_owned(), blocks: Arc::new(cluster), keys: self.keys.clone() }
    }

    /// Rebuilds a database from what the datanodes have now, and checks that it is the true one of its log index.
    pub async fn rebuild(&self, wanted: Wanted) -> anyhow::Result<Fetched> {
        self.rebuild_from(self.cluster.frozen(), wanted).await
    }

    pub async fn rebuild_from(&self, cluster: Cluster, wanted: Wanted) -> anyhow::Result<Fetched> {
        let (home, opened) = (directory(), Mutex::new(Arc::new(MemoryStore::default())));
        let open = |path: &Path| {
            let store = Arc::new(MemoryStore::default());
            for file in fs::read_dir(path).into_iter().flatten() {
                let batch =
                    rows::decode(&fs::read(file.unwrap().path()).unwrap(), &TABLES).unwrap();
                store.write(batch, Durability::Memory)?;
            }
            *opened.lock() = store.clone();
            Ok(store as _)
        };
        let target = Target {
            directory: Some(home.path()),
            open: &open,
            tables: &TABLES,
            patience: Duration::ZERO,
            report: &|_| (),
        };
        let wanted = Wanted { now_ms: self.now_ms(), absent_max: 1, ..wanted };
        let fetched = self.reader(cluster).fetch(&wanted, &target).await?;
        assert!(rows_of(&**opened.lock()) == rows_at(fetched.end.index), "wrong rows: {fetched:?}");
        Ok(fetched)
    }
}
