//! Takes snapshots while the writers write, reads them, and deletes them. Restores are in [`restore`].
//!
//! A snapshot may hold any state that a name had while the snapshot was created. Its first read decides which, for good.

mod restore;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use om_proto::Status;
use ozone_client::{ClientError, OzoneClient};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::oracle::State;
use crate::read::{ReadFailure, check_seen, pause, read};
use crate::run::{Run, Space, VOLUME};
use crate::stats::{Op, TIMED_OUT};
use restore::Workspace;

/// Snapshots that exist at once, about.
const SNAPSHOTS_MAX: usize = 8;
/// Between two attempts after the faults.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The states that each name may have.
type Expected = BTreeMap<String, Vec<State>>;

/// A snapshot whose creation was acknowledged, and whose deletion was not attempted.
struct Held {
    /// Index into [`Snapshots::spaces`].
    space: usize,
    name: String,
    expected: Expected,
}

/// The snapshots of a run.
pub struct Snapshots {
    run: Arc<Run>,
    client: OzoneClient,
    random: SmallRng,
    /// The writers' buckets, then those of the workspaces.
    spaces: Vec<Arc<Space>>,
    held: Vec<Held>,
    /// Numbers the names of snapshots, keys and directories.
    serial: u64,
}

impl Snapshots {
    /// Works until the run stops.
    ///
    /// # Errors
    /// Its buckets cannot be created.
    pub async fn start(run: Arc<Run>) -> Result<impl Future<Output = Self>, ClientError> {
        let mut this = Self {
            client: run.client(0).clone(),
            random: SmallRng::seed_from_u64(run.options.seed ^ 0x54a9_0000),
            spaces: run.spaces.clone(),
            held: Vec::new(),
            serial: 0,
            run,
        };
        let mut workspaces = Workspace::create_all(&mut this).await?;
        Ok(async move {
            while !this.run.stopping() {
                this.step(&mut workspaces).await;
                pause(&this.run, &mut this.random).await;
            }
            this
        })
    }

    async fn step(&mut self, workspaces: &mut [Workspace]) {
        match self.random.random_range(0..100) {
            _ if self.held.len() > SNAPSHOTS_MAX => self.delete_one().await,
            0..4 => {
                let space = self.random.random_range(0..self.run.spaces.len());
                self.create_beside_writers(space).await;
            }
            4..40 => self.read_one().await,
            _ => {
                let at = self.random.random_range(0..workspaces.len());
                workspaces[at].step(self).await;
            }
        }
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Runs an operation and counts it. `None` if it failed, and may or may not take effect.
    async fn attempt<T>(
        &self,
        op: Op,
        name: &str,
        work: impl Future<Output = Result<T, ClientError>>,
    ) -> Option<T> {
        let began = Instant::now();
        let message = match timeout(self.run.options.operation_limit, work).await {
            Ok(Ok(value)) => {
                self.run.stats.done(op, began, 0);
                return Some(value);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => TIMED_OUT.to_owned(),
        };
        self.run.stats.failed(op, began, name, &message);
        None
    }

    async fn create(&mut self, space: usize) -> Option<String> {
        let name = format!("snap-{}", self.next_serial());
        let work = self.client.create_snapshot(VOLUME, self.spaces[space].bucket, Some(&name));
        self.attempt(Op::CreateSnapshot, &name, work).await?;
        Some(name)
    }

    async fn create_beside_writers(&mut self, space: usize) {
        let oracle = &self.spaces[space].clone().oracle;
        let names = || oracle.all().into_iter().map(|(name, _)| name);
        let marks: HashMap<_, _> = names().map(|name| (name.clone(), oracle.now(&name))).collect();
        let Some(name) = self.create(space).await else { return };
        let expected = names().map(|key| {
            let allowed = oracle.allowed(&key, marks.get(&key).copied().unwrap_or_default());
            (key, allowed)
        });
        self.held.push(Held { space, name, expected: expected.collect() });
    }

    async fn delete_one(&mut self) {
        let held = self.held.swap_remove(self.random.random_range(0..self.held.len()));
        let work = self.client.delete_snapshot(VOLUME, self.spaces[held.space].bucket, &held.name);
        self.attempt(Op::DeleteSnapshot, &held.name, work).await;
    }

    async fn read_one(&mut self) {
        let Some(at) = (0..self.held.len()).choose(&mut self.random) else { return };
        if let Some(key) = self.held[at].expected.keys().choose(&mut self.random).cloned() {
            self.read_held(at, &key).await;
        }
    }

    /// Whether the key could be read.
    async fn read_held(&mut self, at: usize, key: &str) -> bool {
        let held = &self.held[at];
        let path = format!(".snapshot/{}/{key}", held.name);
        let Some(states) = self.check(held.space, &path, &held.expected[key]).await else {
            return false;
        };
        self.held[at].expected.insert(key.to_owned(), states);
        true
    }

    /// Reads a name that does not change. Returns the states that it may have from now on, or `None` if the read failed.
    async fn check(&self, space: usize, path: &str, allowed: &[State]) -> Option<Vec<State>> {
        let (space, began) = (&self.spaces[space], Instant::now());
        let message = match read(&self.client, space, path, self.run.options.operation_limit).await
        {
            Ok(seen) => {
                self.run.stats.done(
                    Op::Read,
                    began,
                    seen.pieces().iter().map(Bytes::len).sum::<usize>() as u64,
                );
                return Some(match check_seen(&seen, allowed) {
                    Ok(state) => vec![state],
                    Err((what, detail)) => {
                        self.run.violation(space, path, what, detail, seen.pieces());
                        allowed.to_vec()
                    }
                });
            }
            Err(ReadFailure::Client(error)) => error.to_string(),
            Err(ReadFailure::TooLong) => TIMED_OUT.to_owned(),
        };
        self.run.stats.failed(Op::Read, began, path, &message);
        None
    }

    /// After the faults: reads every name of every snapshot, then deletes all snapshots.
    ///
    /// # Errors
    /// They cannot be listed or deleted.
    pub async fn finish(mut self) -> Result<Value, ClientError> {
        let (end, mut names) = (Instant::now() + self.run.options.recovery_limit, 0);
        for at in 0..self.held.len() {
            for key in Vec::from_iter(self.held[at].expected.keys().cloned()) {
                names += 1;
                while !self.read_held(at, &key).await {
                    if Instant::now() > end {
                        let Held { space, name, .. } = &self.held[at];
                        let detail = format!("in snapshot {name}");
                        self.run.violation(
                            &self.spaces[*space],
                            &key,
                            "unreadable key",
                            detail,
                            &[],
                        );
                        break;
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
        // A violation keeps its evidence.
        if self.run.violations().is_empty() {
            self.delete_all().await?;
        }
        Ok(json!({"snapshots": self.held.len(), "names": names}))
    }

    /// Returns when they are purged too, because a bucket cannot be deleted before.
    async fn delete_all(&self) -> Result<(), ClientError> {
        let mut end = Instant::now() + self.run.options.recovery_limit;
        let end_if_pinned = end + om_proto::snapshot::PIN_TIMEOUT;
        for space in &self.spaces {
            loop {
                let left =
                    self.client.list_snapshots(VOLUME, space.bucket, "", None, usize::MAX).await?;
                let Some(first) = left.first() else { break };
                if Instant::now() > end {
                    self.run.violation(
                        space,
                        &first.name,
                        "snapshot is not purged",
                        String::new(),
                        &[],
                    );
                    break;
                }
                for snapshot in left.iter().filter(|snapshot| snapshot.is_active) {
                    match self.client.delete_snapshot(VOLUME, space.bucket, &snapshot.name).await {
                        // An earlier deletion that timed out has arrived.
                        Err(error) if error.status() == Some(Status::FileNotFound) => {}
                        // A restore that was interrupted has left its pin.
                        Err(error) if error.status() == Some(Status::InvalidSnapshotError) => {
                            end = end_if_pinned
                        }
                        deleted => deleted?,
                    }
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }
}
