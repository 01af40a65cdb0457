//! Parses and formats the times and durations in commands and manifests.

use chrono::{DateTime, NaiveDate, SecondsFormat};

/// Parses a whole number with a unit, such as `90d`, into seconds. `M` is rejected, since it may mean months.
pub fn seconds(text: &str) -> Option<u64> {
    let (number, unit) = text.trim().split_at(text.trim().find(|it: char| !it.is_ascii_digit())?);
    let unit = match unit.trim() {
        "s" => 1,
        "m" | "min" => 60,
        "h" => 3600,
        "d" => 86_400,
        "w" => 7 * 86_400,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(unit)
}

/// Parses the longest lifetime of a role's sessions.
///
/// # Errors
/// The duration is malformed or out of range.
pub fn session_seconds(text: &str) -> Result<u32, String> {
    let seconds = seconds(text).or_else(|| text.parse().ok()).and_then(|it| u32::try_from(it).ok());
    let seconds = seconds
        .ok_or_else(|| format!("a session duration must be such as 1h or 90m, got {text}"))?;
    om_proto::identity::check_session_seconds(seconds).map(|()| seconds)
}

/// Parses a day, which begins at midnight UTC, or a time with a zone, into milliseconds since 1970.
pub fn instant(text: &str) -> Option<u64> {
    let day = || Some(text.parse::<NaiveDate>().ok()?.and_hms_opt(0, 0, 0)?.and_utc());
    let time = DateTime::parse_from_rfc3339(text).ok().map(|time| time.to_utc()).or_else(day)?;
    time.timestamp_millis().try_into().ok()
}

/// Parses an [`instant`], or a lifetime that begins now.
///
/// # Errors
/// The text is neither a time nor a lifetime.
pub fn expiry(text: &str) -> Result<u64, String> {
    let from_now = |seconds: u64| now().checked_add(seconds.checked_mul(1000)?);
    let expiry = instant(text.trim()).or_else(|| from_now(seconds(text)?));
    let expiry = expiry.filter(|millis| {
        DateTime::from_timestamp_millis(millis.cast_signed()).is_some_and(|it| it.timestamp() > 0)
    });
    expiry.ok_or_else(|| {
        format!("an expiry must be such as 90d, 2030-01-31 or 2030-01-31T12:00:00Z, got {text}")
    })
}

/// Returns the current time in milliseconds since 1970.
pub fn now() -> u64 {
    chrono::Utc::now().timestamp_millis().cast_unsigned()
}

/// Milliseconds since 1970 as a time in UTC.
pub fn format(milliseconds: u64) -> String {
    let time = DateTime::from_timestamp_millis(milliseconds.cast_signed()).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_is_a_day_a_time_or_a_lifetime_with_an_unambiguous_unit() {
        assert_eq!(expiry("2030-01-31"), expiry("2030-01-31T01:00:00+01:00"));
        assert_eq!(expiry("2030-01-31").map(format).unwrap(), "2030-01-31T00:00:00Z");
        assert!(expiry("2 w").unwrap() > expiry("13d").unwrap());
        for text in ["1M", "90", "-1d", "", "2030-01-31 12:00", "99999999999999w"] {
            assert!(expiry(text).is_err(), "{text}");
        }
    }
}
