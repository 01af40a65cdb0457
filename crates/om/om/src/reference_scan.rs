//! Serves the namespace's references to blocks to `ozone admin fsck`, from one consistent view.
//!
//! ```text
//!  first request ─► reserved blocks, then a checkpoint of om.db ─► a thread scans it ─► pages ─► further requests
//! ```
//! The thread holds nothing of the live database. It ends, and the checkpoint is removed, when the last page is
//! taken or the client has not asked for [`IDLE_MAX`].

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use hadoop_rpc::server::RpcError;
use om_core::references::{self, Sink};
use om_core::{Agreed, Failure, Namespace, TableCache, tables};
use om_proto::fsck::{
    Inconsistency, Referrer, ScanRequest, ScanResponse, ScanState, Scope, ServiceInfo,
};
use ozone_daemon::tasks;
use ozone_db_rocks::{RocksSettings, RocksStore};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::init;
use crate::raft_handle::ReadLease;
use crate::security::AccessControl;
use crate::service::{Context, Stopped};
use crate::snapshots::SnapshotCheckpoints;

/// The maximum number of concurrent reference scans.
const SCANS_MAX: usize = 8;
/// The time without a client request after which a scan is abandoned.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// How long a request waits for the next page before it returns an empty one.
const PAGE_WAIT: Duration = Duration::from_secs(2);
/// A page ends with the referrer that reaches this size.
const PAGE_BYTES: usize = 512 << 10;
/// Problems that one scan reports at most.
const PROBLEMS_MAX: usize = 100;
/// Memory for the block cache of a checkpoint, in bytes.
const BLOCK_CACHE_BYTES: usize = 8 << 20;
/// The maximum number of open files of a scanned checkpoint.
const OPEN_FILES_MAX: i32 = 128;

/// The scans under way.
pub(crate) struct ReferenceScans {
    context: Context,
    access: Arc<AccessControl>,
    running: Mutex<HashMap<u64, Running>>,
    slots: Arc<Semaphore>,
}

struct Running {
    pages: Receiver<ScanResponse>,
    sent: u64,
    asked: Instant,
}

impl ReferenceScans {
    pub fn new(context: Context, access: Arc<AccessControl>) -> Self {
        Self {
            context,
            access,
            running: Mutex::default(),
            slots: Arc::new(Semaphore::new(SCANS_MAX)),
        }
    }

    /// Starts a scan or returns its next page.
    pub async fn serve(&self, request: ScanRequest) -> Result<ScanResponse, RpcError> {
        let raft = &self.context.raft;
        let Some(id) = request.scan else {
            raft.check_leader()?;
            raft.await_readable(ReadLease::Declined).await?;
            let started = self.start(request.scope.unwrap_or_default()).await;
            return Ok(started.unwrap_or_else(|error| {
                ended(ScanState::Failed, &format!("failed to start a scan: {error:#}"))
            }));
        };
        let running = self.running.lock().remove(&id);
        let Some(running) = running.filter(|running| running.sent == request.pages) else {
            // A follower sends the client on to the leader, which may have the scan.
            raft.check_leader()?;
            return Ok(ended(ScanState::Expired, ""));
        };
        Ok(self.next_page(id, running).await)
    }

    async fn start(&self, scope: Scope) -> anyhow::Result<ScanResponse> {
        self.running.lock().retain(|_, running| running.asked.elapsed() < IDLE_MAX);
        let slot = self.slots.clone().try_acquire_owned();
        let slot = slot.with_context(|| format!("{SCANS_MAX} scans are running; retry later"))?;
        let starting = self.context.clone();
        let (info, pages) = tasks::spawn_blocking(move || spawn(&starting, scope, slot)).await??;
        let id = self.access.ids.next();
        self.running.lock().insert(id, Running { pages, sent: 1, asked: Instant::now() });
        let state = ScanState::Running.into();
        Ok(ScanResponse { state, scan: id, service: Some(info), ..ScanResponse::default() })
    }

    async fn next_page(&self, id: u64, running: Running) -> ScanResponse {
        let pages = running.pages.clone();
        let page = match tasks::spawn_blocking(move || pages.recv_timeout(PAGE_WAIT)).await {
            Ok(Ok(page)) => page,
            Ok(Err(RecvTimeoutError::Timeout)) => ended(ScanState::Running, ""),
            _ => ended(ScanState::Expired, ""),
        };
        if page.state() == ScanState::Running {
            let running = Running { sent: running.sent + 1, asked: Instant::now(), ..running };
            self.running.lock().insert(id, running);
        }
        ScanResponse { scan: id, ..page }
    }
}

/// The response to a caller who may not scan.
pub(crate) fn denial(why: &str) -> ScanResponse {
    ended(ScanState::Failed, &format!("PERMISSION_DENIED {why}"))
}

fn ended(state: ScanState, message: &str) -> ScanResponse {
    ScanResponse { state: state.into(), message: message.to_owned(), ..ScanResponse::default() }
}

/// Takes a checkpoint and starts the thread that scans it. Does blocking I/O.
fn spawn(
    context: &Context,
    scope: Scope,
    slot: OwnedSemaphorePermit,
) -> anyhow::Result<(ServiceInfo, Receiver<ScanResponse>)> {
    let settings = &*context.settings;
    let version = init::read_version(settings)?.context("the VERSION file is missing")?;
    let info = ServiceInfo {
        id: settings.service.clone(),
        cluster_id: version.cluster_id,
        open_key_expiry_ms: settings.open_key_expiry.as_millis().try_into().unwrap_or(u64::MAX),
        epoch: context.history.epoch()?.number,
        is_on_hold: context.history.is_on_hold(),
        is_archived: context.archive.is_enabled(),
        lacks_checkpoint: context.archive.lacks_checkpoint(),
    };
    // Read reserved blocks before the checkpoint: they move into the key tables, never back, so
    // none is missed.
    let reserved =
        context.tables.look(|ns| om_core::reserved::abandoned(ns, |_| false, usize::MAX))?;
    let blocks = reserved.into_iter().map(|reserved| om_proto::fsck::BlockReference {
        container: reserved.block.container_id,
        local_id: reserved.block.local_id,
        ..Default::default()
    });
    let reserved = Referrer { blocks: blocks.collect(), ..Referrer::default() };
    let checkpoint = context.tables.checkpoint()?;
    let (sender, pages) = crossbeam_channel::bounded(1);
    let mut pager = Pager {
        sender,
        page: ScanResponse::default(),
        bytes: 0,
        problems: 0,
        is_abandoned: false,
        snapshots: SnapshotCheckpoints::new(&settings.directory),
    };
    let agreed = settings.rules.agreed;
    std::thread::Builder::new().name("om-reference-scan".to_owned()).spawn(move || {
        let _ = pager.referrer(reserved);
        let (state, message) = match scan(checkpoint.path(), &agreed, &scope, &mut pager) {
            Ok(()) => (ScanState::Finished, String::new()),
            Err(Failure::Store(error)) => (ScanState::Failed, error.to_string()),
            Err(Failure::Rejected(error)) => {
                let status = error.status.as_str_name();
                (ScanState::NotFound, format!("{status} {}", error.message.unwrap_or_default()))
            }
        };
        drop((checkpoint, slot));
        pager.page.message = message;
        pager.send(state);
    })?;
    Ok((info, pages))
}

fn scan(
    database: &Path,
    agreed: &Agreed,
    scope: &Scope,
    sink: &mut dyn Sink,
) -> Result<(), Failure> {
    let settings = RocksSettings {
        block_cache_bytes: BLOCK_CACHE_BYTES,
        open_files_max: OPEN_FILES_MAX,
        ..RocksSettings::default()
    };
    let store = RocksStore::open_read_only(database, &tables::ALL, &settings)?;
    references::scan(&Namespace::new(&TableCache::new(Arc::new(store)), agreed), scope, sink)
}

/// Shows every referrer of a database that does not change, and returns what could not be read. `directory` has the checkpoints of
/// its snapshots. Blocks on the disk.
pub(crate) fn scan_all(
    database: &Path,
    directory: &Path,
    agreed: &Agreed,
    visit: &mut dyn FnMut(Referrer) -> ControlFlow<()>,
) -> anyhow::Result<Vec<String>> {
    let snapshots = SnapshotCheckpoints::new(directory);
    let mut visitor = Visitor { visit, problems: Vec::new(), snapshots };
    scan(database, agreed, &Scope::default(), &mut visitor).map_err(Stopped::from)?;
    Ok(visitor.problems)
}

struct Visitor<'a> {
    visit: &'a mut dyn FnMut(Referrer) -> ControlFlow<()>,
    problems: Vec<String>,
    snapshots: SnapshotCheckpoints,
}

impl Sink for Visitor<'_> {
    fn referrer(&mut self, referrer: Referrer) -> ControlFlow<()> {
        (self.visit)(referrer)
    }

    fn problem(&mut self, message: String) {
        self.problems.extend((self.problems.len() < PROBLEMS_MAX).then_some(message));
    }

    fn open_snapshot(&mut self, id: &str) -> Result<Arc<TableCache>, String> {
        self.snapshots.open(id)
    }
}

/// Gathers what a scan finds into pages.
struct Pager {
    sender: Sender<ScanResponse>,
    page: ScanResponse,
    bytes: usize,
    problems: usize,
    /// Whether the client failed to fetch a page. No later page may be sent, least of all one that
    /// reports completion.
    is_abandoned: bool,
    snapshots: SnapshotCheckpoints,
}

impl Pager {
    fn send(&mut self, state: ScanState) {
        let page = ScanResponse { state: state.into(), ..std::mem::take(&mut self.page) };
        self.bytes = 0;
        self.is_abandoned = self.is_abandoned || self.sender.send_timeout(page, IDLE_MAX).is_err();
    }
}

impl Sink for Pager {
    fn referrer(&mut self, referrer: Referrer) -> ControlFlow<()> {
        self.bytes += referrer.encoded_len();
        self.page.referrers.push(referrer);
        if self.bytes >= PAGE_BYTES {
            self.send(ScanState::Running);
        }
        if self.is_abandoned { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn inconsistency(&mut self, found: Inconsistency) {
        self.bytes += found.encoded_len();
        self.page.inconsistencies.push(found);
        if self.bytes >= PAGE_BYTES {
            self.send(ScanState::Running);
        }
    }

    fn problem(&mut self, message: String) {
        self.problems += 1;
        if self.problems <= PROBLEMS_MAX {
            self.page.problems.push(message);
        }
    }

    fn open_snapshot(&mut self, id: &str) -> Result<Arc<TableCache>, String> {
        self.snapshots.open(id)
    }
}
