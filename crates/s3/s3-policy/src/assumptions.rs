//! Evaluates a policy for a request of which some condition keys or the exact resource are unknown.

use std::collections::BTreeSet;

use crate::statement::Statement;
use crate::{AccessRequest, Policy};

impl Policy {
    /// The policy as it applies if every condition on an unknown key turns out in the caller's favour, or else against them.
    #[must_use]
    pub fn assuming(&self, is_unknown: &dyn Fn(&str) -> bool, is_favourable: bool) -> Self {
        self.retained(|statement| {
            let known = statement.conditions.len();
            statement.conditions.retain(|condition| {
                let mut variables = condition.values.iter().flat_map(|it| it.variables());
                !is_unknown(&condition.key) && !variables.any(is_unknown)
            });
            let is_certain =
                statement.conditions.len() == known && !statement.has_unknown_resource(is_unknown);
            if statement.allows != is_favourable {
                return is_certain;
            }
            statement.resources.widen(is_unknown);
            true
        })
    }

    /// The keys that the conditions and variables of the statements for this caller and action use.
    pub fn keys_for(&self, question: &AccessRequest<'_>) -> BTreeSet<&str> {
        let mut keys = BTreeSet::new();
        for statement in self.statements.iter().filter(|it| it.may_apply(question)) {
            keys.extend(statement.conditions.iter().map(|condition| condition.key.as_str()));
            let values = statement.conditions.iter().flat_map(|condition| &condition.values);
            keys.extend(values.chain(&statement.resources.patterns).flat_map(|it| it.variables()));
        }
        keys
    }

    /// For each resource pattern of the statements for this caller and action, an ARN that it matches and that begins with the
    /// request's resource, if there is an obvious one. A wildcard is filled with `filler`.
    pub fn examples_below(&self, question: &AccessRequest<'_>, filler: char) -> BTreeSet<String> {
        let mut examples = BTreeSet::new();
        let statements = self.statements.iter().filter(|it| it.may_apply(question));
        for pattern in statements.flat_map(|it| &it.resources.patterns) {
            pattern.any_text(question, |text| {
                let mut pairs = text.char_indices().zip(question.resource.chars());
                let rest = match pairs.find(|((_, own), other)| own != other && *own != '?') {
                    Some(((at, '*'), _)) => Some(&text[at..]),
                    Some(_) => None,
                    None => text
                        .char_indices()
                        .nth(question.resource.chars().count())
                        .map(|(at, _)| &text[at..]),
                };
                // What follows a wildcard may be in the request's resource already, or not.
                let rests = rest
                    .into_iter()
                    .flat_map(|rest| rest.char_indices().map(move |(at, _)| &rest[at..]));
                let mut arns = rests.map(|rest| {
                    question.resource.to_owned() + &rest.replace(['*', '?'], &filler.to_string())
                });
                examples.extend(arns.rfind(|arn| pattern.matches(arn, question)));
                false
            });
        }
        examples
    }
}

impl Statement {
    fn may_apply(&self, question: &AccessRequest<'_>) -> bool {
        self.principals.include(question)
            && self.actions.include(&question.action.to_ascii_lowercase(), question)
    }

    fn has_unknown_resource(&self, is_unknown: &dyn Fn(&str) -> bool) -> bool {
        self.resources.patterns.iter().flat_map(|it| it.variables()).any(is_unknown)
    }
}
