//! The conditions of policies and of their items.

use std::net::IpAddr;

use crate::Request;
use crate::definition::{Definition, Notes};
use crate::document::{self, ConditionDef, option};
use crate::schedule::covers;
use crate::tags::{Expiry, Tag};
use crate::truth::Truth;

const PACKAGE: &str = "org.apache.ranger.plugin.conditionevaluator.";
const EXPIRY_SCRIPT: &str = "ctx.isAccessedAfter('expiry_date');";

/// The kinds of condition that are supported.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Evaluator {
    Address,
    Expiry,
}

impl Evaluator {
    pub fn of(def: &ConditionDef) -> Option<Self> {
        match def.evaluator.strip_prefix(PACKAGE)? {
            "RangerIpMatcher" => Some(Self::Address),
            "RangerScriptTemplateConditionEvaluator" => {
                let script = option(&def.evaluator_options, "scriptTemplate")?;
                (script.trim() == EXPIRY_SCRIPT).then_some(Self::Expiry)
            }
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(crate) enum Condition {
    /// The client's address is one of these, in which a trailing `.` or `:` makes a prefix.
    Address(Box<[String]>),
    /// With `true`, the tag's `expiry_date` must have passed; with `false`, it must not have.
    Expired(bool),
    Constant(Truth),
}

impl Condition {
    pub fn all(
        conditions: &[document::Condition],
        definition: &Definition,
        notes: &mut Notes,
    ) -> Box<[Self]> {
        let compile = |condition: &document::Condition| {
            let answer = condition.values.first().map(|it| it.trim().to_ascii_lowercase());
            match (definition.evaluator(&condition.name), answer.as_deref()) {
                (Some(Evaluator::Address), _) => Self::of_addresses(&condition.values),
                (Some(Evaluator::Expiry), Some(answer)) if !answer.is_empty() => {
                    Self::Expired(!matches!(answer, "no" | "false"))
                }
                _ => {
                    notes.insert(format!("the condition {}", *condition.name));
                    Self::Constant(Truth::Unknown)
                }
            }
        };
        conditions.iter().map(compile).collect()
    }

    /// Compiles a list of addresses. Ranger compares addresses as text: it supports trailing wildcards, but no CIDR blocks.
    fn of_addresses(values: &[String]) -> Self {
        let prefix_of = |value: &String| {
            let (separator, wildcard) = if value.contains('.') { ('.', ".*") } else { (':', ":*") };
            let stem = value.trim_end_matches(wildcard).to_ascii_lowercase();
            match stem.as_str() {
                "*" | "" => None,
                _ if stem.len() < value.len() => Some(format!("{stem}{separator}")),
                _ => Some(stem),
            }
        };
        match values.iter().map(prefix_of).collect::<Option<Box<[_]>>>() {
            Some(addresses) if !addresses.is_empty() => Self::Address(addresses),
            _ => Self::Constant(Truth::Yes),
        }
    }

    pub fn holds(&self, request: &Request<'_>, tag: Option<&Tag>) -> Truth {
        match self {
            Self::Address(listed) => request.address.map_or(Truth::Unknown, |address| {
                let address = java_text(address);
                let is_match = |entry: &String| {
                    *entry == address || entry.ends_with(['.', ':']) && address.starts_with(entry)
                };
                listed.iter().any(is_match).into()
            }),
            Self::Expired(expected) => {
                let has_expired = match tag.map_or(Expiry::Unknown, |tag| tag.expiry) {
                    Expiry::At(time_ms) => covers(&(time_ms..=i64::MAX), &request.time_ms),
                    Expiry::Unknown => Truth::Unknown,
                };
                if *expected { has_expired } else { !has_expired }
            }
            Self::Constant(truth) => *truth,
        }
    }
}

/// Formats an address as Java does, which writes all eight groups of an IPv6 address.
fn java_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}
