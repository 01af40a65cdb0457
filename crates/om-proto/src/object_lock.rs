//! S3 Object Lock as typed values, and the text in which bucket and key properties store them.

use std::fmt;

use chrono::{DateTime, Months};

use crate::KeyInfo;
use crate::s3::{COMPLIANCE, GOVERNANCE, LEGAL_HOLD, LOCK_MODE, LOCK_UNTIL};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The first word of [`Configuration`].
const ENABLED: &str = "Enabled";

/// A retention mode: the property [`crate::s3::LOCK_MODE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Mode {
    /// A user with permission can bypass the retention.
    Governance,
    /// No user can bypass the retention.
    Compliance,
}

impl Mode {
    /// Parses the S3 name of a retention mode.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Governance, Self::Compliance].into_iter().find(|mode| mode.as_str() == text)
    }

    /// The S3 name of the retention mode.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Governance => GOVERNANCE,
            Self::Compliance => COMPLIANCE,
        }
    }
}

/// The retention of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Retention {
    /// The mode, which decides whether the retention can be bypassed.
    pub mode: Mode,
    /// The retain-until date, in milliseconds since 1970.
    pub until: u64,
}

impl Retention {
    /// A retention in `mode` until the time `until`, in milliseconds since 1970.
    pub fn new(mode: Mode, until: u64) -> Self {
        Self { mode, until }
    }

    /// The properties that store a retention; without values, those that remove it.
    pub fn properties(retention: Option<Self>) -> [(&'static str, Option<String>); 2] {
        [
            (LOCK_MODE, retention.map(|retention| retention.mode.as_str().to_owned())),
            (LOCK_UNTIL, retention.map(|retention| retention.until.to_string())),
        ]
    }
}

/// The status of a legal hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LegalHold {
    /// The version cannot be deleted.
    On,
    /// The hold is released.
    Off,
}

impl LegalHold {
    /// Parses the S3 name of a legal hold status.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::On, Self::Off].into_iter().find(|status| status.as_str() == text)
    }

    /// The S3 name of the legal hold status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::On => "ON",
            Self::Off => "OFF",
        }
    }

    /// The name and value of the property that stores this status.
    pub fn property(self) -> (&'static str, String) {
        (LEGAL_HOLD, self.as_str().to_owned())
    }
}

/// The Object Lock of a version.
///
/// Clients of Ozone's API can store any text in its properties, and every release must decide alike about such a version:
/// an unknown mode protects like COMPLIANCE, and a date or legal hold that does not parse protects nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lock<'a> {
    mode: Option<&'a str>,
    until: Option<u64>,
    legal_hold: Option<LegalHold>,
}

impl<'a> Lock<'a> {
    /// The properties that store the retention.
    pub const RETENTION_PROPERTIES: [&'static str; 2] = [LOCK_MODE, LOCK_UNTIL];
    /// All properties that store a lock.
    pub const PROPERTIES: [&'static str; 3] = [LOCK_MODE, LOCK_UNTIL, LEGAL_HOLD];

    /// Reads the lock from the properties of a version, which `property` looks up by name.
    pub fn read(property: impl Fn(&str) -> Option<&'a str>) -> Self {
        Self {
            mode: property(LOCK_MODE),
            until: property(LOCK_UNTIL).and_then(|until| until.parse().ok()),
            legal_hold: property(LEGAL_HOLD).and_then(LegalHold::parse),
        }
    }

    /// Reads the lock from the metadata of a stored version.
    pub fn of(version: &'a KeyInfo) -> Self {
        Self::read(|name| crate::object::property(version, name))
    }

    /// Whether the lock names a retention mode, so that the bucket's default retention does not
    /// apply.
    pub fn has_mode(&self) -> bool {
        self.mode.is_some()
    }

    /// The lock's retention, which may have expired.
    pub fn retention(&self) -> Option<Retention> {
        let mode = Mode::parse(self.mode?).unwrap_or(Mode::Compliance);
        Some(Retention { mode, until: self.until? })
    }

    /// The status of the legal hold, if one was ever set.
    pub fn legal_hold(&self) -> Option<LegalHold> {
        self.legal_hold
    }

    /// The retention that binds a caller at the time `now`. `may_bypass` is the permission to bypass GOVERNANCE.
    pub fn binding_retention(&self, now: u64, may_bypass: bool) -> Option<Retention> {
        let is_bypassed = |retention: &Retention| may_bypass && retention.mode == Mode::Governance;
        self.retention().filter(|retention| retention.until > now && !is_bypassed(retention))
    }

    /// Whether this lock's retention has the mode of `before` and ends no earlier.
    pub fn extends(&self, before: &Lock<'_>) -> bool {
        self.mode == before.mode && self.until >= before.until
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
    /// The retention of new versions that do not specify one.
    pub default_retention: Option<(Mode, Period)>,
}

impl Configuration {
    /// A configuration with Object Lock enabled and this default retention.
    pub fn new(default_retention: Option<(Mode, Period)>) -> Self {
        Self { default_retention }
    }

    /// Parses `Enabled`, or a text such as `Enabled GOVERNANCE 2 Days`.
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
