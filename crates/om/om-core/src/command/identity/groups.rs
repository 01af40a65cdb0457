//! Groups. `SetUserPolicy` changes their members and inline policies, either of which is enough for a group to exist.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::Status;
use om_proto::identity::record::Kind;
use om_proto::identity::{self, Entry, Group};

use super::invalid;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::{GROUP_PREFIX, IDENTITY, USER_POLICY};
use crate::rules::identities::{self, GROUP};
use crate::rules::rights::users::group_row;

pub(super) fn prepare(group: &mut Group) -> Result<(), Failure> {
    if group.path.is_empty() {
        group.path.push('/');
    }
    identity::check_group_name(&group.name).and(identity::check_path(&group.path)).map_err(invalid)
}

/// The members of the groups that are `wanted`, by group.
fn members(
    ns: &Namespace<'_>,
    wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    identities::visit(ns, &USER_POLICY, "", |user, row| {
        for group in row.groups.into_iter().filter(|group| wanted(group)) {
            all.entry(group).or_default().push(user.to_owned());
        }
    })?;
    Ok(all)
}

fn without_row(name: &str) -> Group {
    Group { name: name.to_owned(), path: "/".to_owned(), ..Group::default() }
}

/// A group with its members and inline policies, if it exists.
fn whole(ns: &Namespace<'_>, name: &str, members: Vec<String>) -> Result<Option<Group>, Failure> {
    let inline = ns.get(&USER_POLICY, &group_row(name))?.unwrap_or_default().policies;
    let policies: Vec<_> =
        inline.into_iter().map(|it| Entry::new(it.key, it.value.unwrap_or_default())).collect();
    let is_in_use = !(members.is_empty() && policies.is_empty());
    let row = identities::group(ns, name)?.or_else(|| is_in_use.then(|| without_row(name)));
    Ok(row.map(|row| Group { members, policies, ..row }))
}

fn find(ns: &Namespace<'_>, name: &str) -> Result<Option<Group>, Failure> {
    whole(ns, name, members(ns, |group| group == name)?.remove(name).unwrap_or_default())
}

pub(super) fn existing(ns: &Namespace<'_>, name: &str) -> Result<Group, Failure> {
    find(ns, name)?
        .ok_or_else(|| Failure::new(Status::KeyNotFound, format!("Group {name} does not exist")))
}

/// The first `count` groups after a name.
pub(super) fn page(ns: &Namespace<'_>, after: &str, count: usize) -> Result<Vec<Group>, Failure> {
    let mut members = members(ns, |group| group > after)?;
    let mut names: BTreeSet<_> = members.keys().take(count).cloned().collect();
    names.extend(identities::names(ns, IDENTITY.slot, GROUP, after, count)?);
    names.extend(identities::names(ns, USER_POLICY.slot, GROUP_PREFIX, after, count)?);
    let group =
        |name: String| whole(ns, &name, members.remove(&name).unwrap_or_default()).transpose();
    names.into_iter().take(count).filter_map(group).collect()
}

/// Returns the row of a group, or a new one if the group has none. `creates` allows a group that does not exist.
pub(super) fn row(
    ns: &Namespace<'_>,
    name: &str,
    creates: bool,
    now: u64,
) -> Result<Group, Failure> {
    match identities::group(ns, name)? {
        Some(row) => Ok(row),
        None if creates => Ok(Group { created: now, ..without_row(name) }),
        None => existing(ns, name).map(|_| without_row(name)),
    }
}

pub(super) fn store(group: Group, ns: &mut Namespace<'_>) {
    identities::put(ns, GROUP, &group.name.clone(), Kind::Group(group));
}

pub(super) fn create(
    Group { name, path, .. }: Group,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    if !updates && find(ns, &name)?.is_some() {
        return Err(Failure::new(Status::KeyAlreadyExists, format!("Group {name} already exists")));
    }
    if identities::group(ns, &name)?.is_none() {
        store(Group { name, path, created: now, ..Group::default() }, ns);
    }
    Ok(())
}

/// Deletes a group. One with members is rejected, because they would become members of a later group of the same name.
pub(super) fn delete(name: &str, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let group = existing(ns, name)?;
    if let Some(member) = group.members.first() {
        return Err(invalid(format!("Group {name} still has members, such as {member}")));
    }
    if !group.policies.is_empty() {
        ns.remove(&USER_POLICY, group_row(name));
    }
    if identities::group(ns, name)?.is_some() {
        identities::remove(ns, GROUP, name);
    }
    Ok(())
}
