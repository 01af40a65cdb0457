//! Chooses which containers the disk balancer moves between volumes
//! (`DefaultContainerChoosingPolicy`).

use std::sync::Arc;

use container_store::{Container, ContainerStore, Volume};
use hdds_proto::hdds::VolumeReportProto;

use super::BalancerConfig;

/// A planned move of a replica to another volume.
pub struct Move {
    pub container: Arc<Container>,
    pub to: Arc<Volume>,
}

/// The capacity and usage of a volume, in bytes.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Fullness {
    capacity: u64,
    /// Used bytes, including the space committed to open containers.
    used: u64,
    usable: u64,
}

impl Fullness {
    #[allow(clippy::cast_precision_loss, reason = "compared with a threshold in percent")]
    fn part_with(&self, bytes: u64) -> f64 {
        (self.used + bytes) as f64 / self.capacity.max(1) as f64
    }
}

/// The working volumes of the datanode, with their usage.
pub struct Disks {
    volumes: Vec<Arc<Volume>>,
    fullness: Vec<Fullness>,
}

impl Disks {
    /// Measures the volumes now. The source replicas of finished moves (`left`), which await
    /// removal, do not count as used.
    pub fn of(store: &ContainerStore, left: &[Arc<Container>]) -> Self {
        let (mut volumes, mut fullness) = (Vec::new(), Vec::new());
        for volume in store.volumes().iter().filter(|volume| !volume.is_failed()) {
            let Some(usage) = volume.usage().filter(|usage| usage.capacity > 0) else { continue };
            let going = left.iter().filter(|old| Arc::ptr_eq(old.volume(), volume));
            let going: u64 = going.map(|old| old.bytes_used()).sum();
            volumes.push(volume.clone());
            fullness.push(Fullness {
                capacity: usage.capacity,
                used: (usage.capacity.saturating_sub(usage.available) + usage.committed)
                    .saturating_sub(going),
                usable: usage.usable(),
            });
        }
        Self { volumes, fullness }
    }

    /// Returns the utilization, from 0 to 1, that every volume would have if all were balanced.
    pub fn ideal(&self) -> f64 {
        ideal(&self.fullness)
    }

    /// Returns the volume density: the sum of each volume's deviation from the ideal utilization.
    pub fn density(&self) -> f64 {
        let ideal = self.ideal();
        self.fullness.iter().map(|disk| (disk.part_with(0) - ideal).abs()).sum()
    }

    /// Whether every volume's utilization is within the threshold of the ideal.
    pub fn are_even(&self, config: &BalancerConfig) -> bool {
        let (ideal, threshold) = (self.ideal(), config.threshold / 100.0);
        self.fullness.iter().all(|disk| (disk.part_with(0) - ideal).abs() < threshold)
    }

    /// Estimates the bytes that must move off over-utilized volumes.
    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "an estimate of a positive number"
    )]
    pub fn bytes_to_move(&self, config: &BalancerConfig) -> u64 {
        let most = self.ideal() + config.threshold / 100.0;
        let surplus =
            |disk: &Fullness| ((disk.part_with(0) - most).max(0.0) * disk.capacity as f64) as u64;
        self.fullness.iter().map(surplus).sum()
    }

    /// Returns the usage of each volume, for the disk balancer's status report.
    pub fn report(&self) -> Vec<VolumeReportProto> {
        let line = |(volume, disk): (&Arc<Volume>, &Fullness)| {
            let usage = volume.usage();
            VolumeReportProto {
                storage_id: Some(volume.storage_id().to_owned()),
                storage_path: Some(volume.root().display().to_string()),
                total_capacity: Some(disk.capacity),
                used_space: usage.map(|usage| usage.used),
                committed_bytes: usage.map(|usage| usage.committed),
                effective_used_space: Some(disk.used),
                utilization: Some(disk.part_with(0)),
                ozone_available: usage.map(|usage| usage.available),
            }
        };
        self.volumes.iter().zip(&self.fullness).map(line).collect()
    }

    /// Plans moves that can run concurrently, and updates the usage as if they were done.
    pub fn choose(&mut self, store: &ContainerStore, config: &BalancerConfig) -> Vec<Move> {
        let mut containers = store.containers();
        containers
            .retain(|container| config.allow(container.state()) && container.bytes_used() > 0);
        // Moving the largest containers first needs fewer moves.
        containers.sort_by_key(|container| std::cmp::Reverse(container.bytes_used()));
        let mut moves = Vec::new();
        while moves.len() < config.threads {
            let sizes = containers.iter().map(|container| {
                let at =
                    self.volumes.iter().position(|volume| Arc::ptr_eq(volume, container.volume()));
                (at, container.bytes_used())
            });
            let Some((which, to)) = choose(&self.fullness, sizes, config.threshold) else { break };
            let container = containers.remove(which);
            let bytes = container.bytes_used();
            let from = self.volumes.iter().position(|v| Arc::ptr_eq(v, container.volume()));
            if let Some(from) = from.and_then(|from| self.fullness.get_mut(from)) {
                from.used = from.used.saturating_sub(bytes);
            }
            self.fullness[to].used += bytes;
            self.fullness[to].usable = self.fullness[to].usable.saturating_sub(bytes);
            moves.push(Move { container, to: self.volumes[to].clone() });
        }
        moves
    }
}

fn ideal(disks: &[Fullness]) -> f64 {
    let capacity = disks.iter().map(|disk| disk.capacity).sum();
    let used = disks.iter().map(|disk| disk.used).sum();
    Fullness { capacity, used, usable: 0 }.part_with(0)
}

/// Picks a container on the fullest volume, and the emptiest volume that can take it without
/// exceeding the threshold. Returns the indexes of both.
fn choose(
    disks: &[Fullness],
    containers: impl Iterator<Item = (Option<usize>, u64)> + Clone,
    threshold: f64,
) -> Option<(usize, usize)> {
    let ideal = ideal(disks);
    let (low, high) = (ideal - threshold / 100.0, ideal + threshold / 100.0);
    let mut by_usage: Vec<usize> = (0..disks.len()).collect();
    by_usage.sort_by(|one, other| disks[*one].part_with(0).total_cmp(&disks[*other].part_with(0)));
    let (emptiest, fullest) = (*by_usage.first()?, *by_usage.last()?);
    if disks[fullest].part_with(0) < high && disks[emptiest].part_with(0) > low {
        return None;
    }
    by_usage.into_iter().filter(|to| *to != fullest).find_map(|to| {
        let fits = |bytes: u64| {
            bytes < disks[to].usable
                && disks[to].part_with(bytes) < high
                && closes_gap(&disks[fullest], &disks[to], bytes)
        };
        let here = containers.clone().enumerate().filter(|(_, (at, _))| *at == Some(fullest));
        let found = here.map(|(which, (_, bytes))| (which, bytes)).find(|(_, bytes)| fits(*bytes));
        found.map(|(which, _)| (which, to))
    })
}

/// Whether a move narrows the utilization gap between two volumes. Otherwise the container could be
/// moved back.
fn closes_gap(from: &Fullness, to: &Fullness, bytes: u64) -> bool {
    let rest = Fullness { used: from.used.saturating_sub(bytes), ..*from };
    to.part_with(bytes) - rest.part_with(0) < from.part_with(0) - to.part_with(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(used: u64) -> Fullness {
        Fullness { capacity: 1000, used, usable: 990_u64.saturating_sub(used) }
    }

    fn chosen(disks: &[Fullness], containers: &[(usize, u64)]) -> Option<(usize, usize)> {
        choose(disks, containers.iter().map(|(at, bytes)| (Some(*at), *bytes)), 10.0)
    }

    #[test]
    fn the_fullest_disk_gives_to_the_emptiest_that_has_space() {
        let disks = [disk(800), disk(300), disk(100)];
        assert_eq!(chosen(&disks, &[(1, 50), (0, 50)]), Some((1, 2)));
        // It would be fuller than the threshold allows: a smaller one.
        assert_eq!(chosen(&disks, &[(0, 500), (0, 60)]), Some((1, 2)));
        assert_eq!(chosen(&disks, &[(1, 50), (2, 50)]), None);
        let disks = [disk(800), disk(300), Fullness { usable: 10, ..disk(100) }];
        assert_eq!(chosen(&disks, &[(0, 50)]), Some((0, 1)));
    }

    #[test]
    fn a_container_does_not_go_to_and_fro() {
        // Between a small disk and a large one.
        let disks = [Fullness { capacity: 100, used: 60, usable: 40 }, disk(100)];
        assert_eq!(chosen(&disks, &[(0, 50)]), Some((0, 1)));
        let disks = [Fullness { capacity: 100, used: 10, usable: 90 }, disk(300)];
        assert_eq!(chosen(&disks, &[(1, 50)]), None);
    }

    #[test]
    fn disks_that_differ_by_less_than_the_threshold_are_left_alone() {
        assert_eq!(chosen(&[disk(500), disk(400), disk(350)], &[(0, 10)]), None);
        assert_eq!(chosen(&[disk(900)], &[(0, 10)]), None);
        assert_eq!(chosen(&[], &[]), None);
    }
}
