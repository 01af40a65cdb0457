//! Times and durations in arguments.

use std::time::Duration;

use chrono::{DateTime, Local, NaiveDateTime, Utc};
use ozone_config::Unit;

/// Parses a duration.
///
/// # Errors
/// The duration is malformed or has no unit.
pub fn duration(text: &str) -> Result<Duration, &'static str> {
    let has_unit = text.trim_end().ends_with(char::is_alphabetic) || text.trim() == "0";
    let duration = ozone_config::parse_duration(text, Unit::Seconds).filter(|_| has_unit);
    duration.ok_or("expected a duration with the unit s, m, h or d, such as 15m")
}

/// Returns milliseconds since 1970. Accepts the times of logs, audit logs and this program's output.
///
/// # Errors
/// The time is malformed or ambiguous.
pub fn parse(text: &str) -> Result<u64, &'static str> {
    time(text, Utc::now())
}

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
