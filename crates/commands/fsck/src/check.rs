//! The passes of a check: the first finds suspects, and rechecks clear those that a concurrent change explains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use om_proto::fsck::{BlockReference, Referrer, ReferrerKind, ServiceInfo};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::cluster::{BlockKey, Cluster, Datanode, Holdings, Unlisted};
use crate::disks::{self, DiskPath};
use crate::report::{BlockFinding, KeyFinding, Report, UnreachableDatanode, Unreferenced};
use crate::verdict::{Need, Status, Verdict, evaluate};
use crate::{FsckError, Options, Progress};

/// The pause before each recheck: time for a follower to apply a block, and for a client to commit one.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
/// Containers whose inventories are fetched, and held in memory, at once.
const CONTAINERS_AT_ONCE: usize = 8;
/// How often a scan is started at most, if failovers interrupt it.
const SCAN_ATTEMPTS_MAX: usize = 5;
/// Blocks in one request to SCM's block deletion.
const RECLAIM_BATCH_BLOCKS: usize = 10_000;
/// Different problems that a report lists at most.
const PROBLEMS_MAX: usize = 200;

/// The strongest claim on a block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Claim {
    #[default]
    Deleted,
    Retained,
    Readable,
}

#[derive(Clone, Copy, Default)]
struct Reference {
    claim: Claim,
    need: Need,
}

/// By container and local id. Names are not kept: the last recheck fetches those of the findings.
#[derive(Default)]
struct References {
    containers: FxHashMap<i64, FxHashMap<i64, Reference>>,
    keys: u64,
    disks: Vec<DiskPath>,
}

/// A referenced block that is not fully replicated.
struct Suspect {
    need: Need,
    /// The mildest so far: a later one may be due to the key's deletion.
    verdict: Arc<Verdict>,
}

/// What a recheck learns from the namespace.
#[derive(Default)]
struct Confirmed {
    /// The suspects that keys still need.
    needs: FxHashMap<BlockKey, Need>,
    keys: Vec<KeyFinding>,
}

struct Check<'a, C> {
    cluster: &'a C,
    options: &'a Options,
    progress: &'a dyn Fn(Progress),
    is_recheck: bool,
    service: Option<ServiceInfo>,
    is_in_safe_mode: bool,
    suspects: BTreeMap<BlockKey, Suspect>,
    unreferenced: BTreeMap<BlockKey, Unreferenced>,
    /// Blocks that a key referred to and SCM had queued for deletion.
    queued: FxHashSet<BlockKey>,
    verdicts: FxHashSet<Arc<Verdict>>,
    unreachable: BTreeMap<Datanode, String>,
    /// Datanodes that list their block table only.
    plain: BTreeSet<Datanode>,
    problems: BTreeSet<String>,
    report: Report,
}

pub(crate) async fn run(
    cluster: &impl Cluster,
    options: &Options,
    progress: &dyn Fn(Progress),
) -> Result<Report, FsckError> {
    let mut check = Check {
        cluster,
        options,
        progress,
        is_recheck: false,
        service: None,
        is_in_safe_mode: false,
        suspects: BTreeMap::new(),
        unreferenced: BTreeMap::new(),
        queued: FxHashSet::default(),
        verdicts: FxHashSet::default(),
        unreachable: BTreeMap::new(),
        plain: BTreeSet::new(),
        problems: BTreeSet::new(),
        report: Report::default(),
    };
    check.first_pass().await?;
    check.is_recheck = true;
    for (round, pause) in PAUSES.into_iter().enumerate() {
        if check.suspects.is_empty() && check.unreferenced.is_empty() && check.queued.is_empty() {
            break;
        }
        tokio::time::sleep(pause).await;
        check.recheck(round + 1 == PAUSES.len()).await?;
    }
    Ok(check.finish().await)
}

impl<C: Cluster> Check<'_, C> {
    async fn first_pass(&mut self) -> Result<(), FsckError> {
        let mut references = self.scan(References::add).await?;
        self.report.summary.keys = references.keys;
        self.report.disks = std::mem::take(&mut references.disks);
        let mut owned = FxHashSet::default();
        if let Some(service) = self.service.clone()
            && self.options.scope.volume.is_empty()
        {
            self.report.is_archived = service.is_archived;
            let mut queued = FxHashSet::default();
            let mut pending = |(container, local_id)| {
                let blocks = references.containers.entry(container).or_default();
                // The release of a hold cancels such deletions.
                if blocks.entry(local_id).or_default().is_needed() && !service.is_on_hold {
                    queued.insert((container, local_id));
                }
            };
            if self.pending_deletions(&mut pending).await? {
                self.queued = queued;
                let summary = &mut self.report.summary;
                summary.unreferenced_checked = true;
                let mut sort = |id, owner: &str| match owner == service.id {
                    true => drop(owned.insert(id)),
                    false if hdds_types::archive::service_of(owner).is_some() => {}
                    false => summary.foreign_containers += 1,
                };
                self.cluster.containers(&mut sort).await?;
            }
        }
        let is_needed =
            |blocks: &FxHashMap<i64, Reference>| blocks.values().any(Reference::is_needed);
        let needed = references.containers.iter().filter(|(_, blocks)| is_needed(blocks));
        let ids: BTreeSet<i64> = needed.map(|(id, _)| id).chain(&owned).copied().collect();
        self.report.summary.containers = ids.len() as u64;
        self.examine(ids.into_iter().map(|id| (id, false)).collect(), |check, id, holdings| {
            let blocks = references.containers.remove(&id).unwrap_or_default();
            check.find_suspects(id, holdings, &blocks);
            if owned.contains(&id) {
                check.find_unreferenced(id, holdings, &blocks);
            }
        })
        .await
    }

    fn find_suspects(&mut self, id: i64, holdings: &Holdings, blocks: &FxHashMap<i64, Reference>) {
        for (local_id, Reference { need, .. }) in blocks.iter().filter(|(_, one)| one.is_needed()) {
            let summary = &mut self.report.summary;
            summary.blocks += 1;
            summary.bytes = summary.bytes.saturating_add(need.length);
            if let Some(verdict) = evaluate(holdings, *local_id, *need) {
                let verdict = intern(&mut self.verdicts, verdict);
                self.suspects.insert((id, *local_id), Suspect { need: *need, verdict });
            }
        }
    }

    fn find_unreferenced(
        &mut self,
        id: i64,
        holdings: &Holdings,
        blocks: &FxHashMap<i64, Reference>,
    ) {
        let stored = holdings.inventories().flat_map(|inventory| &inventory.blocks);
        for local_id in stored.map(|stored| stored.local_id).collect::<FxHashSet<i64>>() {
            match blocks.get(&local_id).map(|reference| reference.claim) {
                None => self.note_unreferenced((id, local_id), holdings),
                Some(Claim::Deleted) => self.report.summary.pending_deletion_blocks += 1,
                Some(_) => {}
            }
        }
    }

    /// Keeps a block without a reference as a finding, if datanodes hold it and none is about to delete it.
    fn note_unreferenced(&mut self, (container_id, local_id): BlockKey, holdings: &Holdings) {
        let detailed = holdings.inventories().filter(|inventory| !inventory.is_plain);
        let stored: Vec<_> = detailed.filter_map(|inventory| inventory.block(local_id)).collect();
        if stored.iter().any(|stored| stored.is_pending_deletion) {
            self.report.summary.pending_deletion_blocks += 1;
        } else if let Some(length) = stored.iter().map(|stored| stored.length).max() {
            // Any replica's age is a lower bound; the least one also allows for a clock that jumped.
            let age_seconds =
                stored.iter().filter_map(|stored| stored.age()).min().map(|a| a.as_secs());
            let block =
                Unreferenced { container_id, local_id, length, age_seconds, reclaimed: false };
            self.unreferenced.insert((container_id, local_id), block);
        }
    }

    async fn recheck(&mut self, is_last: bool) -> Result<(), FsckError> {
        let suspects = std::mem::take(&mut self.suspects);
        let mut unreferenced = std::mem::take(&mut self.unreferenced);
        let (queued, mut deleted, mut doomed) = (std::mem::take(&mut self.queued), 0, Vec::new());
        let visit = |confirmed: &mut Confirmed, referrer: Referrer| {
            // The queue was read before this scan, so the key was not deleted in between.
            if referrer.kind().is_readable()
                && doomed.len() < PROBLEMS_MAX
                && referrer.blocks.iter().any(|block| queued.contains(&key_of(block)))
            {
                doomed.push(referrer.path.clone());
            }
            for block in &referrer.blocks {
                let was_found = unreferenced.remove(&key_of(block)).is_some();
                deleted += u64::from(was_found && referrer.kind() == ReferrerKind::Deleted);
            }
            confirmed.add(referrer, &suspects, is_last);
        };
        let Confirmed { needs, keys } = match self.scan(visit).await {
            // The path was deleted meanwhile.
            Err(FsckError::NotFound(_)) if !self.options.scope.volume.is_empty() => {
                Confirmed::default()
            }
            confirmed => confirmed?,
        };
        for path in doomed {
            self.problem(format!(
                "SCM has queued a block of {path} for deletion; `ozone admin recovery release` cancels that"
            ));
        }
        if !unreferenced.is_empty() {
            let mut pending = |key| deleted += u64::from(unreferenced.remove(&key).is_some());
            self.pending_deletions(&mut pending).await?;
        }
        self.report.summary.pending_deletion_blocks += deleted;
        self.report.keys = keys;
        let mut containers: BTreeMap<i64, bool> =
            unreferenced.keys().map(|(id, _)| (*id, false)).collect();
        for (key, mut suspect) in suspects {
            let Some(need) = needs.get(&key) else { continue };
            // Lease recovery may shorten a block; what an hsync added meanwhile is not this check's concern.
            suspect.need.length = suspect.need.length.min(need.length);
            *containers.entry(key.0).or_default() |= suspect.verdict.status == Status::Missing;
            self.suspects.insert(key, suspect);
        }
        drop(needs);
        self.examine(containers.into_iter().collect(), |check, id, holdings| {
            check.evaluate_again(id, holdings);
            for key in unreferenced.range((id, i64::MIN)..=(id, i64::MAX)).map(|(key, _)| key) {
                check.note_unreferenced(*key, holdings);
            }
        })
        .await
    }

    fn evaluate_again(&mut self, id: i64, holdings: &Holdings) {
        let is_cleared = |(_, local_id): &BlockKey, suspect: &mut Suspect| {
            let Some(verdict) = evaluate(holdings, *local_id, suspect.need) else { return true };
            if verdict.status <= suspect.verdict.status {
                suspect.verdict = intern(&mut self.verdicts, verdict);
            }
            false
        };
        self.suspects.extract_if((id, i64::MIN)..=(id, i64::MAX), is_cleared).for_each(drop);
    }

    /// Folds one whole view of the namespace into a state.
    async fn scan<S: Default>(
        &mut self,
        mut visit: impl FnMut(&mut S, Referrer),
    ) -> Result<S, FsckError> {
        for _ in 0..SCAN_ATTEMPTS_MAX {
            let (mut state, mut done) = (S::default(), 0);
            self.show("keys", done, None);
            let mut take = |referrer| {
                visit(&mut state, referrer);
                done += 1;
                self.show("keys", done, None);
            };
            let view = match self.cluster.scan(&self.options.scope, &mut take).await {
                Err(FsckError::Interrupted) => continue,
                view => view?,
            };
            if let Some(service) = &view.service {
                let scm = self.cluster.cluster_id().await?;
                if scm != service.cluster_id {
                    return Err(FsckError::OtherCluster { om: service.cluster_id.clone(), scm });
                }
            }
            self.service = view.service;
            self.report.inconsistencies =
                view.inconsistencies.into_iter().map(Into::into).collect();
            view.problems.into_iter().for_each(|problem| self.problem(problem));
            return Ok(state);
        }
        Err(FsckError::Interrupted)
    }

    async fn pending_deletions(
        &mut self,
        visit: &mut dyn FnMut(BlockKey),
    ) -> Result<bool, FsckError> {
        let is_listed = self.cluster.pending_deletions(visit).await?;
        if !is_listed {
            let problem = "SCM cannot list its pending deletions (Java Ozone or an older \
                           Ozonide): unreferenced blocks were not checked";
            self.problem(problem.to_owned());
        }
        Ok(is_listed)
    }

    /// Fetches the holdings of containers; with `true`, from all datanodes.
    async fn examine(
        &mut self,
        containers: Vec<(i64, bool)>,
        mut visit: impl FnMut(&mut Self, i64, &Holdings),
    ) -> Result<(), FsckError> {
        let (cluster, total) = (self.cluster, Some(containers.len() as u64));
        if self.is_recheck && containers.is_empty() {
            return Ok(());
        }
        self.show("containers", 0, total);
        self.is_in_safe_mode |= cluster.is_in_safe_mode().await?;
        self.unreachable.extend(cluster.probe().await?);
        let fetch = |(id, everywhere)| async move { (id, cluster.holdings(id, everywhere).await) };
        let mut fetched = stream::iter(containers).map(fetch).buffer_unordered(CONTAINERS_AT_ONCE);
        let mut done = 0;
        while let Some((id, holdings)) = fetched.next().await {
            let holdings = holdings?;
            self.note_gaps(id, &holdings);
            visit(self, id, &holdings);
            done += 1;
            self.show("containers", done, total);
        }
        self.is_in_safe_mode |= cluster.is_in_safe_mode().await?;
        Ok(())
    }

    /// Notes the replicas that were not examined fully.
    fn note_gaps(&mut self, id: i64, holdings: &Holdings) {
        for replica in &holdings.replicas {
            let datanode = &replica.datanode;
            match &replica.inventory {
                Ok(inventory) if inventory.is_plain => drop(self.plain.insert(datanode.clone())),
                Ok(_) | Err(Unlisted::Absent) => {}
                // It may be shut down. A key that needs its replica is still unverified.
                Err(Unlisted::Unreachable(_)) if replica.is_decommissioned => {}
                Err(Unlisted::Unreachable(error)) => {
                    self.unreachable.entry(datanode.clone()).or_insert_with(|| error.clone());
                    self.problem(format!("the replicas on datanode {datanode} were not examined"));
                }
                Err(Unlisted::Failed(error)) => self.problem(format!(
                    "failed to list container {id} on datanode {datanode}: {error}"
                )),
            }
        }
    }

    async fn finish(mut self) -> Report {
        self.note_limits();
        let mut report = std::mem::take(&mut self.report);
        report.keys.retain_mut(|key| self.update(key));
        report.unreferenced_blocks = std::mem::take(&mut self.unreferenced).into_values().collect();
        if self.options.reclaim {
            self.reclaim(&mut report).await;
        }
        let unreachable = self.unreachable.into_iter();
        report.unreachable_datanodes =
            unreachable.map(|(datanode, error)| UnreachableDatanode { datanode, error }).collect();
        report.problems = self.problems.into_iter().collect();
        report.conclude();
        report
    }

    fn note_limits(&mut self) {
        if self.is_in_safe_mode {
            self.problem("SCM is in safe mode and may not know all replicas yet".to_owned());
        }
        if let Some(first) = self.plain.first() {
            let limit = format!(
                "{} datanodes, such as {first}, list their block tables only (Java Ozone or an \
                 older Ozonide): their data files were not checked",
                self.plain.len()
            );
            match self.report.summary.unreferenced_checked {
                true => self.problem(format!("{limit}, nor their blocks for references")),
                false => self.report.notes.push(limit),
            }
        }
        if let foreign @ 1.. = self.report.summary.foreign_containers {
            let note = format!(
                "{foreign} containers of other or unknown OM services were not checked for unreferenced blocks"
            );
            self.report.notes.push(note);
        }
    }

    /// Gives a key the last verdicts on its blocks; false if all are cleared.
    fn update(&self, key: &mut KeyFinding) -> bool {
        let blocks = key.blocks.iter().filter_map(|block| {
            let mut verdict =
                self.suspects.get(&(block.container_id, block.local_id))?.verdict.clone();
            if self.is_in_safe_mode && verdict.status == Status::Missing {
                Arc::make_mut(&mut verdict).status = Status::Unverified;
            }
            Some(BlockFinding { verdict, ..*block })
        });
        key.blocks = blocks.collect();
        let status = key.blocks.iter().map(|block| block.verdict.status).max();
        key.status = status.unwrap_or(key.status);
        status.is_some()
    }

    async fn reclaim(&mut self, report: &mut Report) {
        let service = self.service.as_ref().filter(|_| self.problems.is_empty());
        let Some(service) = service else {
            report.notes.push("nothing was reclaimed because the check is incomplete".to_owned());
            return;
        };
        if service.is_on_hold {
            let problem =
                "nothing was reclaimed: deletions are on hold until `ozone admin recovery release`";
            return self.problem(problem.to_owned());
        }
        if service.lacks_checkpoint {
            return self.problem(
                "nothing was reclaimed: the archive has no complete checkpoint yet".to_owned(),
            );
        }
        let expiry = Duration::from_millis(service.open_key_expiry_ms);
        let is_old = |block: &&mut Unreferenced| {
            block.age_seconds.is_some_and(|seconds| Duration::from_secs(seconds) > expiry)
        };
        let total = report.unreferenced_blocks.len();
        let mut old: Vec<_> = report.unreferenced_blocks.iter_mut().filter(is_old).collect();
        if old.len() < total {
            report.notes.push(format!(
                "{} unreferenced blocks were kept: they are not known to be older than \
                 ozone.om.open.key.expire.threshold ({} s)",
                total - old.len(),
                expiry.as_secs()
            ));
        }
        for batch in old.chunks_mut(RECLAIM_BATCH_BLOCKS) {
            let blocks = batch.iter().map(|one| ((one.container_id, one.local_id), one.length));
            if let Err(error) = self.cluster.delete(&Vec::from_iter(blocks), service.epoch).await {
                return self.problem(format!("failed to reclaim blocks: {error}"));
            }
            batch.iter_mut().for_each(|block| block.reclaimed = true);
        }
    }

    fn problem(&mut self, problem: String) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.insert(problem);
        }
    }

    fn show(&self, unit: &'static str, done: u64, total: Option<u64>) {
        (self.progress)(Progress { unit, is_recheck: self.is_recheck, done, total });
    }
}

impl Reference {
    /// A block of no length was never written.
    fn is_needed(&self) -> bool {
        self.claim == Claim::Readable && self.need.length > 0
    }
}

impl References {
    fn add(&mut self, referrer: Referrer) {
        let claim = match referrer.kind() {
            kind if kind.is_readable() => Claim::Readable,
            ReferrerKind::Deleted => Claim::Deleted,
            _ => Claim::Retained,
        };
        self.keys += u64::from(claim == Claim::Readable);
        self.disks.extend(
            disks::of_header(&referrer.path).filter(|_| referrer.kind() == ReferrerKind::Key),
        );
        for block in &referrer.blocks {
            let blocks = self.containers.entry(block.container).or_default();
            let reference = blocks.entry(block.local_id).or_default();
            reference.claim = reference.claim.max(claim);
            if claim == Claim::Readable {
                reference.need = reference.need.and(need_of(block));
            }
        }
    }
}

impl Confirmed {
    fn add(&mut self, referrer: Referrer, suspects: &BTreeMap<BlockKey, Suspect>, is_named: bool) {
        let kind = referrer.kind();
        let mut blocks = Vec::new();
        for block in referrer.blocks.iter().filter(|block| kind.is_readable() && block.length > 0) {
            let Some(suspect) = suspects.get(&key_of(block)) else { continue };
            let need = self.needs.entry(key_of(block)).or_default();
            *need = need.and(need_of(block));
            let BlockReference { container: container_id, local_id, length, .. } = *block;
            let verdict = suspect.verdict.clone();
            blocks.push(BlockFinding { container_id, local_id, length, verdict });
        }
        let status = blocks.iter().map(|block| block.verdict.status).max();
        if let Some(status) = status.filter(|_| is_named) {
            let (path, detail) = (referrer.path.into(), referrer.detail.into());
            self.keys.push(KeyFinding { path, kind, detail, status, blocks: blocks.into() });
        }
    }
}

fn key_of(block: &BlockReference) -> BlockKey {
    (block.container, block.local_id)
}

fn need_of(block: &BlockReference) -> Need {
    Need { length: block.length, bcsid: block.bcsid }
}

fn intern(known: &mut FxHashSet<Arc<Verdict>>, verdict: Verdict) -> Arc<Verdict> {
    known.get(&verdict).cloned().unwrap_or_else(|| {
        let verdict = Arc::new(verdict);
        known.insert(verdict.clone());
        verdict
    })
}
