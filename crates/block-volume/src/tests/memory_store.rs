//! A bucket in memory, with latency, failures, and processes that are paused or killed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;

use crate::error::{DiskError, Result};
use crate::store::{Condition, Listing, Object, Store};

#[derive(Default)]
pub struct Keys {
    pub objects: BTreeMap<String, Object>,
    /// Puts of keys whose name contains this text never return.
    pub black_hole: Option<String>,
    pub reads: u64,
    generation: u64,
}

pub struct Bucket {
    pub keys: Mutex<Keys>,
    pub is_full: AtomicBool,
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
        Arc::new(Self { keys: Mutex::default(), is_full: false.into(), rng })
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

    pub fn bytes(&self) -> u64 {
        self.find("").iter().map(|(_, bytes)| bytes).sum()
    }

    fn latency(&self) -> Duration {
        let mut rng = self.rng.lock();
        let longest = if rng.random_ratio(1, 20) { 300 } else { 5 };
        Duration::from_millis(rng.random_range(0..longest))
    }
}

impl Keys {
    fn object(&self, key: &str) -> Result<&Object> {
        self.objects.get(key).ok_or_else(|| DiskError::NotFound(format!("key {key}")))
    }
}

impl Process {
    async fn run(&self) {
        let _ = self.is_paused.subscribe().wait_for(|is_paused| !is_paused).await;
    }

    /// A request takes effect even if its caller is gone by then.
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
    async fn put(&self, key: &str, pieces: Vec<Bytes>, condition: Condition) -> Result<()> {
        let (key, data) = (key.to_owned(), Bytes::from(pieces.concat()));
        if self.bucket.is_full.load(Relaxed) && !data.is_empty() {
            return Err(DiskError::QuotaExceeded("the bucket is full".to_owned()));
        }
        if self.bucket.keys.lock().black_hole.as_ref().is_some_and(|part| key.contains(part)) {
            return std::future::pending().await;
        }
        self.request(move |keys| {
            let current = keys.objects.get(&key).map(|object| object.generation);
            match condition {
                Condition::Absent if current.is_some() => Err(DiskError::AlreadyExists(key)),
                Condition::Generation(it) if current != Some(it) => {
                    Err(DiskError::AlreadyExists(key))
                }
                _ => {
                    keys.generation += 1;
                    keys.objects.insert(key, Object { generation: keys.generation, data });
                    Ok(())
                }
            }
        })
        .await
    }

    async fn get(&self, key: &str) -> Result<Object> {
        let key = key.to_owned();
        self.request(move |keys| keys.object(&key).cloned()).await
    }

    async fn generation(&self, key: &str) -> Result<u64> {
        Ok(self.get(key).await?.generation)
    }

    async fn read(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        self.bucket.keys.lock().reads += 1;
        let data = self.get(key).await?.data;
        let index = |at: u64| data.len().min(at as usize);
        Ok(data.slice(index(range.start)..index(range.end)))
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

    async fn remove_directory(&self, _: &str) -> Result<()> {
        Ok(())
    }

    async fn check_suitable(&self, _: &str) -> Result<()> {
        Ok(())
    }
}
