//! Evaluates a policy for a request of which some condition keys or the exact resource are unknown.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::statement::Statement;
use crate::{AccessRequest, Context, Policy, UNKNOWN, fits};

impl Policy {
    /// Returns the policy as it applies if every condition on an unknown key turns out in the caller's favour (`is_favourable`), or against the caller.
    #[must_use]
    pub fn assuming(&self, is_unknown: &dyn Fn(&str) -> bool, is_favourable: bool) -> Self {
        self.retained(|statement| statement.assume(is_unknown, is_favourable))
    }

    /// The keys that the conditions and variables of the statements for this caller and action use.
    pub fn keys_for(&self, question: &AccessRequest<'_>) -> BTreeSet<&str> {
        self.statements
            .iter()
            .filter(|it| it.may_apply(question))
            .flat_map(Statement::keys)
            .collect()
    }

    /// The [`UNKNOWN`] keys of the request on which a statement for this caller and action depends.
    pub fn unknown_keys_for(&self, question: &AccessRequest<'_>) -> BTreeSet<&str> {
        self.keys_for(question)
            .into_iter()
            .filter(|key| is_withheld(key, question.context))
            .collect()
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
                // The text after a wildcard may already be part of the request's resource, so every suffix of the pattern is tried.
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

fn is_withheld(key: &str, context: &Context) -> bool {
    context.get(UNKNOWN).is_some_and(|patterns| patterns.iter().any(|it| fits(it, key)))
}

impl Statement {
    /// Changes the statement as [`Policy::assuming`] says, and returns whether it still applies to anything.
    fn assume(&mut self, is_unknown: &dyn Fn(&str) -> bool, is_favourable: bool) -> bool {
        if self.allows != is_favourable {
            return !self.keys().any(is_unknown);
        }
        self.conditions.retain(|condition| {
            let mut variables = condition.values.iter().flat_map(|it| it.variables());
            !is_unknown(&condition.key) && !variables.any(is_unknown)
        });
        self.resources.widen(is_unknown);
        true
    }

    /// Returns the statement as it applies to a request. Whatever cannot be evaluated counts against the caller, so an Allow can become `None`.
    pub(crate) fn at_worst<'a>(&'a self, context: &'a Context) -> Option<Cow<'a, Self>> {
        let excess: Vec<_> = self.patterns().flat_map(|it| it.excess_lists(context)).collect();
        let is_unknown = |key: &str| excess.contains(&key) || is_withheld(key, context);
        if !self.keys().any(is_unknown) {
            return Some(Cow::Borrowed(self));
        }
        let mut assumed = self.clone();
        assumed.assume(&is_unknown, false).then_some(Cow::Owned(assumed))
    }

    fn may_apply(&self, question: &AccessRequest<'_>) -> bool {
        self.principals.include(question)
            && self.actions.include(&question.action.to_ascii_lowercase(), question)
    }
}
