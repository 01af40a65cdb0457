//! Rejects conditions whose result does not depend on the request as their author expects.

use super::{Findings, can_extend};
use crate::condition::{AddressRange, Condition, Kind};
use crate::key_table::{self, Caller, Key, Place, Values};
use crate::pattern::Pattern;
use crate::statement::Statement;
use crate::{AccessRequest, Context, INVALID_CONDITION_KEY, TLS_VERSIONS, arns, roles};

/// Validates the conditions and variables of a statement that is evaluated for `callers`.
pub(super) fn validate(
    statement: &Statement,
    place: Place,
    callers: &[Caller],
    findings: &mut Findings,
) -> Result<(), String> {
    for condition in &statement.conditions {
        let key = &condition.key;
        let row = key_table::find(key, place).ok_or_else(|| {
            let is_known = Place::ALL.iter().any(|it| key_table::find(key, *it).is_some());
            let reason = if is_known { " has no value in this kind of policy" } else { "" };
            format!("{INVALID_CONDITION_KEY} {key}{reason}")
        })?;
        check_form(condition, row)?;
        let holders: Vec<_> =
            callers.iter().copied().filter(|it| row.callers.contains(it)).collect();
        if holders.is_empty() {
            let reason = format!("{key} has no value for {}", list(callers));
            findings.ineffective(!statement.allows && !holds_for(condition, None), reason)?;
            continue;
        }
        for value in &condition.values {
            let reason = absent_variable(value, place, callers)
                .or_else(|| impossible_value(condition, value, row, &holders));
            if let Some(reason) = reason {
                findings.ineffective(!statement.allows && condition.restricts, reason)?;
            }
        }
    }
    let resources = &statement.resources;
    let mut reasons =
        resources.patterns.iter().filter_map(|it| absent_variable(it, place, callers));
    reasons.try_for_each(|it| findings.ineffective(!statement.allows && !resources.all_but, it))
}

fn list(callers: &[Caller]) -> String {
    callers.iter().map(|it| it.plural()).collect::<Vec<_>>().join(" or ")
}

/// Whether the condition holds for a request with this value, or without the key.
pub(super) fn holds_for(condition: &Condition, value: Option<&str>) -> bool {
    let context: &Context =
        &value.iter().map(|it| (condition.key.clone(), vec![(*it).to_owned()])).collect();
    condition.holds(&AccessRequest { action: "", resource: "", caller: None, context })
}

/// Why a pattern matches nothing, if it has a variable that none of the callers has.
fn absent_variable(pattern: &Pattern, place: Place, callers: &[Caller]) -> Option<String> {
    let is_absent = |key: &&str| {
        key_table::find(key, place)
            .is_some_and(|row| !row.callers.iter().any(|it| callers.contains(it)))
    };
    let key = pattern.required_variables().find(is_absent)?;
    Some(format!("the variable {key} has no value for {}", list(callers)))
}

/// Returns the reason if no request of these callers can match this value of a condition.
fn impossible_value(
    condition: &Condition,
    value: &Pattern,
    row: &Key,
    callers: &[Caller],
) -> Option<String> {
    let (key, text) = (&condition.key, value.source());
    if condition.kind == Kind::Null || value.variables().next().is_some() {
        return None;
    }
    let possible = match row.values {
        Values::OneOf(values) => values.to_vec(),
        Values::ByCaller(value_of) => callers.iter().map(|it| value_of(*it)).collect(),
        Values::Bool => vec!["true", "false"],
        Values::PrincipalArn => return impossible_arn(condition, text, callers),
        _ if key == "aws:username" && text.starts_with("arn:") => {
            return Some(format!("{key} is a name, not an ARN such as {text}"));
        }
        _ => return None,
    };
    let context = &Context::new();
    let question = &AccessRequest { action: "", resource: "", caller: None, context };
    let is_possible = possible.iter().any(|it| condition.matches(it, value, question));
    (!is_possible).then(|| format!("{key} is never {text:?}, only {}", possible.join(", ")))
}

fn impossible_arn(condition: &Condition, arn: &str, callers: &[Caller]) -> Option<String> {
    let arn = match condition.kind {
        Kind::Text { .. } if arn.contains(['*', '?']) => {
            return Some(format!("{} has no wildcards for {arn}; use ArnLike", condition.operator));
        }
        Kind::Text { ignore_case: true } => arn.to_lowercase(),
        _ => arn.to_owned(),
    };
    let is_possible = callers.contains(&Caller::User) && can_extend(&arn, arns::USER)
        || callers.contains(&Caller::Role)
            && (can_extend(&arn, roles::ARN)
                || condition.restricts && can_extend(&arn, arns::SESSION));
    (!is_possible).then(|| {
        format!(
            "{arn} is no aws:PrincipalArn of {}; the forms are {}NAME and {}NAME",
            list(callers),
            arns::USER,
            roles::ARN
        )
    })
}

/// Whether an operator that is not for strings can compare the values of a key.
fn can_compare(kind: Kind, key: &str, row: &Key) -> bool {
    match row.values {
        Values::Text => kind != Kind::Address || key.contains('/') || key.starts_with("s3:x-amz-"),
        Values::OneOf(_) | Values::ByCaller(_) | Values::PrincipalArn => false,
        Values::Bool => kind == Kind::Bool,
        Values::Number | Values::TlsVersion => kind == Kind::Number,
        Values::Date => kind == Kind::Date,
        Values::EpochTime => matches!(kind, Kind::Date | Kind::Number),
        Values::Address => kind == Kind::Address,
    }
}

/// Checks the operator and the values of a condition, independently of the statement that contains it.
fn check_form(condition: &Condition, row: &Key) -> Result<(), String> {
    let Condition { operator, key, kind, if_exists, values, .. } = condition;
    if *kind == Kind::Null && operator != "Null" {
        return Err(format!("{operator} is not a condition operator; use Null"));
    }
    if *if_exists && operator.starts_with("ForAnyValue:") {
        return Err(format!("{operator} is ambiguous without a value; remove IfExists"));
    }
    if values.is_empty() {
        return Err(format!("{operator} has no value for {key}"));
    }
    let is_string = matches!(kind, Kind::Text { .. } | Kind::Like);
    if !(is_string || *kind == Kind::Null || can_compare(*kind, key, row)) {
        return Err(format!("{operator} cannot compare the values of {key}"));
    }
    if matches!(row.values, Values::TlsVersion) {
        let [plain, oldest, newest] =
            [TLS_VERSIONS[0], TLS_VERSIONS[1], "1.3"].map(|it| holds_for(condition, Some(it)));
        if oldest != newest || plain == oldest {
            return Err(format!(
                "{key} only tells TLS 1.2 and later from no TLS; use NumericLessThan 1.2 in a Deny"
            ));
        }
    }
    for value in values.iter().map(Pattern::source) {
        let mistake = match kind {
            Kind::Number if !value.parse().is_ok_and(f64::is_finite) => "is not a finite number",
            Kind::Date if matches!(value.len(), 4 | 8) && value.parse::<u32>().is_ok() => {
                "would be seconds since 1970; write a day as 2030-01-31"
            }
            Kind::Address
                if AddressRange::parse(value).is_some_and(|it| it.prefix_length > it.width) =>
            {
                "has a prefix that is longer than the address"
            }
            Kind::Address if value.ends_with('/') || value.contains('+') => {
                "has a malformed prefix length"
            }
            _ if is_string && key == "aws:sourceip" && value.contains('/') => {
                "is a range; use IpAddress or NotIpAddress"
            }
            Kind::Text { .. } if key == "aws:sourceip" && AddressRange::parse(value).is_none() => {
                "is not an IP address"
            }
            Kind::Like
                if key == "aws:sourceip"
                    && (value.is_empty()
                        || value.contains(|letter: char| {
                            !letter.is_ascii_hexdigit() && !".:*?".contains(letter)
                        })) =>
            {
                "matches no IP address"
            }
            _ => continue,
        };
        return Err(format!("{value:?} in {operator} {mistake}"));
    }
    Ok(())
}
