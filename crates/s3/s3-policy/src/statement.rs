//! One statement of a policy: its grammar, and which requests it applies to.

use serde_json::{Map, Value};

use crate::condition::Condition;
use crate::dialect::Dialect;
use crate::pattern::Pattern;
use crate::principal::Principals;
use crate::{AccessRequest, Verdict, arns, foreign};

const ELEMENTS: [&str; 9] = [
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];

/// Parses a policy element that is one string or a list of strings.
pub(crate) fn strings(value: &Value, element: &str) -> Result<Vec<String>, String> {
    let string = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(format!("{element} must be a string or a list of strings")),
    };
    match value {
        Value::Array(values) => values.iter().map(string).collect(),
        value => Ok(vec![string(value)?]),
    }
}

/// The patterns of an `Action` or `Resource` element, or of `NotAction` or `NotResource` if
/// `all_but` is set.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Patterns {
    pub patterns: Vec<Pattern>,
    pub all_but: bool,
}

impl Patterns {
    fn read(
        statement: &Map<String, Value>,
        name: &str,
        parse: impl Fn(String) -> Pattern,
    ) -> Result<Self, String> {
        let not = format!("Not{name}");
        let (value, all_but) = match (statement.get(name), statement.get(&not)) {
            (Some(value), None) => (value, false),
            (None, Some(value)) => (value, true),
            _ => return Err(format!("a statement must have either {name} or {not}")),
        };
        Ok(Self { patterns: strings(value, name)?.into_iter().map(parse).collect(), all_but })
    }

    pub fn include(&self, text: &str, question: &AccessRequest<'_>) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(text, question)) != self.all_but
    }

    /// Makes the element cover all that it may cover, whatever values the unknown variables have.
    pub fn widen(&mut self, is_unknown: &dyn Fn(&str) -> bool) {
        if self.all_but {
            self.patterns.retain(|pattern| !pattern.variables().any(is_unknown));
        } else {
            self.patterns.iter_mut().for_each(|pattern| pattern.widen(is_unknown));
        }
    }

    /// Whether the element may cover some string that begins with `prefix`.
    pub fn may_include_below(&self, prefix: &str, question: &AccessRequest<'_>) -> bool {
        if self.all_but {
            return !self.patterns.iter().any(|it| it.matches_all_below(prefix, question));
        }
        self.patterns.iter().any(|pattern| pattern.may_match_below(prefix, question))
    }

    /// Whether the element certainly covers every string that begins with `prefix`.
    pub fn include_all_below(&self, prefix: &str, question: &AccessRequest<'_>) -> bool {
        !self.all_but && self.patterns.iter().any(|it| it.matches_all_below(prefix, question))
    }
}

/// `actions` are given for the policy of a user or role, which may have been written for MinIO. There, some actions have no resource.
fn read_resources(
    statement: &Map<String, Value>,
    actions: Option<&Patterns>,
    dialect: Dialect,
) -> Result<Patterns, String> {
    let are_all = |test: fn(&str) -> bool| {
        actions.is_some_and(|element| {
            !element.all_but && element.patterns.iter().all(|it| test(it.source()))
        })
    };
    let is_given = statement.contains_key("Resource") || statement.contains_key("NotResource");
    if are_all(|it| it.starts_with(foreign::ADMIN))
        || !is_given && are_all(foreign::needs_no_resource)
    {
        let patterns = vec![Pattern::parse("*".to_owned(), dialect)];
        return Ok(Patterns { patterns, all_but: false });
    }
    Patterns::read(statement, "Resource", |arn| match dialect {
        Dialect::Current => Pattern::parse(arns::resource(arn), dialect),
        Dialect::Legacy => Pattern::parse(arn, dialect),
    })
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Statement {
    pub allows: bool,
    pub principals: Principals,
    /// The patterns of `Action` or `NotAction`, in lower case.
    pub actions: Patterns,
    pub resources: Patterns,
    pub conditions: Vec<Condition>,
}

impl Statement {
    pub fn read(value: &Value, of_user: bool, dialect: Dialect) -> Result<Self, String> {
        let statement = value.as_object().ok_or("a statement must be a JSON object")?;
        if let Some(name) = statement.keys().find(|name| !ELEMENTS.contains(&name.as_str())) {
            return Err(format!("{name} is not an element of a statement"));
        }
        let allows = match statement.get("Effect").and_then(Value::as_str) {
            Some("Allow") => true,
            Some("Deny") => false,
            _ => return Err("Effect must be Allow or Deny".to_owned()),
        };
        let principals = Principals::read(statement, of_user, dialect)?;
        if allows && matches!(principals, Principals::AllBut(_)) {
            return Err("NotPrincipal requires the Effect Deny".to_owned());
        }
        let parse_action = |action: String| Pattern::parse(action.to_ascii_lowercase(), dialect);
        let mut actions = Patterns::read(statement, "Action", parse_action)?;
        let resources = read_resources(statement, of_user.then_some(&actions), dialect)?;
        if of_user && !allows && !actions.all_but {
            let denied = actions.patterns.iter().flat_map(|it| foreign::denied_by(it.source()));
            actions.patterns = denied.map(|action| parse_action(action.to_owned())).collect();
        }
        let mut sources = resources.patterns.iter().map(Pattern::source);
        if let Some(other) = sources.find(|it| *it != "*" && !it.starts_with("arn:aws:")) {
            return Err(format!("Policy has invalid resource: {other} is not an ARN"));
        }
        let mut conditions = Vec::new();
        if let Some(given) = statement.get("Condition") {
            for (operator, keys) in given.as_object().ok_or("Condition must be a JSON object")? {
                let keys = keys.as_object();
                for (key, value) in
                    keys.ok_or_else(|| format!("{operator} must be a JSON object"))?
                {
                    conditions.push(Condition::read(operator, key, value, allows, dialect)?);
                }
            }
        }
        Ok(Self { allows, principals, actions, resources, conditions })
    }

    /// The resources and the values of the conditions, which can have variables.
    pub fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.resources.patterns.iter().chain(self.conditions.iter().flat_map(|it| &it.values))
    }

    /// The keys that the conditions and variables use.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        let variables = self.patterns().flat_map(Pattern::variables);
        self.conditions.iter().map(|condition| condition.key.as_str()).chain(variables)
    }

    pub fn verdict(&self) -> Verdict {
        if self.allows { Verdict::Allow } else { Verdict::Deny }
    }

    /// Whether principal, action and conditions match; the resource is not considered.
    pub fn matches_request(&self, question: &AccessRequest<'_>) -> bool {
        self.principals.include(question) && self.matches_action(question)
    }

    /// Whether action and conditions match.
    pub fn matches_action(&self, question: &AccessRequest<'_>) -> bool {
        self.actions.include(&question.action.to_ascii_lowercase(), question)
            && self.conditions.iter().all(|condition| condition.holds(question))
    }

    pub fn allows_any_principal(&self) -> bool {
        self.allows && self.principals == Principals::Wildcard
    }
}
