//! Reads the variable `SEEDS`.

use std::ops::Range;
use std::time::{Duration, Instant};

/// The seeds that the variable selects, or else `default`. Each is printed before its run, so that a failure names it.
///
/// # Panics
/// The variable is malformed.
pub fn seeds(default: Range<u64>) -> impl Iterator<Item = u64> {
    let (seeds, budget) = selection().unwrap_or((default, Duration::MAX));
    let (first, began) = (seeds.start, Instant::now());
    seeds
        .take_while(move |seed| *seed == first || began.elapsed() < budget)
        .inspect(|seed| println!("SEEDS={seed}"))
}

/// The seed, if the variable selects just one. A test may then print its trace.
///
/// # Panics
/// The variable is malformed.
pub fn only() -> Option<u64> {
    selection().and_then(|(seeds, _)| (seeds.start + 1 == seeds.end).then_some(seeds.start))
}

fn selection() -> Option<(Range<u64>, Duration)> {
    let text = std::env::var("SEEDS").ok()?;
    let parsed = parse(&text);
    assert!(parsed.is_some(), "SEEDS must be like 17, 100..200 or 100+60s, but is {text:?}");
    parsed
}

fn parse(text: &str) -> Option<(Range<u64>, Duration)> {
    if let Some((first, end)) = text.split_once("..") {
        let seeds = first.parse().ok()?..end.parse().ok()?;
        return (!seeds.is_empty()).then_some((seeds, Duration::MAX));
    }
    if let Some((first, budget)) = text.split_once('+') {
        let seconds = budget.strip_suffix('s')?.parse().ok()?;
        return Some((first.parse().ok()?..u64::MAX, Duration::from_secs(seconds)));
    }
    let seed: u64 = text.parse().ok()?;
    Some((seed..seed.checked_add(1)?, Duration::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_a_range_and_a_duration_are_understood() {
        assert_eq!(parse("17"), Some((17..18, Duration::MAX)));
        assert_eq!(parse("100..200"), Some((100..200, Duration::MAX)));
        assert_eq!(parse("100+60s"), Some((100..u64::MAX, Duration::from_secs(60))));
    }

    #[test]
    fn a_selection_of_nothing_is_malformed() {
        for text in ["", "5..5", "9..1", "1+60", "x"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
