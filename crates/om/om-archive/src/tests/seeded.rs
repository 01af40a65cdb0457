//! Random faults against the promises of the archive.

use std::fs;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use super::service::{Om, Service};
use crate::Wanted;

const STEPS: usize = 250;
const WINDOW: Duration = Duration::from_secs(20);

struct Run {
    rng: StdRng,
    service: Service,
    oms: Vec<(String, Om)>,
    leader: usize,
    index: u64,
    /// Each time at which the archive let the leader free blocks, with the log index.
    freed: Vec<(u64, u64)>,
    /// When each index was reached.
    applied: Vec<(u64, u64)>,
}

impl Run {
    fn assign_roles(&self) {
        for (_, om) in &self.oms {
            om.disk.lock().role.members = self.oms.iter().map(|(name, _)| name.clone()).collect();
            om.follow(&self.oms[self.leader].1);
        }
    }

    async fn step(&mut self) {
        let (rng, service) = (&mut self.rng, &self.service);
        let at = rng.random_range(0..self.oms.len());
        let (name, om) = &mut self.oms[at];
        match rng.random_range(0..100) {
            0..3 => service.restart(om, |_| ()).await,
            3 => {
                // A power cut takes the end of the journal.
                let share = rng.random_range(0.5..1.0);
                let cut = |disk: &mut super::service::Disk| {
                    let journal = fs::read(disk.journal()).unwrap();
                    fs::write(disk.journal(), &journal[..(journal.len() as f64 * share) as usize])
                        .unwrap();
                };
                service.restart(om, cut).await;
            }
            4 => drop(om.fail_to_apply(self.index)),
            5 => {
                let journal = om.fail_to_apply(self.index);
                service.restart(om, |disk| fs::write(disk.journal(), journal).unwrap()).await;
            }
            6 | 7 => {
                // A new member, or a new disk, whose Raft snapshot is a little old.
                om.kill().await;
                name.extend(rng.random_bool(0.5).then_some('+'));
                *om = service.start(name, 0, self.index.saturating_sub(rng.random_range(0..30)));
            }
            8..11 => self.leader = at,
            11..16 => {
                service.cluster.lock().failures = [0.0, 0.0, 0.0, 0.2, 1.0][rng.random_range(0..5)]
            }
            16..20 => service.cluster.lock().is_scm_down = rng.random_bool(0.2),
            20..30 => service.cluster.run_deletions(0.7),
            30..40 => self.free().await,
            40..48 => self.lose_everything().await,
            50..52 => self.restore_offered().await,
            48..50 => sleep(Duration::from_secs(8)).await,
            _ => {
                self.index += rng.random_range(1..25);
                self.applied.push((service.now_ms(), self.index));
                self.oms
                    .iter()
                    .filter(|_| rng.random_bool(0.8))
                    .for_each(|(_, om)| om.apply(self.index));
            }
        }
        self.assign_roles();
        sleep(Duration::from_millis(self.rng.random_range(1..400))).await;
    }

    async fn free(&mut self) {
        let (_, leader) = &self.oms[self.leader];
        leader.apply(self.index);
        if timeout(Duration::from_secs(1), leader.archiver.await_archived(self.index)).await.is_ok()
        {
            self.freed.push((self.service.now_ms(), self.index));
        }
    }

    /// Both ends and the middle of each span that the leader offers give the state of their time.
    async fn restore_offered(&self) {
        let points = self.oms[self.leader].1.archiver.status().points;
        for span in points.spans(0, self.service.now_ms()) {
            let (first, last) = (span.start() + 1_000, *span.end());
            for at_ms in [first, first.midpoint(last), last].into_iter().filter(|_| first < last) {
                let wanted = Wanted { at_ms: Some(at_ms), force: true, ..Wanted::default() };
                let reached = self.service.rebuild(wanted).await.unwrap().end.index;
                let until = |times: &[(u64, u64)]| {
                    times.iter().rfind(|it| it.0 <= at_ms).map_or(0, |it| it.1)
                };
                assert!(
                    (until(&self.freed)..=until(&self.applied)).contains(&reached),
                    "{reached} at {at_ms} ms of {span:?}"
                );
            }
        }
    }

    async fn lose_everything(&self) {
        let Some(&(_, freed)) = self.freed.last() else { return };
        let reached = self
            .service
            .rebuild(Wanted { force: true, ..Wanted::default() })
            .await
            .unwrap()
            .end
            .index;
        assert!(
            reached >= freed,
            "blocks were freed up to {freed}, but the archive ends at {reached}"
        );
        let oldest_ms =
            self.service.now_ms().saturating_sub(self.service.policy.window.as_millis() as u64);
        if let Some(&(at_ms, freed)) = self.freed.iter().find(|(at_ms, _)| *at_ms >= oldest_ms) {
            let wanted = Wanted { at_ms: Some(at_ms), force: true, ..Wanted::default() };
            let reached = self.service.rebuild(wanted).await.unwrap().end.index;
            let applied =
                self.applied.iter().rfind(|(time_ms, _)| *time_ms <= at_ms).map_or(0, |it| it.1);
            assert!(
                (freed..=applied).contains(&reached),
                "at {at_ms} ms: {reached} is not within {freed}..={applied}"
            );
        }
    }

    /// Without faults the archive catches up, frees its garbage, and then writes nothing.
    async fn settle(&self) {
        let cluster = &self.service.cluster;
        cluster.lock().failures = 0.0;
        cluster.lock().is_scm_down = false;
        self.oms.iter().for_each(|(_, om)| om.apply(self.index));
        sleep(3 * WINDOW).await;
        cluster.run_deletions(1.0);
        let written = cluster.lock().written_bytes;
        sleep(WINDOW).await;
        assert_eq!(cluster.lock().written_bytes, written, "idle members write");
        assert_eq!(self.service.rebuild(Wanted::default()).await.unwrap().end.index, self.index);
        let (streams, _) = self.service.reader(cluster.frozen()).streams().await.unwrap();
        assert!(
            streams.len() == self.oms.len() && streams.iter().all(|it| it.problem.is_none()),
            "{streams:#?}"
        );
        // The database has at most 20 KB, and the log 6 KB and what was written during its checkpoint.
        assert!(streams.iter().all(|it| it.bytes < 60_000), "{streams:#?}");
    }
}

async fn run(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let service = Service::new(seed, WINDOW * rng.random_range(0..2));
    let names = &["om1", "om2", "om3"][..rng.random_range(1..=3)];
    let oms = names.iter().map(|name| ((*name).to_owned(), service.start(name, 0, 0))).collect();
    let mut run =
        Run { rng, service, oms, leader: 0, index: 0, freed: Vec::new(), applied: Vec::new() };
    for _ in 0..STEPS {
        run.step().await;
    }
    run.settle().await;
}

fn run_in_virtual_time(seed: u64) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(Box::pin(run(seed)));
}

#[test]
fn a_total_loss_at_any_moment_brings_back_a_true_state_that_names_no_freed_block() {
    for seed in seeded::seeds(0..30) {
        run_in_virtual_time(seed);
    }
}

#[test]
fn the_chain_of_a_former_member_stays_while_it_fills_a_gap_in_those_of_the_leader() {
    run_in_virtual_time(1_090_299_448);
}
