//! S3 Object Lock as typed values, and the text in which bucket and key properties store them.

use std::fmt;

use chrono::{DateTime, Months};

use crate::s3::{COMPLIANCE, GOVERNANCE};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The first word of [`Configuration`].
const ENABLED: &str = "Enabled";

/// A retention mode: the property [`crate::s3::LOCK_MODE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Mode {
    /// A user with permission can bypass the retention.
    Governance,
    /// No user can.
    Compliance,
}

impl Mode {
    /// From its name in S3.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Governance, Self::Compliance].into_iter().find(|mode| mode.as_str() == text)
    }

    /// Its name in S3.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Governance => GOVERNANCE,
            Self::Compliance => COMPLIANCE,
        }
    }
}

/// How long the default retention lasts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Period {
    /// Days of 24 hours.
    Days(u32),
    /// Calendar years.
    Years(u32),
}

impl Period {
    /// When the period ends if it begins at `start`; both in milliseconds since 1970.
    pub fn end(self, start: u64) -> u64 {
        match self {
            Self::Days(days) => start.saturating_add(u64::from(days) * DAY_MS),
            Self::Years(years) => i64::try_from(start)
                .ok()
                .and_then(DateTime::from_timestamp_millis)
                .and_then(|start| start.checked_add_months(Months::new(years.checked_mul(12)?)))
                .map_or(u64::MAX, |end| end.timestamp_millis().cast_unsigned()),
        }
    }
}

/// The Object Lock configuration of a bucket: the property [`crate::s3::OBJECT_LOCK`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Configuration {
    /// The retention of new versions that bring none.
    pub default_retention: Option<(Mode, Period)>,
}

impl Configuration {
    /// Object Lock is enabled, with this default retention.
    pub fn new(default_retention: Option<(Mode, Period)>) -> Self {
        Self { default_retention }
    }

    /// From `Enabled`, or a text like `Enabled GOVERNANCE 2 Days`.
    pub fn parse(text: &str) -> Option<Self> {
        let (mode, period) = match text.split(' ').collect::<Vec<_>>()[..] {
            [ENABLED] => return Some(Self::default()),
            [ENABLED, mode, count, "Days"] => (mode, Period::Days(count.parse().ok()?)),
            [ENABLED, mode, count, "Years"] => (mode, Period::Years(count.parse().ok()?)),
            _ => return None,
        };
        Some(Self::new(Some((Mode::parse(mode)?, period))))
    }
}

impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.default_retention {
            None => f.write_str(ENABLED),
            Some((mode, Period::Days(days))) => {
                write!(f, "{ENABLED} {} {days} Days", mode.as_str())
            }
            Some((mode, Period::Years(years))) => {
                write!(f, "{ENABLED} {} {years} Years", mode.as_str())
            }
        }
    }
}
