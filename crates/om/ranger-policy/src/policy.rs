//! One policy, and what it says about a request.

use crate::Request;
use crate::condition::Condition;
use crate::definition::{Definition, Notes};
use crate::document;
use crate::engine::PolicyRef;
use crate::order::{self, Rank};
use crate::principals::{Principals, Roles};
use crate::resource::{Path, Resources};
use crate::schedule::Validity;
use crate::tags::Tag;
use crate::truth::Truth;

/// A request, with what is needed to evaluate an item for it.
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub request: &'a Request<'a>,
    pub roles: &'a Roles,
    /// The tag for which a tag policy is evaluated.
    pub tag: Option<&'a Tag>,
}

impl Question<'_> {
    fn meets(&self, conditions: &[Condition]) -> Truth {
        Truth::all(conditions, |condition| condition.holds(self.request, self.tag))
    }
}

/// What a policy does to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    Allow,
    Deny,
    /// The policy may deny the request, depending on a fact that is not known.
    PossibleDeny,
}

#[derive(Debug)]
struct Item {
    principals: Principals,
    /// The bits of its access types, with those that they imply.
    accesses: u8,
    conditions: Box<[Condition]>,
}

impl Item {
    fn all(items: &[document::Item], definition: &Definition, notes: &mut Notes) -> Box<[Self]> {
        let compile = |item: &document::Item| Self {
            principals: Principals::of_item(&item.users, &item.groups, &item.roles),
            accesses: access_names(item, definition)
                .fold(0, |bits, name| bits | definition.bits_of(name)),
            conditions: Condition::all(&item.conditions, definition, notes),
        };
        own_items(items, definition).map(compile).collect()
    }

    fn any(items: &[Self], question: Question<'_>) -> Truth {
        Truth::any(items, |item| {
            Truth::from(item.accesses & question.request.access.bit() != 0)
                .and(|| item.principals.include(question.request, question.roles))
                .and(|| question.meets(&item.conditions))
        })
    }
}

/// Omits the items of a tag policy that are only for other services.
pub(crate) fn own_items<'a>(
    items: &'a [document::Item],
    definition: &'a Definition,
) -> impl Iterator<Item = &'a document::Item> {
    items.iter().filter(|item| {
        item.accesses.is_empty()
            || *item.delegate_admin
            || item.accesses.iter().any(|access| definition.own_name(&access.name).is_some())
    })
}

pub(crate) fn access_names<'a>(
    item: &'a document::Item,
    definition: &'a Definition,
) -> impl Iterator<Item = &'a str> {
    let accesses = item.accesses.iter().filter(|access| access.is_allowed != Some(false));
    accesses.filter_map(|access| definition.own_name(&access.name))
}

#[derive(Debug)]
pub(crate) struct Policy {
    pub reference: PolicyRef,
    pub rank: Rank,
    /// The zone of a tag policy; empty for none.
    pub zone: Box<str>,
    pub is_audited: bool,
    pub resources: Box<[Resources]>,
    pub validity: Validity,
    conditions: Box<[Condition]>,
    allows: Box<[Item]>,
    allow_exceptions: Box<[Item]>,
    denies: Box<[Item]>,
    deny_exceptions: Box<[Item]>,
    denies_all_else: bool,
}

impl Policy {
    /// Returns `None` for a policy that affects no request.
    pub fn new(
        policy: &document::Policy,
        definition: &Definition,
        notes: &mut Notes,
    ) -> Option<Self> {
        // The other types mask columns and filter rows.
        if policy.is_enabled == Some(false) || *policy.policy_type != 0 {
            return None;
        }
        let named = std::iter::once(&policy.resources).chain(&*policy.additional_resources);
        let resources: Box<[_]> =
            named.filter_map(|named| Resources::new(named, definition, notes)).collect();
        if resources.is_empty() {
            return None;
        }
        let allows = Item::all(&policy.policy_items, definition, notes);
        let [allow_exceptions, denies, deny_exceptions] =
            [&policy.allow_exceptions, &policy.deny_policy_items, &policy.deny_exceptions].map(
                |items| {
                    Item::all(if definition.has_denies { items } else { &[] }, definition, notes)
                },
            );
        let reference = PolicyRef {
            id: policy.id.unwrap_or(-1),
            version: policy.version,
            name: policy.name.as_str().into(),
        };
        Some(Self {
            reference,
            rank: order::rank(policy, &resources, definition),
            zone: policy.zone_name.as_str().into(),
            is_audited: policy.is_audit_enabled != Some(false),
            resources,
            validity: Validity::new(&policy.validity_schedules, notes),
            conditions: Condition::all(&policy.conditions, definition, notes),
            allows,
            allow_exceptions,
            denies,
            deny_exceptions,
            denies_all_else: *policy.is_deny_all_else,
        })
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        [&self.allows, &self.allow_exceptions, &self.denies, &self.deny_exceptions]
            .into_iter()
            .flatten()
    }

    pub fn has_items(&self) -> bool {
        self.items().next().is_some()
    }

    pub fn role_names(&self) -> impl Iterator<Item = &str> {
        self.items().flat_map(|item| item.principals.role_names())
    }

    pub fn includes(&self, path: &Path<'_>) -> Truth {
        Truth::any(&self.resources, |resources| resources.include(path))
    }

    /// Whether its validity periods and its own conditions admit the request.
    pub fn is_in_force(&self, question: Question<'_>) -> Truth {
        self.validity.holds(&question.request.time_ms).and(|| question.meets(&self.conditions))
    }

    /// The effect of the policy on a request, if it has one. `applies` says whether the policy is in force and includes the resource.
    pub fn effect(&self, applies: Truth, question: Question<'_>) -> Option<Effect> {
        let unless =
            |items, exceptions| Item::any(items, question).and(|| !Item::any(exceptions, question));
        let allows = || unless(&self.allows, &self.allow_exceptions);
        let denies = || {
            let by_default = || Truth::from(self.denies_all_else).and(|| !allows());
            unless(&self.denies, &self.deny_exceptions).or(by_default)
        };
        match applies.and(denies) {
            Truth::Yes => Some(Effect::Deny),
            Truth::Unknown => Some(Effect::PossibleDeny),
            Truth::No => (applies.and(allows) == Truth::Yes).then_some(Effect::Allow),
        }
    }

    /// Whether some item names the user, and some item the access type.
    pub fn mentions(&self, Question { request, roles, .. }: Question<'_>) -> bool {
        self.items().any(|item| item.accesses & request.access.bit() != 0)
            && self.items().any(|item| item.principals.include(request, roles) != Truth::No)
    }
}
