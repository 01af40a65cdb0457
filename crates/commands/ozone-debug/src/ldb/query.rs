//! `--filter` and `--fields`. A path names nested fields with dots. It passes through lists, and through maps
//! of objects, without naming an item.

use ozone_cli::Failure;
use regex_lite::Regex;
use serde_json::Value;

use super::schema::ANY_KEY;

/// A step of a path that was checked against the schema.
#[derive(PartialEq, Eq)]
enum Step {
    /// A field, or an entry of a map of strings or numbers.
    Field(String),
    /// Every value of a map of objects.
    EachValue,
}

enum Test {
    Equals(String),
    AtLeast(Bound),
    AtMost(Bound),
    Matches(Regex),
}

/// Ids have more digits than a double holds.
struct Bound {
    exact: Option<i64>,
    approximate: f64,
}

/// Which rows are printed, and which of their fields.
pub(super) struct Query {
    conditions: Vec<(Vec<Step>, Test)>,
    fields: Vec<Vec<Step>>,
}

impl Query {
    pub fn parse(filter: &[String], fields: &[String], schema: &Value) -> Result<Self, Failure> {
        let conditions = filter.iter().map(|text| condition(text, schema));
        let fields = fields.iter().map(|text| Ok(path(text, schema)?.0));
        let invalid = |option| {
            move |reason| Failure::usage(format!("Invalid value for option '{option}': {reason}"))
        };
        Ok(Self {
            conditions: conditions.collect::<Result<_, String>>().map_err(invalid("--filter"))?,
            fields: fields.collect::<Result<_, String>>().map_err(invalid("--fields"))?,
        })
    }

    /// What is printed of a value; `None` if it does not pass the filter.
    pub fn apply(&self, value: Value) -> Option<Value> {
        let conditions: Vec<_> =
            self.conditions.iter().map(|(path, test)| (&path[..], test)).collect();
        let fields: Vec<_> = self.fields.iter().map(Vec::as_slice).collect();
        passes(&value, &conditions)
            .then(|| if fields.is_empty() { value } else { select(value, &fields) })
    }
}

/// The steps, and the type of the field at their end.
fn path<'a>(text: &str, mut schema: &'a Value) -> Result<(Vec<Step>, &'a Value), String> {
    let (mut steps, mut rest) = (Vec::new(), Some(text));
    while let Some(remaining) = rest {
        let (name, below) = remaining
            .split_once('.')
            .map_or((remaining, None), |(name, below)| (name, Some(below)));
        let step;
        (step, schema, rest) = match (schema.get(ANY_KEY), schema.get(name)) {
            (Some(inner), _) if inner.is_object() => (Step::EachValue, inner, rest),
            // The key of an entry may contain dots.
            (Some(inner), _) => (Step::Field(remaining.to_owned()), inner, None),
            (None, Some(inner)) => (Step::Field(name.to_owned()), inner, below),
            (None, None) => return Err(format!("no such field: '{name}'; see value-schema")),
        };
        steps.push(step);
    }
    Ok((steps, schema))
}

fn condition(text: &str, schema: &Value) -> Result<(Vec<Step>, Test), String> {
    let [field, operator, value] = text.splitn(3, ':').collect::<Vec<_>>()[..] else {
        return Err(format!("expected <field>:<operator>:<value>, got '{text}'"));
    };
    let (steps, kind) = path(field, schema)?;
    let bound = || match value.parse() {
        _ if kind.is_object() || kind == "boolean" => Err(format!("{field} is not a number")),
        Ok(approximate) => Ok(Bound { exact: value.parse().ok(), approximate }),
        Err(_) => Err(format!("LESSER and GREATER need a number, got '{value}'")),
    };
    let test = match operator.to_ascii_uppercase().as_str() {
        "EQUALS" => Test::Equals(value.to_owned()),
        "GREATER" => Test::AtLeast(bound()?),
        "LESSER" => Test::AtMost(bound()?),
        "REGEX" => Test::Matches(Regex::new(value).map_err(|error| format!("'{value}': {error}"))?),
        _ => {
            return Err(format!(
                "operator must be EQUALS, LESSER, GREATER or REGEX, got '{operator}'"
            ));
        }
    };
    Ok((steps, test))
}

/// As in Java, one item of a list must meet all conditions on that list. A field that is not set meets none.
fn passes(value: &Value, conditions: &[(&[Step], &Test)]) -> bool {
    if let Value::Array(items) = value {
        return items.iter().any(|item| passes(item, conditions));
    }
    conditions.iter().all(|(path, test)| {
        let Some(step) = path.first() else { return test.holds(value) };
        let alike = conditions.iter().filter(|(path, _)| path.first() == Some(step));
        let below: Vec<_> = alike.map(|(path, test)| (&path[1..], *test)).collect();
        match step {
            Step::Field(name) => value.get(name).is_some_and(|inner| passes(inner, &below)),
            Step::EachValue => {
                value.as_object().is_some_and(|map| map.values().any(|inner| passes(inner, &below)))
            }
        }
    })
}

impl Test {
    fn holds(&self, value: &Value) -> bool {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let order = |bound: &Bound| match (text.parse::<i64>(), bound.exact) {
            (Ok(number), Some(bound)) => Some(number.cmp(&bound)),
            _ => text.parse::<f64>().ok()?.partial_cmp(&bound.approximate),
        };
        match self {
            Self::Equals(expected) => text == *expected,
            Self::AtLeast(bound) => order(bound).is_some_and(|order| order.is_ge()),
            Self::AtMost(bound) => order(bound).is_some_and(|order| order.is_le()),
            Self::Matches(pattern) => pattern.is_match(&text),
        }
    }
}

fn select(value: Value, paths: &[&[Step]]) -> Value {
    match value {
        value if paths.iter().any(|path| path.is_empty()) => value,
        Value::Array(items) => items.into_iter().map(|item| select(item, paths)).collect(),
        Value::Object(fields) => {
            let selected = fields.into_iter().filter_map(|(name, inner)| {
                let leads_here = |step: &Step| match step {
                    Step::Field(wanted) => *wanted == name,
                    Step::EachValue => true,
                };
                let split = paths.iter().filter_map(|path| path.split_first());
                let below: Vec<_> =
                    split.filter(|(step, _)| leads_here(step)).map(|(_, below)| below).collect();
                (!below.is_empty()).then(|| (name, select(inner, &below)))
            });
            selected.collect()
        }
        value => value,
    }
}
