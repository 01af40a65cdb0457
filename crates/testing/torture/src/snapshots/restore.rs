//! Buckets that one task changes, so that their state is known exactly: overwrites, versions, renames in quick succession, restores.
//!
//! An operation that fails may take effect at any later time. The task then leaves its directory for a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use om_proto::BucketLayoutProto;
use om_proto::s3::{VERSIONING, VERSIONS_ON};
use ozone_client::ClientError;
use ozone_client::bucket::NewBucket;
use ozone_client::key::NewKey;
use ozone_client::snapshot::Extraneous;
use rand::Rng;
use rand::seq::IteratorRandom;

use super::{Held, Snapshots};
use crate::oracle::State;
use crate::run::{Space, VOLUME};
use crate::stats::Op;

/// Keys in a workspace at most.
const KEYS_MAX: usize = 12;
const KEY_BYTES_MAX: u64 = 64 << 10;

/// A directory in a bucket.
pub(super) struct Workspace {
    /// Index into [`Snapshots::spaces`].
    space: usize,
    is_versioned: bool,
    directory: String,
    keys: BTreeMap<String, State>,
}

impl Workspace {
    /// A file system and a versioned object store.
    pub async fn create_all(task: &mut Snapshots) -> Result<Vec<Self>, ClientError> {
        let mut all = Vec::new();
        for (bucket, layout, is_versioned) in [
            ("restored-files", BucketLayoutProto::FileSystemOptimized, false),
            ("restored-versions", BucketLayoutProto::ObjectStore, true),
        ] {
            let new = NewBucket { layout: Some(layout), ..NewBucket::default() };
            task.client.create_bucket(VOLUME, bucket, new).await?;
            if is_versioned {
                let versioning = BTreeMap::from([(VERSIONING.to_owned(), VERSIONS_ON.to_owned())]);
                task.client.set_bucket_metadata(VOLUME, bucket, versioning).await?;
            }
            let (space, directory) = (task.spaces.len(), format!("g{}/", task.next_serial()));
            task.spaces.push(Arc::new(Space::new(bucket, layout)));
            all.push(Self { space, is_versioned, directory, keys: BTreeMap::new() });
        }
        Ok(all)
    }

    pub async fn step(&mut self, task: &mut Snapshots) {
        let existing = self.keys.keys().choose(&mut task.random).cloned();
        let done = match (task.random.random_range(0..100), existing) {
            (0..15, Some(key)) => self.put(task, key).await,
            (15..30, Some(key)) if !self.is_versioned => self.rename_twice(task, key).await,
            (30..45, Some(key)) => self.delete(task, key).await,
            (45..55, Some(_)) => self.snapshot(task).await,
            (55..65, Some(_)) => self.restore(task).await,
            (_, Some(key)) if self.keys.len() >= KEYS_MAX => self.delete(task, key).await,
            _ => {
                let serial = task.next_serial();
                self.put(task, format!("{}d{}/k{serial}", self.directory, serial % 3)).await
            }
        };
        if done.is_none() {
            self.directory = format!("g{}/", task.next_serial());
            self.keys.clear();
        }
    }

    async fn put(&mut self, task: &mut Snapshots, key: String) -> Option<()> {
        let content = task.run.new_content(task.random.random_range(1..KEY_BYTES_MAX));
        let work = async {
            let new = NewKey { size: content.length, ..NewKey::default() };
            let bucket = task.spaces[self.space].bucket;
            let mut writer = task.client.create_key(VOLUME, bucket, &key, new).await?;
            for piece in content.pieces() {
                writer.write(piece).await?;
            }
            writer.close().await
        };
        task.attempt(Op::Put, &key, work).await?;
        self.keys.insert(key, State::Holds(content));
        Some(())
    }

    async fn delete(&mut self, task: &Snapshots, key: String) -> Option<()> {
        self.keys.remove(&key);
        let work = task.client.delete_key(VOLUME, task.spaces[self.space].bucket, &key, false);
        task.attempt(Op::Delete, &key, work).await.map(drop)
    }

    async fn rename_twice(&mut self, task: &mut Snapshots, mut key: String) -> Option<()> {
        let state = self.keys.remove(&key)?;
        for _ in 0..2 {
            let to = format!("{}k{}", self.directory, task.next_serial());
            let work = task.client.rename_key(VOLUME, task.spaces[self.space].bucket, &key, &to);
            task.attempt(Op::Rename, &key, work).await?;
            key = to;
        }
        self.keys.insert(key, state);
        Some(())
    }

    async fn snapshot(&self, task: &mut Snapshots) -> Option<()> {
        let name = task.create(self.space).await?;
        let expected = self.keys.iter().map(|(key, state)| (key.clone(), vec![*state])).collect();
        task.held.push(Held { space: self.space, name, expected });
        Some(())
    }

    /// Rolls the directory back to one of its snapshots, and reads what it had before and has now.
    async fn restore(&mut self, task: &mut Snapshots) -> Option<()> {
        let is_own = |held: &&Held| {
            held.space == self.space
                && held.expected.keys().any(|key| key.starts_with(&self.directory))
        };
        let Some(held) = task.held.iter().filter(is_own).choose(&mut task.random) else {
            return Some(());
        };
        let bucket = task.spaces[self.space].bucket;
        let work = task.client.restore_snapshot(
            VOLUME,
            bucket,
            &held.name,
            &self.directory,
            Extraneous::Delete,
        );
        task.attempt(Op::Restore, &self.directory, work).await?;
        let restored = held.expected.iter().map(|(key, states)| (key.clone(), states[0])).collect();
        let before = std::mem::replace(&mut self.keys, restored);
        for key in before.keys().chain(self.keys.keys()).collect::<BTreeSet<_>>() {
            task.check(self.space, key, &[*self.keys.get(key).unwrap_or(&State::Absent)]).await;
        }
        Some(())
    }
}
