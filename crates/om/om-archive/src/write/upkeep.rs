//! Checks a member's chain against what the datanodes have, frees its garbage, and takes checkpoints, one after the other.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, ensure};
use ozone_daemon::tasks;
use tokio::time::{Instant, sleep};

use super::checkpoint::{self, Uploaded};
use super::first_key::FirstKey;
use super::garbage::{Collector, Retention};
use super::journal::Cursor;
use super::unreadable::Unreadable;
use super::{Archiver, Role};
use crate::blocks::Unsupported;
use crate::catalog::{Block, Catalog, Chain};
use crate::format::{Base, BlockRef, Extent};
use crate::recovery_points::Finder;

const TICK: Duration = Duration::from_millis(500);
/// Listings take at most 1/`LISTING_SHARE` of the time.
const LISTING_SHARE: u32 = 20;
/// A change is in a checkpoint after this time at the latest, so that log blocks with erased secrets are freed.
const CHECKPOINT_AGE_MAX_MS: u64 = 7 * 86_400_000;
/// A deletion that has had no effect for so long is repeated: SCM may have lost its queue.
const DELETION_TIMEOUT: Duration = Duration::from_secs(86_400);
/// A failure is logged once it has lasted so long, and then at this interval.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

struct Upkeep<'a> {
    archiver: &'a Archiver,
    finder: Finder<'a>,
    /// The last log index of each other chain of this epoch that the member is in charge of, or why it was not read.
    heads: BTreeMap<Extent, Result<u64, String>>,
    unreadable: Unreadable,
    first_key: FirstKey,
    uploaded: Uploaded,
    deleted: BTreeMap<BlockRef, Instant>,
    incomplete_since: Option<Instant>,
    /// The checkpoint that the journal named at the start, until the chain is found complete. The
    /// journal may be outdated, if the disk was rolled back.
    inherited: Option<Base>,
    /// The checkpoint that the journal named at the start. Unlike `inherited`, this is never cleared.
    at_start: Option<Base>,
    /// The last time at which a later epoch was seen writing.
    rival_ms: u64,
    /// The number of attempts at a checkpoint since `sound_base`, the last new checkpoint that was found complete.
    checkpoint_attempts: u32,
    sound_base: Option<Base>,
    /// How long the last listing took.
    listing: Duration,
}

pub(super) async fn run(archiver: &Archiver) {
    tokio::join!(Upkeep::new(archiver).run(), observe(archiver));
}

/// Keeps the role and the suspension in the shared state up to date, and logs failures, also during a long upload.
async fn observe(archiver: &Archiver) {
    let mut logged = Instant::now();
    loop {
        let (role, status) = (archiver.member.role(), archiver.status());
        if role != archiver.shared.borrow().role {
            archiver.update_log_input(|shared| {
                let in_label = |role: &Role| (role.is_current_leader, role.notes);
                shared.rolls += u64::from(in_label(&role) != in_label(&shared.role));
                shared.role = role;
            });
        }
        if !status.is_restorable {
            archiver.shared.send_modify(|shared| {
                shared.unsound_since_ms = shared.unsound_since_ms.or(Some(archiver.now_ms()))
            });
        } else if status.is_suspended
            && status.lag <= 2 * TICK
            && archiver.shared.borrow().log_error.is_none()
        {
            tracing::info!("the archive has caught up, and is no longer suspended");
            archiver.shared.send_modify(|shared| shared.is_suspended = false);
        }
        match status.error {
            Some(_) if logged.elapsed() < LOG_INTERVAL => {}
            error => {
                error.inspect(|error| tracing::warn!(lag = ?status.lag, error, "failed to archive om.db; will retry"));
                logged = Instant::now();
            }
        }
        aligned_timers::tick(TICK).await;
    }
}

impl<'a> Upkeep<'a> {
    fn new(archiver: &'a Archiver) -> Self {
        let cursor = archiver.recorder.cursor();
        let first_key = FirstKey::new(&cursor);
        let (heads, unreadable, uploaded, deleted, listing) = Default::default();
        let inherited = cursor.base.or(cursor.former_base);
        Self {
            archiver,
            finder: Finder::new(&archiver.reader),
            heads,
            unreadable,
            first_key,
            uploaded,
            deleted,
            incomplete_since: None,
            at_start: inherited.clone(),
            inherited,
            rival_ms: 0,
            checkpoint_attempts: 0,
            sound_base: None,
            listing,
        }
    }

    async fn run(mut self) {
        let (archiver, mut interval) = (self.archiver, TICK);
        loop {
            let (role, cursor) = (archiver.member.role(), archiver.recorder.cursor());
            if !role.is_ready {
                sleep(TICK / 5).await;
                continue;
            }
            let began = Instant::now();
            let round = self.round(&cursor, &role).await;
            let error = round.as_ref().err().map(|error| format!("{error:#}"));
            archiver.shared.send_modify(|shared| shared.upkeep_error = error);
            match round {
                Ok(true) => continue,
                // Datanodes often register just after the start, so the first intervals are short.
                Ok(false) => interval = (interval * 2).min(archiver.policy.check_interval),
                Err(_) => {
                    sleep(began.elapsed().clamp(TICK, 4 * TICK).max(self.listing)).await;
                    continue;
                }
            }
            let due = Instant::now() + interval.max(self.listing * LISTING_SHARE);
            while Instant::now() < due && self.is_unchanged(&cursor, &role) {
                aligned_timers::tick(TICK).await;
            }
        }
    }

    fn is_unchanged(&self, before: &Cursor, role: &Role) -> bool {
        let now = self.archiver.recorder.cursor();
        now.stream == before.stream
            && !self.is_checkpoint_due(&now)
            && !self.needs_rewind()
            && self.archiver.member.role() == *role
    }

    fn needs_rewind(&self) -> bool {
        self.archiver.member.is_time_certain() && self.archiver.recorder.is_postdated()
    }

    fn is_checkpoint_due(&self, cursor: &Cursor) -> bool {
        cursor.base.as_ref().is_some_and(|base| {
            let age_ms = self.archiver.now_ms().saturating_sub(base.until.time_ms);
            cursor.archived.position > base.from
                && (cursor.log_bytes > self.archiver.policy.log_bytes_min.max(base.bytes / 4)
                    || age_ms > CHECKPOINT_AGE_MAX_MS)
                || self.archiver.recorder.has_obsolete_files.load(Ordering::Relaxed)
        })
    }

    /// Lists and checks the archive, frees garbage, and takes a checkpoint if one is due. Returns whether the next round is due at once.
    async fn round(&mut self, cursor: &Cursor, role: &Role) -> anyhow::Result<bool> {
        let (archiver, began) = (self.archiver, Instant::now());
        let mut catalog = self.list().await?;
        self.listing = began.elapsed();
        // Rewind only after a listing has succeeded: without SCM, the old stream can go on, but a new one could not begin.
        if self.needs_rewind() {
            let recorder = archiver.recorder.clone();
            tasks::spawn_blocking(move || recorder.rewind()).await?;
            return Ok(true);
        }
        if self.stays_dormant(&catalog, cursor).await? {
            return Ok(false);
        }
        self.first_key.confirm(&mut catalog, cursor, archiver.now_ms());
        self.record_listing(&catalog, cursor);
        if catalog.has_diverged(cursor.stream) {
            self.interrupt("its stream is marked as diverged").await?;
            return Ok(true);
        }
        let checked = self.check(&catalog, cursor).await;
        let own = cursor.tail.zip(checked.is_ok().then_some(cursor.archived));
        // During a hold, SCM carries out no queued deletion.
        let (is_on_hold, deleted) = (self.retention(&catalog).is_on_hold(), &self.deleted);
        let is_freed = |block| !is_on_hold && deleted.contains_key(&block);
        let points = self.finder.find(&catalog, own, &is_freed, archiver.now_ms()).await;
        archiver.shared.send_modify(|shared| {
            shared.recovery_points = points;
            shared.sound_stream = checked.is_ok().then_some(cursor.stream);
            shared.unsound_since_ms.take_if(|_| checked.is_ok());
        });
        self.read_heads(&catalog, cursor, role).await;
        self.note_unreadable(&catalog, cursor, role);
        match checked {
            Ok(chain) => {
                (self.incomplete_since, self.inherited) = (None, None);
                if self.sound_base != cursor.base {
                    (self.sound_base, self.checkpoint_attempts) = (cursor.base.clone(), 0);
                }
                if let Err(error) = self.collect(&catalog, cursor, role, &chain).await {
                    // SCM rejects the deletions of a restored epoch until its hold is released.
                    match role.is_current_leader {
                        true => tracing::warn!(
                            "failed to free blocks of the archive; will retry: {error:#}"
                        ),
                        false => tracing::debug!("failed to free blocks of the archive: {error:#}"),
                    }
                }
                let mut manifest = cursor.base.iter().flat_map(|base| &base.manifest);
                if !self.is_checkpoint_due(cursor)
                    && manifest.all(|it| self.is_reusable(&catalog, *it))
                {
                    return Ok(false);
                }
            }
            Err(error) if cursor.base.is_some() => {
                // Wait before taking a new checkpoint, since datanodes that restart bring their blocks back.
                let incomplete_for = self.incomplete_since.get_or_insert(began).elapsed();
                if !catalog.listing.unlisted.is_empty()
                    && incomplete_for < archiver.policy.check_interval
                {
                    return Err(error);
                }
                tracing::warn!("the archive is incomplete, and gets a new checkpoint: {error:#}");
            }
            Err(_) => {}
        }
        // Test that a block can be allocated. A checkpoint flushes the database, which is not worth it while nothing can be written.
        archiver.reader.blocks.create(false).await?;
        sleep(
            (TICK * (2_u32.saturating_pow(self.checkpoint_attempts) - 1))
                .min(archiver.policy.check_interval),
        )
        .await;
        self.checkpoint_attempts += 1;
        self.take_checkpoint(&catalog, cursor).await.map(|()| true)
    }

    async fn list(&self) -> anyhow::Result<Catalog> {
        let (archiver, listed) = (self.archiver, self.archiver.reader.catalog().await);
        let is_unsupported = listed.as_ref().is_err_and(anyhow::Error::is::<Unsupported>);
        archiver.update_log_input(|shared| {
            if is_unsupported {
                shared.unsupported_ms = archiver.now_ms();
            }
            if listed.is_err() {
                shared.unchecked_since.get_or_insert_with(Instant::now);
            } else if shared.unchecked_since.take().is_some() && shared.unsupported_ms > 0 {
                shared.rolls += 1;
            }
        });
        if is_unsupported && archiver.policy.optional_below.is_some() {
            archiver.suspend();
        }
        listed
    }

    /// Whether an optional archive stays off for lack of datanodes. That requires that it has no block yet, since then no archived state
    /// needs deleted blocks to be kept.
    async fn stays_dormant(&self, catalog: &Catalog, cursor: &Cursor) -> anyhow::Result<bool> {
        let (archiver, listing) = (self.archiver, &catalog.listing);
        let is_dormant =
            archiver.policy.optional_below.is_some_and(|needed| listing.datanodes.len() < needed)
                && cursor.tail.is_none()
                && catalog.blocks.is_empty()
                && listing.unlisted.is_empty();
        archiver.shared.send_modify(|shared| {
            shared.unsound_since_ms.take_if(|_| shared.is_dormant);
            shared.is_dormant = is_dormant;
        });
        if is_dormant && !archiver.recorder.waiting(1).1.is_empty() {
            self.interrupt("there are too few datanodes").await?;
        }
        Ok(is_dormant)
    }

    async fn interrupt(&self, reason: &'static str) -> anyhow::Result<()> {
        let recorder = self.archiver.recorder.clone();
        Ok(tasks::spawn_blocking(move || recorder.interrupt(reason)).await?)
    }

    fn record_listing(&mut self, catalog: &Catalog, cursor: &Cursor) {
        self.finder.manifests.forget_missing(catalog);
        let needed_keys = catalog.blocks.values().filter_map(|block| block.derived_key).collect();
        self.archiver.reader.keys.pass_on(needed_keys, catalog.listing.unlisted.is_empty());
        self.deleted.retain(|_, since| since.elapsed() < DELETION_TIMEOUT);
        let own = catalog.blocks.values().filter(|block| block.label.writer == cursor.writer);
        // A new label shows a reader that this epoch has outlived the start of a later one, even if it is idle.
        let later = catalog.links().filter(|it| it.label.writer.epoch > cursor.writer.epoch);
        let rival_ms = later.map(|it| it.label.time_ms).fold(self.rival_ms, u64::max);
        let has_rival = std::mem::replace(&mut self.rival_ms, rival_ms) < rival_ms;
        let former_service = match catalog.former_service() {
            Some(former) => catalog.has_former_blocks.then(|| former.clone()),
            None => cursor.former_service.clone(),
        };
        self.archiver.update_log_input(|shared| {
            shared.rolls += u64::from(shared.former_service != former_service);
            shared.former_service = former_service;
            shared.bytes = own.map(|block| block.extent().bytes).sum();
            let until = self.first_key.unencrypted_until;
            let has_changed = std::mem::replace(&mut shared.unencrypted_until, until) != until;
            shared.rolls += u64::from(has_rival || has_changed);
            if !catalog.listing.datanodes.is_empty() {
                shared.datanodes = catalog.listing.datanodes.iter().cloned().collect();
            }
        });
    }

    async fn read_heads(&mut self, catalog: &Catalog, cursor: &Cursor, role: &Role) {
        let mut known = std::mem::take(&mut self.heads);
        for chain in catalog.chains() {
            let head = chain.head();
            if head.label.writer.epoch != cursor.writer.epoch
                || !role.is_in_charge(&cursor.writer, &head.label.writer)
                || self.deleted.contains_key(&head.extent.block)
                || cursor.tail.is_some_and(|tail| tail.block == head.extent.block)
            {
                continue;
            }
            let index = match known.remove(&head.extent) {
                Some(Ok(index)) => Ok(index),
                _ => (self.archiver.reader.log(catalog, head).await)
                    .map(|log| log.frames.last().map_or(head.log.start, |frame| frame.end).index)
                    .map_err(|error| format!("{error:#}")),
            };
            self.heads.insert(head.extent, index);
        }
    }

    fn note_unreadable(&mut self, catalog: &Catalog, cursor: &Cursor, role: &Role) {
        let rejected = (catalog.rejected())
            .filter(|(label, _)| role.is_in_charge(&cursor.writer, &label.writer))
            .map(|(label, error)| (label.block, error.to_string()));
        let unknown = (catalog.unknown.iter().filter(|_| role.is_current_leader))
            .map(|id| (*id, format!("{id} is forged or of a newer release")));
        let corrupt =
            self.heads.iter().filter_map(|(head, it)| Some((head.block, it.clone().err()?)));
        let all = rejected.chain(unknown).chain(corrupt);
        // Blocks that an earlier process has freed stay until their container closes. After a key rotation they are unreadable, but needless.
        let retention = self.retention(catalog);
        let replaced = self.at_start.as_ref().filter(|base| {
            catalog.has_all(&base.manifest) && retention.is_expired(base.until.time_ms)
        });
        let is_needless = |id: BlockRef| {
            (catalog.blocks.get(&id).zip(replaced)).is_some_and(|(Block { label, .. }, base)| {
                label.writer == cursor.writer && label.time_ms < base.until.time_ms
            })
        };
        let causes = all.filter(|(id, _)| !self.deleted.contains_key(id)).collect();
        let finding = self.unreadable.update(causes, is_needless);
        self.archiver.shared.send_modify(|shared| shared.unreadable = finding);
    }

    fn retention(&self, catalog: &Catalog) -> Retention {
        let archiver = self.archiver;
        let now_ms = archiver.member.earliest_ms().unwrap_or_else(|| archiver.now_ms());
        Retention::new(&catalog.listing, archiver.window_ms(), now_ms)
    }

    /// The member's chain, if all blocks that a restore needs are there.
    async fn check<'c>(
        &mut self,
        catalog: &'c Catalog,
        cursor: &Cursor,
    ) -> anyhow::Result<Chain<'c>> {
        let (tail, base) =
            cursor.tail.zip(cursor.base.as_ref()).context("there is no checkpoint yet")?;
        ensure!(
            !self.is_superseded(catalog, cursor, base),
            "om.db is older than its last checkpoint"
        );
        let chain = catalog.chain(tail)?;
        chain.since(base)?;
        self.finder
            .manifests
            .get(catalog, base)
            .await?
            .pieces()
            .try_for_each(|it| catalog.find(*it).map(drop))?;
        Ok(chain)
    }

    /// Whether an earlier process went on from this checkpoint, and may have queued its blocks for deletion.
    fn is_superseded(&self, catalog: &Catalog, cursor: &Cursor, base: &Base) -> bool {
        let own = catalog.links().filter(|it| it.label.writer == cursor.writer);
        self.inherited.as_ref() == Some(base)
            && own
                .filter_map(|it| it.log.base.as_ref())
                .any(|other| other.until.time_ms > base.until.time_ms)
    }

    fn is_reusable(&self, catalog: &Catalog, piece: Extent) -> bool {
        let replicas = self.archiver.policy.replicas;
        let is_current = |it: &Block| it.has_current_key && it.label.replicas >= replicas;
        !self.deleted.contains_key(&piece.block) && catalog.find(piece).is_ok_and(is_current)
    }

    async fn take_checkpoint(&mut self, catalog: &Catalog, cursor: &Cursor) -> anyhow::Result<()> {
        let (archiver, mut uploaded) = (self.archiver, std::mem::take(&mut self.uploaded));
        if let Some(last) = cursor.base.as_ref().or(cursor.former_base.as_ref())
            && !self.is_superseded(catalog, cursor, last)
            && let Ok(manifest) = self.finder.manifests.get(catalog, last).await
        {
            for file in manifest.files.iter().filter(|file| !file.fingerprint.is_empty()) {
                uploaded.entry(file.fingerprint.clone()).or_insert_with(|| file.pieces.clone());
            }
        }
        let is_own = |piece: &Extent| {
            catalog.find(*piece).is_ok_and(|block| block.label.writer == cursor.writer)
        };
        uploaded.retain(|_, pieces| {
            pieces.iter().all(|it| is_own(it) && self.is_reusable(catalog, *it))
        });
        let has_obsolete_files = &archiver.recorder.has_obsolete_files;
        let was_requested = has_obsolete_files.swap(false, Ordering::Relaxed);
        let taken = checkpoint::take(archiver, cursor, &mut uploaded).await;
        let base = taken.inspect_err(|_| {
            self.uploaded = uploaded;
            has_obsolete_files.fetch_or(was_requested, Ordering::Relaxed);
        })?;
        archiver.update_log_input(|shared| shared.uploaded = Some((cursor.stream, base.clone())));
        let is_settled = |_: &_| {
            let now = archiver.recorder.cursor();
            now.stream != cursor.stream || now.base.as_ref() == Some(&base)
        };
        drop(archiver.shared.subscribe().wait_for(is_settled).await);
        archiver.shared.send_modify(|shared| {
            (shared.uploaded, shared.checkpoints) = (None, shared.checkpoints + 1)
        });
        tracing::info!(
            index = base.until.index,
            bytes = base.bytes,
            "archived a checkpoint of om.db"
        );
        self.save().await
    }

    async fn save(&self) -> anyhow::Result<()> {
        let recorder = self.archiver.recorder.clone();
        Ok(tasks::spawn_blocking(move || recorder.save()).await?)
    }

    async fn collect<'c>(
        &mut self,
        catalog: &'c Catalog,
        cursor: &'c Cursor,
        role: &'c Role,
        own: &Chain<'c>,
    ) -> anyhow::Result<()> {
        let (archiver, retention) = (self.archiver, self.retention(catalog));
        // A block of an earlier state may look unreferenced only because the block that refers to it is in a container that was not listed.
        if retention.is_on_hold()
            || retention.keeps_the_past() && !catalog.listing.unlisted.is_empty()
        {
            return Ok(());
        }
        // This member may have lagged when the window began, and only another chain has the state of that time.
        let points = own.links.iter().map(|link| link.log.start).chain([cursor.archived]);
        let reached = retention.last_before_window(points).unwrap_or(cursor.archived);
        let is_further = |(head, index): &(&Extent, &Result<u64, String>)| match index {
            Ok(index) => *index > reached.index,
            Err(_) => self.unreadable.is_in_grace_period(head.block),
        };
        let further = self.heads.iter().filter(is_further).map(|(head, _)| head.block).collect();
        let collector =
            Collector { catalog, cursor, role, retention, further, unreadable: &self.unreadable };
        let mut retained = collector.retained(own);
        for base in &retained.bases {
            if catalog.has_all(&base.manifest) {
                let manifest = self.finder.manifests.get(catalog, base).await?;
                retained.blocks.extend(manifest.pieces().chain(&base.manifest).map(|it| it.block));
            }
        }
        retained.blocks.extend(self.uploaded.values().flatten().map(|it| it.block));
        let mut garbage = collector.garbage(&retained);
        garbage.retain(|it| !self.deleted.contains_key(&it.block));
        // Free nothing if a new stream has begun meanwhile: its blocks are in none of the retained chains.
        if garbage.is_empty()
            || archiver.recorder.cursor().stream != cursor.stream
            || archiver.member.role() != *role
        {
            return Ok(());
        }
        self.save().await?;
        archiver.reader.blocks.delete(&garbage).await?;
        self.deleted.extend(garbage.iter().map(|it| (it.block, Instant::now())));
        tracing::info!(blocks = garbage.len(), "freed blocks of the archive");
        Ok(())
    }
}
