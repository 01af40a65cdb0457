//! Finds the disks and snapshots that lack data, and returns a corrupt disk to its last complete state.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use om_proto::disks::{CONTROL, is_id};
use tokio::time::sleep;

use super::clones::{inherited_segments, pin_key, pins_of};
use super::exclusive::{Exclusive, await_unused};
use super::reconstruction::{Reconstruction, reconstruct};
use super::{Disks, LOOKUPS_IN_FLIGHT, TRANSFERS_IN_FLIGHT, snapshot_key};
use crate::disk::POLL_INTERVAL;
use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, CheckpointSegment, Control, Pin};
use crate::image::{Image, SegmentId};
use crate::layout::{CHECKPOINTS, DELETING, Directory, LOG, ROOT};
use crate::pins::{self, Pinned, SNAPSHOTS};
use crate::store::{Condition, Identity, Put};
use crate::{control, reading, replay};

/// A problem that a check has found in a disk or in one of its snapshots.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Problem {
    /// The affected snapshot, or `None` for the disk itself.
    pub snapshot: Option<String>,
    /// A description of the problem, for example with the name of a missing key.
    pub detail: String,
    /// Whether data are missing. False if they are only at risk.
    pub is_data_missing: bool,
    /// Whether a repair can help. False for a snapshot, and for a disk without any checkpoint, snapshot or log key: these can only be deleted.
    pub is_repairable: bool,
}

impl Problem {
    fn at_risk(snapshot: Option<String>, detail: &str) -> Self {
        Self {
            is_repairable: snapshot.is_none(),
            snapshot,
            detail: detail.to_owned(),
            is_data_missing: false,
        }
    }
}

/// The flags of [`Disks::repair`].
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct RepairOptions {
    /// Repairs the disk even if it is attached, is in use, or looks intact.
    pub force: bool,
    /// Keeps the newest state that is known, with zeroes in place of the missing data.
    pub zero_missing: bool,
    /// Treats a key as missing if its replicas do not respond.
    pub include_unavailable: bool,
    /// Only reports what a repair would discard.
    pub dry_run: bool,
}

/// The result of a repair: what it has discarded.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Repair {
    /// Whether the disk was corrupt.
    pub was_corrupt: bool,
    /// The bytes of the log keys that follow the state which the disk returns to.
    pub discarded_bytes: u64,
    /// The bytes of missing data that were replaced by zeroes.
    pub zeroed_bytes: u64,
    /// Whether the extent map was lost and rebuilt from an incomplete log. Ranges that were trimmed, zeroed or rolled back may then have older data.
    pub is_approximate: bool,
}

impl RepairOptions {
    /// Turns the errors that mean a lost key into `None`.
    pub(super) fn readable<T>(self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(DiskError::Corrupt(_)) => Ok(None),
            Err(DiskError::Unavailable(_)) if self.include_unavailable => Ok(None),
            Err(DiskError::Unavailable(cause)) => Err(DiskError::Unavailable(format!(
                "{cause}. Start its datanodes, or add --include-unavailable if they are lost"
            ))),
            other => optional(other),
        }
    }
}

/// The log keys of an image that are missing or were replaced, each with its error.
async fn missing_keys(directory: &Directory, image: &Image) -> Result<Vec<(SegmentId, String)>> {
    let check = |(id, identity)| async move {
        match reading::read_key(directory, id, identity, 0..0).await {
            Err(DiskError::Corrupt(detail)) => Ok(Some((id, detail))),
            checked => checked.map(|_| None),
        }
    };
    let checks =
        stream::iter(Vec::from_iter(image.identities())).map(check).buffered(LOOKUPS_IN_FLIGHT);
    checks.try_filter_map(|missing| std::future::ready(Ok(missing))).try_collect().await
}

fn summary(image: &Image, mut missing: Vec<(SegmentId, String)>) -> Option<String> {
    missing.retain(|(id, _)| image.segments.contains_key(id));
    let bytes: u64 = missing.iter().map(|(id, _)| image.segments[id].live).sum();
    missing.first().map(|(_, first)| format!("{bytes} bytes cannot be read: {first}"))
}

/// Describes the data that an image lacks, if any. The image must not change meanwhile.
pub async fn missing_data(directory: &Directory, image: &Image) -> Result<Option<String>> {
    Ok(summary(image, missing_keys(directory, image).await?))
}

async fn check_disk(directory: &Directory) -> Result<Option<String>> {
    control::read(directory).await?.check_exists(directory)?;
    let missing = missing_keys(directory, &replay::load(directory).await?).await?;
    // The disk is loaded again, because its writer may have compacted the missing keys meanwhile.
    if missing.is_empty() {
        Ok(None)
    } else {
        Ok(summary(&replay::load(directory).await?, missing))
    }
}

async fn check_snapshot(
    directory: &Directory,
    pin: Result<Option<Pinned>>,
) -> Result<Option<String>> {
    let Some(mut snapshot) = pin? else { return Ok(None) };
    let missing = missing_data(directory, &snapshot.to_image(directory)?).await?;
    Ok(if missing.is_some() && snapshot.still_exists(directory).await? { missing } else { None })
}

/// Returns the parent of a clone that needs a pin there but has none, as after the clone was copied back from a backup.
async fn unpinned_parent(directory: &Directory) -> Result<Option<Directory>> {
    let Some(parent) = directory.parent() else { return Ok(None) };
    let is_pinned = pins_of(&parent).await?.iter().any(|pin| pin.id == directory.header.id);
    let is_needless = is_pinned
        || control::read(directory).await?.control.is_flat
        || parent.newest_checkpoint().await?.is_none();
    Ok((!is_needless).then_some(parent))
}

pub async fn pin_again(directory: &Directory) -> Result<()> {
    let Some(parent) = unpinned_parent(directory).await? else { return Ok(()) };
    let segment = |(SegmentId { origin, sequence }, Identity { writer, bytes })| {
        CheckpointSegment { origin: origin - 1, sequence, bytes, writer }
    };
    let segments = inherited_segments(directory).await?.into_iter().map(segment).collect();
    let image = Some(Checkpoint { segments, ..Checkpoint::default() });
    let pin = Pin {
        id: directory.header.id.clone(),
        creation_time: chrono::Utc::now().timestamp_millis(),
        image,
        ..Pin::default()
    };
    let put = Put::new(format::encode(&pin), Condition::None).with_reserve();
    parent.store.put(&pin_key(&parent, directory), put).await
}

/// Pins those of `disks` that are clones of `parent` and have lost their pins.
pub async fn pin_clones_again(parent: &Directory, disks: &[Directory]) -> Result<()> {
    let pinned = BTreeSet::from_iter(pins_of(parent).await?.into_iter().map(|pin| pin.id));
    for clone in disks {
        if clone.header.ancestors.first() == Some(&parent.path)
            && !pinned.contains(&clone.header.id)
        {
            match pin_again(clone).await {
                // The clone is being created or deleted.
                Err(_) if clone.newest_checkpoint().await?.is_none() => {}
                pinned => pinned?,
            }
        }
    }
    Ok(())
}

/// Turns the extents in the `lost` log keys into holes, and returns their total size.
fn zero(image: &mut Image, lost: &BTreeSet<SegmentId>) -> u64 {
    let extents = image.extents.iter().filter(|(_, at)| lost.contains(&at.segment));
    let holes = Vec::from_iter(extents.map(|it| it.0.clone()));
    let bytes = holes.iter().map(|hole| hole.end - hole.start).sum();
    holes.into_iter().for_each(|hole| image.remove(hole));
    bytes
}

/// The search for the newest state of a disk that lacks no data.
struct Salvage<'a> {
    directory: &'a Directory,
    options: RepairOptions,
    /// The log keys that were read whole.
    verified: BTreeMap<SegmentId, Identity>,
}

impl Salvage<'_> {
    async fn lost(
        &mut self,
        mut segments: BTreeMap<SegmentId, Identity>,
    ) -> Result<BTreeSet<SegmentId>> {
        segments.retain(|id, identity| self.verified.get(id) != Some(identity));
        let (directory, mut lost) = (self.directory, BTreeSet::new());
        let read = |(id, identity): (SegmentId, Identity)| async move {
            (id, identity, reading::read_key(directory, id, identity, 0..identity.bytes).await)
        };
        let mut reads = stream::iter(segments).map(read).buffer_unordered(TRANSFERS_IN_FLIGHT);
        while let Some((id, identity, result)) = reads.next().await {
            match self.options.readable(result)? {
                Some(_) => self.verified.extend([(id, identity)]),
                None => lost.extend([id]),
            }
        }
        Ok(lost)
    }

    async fn run(&mut self) -> Result<(Image, Repair)> {
        let (checkpoints, mut has_map) = (self.directory.sequences(CHECKPOINTS, 0).await?, false);
        for (age, (checkpoint, _)) in checkpoints.into_iter().rev().enumerate() {
            let image = replay::read_image(self.directory, checkpoint).await;
            let Some(image) = self.options.readable(image)? else { continue };
            has_map = true;
            if let Some((image, mut repair)) = self.replay(image).await? {
                repair.was_corrupt |= age > 0;
                repair.discarded_bytes = self
                    .directory
                    .sequences(LOG, image.head.next)
                    .await?
                    .iter()
                    .map(|it| it.1)
                    .sum();
                return Ok((image, repair));
            }
        }
        if !has_map && let Some(found) = self.without_checkpoint().await? {
            return Ok(found);
        }
        let remedy = if self.options.zero_missing {
            ""
        } else {
            "add --zero-missing to keep the rest of its data, or "
        };
        Err(DiskError::Invalid(format!(
            "disk {} has no complete state left; {remedy}return to a snapshot with `ozone disk rollback --force`",
            self.directory.name
        )))
    }

    /// Rebuilds the newest state without a checkpoint. Returns it only if it is exact and complete, or `zero_missing` is set.
    async fn without_checkpoint(&mut self) -> Result<Option<(Image, Repair)>> {
        let found = reconstruct(self.directory, self.options).await?;
        let Some(Reconstruction { mut image, is_exact }) = found else { return Ok(None) };
        let lost = self.lost(image.identities().collect()).await?;
        let is_accepted = self.options.zero_missing || is_exact && lost.is_empty();
        let zeroed_bytes = zero(&mut image, &lost);
        let repair = Repair {
            was_corrupt: true,
            discarded_bytes: 0,
            zeroed_bytes,
            is_approximate: !is_exact,
        };
        Ok(is_accepted.then_some((image, repair)))
    }

    /// Replays the log from a checkpoint up to the first gap. Returns the last complete state, or the very last one with `zero_missing`.
    async fn replay(&mut self, mut image: Image) -> Result<Option<(Image, Repair)>> {
        let (mut newest, mut records) = (image.clone(), Vec::new());
        let mut segments = BTreeMap::from_iter(image.identities());
        while let Some((record, bytes)) =
            self.options.readable(replay::read_record(self.directory, newest.head.next).await)?
            && newest.apply(&record, bytes).is_ok()
        {
            let own = SegmentId::own(record.sequence);
            segments.extend(newest.segments.get(&own).map(|usage| (own, usage.identity)));
            segments.extend(record.content.iter().flat_map(|_| newest.identities()));
            records.push((record, bytes));
        }
        let lost = self.lost(segments).await?;
        let is_complete = |image: &Image| !lost.iter().any(|id| image.segments.contains_key(id));
        let (mut probe, mut complete) = (image.clone(), is_complete(&image).then_some(0));
        for (index, (record, bytes)) in records.iter().enumerate() {
            probe.apply(record, *bytes)?;
            complete = is_complete(&probe).then_some(index + 1).or(complete);
        }
        let Some(count) = self.options.zero_missing.then_some(records.len()).or(complete) else {
            return Ok(None);
        };
        records[..count].iter().try_for_each(|(record, bytes)| image.apply(record, *bytes))?;
        let zeroed_bytes = zero(&mut image, &lost);
        Ok(Some((
            image,
            Repair {
                was_corrupt: complete != Some(records.len()),
                zeroed_bytes,
                ..Repair::default()
            },
        )))
    }
}

impl Disks {
    /// Checks that every key exists which a disk and its snapshots refer to. It reads no data, and does not disturb a writer.
    pub async fn check(&self, name: &str) -> Result<Vec<Problem>> {
        let first = self.check_once(name).await?;
        if first.is_empty() {
            return Ok(first);
        }
        // A disk is incomplete while it is created or deleted, so problems are confirmed by a second check.
        sleep(2 * POLL_INTERVAL).await;
        self.check_once(name).await
    }

    async fn check_once(&self, name: &str) -> Result<Vec<Problem>> {
        let problem = |snapshot: Option<String>, checked| match checked {
            Ok(Some(detail)) | Err(DiskError::Corrupt(detail)) => Ok(Some(Problem {
                is_repairable: snapshot.is_none(),
                snapshot,
                detail,
                is_data_missing: true,
            })),
            other => other.map(|_| None),
        };
        let directory = match optional(Directory::find(&self.store, name).await) {
            Ok(Some(found)) => found,
            // This is not a disk, but an ordinary key that has the name of a header.
            Err(_)
                if !self
                    .store
                    .list(&format!("{ROOT}{name}/"), "")
                    .await?
                    .directories
                    .iter()
                    .any(|it| is_id(it)) =>
            {
                return Ok(Vec::new());
            }
            other => return problem(None, other.map(|_| None)).map(Vec::from_iter),
        };
        let is_deleting = optional(self.store.status(&directory.key(DELETING)).await)?.is_some();
        if is_deleting && optional(self.store.status(&directory.key(CONTROL)).await)?.is_none() {
            return Ok(Vec::new());
        }
        let mut problems = Vec::from_iter(problem(None, check_disk(&directory).await)?);
        if is_deleting {
            problems.push(Problem::at_risk(None, "its deletion was interrupted"));
        }
        if problems.is_empty() && unpinned_parent(&directory).await?.is_some() {
            problems.push(Problem::at_risk(
                None,
                "its parent does not know the clone, and may delete their shared data",
            ));
        }
        let snapshots = pins::names(&directory, SNAPSHOTS).await?;
        for problem in &mut problems {
            problem.is_repairable = !snapshots.is_empty()
                || directory.newest_checkpoint().await?.is_some()
                || !is_deleting && !directory.stored_segments().await?.is_empty();
        }
        for snapshot in snapshots {
            let pin = pins::read(&directory, &snapshot_key(&directory, &snapshot)).await;
            if matches!(&pin, Ok(Some(pin)) if pin.is_pending) {
                problems.push(Problem::at_risk(
                    Some(snapshot),
                    "its creation was interrupted, and it only retains space",
                ));
                continue;
            }
            let checked = check_snapshot(&directory, pin).await;
            problems.extend(problem(Some(snapshot), checked)?);
        }
        Ok(problems)
    }

    /// Reads all data of a disk, and returns the disk to its last complete state, as after a power failure at that time.
    pub async fn repair(&self, name: &str, options: RepairOptions) -> Result<Repair> {
        let directory = &Directory::find(&self.store, name).await?;
        let mut salvage = Salvage { directory, options, verified: BTreeMap::new() };
        let key = options.readable(
            control::read(directory)
                .await
                .and_then(|key| key.check_exists(directory).map(|()| key)),
        )?;
        let is_loadable = options.readable(replay::load(directory).await)?.is_some();
        if is_loadable && !options.dry_run && key.is_some() {
            options.readable(pin_again(directory).await)?;
            await_unused(directory, options.force).await?;
        }
        let (_, mut repair) = salvage.run().await?;
        repair.was_corrupt |= !is_loadable || key.is_none();
        if options.dry_run {
            return Ok(repair);
        }
        if key.is_none() && !options.force {
            return Err(DiskError::Invalid(format!(
                "disk {name} has no control key, so the end of its log is unknown. If a copy was interrupted, repeat that; otherwise add --force"
            )));
        }
        if key.is_none() {
            // The disk may have been attached, and a fenced machine must stay fenced, so the new control key requires a token.
            control::put(
                directory,
                &Control { requires_token: true, ..Control::default() },
                Condition::None,
            )
            .await?;
        }
        if repair.was_corrupt || options.force {
            let exclusive = match is_loadable {
                true => Exclusive::take(directory, options.force, None).await?,
                false => Exclusive::take_corrupt(directory).await?,
            };
            // The search is repeated, because a writer may have continued until the fence.
            let (mut image, _) = salvage.run().await?;
            image.head.size = image.head.size.max(key.map_or(0, |it| it.control.size));
            exclusive.replace_content(image.to_checkpoint(), None).await?;
        }
        if optional(self.store.status(&directory.key(DELETING)).await)?.is_some() {
            self.store.delete(vec![directory.key(DELETING)]).await?;
        }
        pin_again(directory).await.map(|()| repair)
    }
}
