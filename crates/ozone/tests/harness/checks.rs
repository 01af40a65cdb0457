//! What must hold at the end of every test with a cluster.

use serde_json::Value;

use super::{Outcome, retry};

/// The faults that show a corrupt replica. A follower that merely lags can have any of the other faults.
const CORRUPT: [&str; 2] = ["REPLICA_UNHEALTHY", "DATA_FILE_SHORT"];

/// Fails if `ozone admin fsck` finds missing data, a corrupt replica or an inconsistent namespace.
pub fn check_data(run: impl Fn(&str) -> Outcome) {
    let outcome = retry(|| match run("admin fsck --json") {
        // The check is incomplete or fails while a daemon is starting.
        outcome if outcome.code > 1 => Err(format!("fsck after the test: {}", outcome.text())),
        outcome => Ok(outcome),
    });
    let report: Value = serde_json::from_str(&outcome.out).unwrap();
    let is_corrupt = CORRUPT.iter().any(|fault| outcome.out.contains(fault));
    let is_intact = outcome.is_ok() && !is_corrupt && report["summary"]["inconsistencies"] == 0;
    assert!(is_intact, "fsck after the test: {report:#}");
}

/// Fails on a panic, and on an ERROR line that contains none of the `expected` texts.
pub fn check_log(log: &str, expected: &[&str]) {
    let is_error = |line: &str| line.split_whitespace().nth(1) == Some("ERROR");
    let is_expected = |line: &str| expected.iter().any(|text| line.contains(text));
    let is_wrong =
        |line: &&str| line.contains("panicked at") || is_error(line) && !is_expected(line);
    let wrong: Vec<_> = log.lines().filter(is_wrong).collect();
    assert!(wrong.is_empty(), "unexpected errors in the log:\n{}", wrong.join("\n"));
}
