//! Replaces a run (a range of consecutive blocks) of a file with other blocks that have the same bytes.
//!
//! | [`Goal`] | Why | The run |
//! |---|---|---|
//! | `Merge` | Each append adds a block, and each block costs every later append and read. | Small blocks before the last one |
//! | `SplitAt` | A truncate must not cut a block group, whose parity covers it to its end, nor a snapshot's block below a quota. | That block |
//! | `Trim` | A truncate shortens a replicated block only in the file, whose quota no longer counts the rest. | That block |
//! | `Convert` | A file has one replication config, and so must the files of a concat. | All blocks |
//!
//! The leader copies a run like a conversion. A merge also works while the file is open: its writer's commits list the blocks that it
//! knows, and [`follow_merges`] corrects them.

use std::ops::Range;

use hdds_types::ReplicationConfig;
use om_proto::inode::{Action, Change, property::Growth};
use om_proto::open_file::{self, State};
use om_proto::{CommitKeyRequest, KeyInfo, KeyLocation};

use super::CONVERTED_AT;
use super::steps::{Step, conflict, parts};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf};
use crate::rows::key::{self, RECLAIM_BLOCKS, block_of, location_list};
use crate::rows::{attributes, replication, tables};
use crate::rules::quota::{self, Amount};
use crate::rules::{lease, snapshots};

/// A run of fewer blocks is merged only if they add up to a full block.
const RUN_BLOCKS_MIN: usize = 8;
const RUN_BLOCKS_MAX: usize = 1024;
/// A block counts as full once it reaches the block size divided by this.
const FULL_FRACTION: u64 = 4;
/// A run extends to the block before it, unless that block is more than this many times as large as the run. Block sizes therefore fall
/// geometrically towards the end of a file, and both the number of blocks and the copies of each byte grow with the logarithm of the number of
/// appends.
const GROWTH_FACTOR: u64 = 2;
/// A number of blocks and a size in bytes. A file that has more blocks at its first append, and smaller ones on average, is merged from its start.
const FRAGMENTED: (u64, u64) = (32, 1 << 20);

/// What the blocks of a file should become.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Goal {
    /// Small blocks are merged into fewer ones.
    Merge,
    /// A block ends at this offset of the file.
    SplitAt(u64),
    /// A block that a truncate has cut is replaced by a copy of its remaining bytes.
    Trim {
        /// The container id and local id of the block.
        block: (i64, i64),
        /// The length of the block before the truncate.
        stored: u64,
    },
    /// All blocks have this replication config.
    Convert(ReplicationConfig),
}

/// A file with a goal.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Task {
    /// The volume of the bucket.
    pub volume: String,
    /// The bucket of the file, with links resolved.
    pub bucket: String,
    /// The full name of the file.
    pub name: String,
    /// The task is done once the file has reached this goal.
    pub goal: Goal,
}

/// The blocks to copy next.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Run {
    /// The file with its full name, and with only those blocks.
    pub key: KeyInfo,
    /// The replication config of the copy.
    pub target: ReplicationConfig,
    /// An offset in the run at which a block of the copy must end.
    pub boundary: Option<u64>,
    /// The blocks with the lengths that they had before a truncate, as a snapshot may keep them.
    stored: Vec<KeyLocation>,
}

impl Run {
    /// Returns the step that replaces this run with the blocks `new`, which were written in the given conversion slot.
    pub fn step(&self, slot_and_time: (u32, u64), new: Vec<KeyLocation>) -> Step {
        Step::replace(&self.key, slot_and_time, (self.stored.clone(), new))
    }
}

impl Task {
    /// The task for a file of a bucket.
    pub fn new(volume: &str, bucket: &str, name: &str, goal: Goal) -> Self {
        Self { volume: volume.into(), bucket: bucket.into(), name: name.into(), goal }
    }

    /// Returns the merge task that may be due after a prepared commit.
    pub fn after(CommitKeyRequest { key_args: args, .. }: &CommitKeyRequest) -> Option<Self> {
        (args.key_locations.len() > 2)
            .then(|| Self::new(&args.volume_name, &args.bucket_name, &args.key_name, Goal::Merge))
    }

    /// Returns the tasks that must be completed before a prepared truncate or concat can be applied.
    ///
    /// # Errors
    /// The bucket is gone, or the store failed.
    pub fn before(change: &Change, ns: &Namespace<'_>) -> Result<Vec<Self>, Failure> {
        let task = |name: &String, goal| Self::new(&change.volume, &change.bucket, name, goal);
        let all = match &change.action {
            Some(Action::Truncate(length)) => vec![task(&change.path, Goal::SplitAt(*length))],
            Some(Action::Concat(sources)) => {
                let (bucket, mut files) = (ns.bucket(&change.volume, &change.bucket)?, Vec::new());
                let names = || [&change.path].into_iter().chain(&sources.names);
                for name in names() {
                    files.extend(file_of(ns, &bucket, name)?);
                }
                let goal = common_replication(&files).map(Goal::Convert);
                goal.into_iter().flat_map(|goal| names().map(move |it| task(it, goal))).collect()
            }
            _ => Vec::new(),
        };
        let mut due = Vec::new();
        for task in all {
            due.extend(task.next_run(ns)?.map(|_| task));
        }
        Ok(due)
    }

    /// Returns the task that frees the cut-off part of a block after a prepared truncate has been applied.
    ///
    /// # Errors
    /// The bucket is gone, or the store failed.
    pub fn behind(change: &Change, ns: &Namespace<'_>) -> Result<Option<Self>, Failure> {
        let Some(Action::Truncate(length)) = change.action else { return Ok(None) };
        let bucket = ns.bucket(&change.volume, &change.bucket)?;
        let file = file_of(ns, &bucket, &change.path)?.filter(|_| may_replace(ns, &bucket));
        let Some(file) = file else { return Ok(None) };
        let Some((index, _)) = block_cut_by(&file, length) else { return Ok(None) };
        let block = &file.latest_blocks()[index];
        let goal = Goal::Trim { block: block_of(block), stored: block.length };
        Ok(Some(Self::new(&change.volume, &change.bucket, &change.path, goal)))
    }

    /// Returns the next blocks to copy; `None` if the goal is reached, or cannot be reached.
    ///
    /// # Errors
    /// QUOTA_EXCEEDED: a snapshot keeps the blocks, and their copy does not fit. The bucket is gone, or the store failed.
    pub fn next_run(&self, ns: &Namespace<'_>) -> Result<Option<Run>, Failure> {
        let bucket = ns.bucket(&self.volume, &self.bucket)?;
        if !may_replace(ns, &bucket) {
            return Ok(None);
        }
        let Some(mut key) = file_of(ns, &bucket, &self.name)? else { return Ok(None) };
        let (blocks, stored) = (key.latest_blocks(), replication::of_stored(&key));
        let (mut target, mut boundary) = (stored, None);
        let range = match self.goal {
            Goal::Merge => attributes::growth(&key).and_then(|growth| {
                // Parts lose their numbers with the first byte that is appended.
                let is_plain = key.data_size > 0 && blocks.iter().all(|it| it.part_number() == 0);
                let first = block_at(blocks, growth.start).filter(|_| is_plain)?;
                let first = first.0 + usize::from(first.1 > 0);
                let run =
                    run_to_merge(blocks.get(first..blocks.len() - 1)?, ns.agreed.block_bytes)?;
                Some(first + run.start..first + run.end)
            }),
            Goal::SplitAt(length) => {
                block_to_split(ns, &bucket, &key, length)?.map(|(index, offset)| {
                    boundary = Some(offset);
                    index..index + 1
                })
            }
            Goal::Trim { block, .. } => {
                blocks.iter().position(|it| block_of(it) == block).map(|index| index..index + 1)
            }
            Goal::Convert(config) => {
                target = config;
                Some(0..blocks.len()).filter(|_| config != stored && key.data_size > 0)
            }
        };
        let Some(range) = range else { return Ok(None) };
        if writer_obstacle(ns, &bucket, &key, &range, target)?.is_some()
            || snapshots::has_checkpoints(ns, &bucket)?
        {
            return Ok(None);
        }
        let run = blocks[range].to_vec();
        let mut whole = run.clone();
        if let Goal::Trim { stored, .. } = self.goal {
            whole[0].length = stored;
        }
        check_quota(ns, &bucket, &key, &whole)?;
        (key.key_name, key.data_size) = (self.name.clone(), key::length_of(&run));
        key.key_location_list = vec![location_list(0, run)];
        Ok(Some(Run { key, target, boundary, stored: whole }))
    }
}

fn may_replace(ns: &Namespace<'_>, bucket: &Bucket) -> bool {
    bucket.layout.is_tree() && ns.has_level(FeatureLevel::ACCOUNT)
}

fn is_in_snapshot(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    file: &KeyInfo,
    block: &KeyLocation,
) -> Result<bool, Failure> {
    let newest = ns.cache().snapshots.read()?.span(&bucket.rows(), u64::MAX);
    // A row that has not changed since the newest snapshot has no old row yet.
    Ok(newest.is_some_and(|span| file.update_id() < span.active)
        || snapshots::blocks::get(ns, block_of(block))?.is_some_and(|it| it.snapshots > 0))
}

/// Checks that the copy fits into the bucket's quota. A block that a snapshot keeps is charged in addition to its copy.
fn check_quota(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    file: &KeyInfo,
    copied: &[KeyLocation],
) -> Result<(), Failure> {
    let mut bytes = 0;
    for block in copied {
        if is_in_snapshot(ns, bucket, file, block)? {
            bytes += replication::of_stored(file).replicated_size(block.length);
        }
    }
    quota::check(ns, &bucket.info, Amount::new(bytes, 0), Amount::default())
}

fn file_of(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Option<KeyInfo>, Failure> {
    Ok(match bucket.leaf(ns, name)? {
        Leaf::File(file) if file.key_location_list.len() == 1 => Some(file),
        _ => None,
    })
}

/// The index of the block that has the byte at `offset`, and the offset within it.
fn block_at(blocks: &[KeyLocation], mut offset: u64) -> Option<(usize, u64)> {
    let index = blocks.iter().position(|block| {
        let is_within = offset < block.length;
        offset -= if is_within { 0 } else { block.length };
        is_within
    })?;
    Some((index, offset))
}

/// The block that must be split before a truncate to `length`, and where.
///
/// A replicated block is usually cut, and trimmed afterwards. But a trim can fail, and what a snapshot keeps of the block would then count in no
/// quota. So such a block is split first if the bucket has a space quota.
pub(crate) fn block_to_split(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    file: &KeyInfo,
    length: u64,
) -> Result<Option<(usize, u64)>, Failure> {
    let Some((index, offset)) = block_cut_by(file, length) else { return Ok(None) };
    let must_split = file.ec_replication_config.is_some()
        || may_replace(ns, bucket)
            && bucket.info.quota_in_bytes.is_some_and(|quota| quota > quota::UNLIMITED)
            && is_in_snapshot(ns, bucket, file, &file.latest_blocks()[index])?;
    Ok(must_split.then_some((index, offset)))
}

/// The block that a truncate to `length` would shorten, and its new length.
fn block_cut_by(file: &KeyInfo, length: u64) -> Option<(usize, u64)> {
    block_at(file.latest_blocks(), length).filter(|(_, offset)| *offset > 0)
}

/// The replication config that a concat gives its result: the one that holds most bytes, but erasure coding rather than a single replica. `None`
/// if the files have two different replicated configs, or two different EC configs.
pub(crate) fn common_replication<'a>(
    files: impl IntoIterator<Item = &'a KeyInfo>,
) -> Option<ReplicationConfig> {
    let mut sizes: [Option<(u64, ReplicationConfig)>; 2] = [None; 2];
    for file in files {
        let config = replication::of_stored(file);
        let (bytes, known) =
            sizes[usize::from(file.ec_replication_config.is_some())].get_or_insert((0, config));
        *bytes += Some(file.data_size).filter(|_| *known == config)?;
    }
    match sizes {
        [Some((more, replicated)), Some((less, _))]
            if more > less && replicated.required_nodes() > 1 =>
        {
            Some(replicated)
        }
        [replicated, striped] => striped.or(replicated).map(|(_, config)| config),
    }
}

/// The last run that is worth merging.
fn run_to_merge(blocks: &[KeyLocation], block_bytes: u64) -> Option<Range<usize>> {
    let full = block_bytes / FULL_FRACTION;
    (1..=blocks.len()).rev().find_map(|end| {
        let mut bytes = 0;
        let belongs = |block: &&KeyLocation| {
            let is_small = bytes == 0 || block.length <= bytes * GROWTH_FACTOR;
            let belongs = is_small && block.length < full && bytes + block.length <= block_bytes;
            bytes += if belongs { block.length } else { 0 };
            belongs
        };
        let count = blocks[..end].iter().rev().take(RUN_BLOCKS_MAX).take_while(belongs).count();
        let is_worth = count >= RUN_BLOCKS_MIN || count > 1 && bytes >= full;
        (is_worth && bytes > 0).then(|| end - count..end)
    })
}

/// The growth that begins with an append to a closed file. Earlier readers know the file's blocks by their ids, so those are not merged unless
/// the file is fragmented.
pub(crate) fn begin_growth(file: &KeyInfo, index: u64) -> Growth {
    let count = key::blocks(file).count() as u64;
    let is_fragmented = count > FRAGMENTED.0 && file.data_size / count < FRAGMENTED.1;
    Growth::new(index, if is_fragmented { 0 } else { file.data_size })
}

/// The reason why the writer of a file could not continue if these blocks were replaced, if there is one.
fn writer_obstacle(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    file: &KeyInfo,
    range: &Range<usize>,
    target: ReplicationConfig,
) -> Result<Option<&'static str>, Failure> {
    let Some(client) = open_file::writer(file) else { return Ok(None) };
    let state = lease::open_half(ns, bucket, file)?.map(|(_, open)| State::of(&open, client));
    let can_follow = state == Some(State::Synced)
        && attributes::growth(file).is_some()
        && range.end < file.latest_blocks().len()
        && target == replication::of_stored(file);
    Ok((!can_follow).then_some("it is open for writing"))
}

/// Corrects a writer's commit for the merges that the writer does not know of. The blocks before the last one of the `visible` key, which no
/// merge replaces, are taken from that key.
pub(crate) fn follow_merges(visible: &KeyInfo, listed: &mut Vec<KeyLocation>) {
    if attributes::growth(visible).is_some()
        && let Some((last, earlier)) = visible.latest_blocks().split_last()
        && let Some(index) = listed.iter().position(|it| block_of(it) == block_of(last))
        && key::length_of(&listed[..index]) == key::length_of(earlier)
    {
        listed.splice(..index, earlier.iter().cloned());
    }
}

/// Gives a file the blocks `new` in place of `old`. Returns the file, and the old blocks as a key to delete. That key counts in a quota only if
/// a snapshot keeps it, because no user has asked for the copy.
pub(super) fn replace(
    ns: &mut Namespace<'_>,
    (bucket, name): (&Bucket, &str),
    (old, mut new): (Vec<KeyLocation>, Vec<KeyLocation>),
    target: ReplicationConfig,
    now: u64,
) -> Result<(KeyInfo, KeyInfo), Failure> {
    let changed = || conflict("it has changed");
    let mut file = file_of(ns, bucket, name)?.ok_or_else(changed)?;
    let (blocks, stored) = (file.latest_blocks(), replication::of_stored(&file));
    let start = blocks.iter().position(|it| old.first().map(block_of) == Some(block_of(it)));
    let range = start.map(|start| start..start + old.len()).ok_or_else(changed)?;
    // The block of a trim is listed with its stored length.
    let is_same = |(now, then): (&KeyLocation, &KeyLocation)| {
        block_of(now) == block_of(then) && (now.length == then.length || old.len() == 1)
    };
    let is_unchanged = blocks
        .get(range.clone())
        .is_some_and(|run| run.iter().zip(&old).all(is_same) && parts(run) == parts(&new));
    if !is_unchanged
        || target != stored && range.len() != blocks.len()
        || snapshots::has_checkpoints(ns, bucket)?
    {
        return Err(changed());
    }
    if let Some(obstacle) = writer_obstacle(ns, bucket, &file, &range, target)? {
        return Err(conflict(obstacle));
    }
    check_quota(ns, bucket, &file, &old)?;
    if target != stored {
        let [after, before] = [target, stored].map(|it| it.replicated_size(file.data_size));
        quota::check(ns, &bucket.info, Amount::new(after, 0), Amount::new(before, 0))?;
    }
    for block in &mut new {
        block.create_version = file.key_location_list[0].version;
        key::compact(block);
    }
    if let Some((row, mut open)) = lease::open_half(ns, bucket, &file)? {
        let is_old = |block: &KeyLocation| old.iter().any(|it| block_of(it) == block_of(block));
        let listed = &mut open.key_location_list.last_mut().ok_or_else(changed)?.key_locations;
        let index = listed.iter().position(is_old).ok_or_else(changed)?;
        listed.retain(|block| !is_old(block));
        listed.splice(index..index, new.iter().cloned());
        ns.put(&tables::OPEN_FILE, row, &open);
    }
    let mut replaced = KeyInfo {
        key_name: name.to_owned(),
        data_size: key::length_of(&old),
        key_location_list: vec![location_list(0, old)],
        object_id: Some(RECLAIM_BLOCKS),
        metadata: Vec::new(),
        acls: Vec::new(),
        ..file.clone()
    };
    key::set_metadata(&mut replaced, CONVERTED_AT, &now.to_string());
    file.key_location_list[0].key_locations.splice(range, new);
    replication::write_to(target, &mut file);
    ns.put(&tables::FILE, bucket.row_of(&file), &file);
    Ok((file, replaced))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_BYTES: u64 = 256 << 20;

    /// The most blocks that a file has during these appends, and how often each of its bytes is copied.
    fn costs(appends: impl Iterator<Item = u64>) -> (usize, f64) {
        let (mut blocks, mut most, mut copied) = (Vec::new(), 0, 0);
        for length in appends {
            blocks.push(KeyLocation { length, ..KeyLocation::default() });
            most = most.max(blocks.len());
            while let Some(run) = run_to_merge(&blocks[..blocks.len() - 1], BLOCK_BYTES) {
                let length = key::length_of(&blocks[run.clone()]);
                blocks.splice(run, [KeyLocation { length, ..KeyLocation::default() }]);
                copied += length;
            }
        }
        (most, copied as f64 / key::length_of(&blocks) as f64)
    }

    #[test]
    fn a_log_keeps_few_blocks_and_copies_each_byte_a_few_times() {
        let lines = std::iter::repeat_n(100, 100_000);
        let uneven = (0..100_000_u64).map(|n| 1 + (n * 7919 % 13).pow(3));
        for (blocks, copies) in [costs(lines), costs(uneven)] {
            assert!(blocks <= 32 && copies < 16.0, "{blocks} blocks, {copies} copies");
        }
    }

    #[test]
    fn large_appends_are_copied_at_most_twice() {
        let (blocks, copies) = costs(std::iter::repeat_n(4 << 20, 1_000));
        assert!(blocks <= 4_000 / 64 + 16 && copies <= 2.0, "{blocks} blocks, {copies} copies");
        assert!(costs(std::iter::repeat_n(64 << 20, 100)).1 < 0.01);
    }
}
