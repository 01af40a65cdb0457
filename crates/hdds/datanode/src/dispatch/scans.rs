//! On-demand scans that readers and operators request: see [`hdds_client::scan`] and
//! `BlockCommands::report_corrupt`.
//!
//! A reader's corruption report is not trusted. The datanode verifies a few reported chunks in each
//! round, and acts only on a checksum error that it finds itself.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use container_store::{
    ChunkWrite, Code, Container, ContainerStore, ReplicaState, Scanned, StoreError,
};
use hdds_client::scan;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    DatanodeBlockId, KeyValue, Type,
};
use hdds_proto::hdds::container_action::Reason;
use hdds_types::ContainerId;

use super::Dispatcher;

/// Maximum queued corruption reports, in total and per container. Further reports are dropped.
const REPORTS_MAX: usize = 1_024;
const REPORTS_PER_CONTAINER_MAX: usize = 8;
/// Chunks that one round verifies.
const REPORTS_PER_ROUND_MAX: usize = 4;
/// Number of tracked scans at which finished results are discarded.
const RESULTS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Scans {
    /// Chunks that readers reported as corrupt: container, block and offset.
    reports: VecDeque<(ContainerId, DatanodeBlockId, u64)>,
    /// Requested scans and their results, at most one per replica.
    requested: BTreeMap<ContainerId, Scan>,
}

#[derive(Clone)]
enum Scan {
    Queued,
    /// The scan is running and has read this many bytes.
    Running(u64),
    Ended(Result<Scanned, StoreError>),
}

impl Scans {
    fn is_pending(&self, id: ContainerId) -> bool {
        matches!(self.requested.get(&id), Some(Scan::Queued | Scan::Running(_)))
    }

    fn request(&mut self, id: ContainerId) {
        if self.requested.len() >= RESULTS_MAX {
            self.requested.retain(|_, scan| !matches!(scan, Scan::Ended(_)));
        }
        if !self.is_pending(id) {
            self.requested.insert(id, Scan::Queued);
        }
    }

    fn report(&mut self, report: (ContainerId, DatanodeBlockId, u64)) {
        let of_container = self.reports.iter().filter(|it| it.0 == report.0).count();
        if self.reports.len() < REPORTS_MAX
            && of_container < REPORTS_PER_CONTAINER_MAX
            && !self.reports.contains(&report)
            && !self.is_pending(report.0)
        {
            self.reports.push_back(report);
        }
    }
}

/// Verifies the chunk at an offset of a block. Blocks on the disk.
pub(super) fn checksum_error(
    store: &ContainerStore,
    container: &Container,
    id: &DatanodeBlockId,
    offset: u64,
) -> Option<StoreError> {
    let block = store.get_block_range(container, id, &(offset..offset.checked_add(1)?));
    let info = block.ok()?.chunks.into_iter().next()?;
    let chunk = ChunkWrite { local_id: id.local_id, info, data: Bytes::new() };
    let error = store.read_chunk_verified(container, &chunk).err();
    error.filter(|error| error.code == Code::ChecksumMismatch)
}

impl Dispatcher {
    /// Handles the optional extension of a request: a corruption report in a GetBlock, or a scan
    /// request or status query in a ReadContainer.
    pub(super) fn serve_scan_part(
        &self,
        kind: Type,
        container: &Container,
        request: &Request,
        response: &mut Response,
    ) {
        let id = container.id();
        if kind == Type::GetBlock
            && request.read_container.is_some()
            && let Some((get, read)) = request.get_block.as_ref().zip(request.read_chunk.as_ref())
        {
            self.scans.lock().report((id, get.block_id, read.chunk_data.offset));
        }
        let described = response.read_container.as_mut().and_then(|it| it.container_data.as_mut());
        let (Type::ReadContainer, Some(part), Some(described)) =
            (kind, &request.update_container, described)
        else {
            return;
        };
        let last = container.last_scan();
        let mut scans = self.scans.lock();
        if part.metadata.iter().any(|pair| pair.key == scan::START) {
            scans.request(id);
        }
        let (state, more) = match scans.requested.get(&id).cloned() {
            None => (scan::NONE, None),
            Some(Scan::Queued) => (scan::QUEUED, None),
            Some(Scan::Running(bytes)) => (scan::RUNNING, Some((scan::BYTES, bytes.to_string()))),
            Some(Scan::Ended(Ok(Scanned::Sound))) => (scan::HEALTHY, None),
            Some(Scan::Ended(Ok(Scanned::Corrupt(what)))) => {
                (scan::CORRUPT, Some((scan::DETAIL, what)))
            }
            Some(Scan::Ended(Ok(Scanned::Stopped))) => (scan::FAILED, None),
            Some(Scan::Ended(Err(error))) => (scan::FAILED, Some((scan::DETAIL, error.message))),
        };
        let last = (last > 0).then(|| (scan::LAST_MS, last.to_string()));
        let pairs = [(scan::STATE, state.to_owned())].into_iter().chain(more).chain(last);
        let pair = |(key, value): (&str, String)| KeyValue { key: key.into(), value: Some(value) };
        described.metadata.extend(pairs.map(pair));
    }

    /// Whether a reported chunk or a requested scan is waiting.
    pub fn has_scan_work(&self) -> bool {
        let scans = self.scans.lock();
        !scans.reports.is_empty() || scans.requested.values().any(|it| matches!(it, Scan::Queued))
    }

    /// Verifies the next few chunks that readers have reported as corrupt. Blocks on the disks.
    pub fn verify_reported_chunks(&self) {
        for _ in 0..REPORTS_PER_ROUND_MAX {
            let Some((id, block, offset)) = self.scans.lock().reports.pop_front() else { return };
            let Some(container) = self.store.get(id) else { continue };
            if container.state() == ReplicaState::Unhealthy {
                continue;
            }
            let Some(error) = checksum_error(&self.store, &container, &block, offset) else {
                continue;
            };
            tracing::error!(container = %id, block = block.local_id, %error, "a reader found a corrupt block");
            if container.replica_index() > 0 && container.state().is_closed() {
                // The repair of an EC replica verifies its other cells, so no scan is needed.
                self.store.report_corrupt(&container, &error.message);
                continue;
            }
            if container.accepts_writes() {
                self.ask_for_close(&container, Reason::ContainerUnhealthy);
            }
            // SCM compares corrupt replicas by the checksums that a scan computes.
            self.scans.lock().request(id);
        }
    }

    /// Runs the requested scans of the replicas that are closed by now. `scan` calls its second argument with the bytes that it reads.
    pub fn run_requested_scans(
        &self,
        scan: impl Fn(&Arc<Container>, &dyn Fn(u64)) -> Result<Scanned, StoreError>,
    ) {
        let queued = |(id, it): (&ContainerId, &Scan)| matches!(it, Scan::Queued).then_some(*id);
        let ids: Vec<_> = self.scans.lock().requested.iter().filter_map(queued).collect();
        for id in ids {
            let set = |state| self.scans.lock().requested.insert(id, state);
            let Some(container) = self.store.get(id) else {
                self.scans.lock().requested.remove(&id);
                continue;
            };
            if container.accepts_writes() {
                continue;
            }
            set(Scan::Running(0));
            let progress = |more| {
                if let Some(Scan::Running(bytes)) = self.scans.lock().requested.get_mut(&id) {
                    *bytes += more;
                }
            };
            set(Scan::Ended(match container.doubt() {
                Some(reason) => Err(StoreError::new(Code::ContainerUnhealthy, reason)),
                None => scan(&container, &progress),
            }));
        }
    }
}
