//! Block volumes in the simulated cluster: guests, two real NBD servers with their journals, `ozone disk`, and the bucket's other features.
//!
//! A guest outlives its connections and never repeats an acknowledged write, like QEMU. It must read what it has written, and may get
//! an error only where a step expects one. After that, and for any other reader, each sector has its flushed version or a later one.

mod commands;
mod copies;
mod faults;
mod features;
mod guest;
mod history;
mod restores;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use block_volume::{BucketStore, Disks};
use scm_core::rng::Rng;
use tokio::time::{sleep, timeout};

use self::guest::{Failure, Guest, Request, Server};
use self::history::{Content, History, SECTOR};
use crate::step::{Layout, Setup};
use crate::world::{BUCKET, VOLUME, World};

const STEPS: usize = 200;
const SECTORS: usize = 256;
/// The limit for one step, in virtual time. It is longer than any outage.
const STEP_TIMEOUT: Duration = Duration::from_secs(3_600);

/// A disk, with the guest that writes it.
struct Subject {
    name: String,
    guest: Guest,
    history: History,
    snapshots: BTreeMap<String, Content>,
}

struct Run {
    world: World,
    rng: Rng,
    disks: Disks,
    servers: [Arc<Server>; 2],
    /// The disks under test. The current step acts on the first.
    subjects: Vec<Subject>,
    /// Former guests that have lost their disk, but keep trying to write.
    fenced: Vec<Guest>,
    /// Readers that stay connected.
    idle_readers: Vec<Guest>,
    bucket_snapshots: Vec<String>,
    has_quota: bool,
    /// The directory that has the quota, unless the bucket has it.
    limited_directory: Option<String>,
    /// Numbers the writes, and makes names unique.
    counter: u32,
}

fn export(name: &str) -> String {
    format!("{VOLUME}/{BUCKET}/{name}")
}

impl Run {
    async fn new(seed: u64) -> Result<Self> {
        let mut rng = Rng::new(seed);
        let layout = [Layout::Fso, Layout::Obs, Layout::Legacy, Layout::LegacyPaths][rng.below(4)];
        let world = World::new(Setup { layout, unit_bytes: 64 << 10 }).await?;
        world.cluster.lock().outages.latencies = Some(Rng::new(rng.next_u64()));
        let disks =
            Disks::new(Arc::new(BucketStore::open(world.owner.clone(), VOLUME, BUCKET).await?));
        let servers =
            [Server::start(&world.owner, true)?, Server::start(&world.owner, rng.below(4) > 0)?];
        disks.create("disk", (SECTORS * SECTOR) as u64).await?;
        let (subjects, fenced, idle_readers, bucket_snapshots) = Default::default();
        let mut run = Self {
            world,
            rng,
            disks,
            servers,
            subjects,
            fenced,
            idle_readers,
            bucket_snapshots,
            has_quota: false,
            limited_directory: None,
            counter: 0,
        };
        run.add_subject("disk".to_owned(), History::of(&vec![0; SECTORS])).await?;
        Ok(run)
    }

    fn subject(&mut self) -> &mut Subject {
        &mut self.subjects[0]
    }

    fn name(&self) -> String {
        self.subjects[0].name.clone()
    }

    fn number(&mut self) -> u32 {
        self.counter += 1;
        self.counter
    }

    fn millis(&mut self, below: usize) -> Duration {
        Duration::from_millis(self.rng.below(below) as u64)
    }

    fn new_guest(&mut self, name: &str) -> Guest {
        Guest::new(&self.servers[self.rng.below(2)], export(name))
    }

    fn sectors(&mut self) -> Range<usize> {
        let (count, longest) = (self.subject().history.len(), [4, 4, 16, 128][self.rng.below(4)]);
        let start = self.rng.below(count);
        start..(start + 1 + self.rng.below(longest)).min(count)
    }

    /// Adds a disk and starts its guest. Half of the guests use the disk's plain name until a step needs a token.
    async fn add_subject(&mut self, name: String, history: History) -> Result<()> {
        let guest = self.new_guest(&name);
        self.subjects.insert(0, Subject { name, guest, history, snapshots: BTreeMap::new() });
        if self.rng.below(2) == 0 { self.attach(false).await } else { self.boot().await }
    }

    /// Starts a new guest with a new token.
    async fn attach(&mut self, force: bool) -> Result<()> {
        let token = self.disks.attach(&self.name(), force).await?;
        let guest = self.new_guest(&format!("{}:{token}", self.name()));
        let old = std::mem::replace(&mut self.subject().guest, guest);
        self.fenced.push(old);
        self.boot().await
    }

    async fn boot(&mut self) -> Result<()> {
        let Subject { guest, history, .. } = self.subject();
        let found = guest.read_all().await?;
        history.check(&found).context("a new guest")?;
        *history = History::of(&found);
        Ok(())
    }

    /// Sends a request of the guest. If the quota is exhausted, the guest pauses until the operator has removed the quota, as under QEMU.
    async fn request(&mut self, request: Request) -> Result<()> {
        self.subject().history.begin(&request);
        let mut result = self.subject().guest.call(&request).await;
        if result == Err(Failure::NO_SPACE)
            && self.has_quota
            && !matches!(request, Request::Trim(_))
        {
            let Subject { guest, history, .. } = self.subject();
            let mut found = guest.read_all().await?;
            // The disk may just have grown.
            found.truncate(history.len());
            history.check(&found).context("with a full quota")?;
            self.clear_quota().await?;
            result = self.subject().guest.call(&request).await;
        }
        result.with_context(|| format!("{request:?}"))?;
        self.subject().history.end(&request);
        Ok(())
    }

    async fn write(&mut self) -> Result<()> {
        let request = Request::Write(self.sectors(), self.number());
        self.request(request).await
    }

    async fn trim(&mut self) -> Result<()> {
        let request = Request::Trim(self.sectors());
        self.request(request).await
    }

    async fn verify(&mut self) -> Result<()> {
        let Subject { guest, history, .. } = self.subject();
        History::of(&history.latest()).check(&guest.read_all().await?).context("the guest")
    }

    /// Reads a disk or snapshot through any server, without a token.
    async fn read_as_other(&mut self, name: &str) -> Result<Content> {
        let mut reader = self.new_guest(name);
        let found = reader.read_all().await.with_context(|| format!("a reader of {name}"))?;
        if name.contains('@') && self.idle_readers.len() < 3 {
            self.idle_readers.push(reader);
        }
        Ok(found)
    }

    async fn inspect(&mut self) -> Result<()> {
        let found = self.read_as_other(&self.name()).await?;
        self.subject().history.check(&found).context("a reader")
    }

    async fn pause(&mut self) -> Result<()> {
        sleep(self.millis(1_500)).await;
        Ok(())
    }

    /// Runs a random step, and returns its name.
    async fn step(&mut self) -> Result<&'static str> {
        let chosen = self.rng.below(self.subjects.len());
        self.subjects.swap(0, chosen);
        macro_rules! one_of {
            ($($weight:literal $step:ident($($argument:expr)?),)*) => {{
                let mut roll = self.rng.below(0 $(+ $weight)*) as i64;
                $(
                    roll -= $weight;
                    if roll < 0 {
                        let done = timeout(STEP_TIMEOUT, Box::pin(self.$step($($argument)?))).await.context("timed out").flatten();
                        return done.map(|()| stringify!($step)).context(stringify!($step));
                    }
                )*
                unreachable!("the roll is below the sum")
            }};
        }
        one_of! {
            90 write(), 6 trim(), 25 request(Request::Flush), 8 verify(), 4 inspect(), 6 pause(),
            8 kill_server(), 2 restart_server(), 2 lose_journal(), 2 attach(true), 3 wake_fenced(), 3 outage(), 2 fill_datanodes(), 2 abandon_connection(),
            4 snapshot(), 2 delete_snapshot(), 2 clone_disk(), 2 flatten(), 2 rollback(), 1 rename(), 1 grow(), 1 back_up(), 1 delete(), 4 undelete(),
            2 copy_disk(), 2 copy_header(),
            3 set_quota(), 3 set_directory_quota(), 2 change_permission(), 2 snapshot_bucket(), 2 restore_bucket(), 1 expire(), 3 mistake(), 4 background(), 1 restore_om(), 1 check(),
        }
    }

    /// Verifies and deletes everything.
    async fn end(&mut self) -> Result<()> {
        while !self.fenced.is_empty() {
            self.wake_fenced().await?;
        }
        // A parent can be deleted only after its clones, so this may take several rounds.
        while !self.subjects.is_empty() {
            self.subjects.rotate_left(1);
            self.verify().await?;
            self.check().await?;
            self.delete_unless_parent().await?;
        }
        let left = self.key_names().await?;
        ensure!(left.is_empty(), "keys are left: {left:?}");
        let errors = &self.world.cluster.lock().internal_errors;
        ensure!(errors.is_empty(), "{errors:?}");
        Ok(())
    }
}

/// Runs the steps of a seed on block volumes. Returns their number, or what went wrong.
pub fn run_disks(seed: u64) -> Result<usize> {
    invariant::enable();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    runtime.block_on(Box::pin(async {
        let (mut run, mut steps) = (Run::new(seed).await?, Vec::new());
        while steps.len() < STEPS {
            let step = run.step().await;
            let layout = run.world.setup.layout;
            steps.push(step.with_context(|| {
                format!("{layout:?}, after {:?}", &steps[steps.len().saturating_sub(8)..])
            })?);
        }
        timeout(STEP_TIMEOUT, Box::pin(run.end()))
            .await
            .context("timed out")
            .flatten()
            .context("at the end")?;
        Ok(STEPS)
    }))
}
