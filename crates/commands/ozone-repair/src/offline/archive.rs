//! `ozone repair restore --from-datanodes`, and the options and output that `rebuild` shares with it.

use std::cell::Cell;
use std::time::{Duration, Instant};

use chrono::{DateTime, Local, NaiveDateTime, Utc};
use clap::Args;
use indicatif::HumanBytes;
use om::recovery::{ArchiveQuery, Archived, Progress};
use ozone_cli::Session;
use ozone_config::Unit;
use ozone_daemon::recovery::Repair;

/// The time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Which state of the archive to restore.
#[derive(Args, Debug)]
pub struct Selection {
    /// Restore the state at this time, such as "2027-01-31 14:05:00" (local time), 2027-01-31T13:05:00Z or "15m ago" (default: the last)
    #[arg(long, value_name = "TIME", value_parser = |text: &str| time(text, Utc::now()))]
    at: Option<u64>,
    /// Restore this history of the service, as `ozone admin archive status` lists it
    #[arg(long, value_name = "NUMBER")]
    epoch: Option<u64>,
    /// Restore this stream
    #[arg(long, value_name = "ID", value_parser = |text: &str| u64::from_str_radix(text, 16))]
    stream: Option<u64>,
    /// Restore the archive of this OM service (default: the configured one)
    #[arg(long, value_name = "ID")]
    service: Option<String>,
    /// Restore although later changes or the blocks of keys may be missing
    #[arg(long)]
    force: bool,
}

impl Selection {
    /// Whether another state than the last is wanted.
    pub fn is_specific(&self) -> bool {
        self.at.is_some() || self.epoch.is_some() || self.stream.is_some() || self.service.is_some()
    }

    pub fn query(&self, is_dry_run: bool) -> ArchiveQuery {
        let mut query = ArchiveQuery::default();
        (query.at_ms, query.epoch, query.stream) = (self.at, self.epoch, self.stream);
        (query.service, query.force, query.is_dry_run) =
            (self.service.clone(), self.force, is_dry_run);
        query
    }
}

pub fn duration(text: &str) -> Result<Duration, &'static str> {
    let has_unit = text.trim_end().ends_with(char::is_alphabetic) || text.trim() == "0";
    let duration = ozone_config::parse_duration(text, Unit::Seconds).filter(|_| has_unit);
    duration.ok_or("expected a duration with the unit s, m, h or d, such as 15m")
}

/// Milliseconds since 1970. Accepts the times of logs, audit logs and this program's output.
fn time(text: &str, now: DateTime<Utc>) -> Result<u64, &'static str> {
    let text = text.trim();
    let millis = if let Some(age) = text.strip_suffix("ago") {
        now.timestamp_millis()
            .saturating_sub(duration(age.trim())?.as_millis().try_into().unwrap_or(i64::MAX))
    } else {
        let text = text.replace("UTC", "Z").replacen('T', " ", 1).replace(',', ".");
        let formats = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"];
        let zoned = formats
            .iter()
            .find_map(|it| DateTime::parse_from_str(&text, &format!("{it} %#z")).ok());
        let local = formats.iter().find_map(|it| NaiveDateTime::parse_from_str(&text, it).ok());
        match (zoned, local.map(|it| it.and_local_timezone(Local).single())) {
            (Some(time), _) => time.timestamp_millis(),
            (_, Some(Some(time))) => time.timestamp_millis(),
            (_, Some(None)) => {
                return Err(
                    "the clocks were changed at this local time; add an offset, such as +01:00",
                );
            }
            _ => {
                return Err(
                    "expected a time such as \"2027-01-31 14:05:00\", 2027-01-31T13:05:00Z or \"15m ago\"",
                );
            }
        }
    };
    u64::try_from(millis).map_err(|_| "the time must be after 1970")
}

/// Downloads a state for this machine's Ozone Manager. SCM and the datanodes must be running.
pub async fn fetch(
    session: &Session,
    query: &ArchiveQuery,
    repair: &mut Repair<'_>,
) -> anyhow::Result<Archived> {
    if !query.is_dry_run {
        om::recovery::require_all_stopped(&session.conf)?;
    }
    repair.note("Searching the datanodes for the archive");
    let printed = Cell::new(Instant::now());
    let report = |progress: Progress<'_>| {
        let part = |what: &str, done: u64, total: u64| {
            (format!("{what}: {} of {}", HumanBytes(done), HumanBytes(total)), done == total)
        };
        let (line, is_last) = match progress {
            Progress::Waiting(reason) => (format!("Waiting for datanodes: {reason}"), false),
            Progress::Downloading(done, total) => part("Downloading the checkpoint", done, total),
            Progress::Replaying(done, total) => part("Replaying the log", done, total),
        };
        if is_last || printed.get().elapsed() >= PROGRESS_INTERVAL {
            printed.set(Instant::now());
            // A repair goes on if the reader of its output has gone.
            drop(session.print(&line));
        }
    };
    Archived::fetch(&session.conf, query, &report).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_accepted_as_logs_and_commands_print_it() {
        let now = "2027-01-31T13:20:00Z".parse::<DateTime<Utc>>().unwrap();
        let local = (now - Duration::from_secs(900))
            .with_timezone(&Local)
            .format("%Y-%m-%d %H:%M:%S,000")
            .to_string();
        for text in [
            "15m ago",
            "2027-01-31T13:05:00Z",
            "2027-01-31T13:05:00.000000Z",
            " 2027-01-31 13:05:00.000 UTC ",
            "2027-01-31 13:05 UTC",
            "2027-01-31T14:05:00+01:00",
            "2027-01-31 08:05:00 -0500",
            &local,
        ] {
            assert_eq!(
                time(text, now),
                Ok(now.timestamp_millis().cast_unsigned() - 900_000),
                "{text}"
            );
        }
        for text in ["", "ago", "15 ago", "yesterday", "2027-02-30 10:00", "99999999d ago"] {
            time(text, now).unwrap_err();
        }
    }
}
