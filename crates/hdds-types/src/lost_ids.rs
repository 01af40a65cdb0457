//! Where a sequence of ids continues after a restore or recovery, when the ids that the lost history used are unknown.

/// An upper bound on the rate of the OM's log entries. Object ids, update ids, upload ids and the numbers of epochs derive from
/// the log index.
pub const OM_ENTRIES_PER_SECOND_MAX: u64 = 1_000_000;
/// The time from which skipped ids are computed: 2026-01-01, in milliseconds since 1970.
const ORIGIN_MS: u64 = 1_767_225_600_000;
/// The seconds' worth of ids to skip when the clock does not yield an id above the last known one.
const FALLBACK_SECONDS: u64 = 30 * 86_400;

/// An id above all that any history has used, given the `last` one that is known and a rate that the sequence never reaches.
///
/// The result follows from the time alone, so that successive histories get disjoint, ascending ranges whichever backup each
/// starts from. `base` is the highest value at which the sequence can have started.
pub fn skip(last: u64, base: u64, per_second: u64, now_ms: u64) -> u64 {
    let elapsed = u128::from(now_ms.saturating_sub(ORIGIN_MS)) * u128::from(per_second) / 1_000;
    let by_clock = base.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX));
    match by_clock > last && elapsed > 0 {
        true => by_clock,
        false => last.saturating_add(FALLBACK_SECONDS.saturating_mul(per_second)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = ORIGIN_MS + 86_400_000;

    #[test]
    fn an_older_backup_that_is_restored_later_continues_above_the_histories_between() {
        let first = skip(500, 0, 1_000, NOW);
        let second = skip(first + 900, 0, 1_000, NOW + 1_000);
        let third = skip(20, 0, 1_000, NOW + 2_000);
        assert!(first + 900 < second && second + 900 < third, "{first} {second} {third}");
    }

    #[test]
    fn a_clock_that_is_far_behind_still_skips_ids() {
        assert!(skip(500, 0, 1_000, 0) > 1_000_000);
        assert!(skip(1 << 40, 0, 1_000, NOW) > (1 << 40) + 1_000_000);
    }
}
