//! Compares policies by what their statements cover. Where that cannot be decided, a change counts as widening.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::yaml::as_texts;

/// How a change affects access. One change can both widen and narrow it.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Effect {
    /// A description of each way in which the change widens access.
    pub widenings: Vec<String>,
    pub narrows: bool,
}

impl Effect {
    pub fn narrowing() -> Self {
        Self { widenings: Vec::new(), narrows: true }
    }

    pub fn widening(how: impl Into<String>) -> Self {
        Self { widenings: vec![how.into()], narrows: false }
    }

    pub fn widens(&self) -> bool {
        !self.widenings.is_empty()
    }

    pub fn is_none(&self) -> bool {
        !self.widens() && !self.narrows
    }

    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.widenings.extend(other.widenings);
        Self { narrows: self.narrows || other.narrows, ..self }
    }
}

/// `Principal`, `Action` or `Resource`, or its `Not` form.
#[derive(PartialEq)]
struct Element {
    values: Vec<String>,
    is_negated: bool,
}

impl Element {
    fn read(statement: &Value, name: &str) -> Self {
        fn collect(value: &Value, texts: &mut Vec<String>) {
            match value {
                Value::Array(items) => items.iter().for_each(|item| collect(item, texts)),
                Value::Object(kinds) => kinds.values().for_each(|item| collect(item, texts)),
                text => texts.extend(text.as_str().map(str::to_owned)),
            }
        }
        let (negated, mut values) = (statement.get(format!("Not{name}")), Vec::new());
        collect(negated.or(statement.get(name)).unwrap_or(&json!("*")), &mut values);
        Self { values, is_negated: negated.is_some() }
    }

    /// Splits the element into the parts that must each be covered: its single values, or a negation as a whole.
    fn parts(&self) -> Vec<Self> {
        match self.is_negated {
            true => vec![Self { values: self.values.clone(), is_negated: true }],
            false => self
                .values
                .iter()
                .map(|it| Self { values: vec![it.clone()], is_negated: false })
                .collect(),
        }
    }

    fn covers(&self, part: &Self) -> bool {
        // The check is conservative: a `?` or a variable could match a wildcard of the other pattern literally, and a `*` could match the inside of `${…}`.
        let includes = |pattern: &String, other: &String| {
            let prefix = pattern.strip_suffix('*').filter(|it| !it.contains(['*', '?', '$']));
            pattern == other
                || prefix.is_some_and(|prefix| other.starts_with(prefix))
                || !pattern.contains(['?', '$'])
                    && !other.contains('$')
                    && s3_policy::fits(pattern, other)
        };
        match (self.is_negated, part.is_negated) {
            (false, false) => {
                part.values.iter().all(|value| self.values.iter().any(|own| includes(own, value)))
            }
            (false, true) => self.values.iter().any(|own| own == "*"),
            (true, true) => {
                self.values.iter().all(|own| part.values.iter().any(|it| includes(it, own)))
            }
            (true, false) => false,
        }
    }

    fn text(&self) -> String {
        format!("{}{}", if self.is_negated { "all but " } else { "" }, self.values.join(", "))
    }
}

struct Statement {
    allows: bool,
    /// Principal, action and resource.
    elements: [Element; 3],
    json: Value,
}

fn json_of(stored: &str) -> Option<Value> {
    serde_json::from_str(s3_policy::document(stored)).ok().map(as_texts)
}

fn deny_all() -> Value {
    json!({"Effect": "Deny", "Action": "*", "Resource": "*"})
}

/// Returns the statements of these policies. A policy that cannot be parsed counts as denying everything.
fn statements(documents: &[&str]) -> Vec<Statement> {
    let listed = |stored: &&str| match json_of(stored).and_then(|it| it.get("Statement").cloned()) {
        Some(Value::Array(statements)) => statements,
        one => vec![one.unwrap_or_else(deny_all)],
    };
    let read = |mut json: Value| {
        if let Some(elements) = json.as_object_mut() {
            elements.shift_remove("Sid");
        }
        let elements = ["Principal", "Action", "Resource"].map(|name| Element::read(&json, name));
        Statement { allows: json["Effect"] == "Allow", elements, json }
    };
    documents.iter().flat_map(listed).map(read).collect()
}

impl Statement {
    /// Describes the principals, actions and resources of this statement that no statement with the same `Effect` in `others` covers, if there are any.
    fn uncovered_by(&self, others: &[Self]) -> Option<String> {
        if others.iter().any(|other| other.json == self.json) {
            return None;
        }
        let condition = self.json.get("Condition");
        let is_alike = |other: &&Self| {
            other.allows == self.allows
                && other.json.get("Condition").is_none_or(|it| Some(it) == condition)
        };
        let others: Vec<_> = others.iter().filter(is_alike).collect();
        let [principals, actions, resources] = self.elements.each_ref().map(Element::parts);
        let mut open: [BTreeSet<String>; 3] = Default::default();
        for principal in &principals {
            for action in &actions {
                let mut rest = others.clone();
                rest.retain(|it| it.elements[0].covers(principal) && it.elements[1].covers(action));
                let is_open =
                    |resource: &&Element| !rest.iter().any(|it| it.elements[2].covers(resource));
                let found: Vec<_> = resources.iter().filter(is_open).map(Element::text).collect();
                if !found.is_empty() {
                    open[2].extend(found);
                    open[0].insert(principal.text());
                    open[1].insert(action.text());
                }
            }
        }
        (!open[2].is_empty()).then(|| self.describe(open))
    }

    fn describe(&self, [principals, actions, resources]: [BTreeSet<String>; 3]) -> String {
        let list = |names: BTreeSet<String>| Vec::from_iter(names).join(", ");
        let has =
            |name: &str| self.json.get(name).or(self.json.get(format!("Not{name}"))).is_some();
        let mut text = list(actions);
        if has("Resource") {
            text += &format!(" on {}", list(resources));
        }
        if has("Principal") {
            let names =
                if principals.contains("*") { "everybody".to_owned() } else { list(principals) };
            text += &format!(" to {names}");
        }
        text
    }
}

/// Whether two texts are the same document, apart from their formatting.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    a == b || json_of(a).is_some_and(|a| Some(a) == json_of(b))
}

/// Returns the effect of replacing the policies `old` by `new`.
pub(super) fn effect(old: &[&str], new: &[&str]) -> Effect {
    if old == new {
        return Effect::default();
    }
    let (old, new, mut effect) = (statements(old), statements(new), Effect::default());
    for (these, others, are_new) in [(&new, &old, true), (&old, &new, false)] {
        for statement in these {
            let Some(what) = statement.uncovered_by(others) else { continue };
            match (statement.allows, are_new) {
                (true, true) => effect.widenings.push(format!("allows {what}")),
                (false, false) => effect.widenings.push(format!("no longer denies {what}")),
                _ => effect.narrows = true,
            }
        }
    }
    effect
}

/// The Deny statements of `documents` that those of `others` do not cover.
pub(super) fn denials(documents: &[&str], others: &[&str]) -> Vec<Value> {
    let mut known = statements(others);
    let count = known.len();
    for statement in statements(documents) {
        if !statement.allows && statement.uncovered_by(&known).is_some() {
            known.push(statement);
        }
    }
    known.into_iter().skip(count).map(|statement| statement.json).collect()
}

/// Returns a policy with the statements of `base`, followed by `more`.
pub(super) fn document(base: &[&str], more: Vec<Value>) -> String {
    let all: Vec<_> = statements(base).into_iter().map(|it| it.json).chain(more).collect();
    json!({"Version": "2012-10-17", "Statement": all}).to_string()
}

/// The policy of a user or role that denies everything.
pub(super) fn denying_all() -> String {
    document(&[], vec![deny_all()])
}
