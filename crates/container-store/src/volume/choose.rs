//! Which disk gets a new container (`CapacityVolumeChoosingPolicy`).

use std::sync::Arc;

use super::Volume;
use super::space::Usage;
use crate::{Code, StoreError};

/// A disk with the fewest open containers, so that all are written to alike; of those, the emptiest. One that has less than half of
/// the usual room, or holds a container more than its share, counts as if one more were open on it.
///
/// # Errors
/// `DISK_OUT_OF_SPACE` when no disk has room.
pub fn choose(volumes: &[Arc<Volume>], bytes: u64) -> Result<Arc<Volume>, StoreError> {
    let working = volumes.iter().filter(|volume| !volume.is_failed());
    let mut disks: Vec<(Usage, &Arc<Volume>)> =
        working.filter_map(|volume| Some((volume.usage()?, volume))).collect();
    let most = disks.iter().map(|(usage, _)| usage.usable()).max().unwrap_or(0);
    disks.sort_by_cached_key(|(_, volume)| volume.host.random());
    best(&disks, bytes).cloned().ok_or_else(|| {
        StoreError::new(
            Code::DiskOutOfSpace,
            format!(
                "Out of space: a container needs {bytes} B but the most available on a volume is {most} B"
            ),
        )
    })
}

fn best<T: Copy>(disks: &[(Usage, T)], bytes: u64) -> Option<T> {
    let sum = |part: fn(&Usage) -> u64| {
        disks.iter().map(|(usage, _)| i128::from(part(usage))).sum::<i128>()
    };
    let taken = |usage: &Usage| usage.used.saturating_add(usage.committed);
    let (all_taken, capacity, room) =
        (sum(taken), sum(|usage| usage.capacity).max(1), sum(Usage::usable));
    let load = |usage: &Usage| {
        // By the room that is promised to them.
        let open = usage.committed.div_ceil(bytes.max(1));
        let above_share =
            i128::from(taken(usage)) - all_taken.saturating_mul(usage.capacity.into()) / capacity;
        let is_tight = i128::from(usage.usable()) * 2 * (disks.len() as i128) < room;
        (open + u64::from(is_tight || above_share >= bytes.into()), is_tight, above_share)
    };
    let fitting = disks.iter().filter(|(usage, _)| usage.usable() > bytes);
    fitting.min_by_key(|(usage, _)| load(usage)).map(|(_, disk)| *disk)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTAINER: u64 = 100;

    /// Disks of these sizes in containers, of which they take so many, three at a time; how many each has then.
    fn filled(sizes: &[u64], containers: usize) -> Vec<u64> {
        let empty = |size: &u64| {
            let capacity = size * CONTAINER;
            Usage {
                capacity,
                used: 0,
                available: capacity,
                committed: 0,
                free_to_spare: 0,
                free_hard: 0,
                reserved: 0,
                fs_capacity: capacity,
                fs_available: capacity,
            }
        };
        let mut disks: Vec<(Usage, usize)> = sizes.iter().map(empty).zip(0..).collect();
        for _ in 0..containers / 3 {
            for _ in 0..3 {
                let chosen = best(&disks, CONTAINER).unwrap();
                disks[chosen].0.committed += CONTAINER;
            }
            for (usage, _) in &mut disks {
                usage.used += usage.committed;
                usage.available -= std::mem::take(&mut usage.committed);
            }
        }
        disks.iter().map(|(usage, _)| usage.used / CONTAINER).collect()
    }

    #[test]
    fn disks_fill_by_their_sizes() {
        assert_eq!(filled(&[1000; 10], 300), [30; 10]);
        let unequal = filled(&[1000, 1000, 1000, 1000, 2000], 600);
        assert!((198..=202).contains(&unequal[4]), "{unequal:?}");
    }
}
