//! Which disk gets a new container (`CapacityVolumeChoosingPolicy`).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::Volume;
use super::space::Usage;
use crate::{Code, StoreError};

/// The size of a replica that needs a volume, in bytes.
#[derive(Clone, Copy)]
pub enum Size {
    /// An import, all of which must fit.
    Known(u64),
    /// A new container, which is closed early if its volume fills up.
    UpTo(u64),
}

/// Chooses the volume for a replica. A stalled volume is chosen only if no other has space.
///
/// # Errors
/// `DISK_OUT_OF_SPACE` if no volume has enough free space.
pub fn choose(volumes: &[Arc<Volume>], size: Size) -> Result<Arc<Volume>, StoreError> {
    let working = volumes.iter().filter(|volume| !volume.is_failed());
    let mut disks: Vec<(Usage, &Arc<Volume>)> =
        working.filter_map(|volume| Some((volume.usage()?, volume))).collect();
    let most = disks.iter().map(|(usage, _)| usage.usable()).max().unwrap_or(0);
    disks.sort_by_cached_key(|(_, volume)| volume.host.random());
    let stalled = Vec::from_iter(disks.extract_if(.., |(_, volume)| volume.stalled.load(Relaxed)));
    best(&disks, size).or_else(|| best(&stalled, size)).cloned().ok_or_else(|| {
        let message = match size {
            Size::Known(bytes) => format!(
                "Out of space: a container needs {bytes} B but the most available on a volume is {most} B"
            ),
            Size::UpTo(_) => "Out of space: a container needs a volume that is not full".to_owned(),
        };
        StoreError::new(Code::DiskOutOfSpace, message)
    })
}

fn best<T: Copy>(disks: &[(Usage, T)], size: Size) -> Option<T> {
    let (Size::Known(bytes) | Size::UpTo(bytes)) = size;
    least_loaded(disks, bytes).or_else(|| last_to_fill(disks, size))
}

/// Chooses among the volumes on which all containers can grow to their full size: the one with the fewest open containers, to spread writes,
/// and among those the emptiest. A volume counts as having one more open container if it has less than half the average free space, or if it
/// holds a container more than its share of the data.
fn least_loaded<T: Copy>(disks: &[(Usage, T)], bytes: u64) -> Option<T> {
    fn expected(usage: &Usage) -> u64 {
        usage.committed.saturating_add(usage.unfilled)
    }
    let sum = |part: fn(&Usage) -> u64| {
        disks.iter().map(|(usage, _)| i128::from(part(usage))).sum::<i128>()
    };
    let taken = |usage: &Usage| usage.used.saturating_add(expected(usage));
    let free = |usage: &Usage| usage.usable().saturating_sub(usage.unfilled);
    let (all_taken, capacity, all_free) =
        (sum(taken), sum(|usage| usage.capacity).max(1), sum(free));
    let load = |usage: &Usage| {
        // A container that is nearly full is written as fast as an empty one. Imports show in the committed bytes only.
        let open = usage.open_containers.max(expected(usage).div_ceil(bytes.max(1)));
        let above_share =
            i128::from(taken(usage)) - all_taken.saturating_mul(usage.capacity.into()) / capacity;
        let is_tight = i128::from(free(usage)) * 2 * (disks.len() as i128) < all_free;
        (open + u64::from(is_tight || above_share >= bytes.into()), is_tight, above_share)
    };
    let fitting = disks.iter().filter(|(usage, _)| free(usage) > bytes);
    fitting.min_by_key(|(usage, _)| load(usage)).map(|(_, disk)| *disk)
}

/// The volume that has the most free space for each of its open containers.
fn last_to_fill<T: Copy>(disks: &[(Usage, T)], size: Size) -> Option<T> {
    let fitting = disks.iter().filter(|(usage, _)| match size {
        Size::Known(bytes) => usage.usable() > bytes,
        Size::UpTo(_) => !usage.is_exhausted(),
    });
    let space = |usage: &Usage| {
        let each = usage.usable().div_ceil(usage.open_containers + 1);
        (each, usage.available.saturating_sub(usage.free_hard))
    };
    fitting.max_by_key(|(usage, _)| space(usage)).map(|(_, disk)| *disk)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTAINER: u64 = 100;

    fn empty(size: &u64) -> Usage {
        let capacity = size * CONTAINER;
        Usage {
            capacity,
            used: 0,
            available: capacity,
            committed: 0,
            unfilled: 0,
            open_containers: 0,
            free_to_spare: 0,
            free_hard: 0,
            reserved: 0,
            fs_capacity: capacity,
            fs_available: capacity,
        }
    }

    /// Fills disks with `containers`, three at a time, and returns how many each disk gets. `sizes` are capacities in containers.
    fn filled(sizes: &[u64], containers: usize) -> Vec<u64> {
        let mut disks: Vec<(Usage, usize)> = sizes.iter().map(empty).zip(0..).collect();
        for _ in 0..containers / 3 {
            for _ in 0..3 {
                let chosen = best(&disks, Size::UpTo(CONTAINER)).unwrap();
                disks[chosen].0.unfilled += CONTAINER;
            }
            for (usage, _) in &mut disks {
                usage.used += usage.unfilled;
                usage.available -= std::mem::take(&mut usage.unfilled);
            }
        }
        disks.iter().map(|(usage, _)| usage.used / CONTAINER).collect()
    }

    #[test]
    fn containers_that_are_nearly_full_count_as_open() {
        let three = Usage { open_containers: 3, used: 270, unfilled: 30, ..empty(&1000) };
        let two = Usage { open_containers: 2, used: 100, unfilled: 200, ..empty(&1000) };
        assert_eq!(best(&[(three, 0), (two, 1)], Size::UpTo(CONTAINER)), Some(1));
    }

    #[test]
    fn a_new_disk_takes_no_more_than_its_share_of_the_open_containers() {
        let old = Usage { used: 400 * CONTAINER, available: 600 * CONTAINER, ..empty(&1000) };
        let mut disks = [(old, 0), (old, 1), (old, 2), (empty(&1000), 3)];
        for _ in 0..13 {
            let chosen = best(&disks, Size::UpTo(CONTAINER)).unwrap();
            disks[chosen].0.open_containers += 1;
            disks[chosen].0.unfilled += CONTAINER;
        }
        assert_eq!(disks.map(|(usage, _)| usage.open_containers), [3, 3, 3, 4]);
    }

    #[test]
    fn small_disks_share_any_number_of_open_containers_by_their_free_space() {
        let mut disks = [(empty(&1), 0), (empty(&2), 1), (Usage { available: 0, ..empty(&2) }, 2)];
        for _ in 0..30 {
            let chosen = best(&disks, Size::UpTo(CONTAINER)).unwrap();
            disks[chosen].0.open_containers += 1;
            disks[chosen].0.unfilled += CONTAINER;
        }
        assert!((9..=11).contains(&disks[0].0.open_containers), "{disks:?}");
        assert_eq!(disks[2].0.open_containers, 0);
        assert_eq!(best(&disks, Size::Known(CONTAINER)), Some(1));
        assert_eq!(best(&disks, Size::Known(2 * CONTAINER)), None);
    }

    #[test]
    fn disks_fill_by_their_sizes() {
        assert_eq!(filled(&[1000; 10], 300), [30; 10]);
        let unequal = filled(&[1000, 1000, 1000, 1000, 2000], 600);
        assert!((198..=202).contains(&unequal[4]), "{unequal:?}");
    }
}
