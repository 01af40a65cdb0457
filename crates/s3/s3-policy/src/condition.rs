//! The `Condition` element: operators, and their evaluation.

use std::cmp::Ordering;
use std::net::IpAddr;

use chrono::{DateTime, NaiveDate, Utc};
use serde_json::Value;

use crate::dialect::Dialect;
use crate::pattern::Pattern;
use crate::statement::strings;
use crate::{AccessRequest, arns, condition_key, key_table, keys};

/// The shortest IPv4 prefix length that AWS does not count as public. The next constant is its IPv6
/// counterpart.
const PRIVATE_IPV4_PREFIX_MIN: u32 = 8;
const PRIVATE_IPV6_PREFIX_MIN: u32 = 32;

/// The type of comparison that a condition operator performs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Text { ignore_case: bool },
    Like,
    Number,
    Date,
    Bool,
    Address,
    Null,
}

/// Which of a request's values for a key must satisfy the operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Quantifier {
    /// Every value must match, so the condition holds if the request has no value.
    All,
    /// At least one value must match.
    Any,
}

/// One condition of a statement: an operator, a condition key and the values to compare with.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Condition {
    /// The operator's name as written in the policy.
    pub operator: String,
    pub key: String,
    pub kind: Kind,
    /// The results of comparing a request's value with one of `values` that satisfy the operator.
    wanted: &'static [Ordering],
    negated: bool,
    /// Whether a match with a value takes permissions away: in a Deny, or negated in an Allow.
    pub restricts: bool,
    pub if_exists: bool,
    quantifier: Quantifier,
    pub values: Vec<Pattern>,
}

const EQUAL: &[Ordering] = &[Ordering::Equal];
const LESS: &[Ordering] = &[Ordering::Less];
const GREATER: &[Ordering] = &[Ordering::Greater];
const AT_MOST: &[Ordering] = &[Ordering::Less, Ordering::Equal];
const AT_LEAST: &[Ordering] = &[Ordering::Greater, Ordering::Equal];

/// Looks up a condition operator by name. Returns its comparison type, the orderings that satisfy
/// it, and whether it is negated.
fn operator(name: &str) -> Option<(Kind, &'static [Ordering], bool)> {
    let text = |ignore_case| Kind::Text { ignore_case };
    Some(match name {
        "StringEquals" => (text(false), EQUAL, false),
        "StringNotEquals" => (text(false), EQUAL, true),
        "StringEqualsIgnoreCase" => (text(true), EQUAL, false),
        "StringNotEqualsIgnoreCase" => (text(true), EQUAL, true),
        "StringLike" | "ArnLike" | "ArnEquals" => (Kind::Like, EQUAL, false),
        "StringNotLike" | "ArnNotLike" | "ArnNotEquals" => (Kind::Like, EQUAL, true),
        "NumericEquals" => (Kind::Number, EQUAL, false),
        "NumericNotEquals" => (Kind::Number, EQUAL, true),
        "NumericLessThan" => (Kind::Number, LESS, false),
        "NumericLessThanEquals" => (Kind::Number, AT_MOST, false),
        "NumericGreaterThan" => (Kind::Number, GREATER, false),
        "NumericGreaterThanEquals" => (Kind::Number, AT_LEAST, false),
        "DateEquals" => (Kind::Date, EQUAL, false),
        "DateNotEquals" => (Kind::Date, EQUAL, true),
        "DateLessThan" => (Kind::Date, LESS, false),
        "DateLessThanEquals" => (Kind::Date, AT_MOST, false),
        "DateGreaterThan" => (Kind::Date, GREATER, false),
        "DateGreaterThanEquals" => (Kind::Date, AT_LEAST, false),
        "Bool" => (Kind::Bool, EQUAL, false),
        "IpAddress" => (Kind::Address, EQUAL, false),
        "NotIpAddress" => (Kind::Address, EQUAL, true),
        "Null" => (Kind::Null, EQUAL, false),
        _ => return None,
    })
}

/// Parses a date value: an ISO 8601 time with a zone, an ISO 8601 day, or seconds since 1970.
fn date(text: &str) -> Option<DateTime<Utc>> {
    let zoned = |format| DateTime::parse_from_str(text, format).ok();
    let time = DateTime::parse_from_rfc3339(text)
        .ok()
        .or_else(|| zoned("%Y-%m-%dT%H:%M:%S%.f%#z"))
        .or_else(|| zoned("%Y-%m-%dT%H:%M%#z"));
    let day = || NaiveDate::parse_from_str(text, "%Y-%m-%d").ok()?.and_hms_opt(0, 0, 0);
    time.map(|time| time.to_utc())
        .or_else(|| day().map(|day| day.and_utc()))
        .or_else(|| DateTime::from_timestamp(text.parse().ok()?, 0))
}

/// An IP address, or a range of them in CIDR notation.
pub(crate) struct AddressRange {
    /// The address, left-aligned so that IPv4 and IPv6 use the same prefix mask.
    bits: u128,
    /// The length of the address in bits: 32 for IPv4 and 128 for IPv6.
    pub width: u32,
    pub prefix_length: u32,
}

impl AddressRange {
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/').unwrap_or((text, ""));
        let (bits, width) = match address.parse().ok()? {
            IpAddr::V4(address) => (u128::from(address.to_bits()) << 96, 32),
            IpAddr::V6(address) => (address.to_bits(), 128),
        };
        let prefix_length = if length.is_empty() { width } else { length.parse().ok()? };
        Some(Self { bits, width, prefix_length })
    }

    fn contains(&self, address: &str) -> Option<bool> {
        let address = Self::parse(address).filter(|_| !address.contains('/'))?;
        let mask = !u128::MAX.checked_shr(self.prefix_length).unwrap_or(0);
        Some(address.width == self.width && address.bits & mask == self.bits & mask)
    }

    fn is_narrow(&self) -> bool {
        let min = if self.width == 32 { PRIVATE_IPV4_PREFIX_MIN } else { PRIVATE_IPV6_PREFIX_MIN };
        self.prefix_length >= min
    }
}

impl Kind {
    /// Returns a description of the expected format if `value` is not valid for this type of
    /// comparison.
    fn expected_instead_of(self, value: &str) -> Option<&'static str> {
        match self {
            Self::Number if value.parse::<f64>().is_err() => Some("a number"),
            Self::Date if date(value).is_none() => {
                Some("a time such as 2030-01-31T12:00:00Z, a day, or seconds since 1970")
            }
            Self::Address if AddressRange::parse(value).is_none() => {
                Some("an IP address or a range such as 10.0.0.0/8")
            }
            Self::Bool | Self::Null if !["true", "false"].contains(&value) => Some("true or false"),
            _ => None,
        }
    }
}

impl Condition {
    pub fn read(
        spelled: &str,
        key: &str,
        value: &Value,
        allows: bool,
        dialect: Dialect,
    ) -> Result<Self, String> {
        let name = spelled.strip_suffix("IfExists");
        let (if_exists, name) = (name.is_some(), name.unwrap_or(spelled));
        let (quantifier, name) = match name.split_once(':') {
            Some(("ForAllValues", name)) => (Some(Quantifier::All), name),
            Some(("ForAnyValue", name)) => (Some(Quantifier::Any), name),
            _ => (None, name),
        };
        let (mut kind, wanted, negated) =
            operator(name).ok_or_else(|| format!("{spelled} is not a condition operator"))?;
        let implied = if negated { Quantifier::All } else { Quantifier::Any };
        let mut quantifier = quantifier.unwrap_or(implied);
        if dialect == Dialect::Legacy {
            if negated {
                quantifier = Quantifier::All;
            }
            if matches!(name, "ArnEquals" | "ArnNotEquals") {
                kind = Kind::Text { ignore_case: false };
            }
        }
        if !key_table::is_supported(&condition_key(key)) {
            return Err(format!("the condition key {key} is not supported"));
        }
        let mut values = strings(value, key)?;
        for value in &values {
            if let Some(expected) = kind.expected_instead_of(value) {
                return Err(format!("{spelled} needs {expected}, got {value:?}"));
            }
        }
        let (key, restricts) = (condition_key(key), allows == negated);
        if key == keys::PRINCIPAL_ARN && dialect == Dialect::Current {
            values = values.into_iter().map(|arn| arns::principal(arn, restricts)).collect();
        }
        Ok(Self {
            operator: spelled.to_owned(),
            key,
            kind,
            wanted,
            negated,
            restricts,
            if_exists,
            quantifier,
            values: values.into_iter().map(|value| Pattern::parse(value, dialect)).collect(),
        })
    }

    pub fn matches(&self, actual: &str, value: &Pattern, question: &AccessRequest<'_>) -> bool {
        let wanted = value.source();
        let order = match self.kind {
            Kind::Like => return value.matches(actual, question),
            Kind::Text { ignore_case: false } => {
                return value.any_text(question, |wanted| wanted == actual);
            }
            Kind::Text { ignore_case: true } | Kind::Bool => {
                return value.any_text(question, |it| it.to_lowercase() == actual.to_lowercase());
            }
            Kind::Address => {
                return AddressRange::parse(wanted).and_then(|it| it.contains(actual))
                    == Some(true);
            }
            Kind::Number => match (actual.parse::<f64>(), wanted.parse::<f64>()) {
                (Ok(actual), Ok(wanted)) => actual.partial_cmp(&wanted),
                _ => None,
            },
            Kind::Date => date(actual).zip(date(wanted)).map(|(actual, it)| actual.cmp(&it)),
            Kind::Null => None,
        };
        order.is_some_and(|order| self.wanted.contains(&order))
    }

    pub fn holds(&self, question: &AccessRequest<'_>) -> bool {
        let actual = question.context.get(&self.key).map_or(&[][..], Vec::as_slice);
        if self.kind == Kind::Null {
            return self.values.iter().any(|it| (it.source() == "true") == actual.is_empty());
        }
        if self.if_exists && actual.is_empty() {
            return true;
        }
        let aliases = match self.key == keys::PRINCIPAL_ARN {
            true => arns::aliases(question, self.restricts),
            false => Vec::new(),
        };
        let is_listed = |actual_value: &String| {
            self.values.iter().any(|value| self.matches(actual_value, value, question))
        };
        let satisfies =
            |it: &String| (is_listed(it) || aliases.iter().any(is_listed)) != self.negated;
        match self.quantifier {
            Quantifier::All => actual.iter().all(satisfies),
            Quantifier::Any => actual.iter().any(satisfies),
        }
    }

    /// Whether the condition fails without the key, and for some of its values.
    pub fn requires_value(&self) -> bool {
        let is_any = |value: &Pattern| {
            self.kind == Kind::Like && value.source().chars().all(|it| matches!(it, '*' | '?'))
        };
        let holds_without = self.negated || self.if_exists || self.quantifier == Quantifier::All;
        !holds_without && self.kind != Kind::Null && !self.values.iter().any(is_any)
    }

    /// Whether the condition holds only if the key has a value that matches one of `values`.
    pub fn requires_match(&self) -> bool {
        let compares_names = matches!(self.kind, Kind::Text { .. } | Kind::Like | Kind::Number);
        compares_names && self.wanted == EQUAL && self.requires_value()
    }

    /// Whether the condition holds only for fixed users or networks, which makes a statement with
    /// the principal `*` non-public.
    pub fn restricts_callers(&self) -> bool {
        if self.negated || self.if_exists || self.quantifier == Quantifier::All {
            return false;
        }
        let is_address = self.key == "aws:sourceip";
        let is_name = keys::is_user_name(&self.key) || self.key == keys::PRINCIPAL_ARN;
        match self.kind {
            Kind::Text { .. } | Kind::Like if is_address || is_name => {
                self.values.iter().all(|value| {
                    !value.source().contains(['*', '?']) && !value.source().contains("${")
                })
            }
            Kind::Address if is_address => self.values.iter().all(|value| {
                AddressRange::parse(value.source()).is_some_and(|range| range.is_narrow())
            }),
            _ => false,
        }
    }
}
