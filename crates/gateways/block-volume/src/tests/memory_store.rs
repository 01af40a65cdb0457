//! A bucket in memory, with latency, failures, and processes that are paused or killed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hdds_client::reserve::Reserve;
use om_proto::GarbageCondition;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;

use crate::error::{DiskError, Result};
use crate::store::{Condition, Identity, KeyStatus, Listing, Object, Put, Store};

pub const RESERVE_BYTES: u64 = 128 << 20;

#[derive(Clone)]
pub struct Key {
    status: KeyStatus,
    data: Bytes,
}

#[derive(Default)]
pub struct Keys {
    pub objects: BTreeMap<String, Key>,
    /// The quota in bytes and in names. Puts that may use the reserve are not limited.
    pub quota: Option<(u64, usize)>,
    /// If set, the datanodes are full, and have this many bytes of their [`RESERVE_BYTES`] left.
    pub reserve_left: Option<u64>,
    pub peak_bytes: u64,
    /// Puts of keys whose name contains this text never return.
    pub black_hole: Option<String>,
    /// A key that may not be read.
    pub denied: Option<String>,
    pub reads: u64,
    generation: u64,
}

pub struct Bucket {
    pub keys: Mutex<Keys>,
    rng: Mutex<StdRng>,
}

/// One client of the bucket.
pub struct Process {
    bucket: Arc<Bucket>,
    pub is_paused: watch::Sender<bool>,
    /// Of 100 requests, this many fail; half of them after they have taken effect.
    pub failure_percent: AtomicU32,
}

impl Bucket {
    pub fn new(seed: u64) -> Arc<Self> {
        let rng = Mutex::new(StdRng::seed_from_u64(seed));
        Arc::new(Self { keys: Mutex::default(), rng })
    }

    pub fn process(self: &Arc<Self>) -> Arc<Process> {
        let is_paused = watch::Sender::new(false);
        Arc::new(Process { bucket: Arc::clone(self), is_paused, failure_percent: 0.into() })
    }

    /// The names and sizes of the keys whose name contains `part`.
    pub fn find(&self, part: &str) -> Vec<(String, u64)> {
        let keys = self.keys.lock();
        let found = keys.objects.iter().filter(|(name, _)| name.contains(part));
        found.map(|(name, object)| (name.clone(), object.data.len() as u64)).collect()
    }

    /// Destroys the data of a disk's checkpoints, as the loss of a container does. The OM still has the keys.
    pub fn corrupt_checkpoints(&self, disk: &str) {
        for (name, key) in &mut self.keys.lock().objects {
            if name.contains(&format!("/{disk}/")) && name.contains("/checkpoints/") {
                key.data = vec![0; key.data.len()].into();
            }
        }
    }

    pub fn bytes(&self) -> u64 {
        self.keys.lock().bytes()
    }

    fn latency(&self) -> Duration {
        let mut rng = self.rng.lock();
        let longest = if rng.random_ratio(1, 20) { 300 } else { 5 };
        Duration::from_millis(rng.random_range(0..longest))
    }
}

impl Keys {
    fn bytes(&self) -> u64 {
        self.objects.values().map(|key| key.data.len() as u64).sum()
    }

    fn put(&mut self, key: String, put: Put) -> Result<()> {
        let (current, data) = (
            self.objects.get(&key).map(|it| it.status.generation),
            Bytes::from(put.pieces.concat()),
        );
        let (bytes_max, names_max) =
            self.quota.filter(|_| put.reserve.is_none()).unwrap_or((u64::MAX, usize::MAX));
        let bytes = self.bytes() + data.len() as u64;
        match put.condition {
            Condition::Absent if current.is_some() => Err(DiskError::AlreadyExists(key)),
            Condition::Generation(it) if current != Some(it) => Err(DiskError::AlreadyExists(key)),
            _ if bytes > bytes_max => Err(DiskError::QuotaExceeded("space quota".to_owned())),
            _ if self.objects.len() >= names_max => {
                Err(DiskError::QuotaExceeded("namespace quota".to_owned()))
            }
            _ => {
                self.take_reserve(put.reserve, data.len() as u64)?;
                (self.generation, self.peak_bytes) =
                    (self.generation + 1, self.peak_bytes.max(bytes));
                self.objects.insert(
                    key,
                    Key {
                        status: KeyStatus {
                            generation: self.generation,
                            note: put.note,
                            mark: put.mark,
                        },
                        data,
                    },
                );
                Ok(())
            }
        }
    }

    fn take_reserve(&mut self, reserve: Option<Reserve>, bytes: u64) -> Result<()> {
        let Some(left) = self.reserve_left.as_mut().filter(|_| bytes > 0) else { return Ok(()) };
        let floor = match reserve {
            Some(Reserve::Most) => 0,
            Some(_) => RESERVE_BYTES / 2,
            None => RESERVE_BYTES,
        };
        if *left < floor + bytes {
            return Err(DiskError::OutOfSpace("out of space".to_owned()));
        }
        *left -= bytes;
        Ok(())
    }

    fn object(&self, key: &str) -> Result<&Key> {
        if self.denied.as_deref() == Some(key) {
            return Err(DiskError::Denied(key.to_owned()));
        }
        self.objects.get(key).ok_or_else(|| DiskError::NotFound(format!("key {key}")))
    }
}

impl Process {
    async fn run(&self) {
        let _ = self.is_paused.subscribe().wait_for(|is_paused| !is_paused).await;
    }

    /// Runs a request with random latency and failures. It takes effect even if its caller is gone by then.
    async fn request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Keys) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run().await;
        let (roll, percent) =
            (self.bucket.rng.lock().random_range(0..200), self.failure_percent.load(Relaxed));
        let failed = || Err(DiskError::Store("injected failure".to_owned()));
        if roll < percent {
            return failed();
        }
        let (bucket, there, back) =
            (Arc::clone(&self.bucket), self.bucket.latency(), self.bucket.latency());
        let result = tokio::spawn(async move {
            tokio::time::sleep(there).await;
            effect(&mut bucket.keys.lock())
        });
        let result = result.await.unwrap();
        tokio::time::sleep(back).await;
        self.run().await;
        if roll < 2 * percent { failed() } else { result }
    }

    async fn children(&self, directory: &str) -> Result<Vec<(String, u64)>> {
        let directory = directory.to_owned();
        self.request(move |keys| {
            let below = keys.objects.range(directory.clone()..).map_while(|(name, object)| {
                Some((name.strip_prefix(&directory)?.to_owned(), object.data.len() as u64))
            });
            Ok(below.collect())
        })
        .await
    }
}

#[async_trait]
impl Store for Process {
    async fn put(&self, key: &str, put: Put) -> Result<()> {
        if self.bucket.keys.lock().black_hole.as_ref().is_some_and(|part| key.contains(part)) {
            return std::future::pending().await;
        }
        let key = key.to_owned();
        self.request(move |keys| keys.put(key, put)).await
    }

    async fn get(&self, key: &str) -> Result<Object> {
        let key = key.to_owned();
        self.request(move |keys| {
            keys.object(&key)
                .map(|it| Object { generation: it.status.generation, data: it.data.clone() })
        })
        .await
    }

    async fn status(&self, key: &str) -> Result<KeyStatus> {
        let key = key.to_owned();
        self.request(move |keys| keys.object(&key).map(|it| it.status.clone())).await
    }

    async fn read_start(&self, key: &str, bytes: u64) -> Result<Bytes> {
        self.bucket.keys.lock().reads += 1;
        let data = self.get(key).await?.data;
        Ok(data.slice(..data.len().min(bytes as usize)))
    }

    async fn read(&self, key: &str, identity: Identity, range: Range<u64>) -> Result<Bytes> {
        let data = self.get(key).await?.data;
        identity.check(
            key,
            Identity { writer: crate::format::writer_of(&data), bytes: data.len() as u64 },
        )?;
        Ok(data.slice(range.start as usize..range.end as usize))
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        let (from, to) = (from.to_owned(), to.to_owned());
        self.request(move |keys| {
            let Key { status, data } = keys.object(&from)?.clone();
            keys.put(
                to,
                Put { note: status.note, mark: status.mark, ..Put::new(data, Condition::Absent) },
            )?;
            keys.objects.remove(&from);
            Ok(())
        })
        .await
    }

    /// A long listing has two pages, which are read at different times.
    async fn list(&self, directory: &str, after: &str) -> Result<Listing> {
        let mut children = self.children(directory).await?;
        children.retain(|(name, _)| **name > *after);
        if children.len() > 4 {
            children.truncate(children.len() - 1);
            let marker = children[children.len() - 1].0.clone();
            children.extend(self.children(directory).await?.into_iter().filter(|it| it.0 > marker));
        }
        let mut listing = Listing::default();
        for (name, size) in children {
            match name.split_once('/') {
                Some((directory, _)) => listing.directories.push(directory.to_owned()),
                None => listing.keys.push((name, size)),
            }
        }
        listing.directories.dedup();
        Ok(listing)
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        self.request(move |keys| {
            names.iter().for_each(|name| drop(keys.objects.remove(name)));
            Ok(())
        })
        .await
    }

    /// Ignores the condition, as Java's OM does.
    async fn delete_garbage(&self, names: Vec<String>, _: GarbageCondition) -> Result<()> {
        self.delete(names).await
    }

    async fn remove_directory(&self, _: &str, _: bool) -> Result<()> {
        Ok(())
    }

    async fn check_suitable(&self) -> Result<()> {
        Ok(())
    }
}
