//! The times that SCM reports as kept, against the blocks that it frees.

use hdds_proto::recovery::{Expire, Keep, Kept, RequestHold};

use super::*;

impl Deleting {
    fn retain(&mut self, window_ms: u64) {
        self.world.command(Command::Retain(Retain { service: Some("om".to_owned()), window_ms }));
    }

    /// Deletes a block after renewing the window's protection, as the server does.
    fn delete_retained(&mut self, block: i64) {
        if let Some(renewal) = self.world.core.window_renewal(self.world.now) {
            self.world.command(renewal);
        }
        self.delete(&[block]);
    }

    fn kept(&self) -> Kept {
        self.world.core.recovery_response(None, self.world.now).kept.unwrap()
    }
}

#[test]
fn a_shorter_retention_time_applies_only_to_later_blocks() {
    let mut it = Deleting::new();
    it.retain(20_000);
    let old = it.allocate();
    it.retain(0);
    let new = it.allocate();
    [old, new].into_iter().for_each(|block| it.delete_retained(block));
    it.world.now += 19_000;
    assert_eq!(it.sent(), [new]);
    it.world.now += 4_000;
    assert_eq!(it.sent(), [old]);
}

#[test]
fn the_states_of_a_former_retention_time_do_not_expire_during_a_hold() {
    let mut it = Deleting::new();
    it.retain(20_000);
    let early_ms = it.world.now + 1;
    it.world.now += 1_000;
    it.retain(0);
    let later = it.allocate();
    it.delete_retained(later);
    it.world.now += 5_000;
    assert_eq!(it.sent(), [later]);
    it.world.command(Command::Hold(RequestHold {}));
    it.world.now += 30_000;
    assert!(it.kept().contains(early_ms));
    it.world.release(&original());
    assert!(!it.kept().contains(early_ms));
}

#[test]
fn an_expiry_spares_protected_backups_unless_it_names_them_and_a_preview_changes_nothing() {
    let mut it = Deleting::new();
    it.retain(DAY_MS);
    let saved = it.allocate();
    it.world.back_up(DAY_MS);
    let later = it.allocate();
    [saved, later].into_iter().for_each(|block| it.delete_retained(block));
    for (includes_backups, freed, left) in [(false, later, 1), (true, saved, 0)] {
        let expire = Expire { before_ms: u64::MAX, includes_backups, protection: None };
        assert_eq!(it.world.command(Command::Preview(expire)).protected_blocks, left);
        assert_eq!(it.sent(), [0; 0]);
        it.world.command(Command::Expire(expire));
        assert_eq!(it.sent(), [freed]);
    }
}

#[test]
fn a_kept_time_has_all_its_blocks_and_stays_for_its_retention_time_unless_it_is_given_up() {
    for seed in seeded::seeds(0..200) {
        let mut random = seeded::Random::new(seed);
        let mut below = |end| random.below(end);
        let (mut it, mut window_ms) = (Deleting::new(), 0);
        let (mut live, mut freed) = (Vec::new(), Vec::new());
        // Each past time, with the blocks of its keys and the time until which they must be kept.
        let mut states = Vec::<(u64, Vec<i64>, u64)>::new();
        for _ in 0..60 {
            let now = it.world.now;
            match below(20) {
                0..3 => {
                    window_ms = [0, 3_000, 9_000, 25_000][below(4) as usize];
                    it.retain(window_ms);
                }
                3 => drop(it.world.command(Command::Hold(RequestHold {}))),
                4..7 => {
                    it.world.command(Command::Keep(Keep {
                        duration_ms: below(2) * 8_000,
                        ..Keep::default()
                    }));
                    it.world.release(&original());
                }
                7 => {
                    let before_ms = now.saturating_sub(below(4) * 3_000);
                    it.world.command(Command::Expire(Expire { before_ms, ..Expire::default() }));
                    states
                        .iter_mut()
                        .filter(|state| state.0 < before_ms)
                        .for_each(|state| state.2 = 0);
                }
                8..14 if !live.is_empty() => it.delete_retained(live.remove(0)),
                _ => live.push(it.allocate()),
            }
            states.push((now + 1, live.clone(), now + window_ms));
            it.world.now += 2 + below(2_000);
            freed.extend(it.sent());
            let kept = it.kept();
            for (time_ms, blocks, promised_ms) in &states {
                match kept.contains(*time_ms) {
                    true => assert!(
                        blocks.iter().all(|id| !freed.contains(id)),
                        "{time_ms} has lost a block: {kept:?}"
                    ),
                    false => assert!(
                        *promised_ms <= it.world.now,
                        "{time_ms} has expired early: {kept:?}"
                    ),
                }
            }
        }
    }
}
