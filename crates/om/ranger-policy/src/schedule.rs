//! The validity periods of policies and tags.

use std::ops::RangeInclusive;

use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};

use crate::definition::Notes;
use crate::document;
use crate::truth::Truth;

const TIME_FORMAT: &str = "%Y/%m/%d %H:%M:%S";

/// Valid in any of its periods, or always if it has none.
#[derive(Default, Debug)]
pub(crate) struct Validity(Box<[Period]>);

#[derive(Debug)]
struct Period {
    time_ms: RangeInclusive<i64>,
    /// `Unknown` if the period cannot be evaluated exactly.
    within: Truth,
}

impl Validity {
    pub fn new(schedules: &[document::Schedule], notes: &mut Notes) -> Self {
        Self(schedules.iter().map(|schedule| Period::new(schedule, notes)).collect())
    }

    pub fn unknown() -> Self {
        Self([Period::UNKNOWN].into())
    }

    pub fn holds(&self, time_ms: &RangeInclusive<i64>) -> Truth {
        let includes = |period: &Period| period.within.and(|| covers(&period.time_ms, time_ms));
        Truth::from(self.0.is_empty()).or(|| Truth::any(&self.0, includes))
    }
}

impl Period {
    const UNKNOWN: Self = Self { time_ms: i64::MIN..=i64::MAX, within: Truth::Unknown };

    fn new(schedule: &document::Schedule, notes: &mut Notes) -> Self {
        let time_ms = match bounds(schedule) {
            Ok(bounds) => bounds,
            Err(unsupported) => {
                notes.insert(unsupported);
                return Self::UNKNOWN;
            }
        };
        if schedule.recurrences.is_empty() {
            return Self { time_ms, within: Truth::Yes };
        }
        notes.insert("a recurring validity period".to_owned());
        Self { time_ms, within: Truth::Unknown }
    }
}

/// Whether a time that is only known to be in `time_ms` is in `period_ms`.
pub(crate) fn covers(period_ms: &RangeInclusive<i64>, time_ms: &RangeInclusive<i64>) -> Truth {
    if period_ms.contains(time_ms.start()) && period_ms.contains(time_ms.end()) {
        Truth::Yes
    } else if time_ms.end() < period_ms.start() || period_ms.end() < time_ms.start() {
        Truth::No
    } else {
        Truth::Unknown
    }
}

fn bounds(schedule: &document::Schedule) -> Result<RangeInclusive<i64>, String> {
    let name = schedule.time_zone.trim();
    let zone = time_zone(name).ok_or_else(|| format!("the time zone {name}"))?;
    let instant = |text: &str, open: i64| {
        if text.is_empty() {
            return Ok(open);
        }
        let time =
            DateTime::strptime(TIME_FORMAT, text.trim()).and_then(|it| zone.to_timestamp(it));
        time.map(|it| it.as_millisecond()).map_err(|_| format!("the time {text}"))
    };
    Ok(instant(&schedule.start_time, i64::MIN)?..=instant(&schedule.end_time, i64::MAX)?)
}

/// A zone of the IANA database, or an offset such as `GMT+05:30`.
fn time_zone(name: &str) -> Option<TimeZone> {
    if name.is_empty() {
        return Some(TimeZone::UTC);
    }
    let Some(offset) = name.strip_prefix("GMT").filter(|it| it.starts_with(['+', '-'])) else {
        return TimeZone::get(name).ok();
    };
    let (hours, minutes) = offset[1..].split_once(':').unwrap_or((&offset[1..], "0"));
    let minutes =
        i32::from(hours.parse::<u8>().ok()?) * 60 + i32::from(minutes.parse::<u8>().ok()?);
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    Offset::from_seconds(sign * minutes * 60).ok().map(TimeZone::fixed)
}
