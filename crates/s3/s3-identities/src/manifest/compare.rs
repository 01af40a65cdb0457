//! Compares two states: finds what differs, whether each change widens or narrows access, and the order in which the changes are safe.
//!
//! ```text
//!  Declare ─► Fence ─► Revoke ─► Replace ─► Grant ─► Lift ─► Admit
//! ```
//! The changes are separate requests, and at no time between them may a request be allowed that neither state allows.
//! So access is revoked before any is granted, and credentials come last.
//!
//! One change can drop a Deny and an Allow at once, as leaving a group does. Therefore every Deny of both states is first copied into a temporary policy, the
//! fence, which is removed at the end. An interrupted run leaves its fences in place until the next run.

mod buckets;
mod credentials;

use std::collections::{BTreeMap, BTreeSet};

use om_proto::identity::{
    self, Action, Attachment, Entry, Group, Holder, NamedPolicy, RoleChange, UserChange,
};
use ozone_client::bucket::NewBucket;
use s3_policy::{Denied, PolicyKind};

pub use credentials::provider_changes;

use super::Properties;
use super::state::{Rights, Role, State, User};
use super::statements::{self, Effect};

/// The inline policy of a user or role that holds its fence.
pub(super) const FENCE: &str = "ozone-admin-apply-in-progress";
/// A larger fence might not fit beside the other policies, so it is replaced by one that denies everything.
const FENCE_BYTES_MAX: usize = 8 << 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Creates users, providers and roles that cannot act yet. This comes first because a Deny can name only what exists.
    Declare,
    Fence,
    Revoke,
    /// Replaces documents and owners, at a time when only the holders that both states have in common refer to them.
    Replace,
    Grant,
    Lift,
    /// Lets callers in, once the permissions are final: access keys, trust policies, providers and links.
    Admit,
}

/// One request to the OM.
#[derive(Clone)]
pub(super) enum Step {
    Guards {
        access_control: Option<bool>,
        single_account: Option<bool>,
    },
    Identity(Action),
    /// Makes a key unusable by storing it with a random secret that is then discarded.
    LockKey(identity::AccessKey),
    Inline(Holder, String, Option<String>),
    Member {
        user: String,
        group: String,
        joins: bool,
    },
    RemoveGroup(String),
    CreateBucket(String, NewBucket),
    RemoveLink(String),
    Owner(String, String),
    Quota(String, i64, i64),
    Properties(String, Properties),
}

/// A change as the user sees it: one line of the output.
pub(super) struct Change {
    pub description: String,
    pub effect: Effect,
}

/// A request, and the change that it completes.
pub(super) struct Scheduled {
    /// What the request changes, such as `user alice`.
    pub subject: String,
    pub step: Step,
    pub completes: Option<Change>,
}

struct Comparison<'a> {
    old: &'a State,
    new: &'a State,
    now: u64,
    /// Whether permissions change that concern all users: the guards, or those in buckets.
    affects_all: bool,
    /// Whether the roles change, which any user may be able to assume.
    affects_roles: bool,
    steps: Vec<(Stage, Scheduled)>,
    /// The requests for fences and other temporary restrictions. They are sent only if the changes both widen and narrow access.
    precautions: Vec<(Stage, Scheduled)>,
}

/// The requests that turn `old` into `new`, in their order.
pub(super) fn schedule(old: &State, new: &State, now: u64) -> Vec<Scheduled> {
    let has_other_policies =
        |role: &Role| !old.documents(&role.rights).eq(new.documents(&role.rights));
    let affects_roles = old.roles != new.roles || new.roles.values().any(has_other_policies);
    let mut comparison = Comparison {
        old,
        new,
        now,
        affects_all: false,
        affects_roles,
        steps: Vec::new(),
        precautions: Vec::new(),
    };
    comparison.guards();
    comparison.buckets();
    let affects_all = comparison.effects().any(|effect| !effect.is_none());
    comparison.affects_all = affects_all;
    // Within a stage, steps keep this order, so that the references to a group or a named policy are removed before it is.
    for (name, old, new) in pairs(&old.users, &new.users) {
        comparison.user(name, old.filter(|it| !it.is_revoked || Some(*it) != new), new);
    }
    pairs(&old.groups, &new.groups).for_each(|(name, old, new)| comparison.group(name, old, new));
    pairs(&old.providers, &new.providers)
        .for_each(|(name, old, new)| comparison.provider(name, old, new));
    for name in roles_in_order(old, new) {
        comparison.role(name, old.roles.get(name), new.roles.get(name));
    }
    pairs(&old.policies, &new.policies)
        .for_each(|(name, old, new)| comparison.policy(name, old, new));
    let is_mixed =
        comparison.effects().any(Effect::widens) && comparison.effects().any(|it| it.narrows);
    let Comparison { steps, mut precautions, .. } = comparison;
    if !is_mixed || steps.len() == 1 {
        precautions.clear();
    }
    precautions.extend(steps);
    precautions.sort_by_key(|(stage, _)| *stage);
    precautions.into_iter().map(|(_, scheduled)| scheduled).collect()
}

/// Returns every name in either map, with its old and its new value.
fn pairs<'a, T>(
    old: &'a BTreeMap<String, T>,
    new: &'a BTreeMap<String, T>,
) -> impl Iterator<Item = (&'a str, Option<&'a T>, Option<&'a T>)> {
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    names.into_iter().map(|name| (name.as_str(), old.get(name), new.get(name)))
}

/// Returns the roles of both states. A new role comes after the other new roles that its trust policy denies, because a Deny can name only what exists.
fn roles_in_order<'a>(old: &'a State, new: &'a State) -> Vec<&'a str> {
    let mut ordered: Vec<_> = old.roles.keys().map(String::as_str).collect();
    let added = new.roles.iter().filter(|(name, _)| !old.roles.contains_key(*name));
    let mut waiting: BTreeMap<_, _> = added
        .map(|(name, role)| (name, Denied::by(&role.trust, PolicyKind::Trust).roles))
        .collect();
    loop {
        let ready = waiting.iter().find(|(name, denied)| {
            denied.iter().all(|it| it == **name || !waiting.contains_key(it))
        });
        let Some(name) = ready.or(waiting.first_key_value()).map(|(name, _)| *name) else {
            return ordered;
        };
        waiting.remove(name);
        ordered.push(name);
    }
}

/// Returns the members that are in only one of the sets, each with whether that is the new set.
fn differences<'a>(
    old: &'a BTreeSet<String>,
    new: &'a BTreeSet<String>,
) -> impl Iterator<Item = (&'a String, bool)> {
    old.symmetric_difference(new).map(|name| (name, new.contains(name)))
}

fn document_effect(old: Option<&String>, new: Option<&String>) -> Effect {
    statements::effect(old.map(String::as_str).as_slice(), new.map(String::as_str).as_slice())
}

/// The stage of adding, replacing or removing a document.
fn stage_of<T>(old: Option<T>, new: Option<T>) -> Stage {
    match (old, new) {
        (None, _) => Stage::Grant,
        (_, None) => Stage::Revoke,
        _ => Stage::Replace,
    }
}

/// Returns the stage for a change in who can act: early if it only narrows access, and otherwise after the permissions are final.
fn admission_stage(effect: &Effect) -> Stage {
    if effect.widens() { Stage::Admit } else { Stage::Revoke }
}

/// Returns a policy with every Deny of these documents, or `None` if they have no Deny.
fn fence_of(documents: &[&str], validate: fn(&str) -> Result<String, String>) -> Option<String> {
    let denials = Some(statements::denials(documents, &[])).filter(|it| !it.is_empty())?;
    let fence =
        validate(&statements::document(&[], denials)).ok().filter(|it| it.len() <= FENCE_BYTES_MAX);
    Some(fence.unwrap_or_else(statements::denying_all))
}

fn entries<'a>(map: impl IntoIterator<Item = (&'a String, &'a String)>) -> Vec<Entry> {
    map.into_iter().map(|(name, value)| Entry::new(name, value)).collect()
}

impl Comparison<'_> {
    fn effects(&self) -> impl Iterator<Item = &Effect> {
        self.steps.iter().filter_map(|(_, it)| Some(&it.completes.as_ref()?.effect))
    }

    fn add(
        &mut self,
        subject: &str,
        description: String,
        effect: Effect,
        stage: Stage,
        step: Step,
    ) {
        let completes = Some(Change { description, effect });
        self.steps.push((stage, Scheduled { subject: subject.to_owned(), step, completes }));
    }

    /// Adds a request that is only a part of a change.
    fn add_part(&mut self, subject: &str, stage: Stage, step: Step) {
        self.steps.push((stage, Scheduled { subject: subject.to_owned(), step, completes: None }));
    }

    fn add_precaution(&mut self, subject: &str, stage: Stage, step: Step) {
        self.precautions
            .push((stage, Scheduled { subject: subject.to_owned(), step, completes: None }));
    }

    fn fence(&mut self, holder: &Holder, document: Option<String>) {
        if document.is_some() {
            for (stage, document) in [(Stage::Fence, document), (Stage::Lift, None)] {
                self.add_precaution(
                    &holder.to_string(),
                    stage,
                    Step::Inline(holder.clone(), FENCE.to_owned(), document),
                );
            }
        }
    }

    fn guards(&mut self) {
        let (old, new) = (self.old.guards, self.new.guards);
        let control =
            Step::Guards { access_control: new.stored_access_control, single_account: None };
        let has_other_control = old.stored_access_control != new.stored_access_control;
        if has_other_control && new.access_control {
            let effect = Effect { narrows: !old.access_control, ..Effect::default() };
            self.add(
                "cluster",
                "enable access-control".to_owned(),
                effect,
                Stage::Fence,
                control.clone(),
            );
        }
        if old.single_account != new.single_account {
            let (verb, widening) = match new.single_account {
                true => ("enable", "administrators can use all buckets"),
                false => ("disable", "users can create buckets, and own what they write"),
            };
            let step =
                Step::Guards { access_control: None, single_account: Some(new.single_account) };
            let effect = Effect::widening(widening).and(Effect::narrowing());
            self.add("cluster", format!("{verb} single-account"), effect, Stage::Replace, step);
        }
        if has_other_control && !new.access_control {
            let effect = if old.access_control {
                Effect::widening("any client can act as any user")
            } else {
                Effect::default()
            };
            self.add("cluster", "disable access-control".to_owned(), effect, Stage::Admit, control);
        }
    }

    fn rights(&mut self, holder: &Holder, old: &Rights, new: &Rights) {
        let subject = &holder.to_string();
        for (name, old, new) in pairs(&old.inline, &new.inline).filter(|(_, old, new)| old != new) {
            let verb = if new.is_some() { "set" } else { "remove" };
            let stage = if name == FENCE { Stage::Lift } else { stage_of(old, new) };
            let step = Step::Inline(holder.clone(), name.to_owned(), new.cloned());
            self.add(
                subject,
                format!("{verb} policy {name} of {holder}"),
                document_effect(old, new),
                stage,
                step,
            );
        }
        for (name, is_new) in differences(&old.attached, &new.attached) {
            let attachment = Attachment::new(name, holder.clone());
            let (old, new) = if is_new {
                (None, self.new.policies.get(name))
            } else {
                (self.old.policies.get(name), None)
            };
            let (description, stage, action) = match is_new {
                true => (
                    format!("attach policy {name} to {holder}"),
                    Stage::Grant,
                    Action::Attach(attachment),
                ),
                false => (
                    format!("detach policy {name} from {holder}"),
                    Stage::Revoke,
                    Action::Detach(attachment),
                ),
            };
            self.add(
                subject,
                description,
                document_effect(old, new),
                stage,
                Step::Identity(action),
            );
        }
    }

    fn user(&mut self, name: &str, old: Option<&User>, new: Option<&User>) {
        let (holder, nobody) = (Holder::user(name), User::default());
        let subject = &holder.to_string();
        let Some(new) = new else {
            let step = Step::Identity(Action::DeleteUser(name.to_owned()));
            return self.add(
                subject,
                format!("remove user {name}"),
                Effect::narrowing(),
                Stage::Fence,
                step,
            );
        };
        if new.is_revoked {
            // A revoked user has only memberships, and removing a group also removes those.
            return;
        }
        if old.is_none_or(|old| old.is_revoked) {
            let user = identity::User {
                name: name.to_owned(),
                path: new.path.clone(),
                // The file says what the name is to have.
                inherits: true,
                ..identity::User::default()
            };
            self.add(
                subject,
                format!("create user {name}"),
                Effect::default(),
                Stage::Declare,
                Step::Identity(Action::CreateUser(user)),
            );
        }
        let old = old.unwrap_or(&nobody);
        let (before, after) = (self.old.documents_of(old), self.new.documents_of(new));
        let has_other_rights = before != after
            || (&old.groups, &old.rights) != (&new.groups, &new.rights)
            || new
                .groups
                .iter()
                .any(|group| self.old.groups.get(group) != self.new.groups.get(group));
        if has_other_rights {
            self.fence(
                &holder,
                fence_of(&[before, after].concat(), s3_policy::validate_user_policy),
            );
        }
        self.rights(&holder, &old.rights, &new.rights);
        for (group, joins) in differences(&old.groups, &new.groups) {
            self.membership(name, group, joins);
        }
        self.keys(name, old, new, has_other_rights || self.affects_all || self.affects_roles);
        if old.is_disabled != new.is_disabled {
            let (verb, effect) = match new.is_disabled {
                true => ("disable", Effect::narrowing()),
                false => ("enable", Effect::widening("the user's access keys work again")),
            };
            let change = UserChange {
                name: name.to_owned(),
                is_disabled: Some(new.is_disabled),
                ..UserChange::default()
            };
            let stage = if new.is_disabled { Stage::Fence } else { Stage::Admit };
            self.add(
                subject,
                format!("{verb} user {name}"),
                effect,
                stage,
                Step::Identity(Action::UpdateUser(change)),
            );
        }
    }

    fn membership(&mut self, user: &str, group: &str, joins: bool) {
        let state = if joins { self.new } else { self.old };
        let documents: Vec<_> =
            state.groups.get(group).into_iter().flat_map(|it| state.documents(it)).collect();
        let (description, stage, effect) = match joins {
            true if documents.is_empty() => (
                format!("add user {user} to group {group}"),
                Stage::Grant,
                Effect::widening("allows what ACLs grant to the group"),
            ),
            true => (
                format!("add user {user} to group {group}"),
                Stage::Grant,
                statements::effect(&[], &documents),
            ),
            false => (
                format!("remove user {user} from group {group}"),
                Stage::Revoke,
                statements::effect(&documents, &[]).and(Effect::narrowing()),
            ),
        };
        let step = Step::Member { user: user.to_owned(), group: group.to_owned(), joins };
        self.add(&format!("user {user}"), description, effect, stage, step);
    }

    fn group(&mut self, name: &str, old: Option<&Rights>, new: Option<&Rights>) {
        let (holder, none) = (Holder::group(name), Rights::default());
        let subject = &holder.to_string();
        // On older OMs, a group is not deleted: it disappears with its last policy and member.
        let Some(new) = new.or((!self.old.has_group_rows).then_some(&none)) else {
            let step = Step::RemoveGroup(name.to_owned());
            return self.add(
                subject,
                format!("remove group {name}"),
                Effect::narrowing(),
                Stage::Revoke,
                step,
            );
        };
        // A group without a row of its own disappears with its last member and policy.
        // An unused group gets a row, or the next run would have to create it again.
        let is_unused = |state: &State, rights: &Rights| {
            *rights == none && !state.users.values().any(|it| it.groups.contains(name))
        };
        if is_unused(self.new, new)
            && old.is_none_or(|old| !is_unused(self.old, old))
            && self.new.declared_groups.contains(name)
        {
            let step = Step::Identity(Action::CreateGroup(Group {
                name: name.to_owned(),
                ..Group::default()
            }));
            match old {
                None => self.add(
                    subject,
                    format!("create group {name}"),
                    Effect::default(),
                    Stage::Declare,
                    step,
                ),
                Some(_) => self.add_part(subject, Stage::Declare, step),
            }
        }
        self.rights(&holder, old.unwrap_or(&none), new);
    }

    fn role(&mut self, name: &str, old: Option<&Role>, new: Option<&Role>) {
        let holder = Holder::role(name);
        let subject = &holder.to_string();
        let (old, new) = match (old, new) {
            (Some(old), Some(new)) => (old, new),
            (None, Some(new)) => return self.new_role(name, new),
            (_, None) => {
                let step = Step::Identity(Action::DeleteRole(name.to_owned()));
                return self.add(
                    subject,
                    format!("remove role {name}"),
                    Effect::narrowing(),
                    Stage::Fence,
                    step,
                );
            }
        };
        let mut effect = document_effect(Some(&old.trust), Some(&new.trust));
        if old.tags != new.tags {
            effect =
                effect.and(Effect::widening("conditions see other tags")).and(Effect::narrowing());
        }
        if old.session_seconds_max < new.session_seconds_max {
            effect = effect.and(Effect::widening(format!(
                "sessions can last {} seconds",
                new.session_seconds_max
            )));
        }
        let before: Vec<_> = self.old.documents(&old.rights).collect();
        let after: Vec<_> = self.new.documents(&new.rights).collect();
        let has_other_rights = before != after || old.rights != new.rights;
        // Callers who lose the role must never get its new permissions, and callers who gain it must never get the old ones.
        let swaps_callers = effect.widens() && effect.narrows;
        if swaps_callers && (has_other_rights || self.affects_all) {
            self.fence(&holder, Some(statements::denying_all()));
        } else if has_other_rights {
            self.fence(
                &holder,
                fence_of(&[before, after].concat(), s3_policy::validate_role_policy),
            );
        }
        if *old != (Role { rights: old.rights.clone(), ..new.clone() }) {
            let change = RoleChange {
                name: name.to_owned(),
                trust_policy: Some(new.trust.clone()).filter(|it| *it != old.trust),
                session_seconds_max: Some(new.session_seconds_max),
                description: Some(new.description.clone()),
                tags: entries(&new.tags),
                removed_tags: old
                    .tags
                    .keys()
                    .filter(|it| !new.tags.contains_key(*it))
                    .cloned()
                    .collect(),
                ..RoleChange::default()
            };
            let stage = if swaps_callers { Stage::Replace } else { admission_stage(&effect) };
            self.add(
                subject,
                format!("update role {name}"),
                effect,
                stage,
                Step::Identity(Action::UpdateRole(change)),
            );
        }
        self.rights(&holder, &old.rights, &new.rights);
    }

    /// A role can be assumed as soon as it exists, so it is denied everything until its rights are final.
    fn new_role(&mut self, name: &str, new: &Role) {
        let holder = Holder::role(name);
        let subject = &holder.to_string();
        let attached = Rights { attached: new.rights.attached.clone(), ..Rights::default() };
        let mut policies = entries(&new.rights.inline);
        policies.push(Entry::new(FENCE, statements::denying_all()));
        let role = identity::Role {
            name: name.to_owned(),
            path: new.path.clone(),
            trust_policy: new.trust.clone(),
            session_seconds_max: new.session_seconds_max,
            description: new.description.clone(),
            policies,
            tags: entries(&new.tags),
            ..identity::Role::default()
        };
        let inline: Vec<_> = new.rights.inline.values().map(String::as_str).collect();
        let effect = statements::effect(&[], &[&[new.trust.as_str()][..], &inline].concat());
        self.add(
            subject,
            format!("create role {name}"),
            effect,
            Stage::Declare,
            Step::Identity(Action::CreateRole(role)),
        );
        self.add_part(subject, Stage::Lift, Step::Inline(holder.clone(), FENCE.to_owned(), None));
        self.rights(&holder, &Rights::default(), &attached);
    }

    fn policy(&mut self, name: &str, old: Option<&String>, new: Option<&String>) {
        let subject = &format!("policy {name}");
        let (verb, stage, action) = match new {
            _ if old == new => return,
            None => ("remove", Stage::Revoke, Action::DeletePolicy(name.to_owned())),
            Some(new) => {
                let verb = if old.is_some() { "update" } else { "create" };
                (verb, Stage::Replace, Action::CreatePolicy(NamedPolicy::new(name, new)))
            }
        };
        // Attaching and detaching report their own effects, so creating or removing a policy has none, unless a token's claim can name it.
        let is_claimable = self
            .old
            .providers
            .values()
            .chain(self.new.providers.values())
            .any(|it| it.policy_claim.is_some());
        let effect = if old.is_some() && new.is_some() || is_claimable {
            document_effect(old, new)
        } else {
            Effect::default()
        };
        self.add(subject, format!("{verb} policy {name}"), effect, stage, Step::Identity(action));
    }
}
