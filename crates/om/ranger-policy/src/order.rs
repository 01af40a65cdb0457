//! The order in which Ranger evaluates policies. It determines which of several policies an audit record names.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::definition::Definition;
use crate::document::{self, Values};
use crate::policy::{access_names, own_items};
use crate::principals::{CURRENT_USER, PUBLIC};
use crate::resource::Resources;

/// The most that users, access types or the absence of conditions each add to the breadth of a policy.
const SHARE_MAX: usize = 25;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rank {
    /// 0 is normal, and 1 is "override".
    pub priority: i32,
    pub can_deny: bool,
    /// Ranger's estimate of how many requests the policy matches.
    breadth: isize,
}

impl Rank {
    /// The sort key. Policies with equal keys are ordered by name.
    pub fn key(self) -> impl Ord {
        Reverse((self.priority, self.can_deny, self.breadth))
    }
}

pub(crate) fn rank(
    policy: &document::Policy,
    resources: &[Resources],
    definition: &Definition,
) -> Rank {
    let lists = [
        &policy.policy_items,
        &policy.deny_policy_items,
        &policy.allow_exceptions,
        &policy.deny_exceptions,
    ];
    let items: Vec<_> = lists.into_iter().flat_map(|it| own_items(it, definition)).collect();
    let users: BTreeSet<_> = items.iter().flat_map(|it| it.users.iter().flatten()).collect();
    let groups: BTreeSet<_> = items.iter().flat_map(|it| it.groups.iter().flatten()).collect();
    let is_for_everyone = *policy.is_deny_all_else
        || users.iter().any(|user| user.eq_ignore_ascii_case(CURRENT_USER))
        || groups.iter().any(|group| group.eq_ignore_ascii_case(PUBLIC));
    let principals = if is_for_everyone { SHARE_MAX } else { users.len() + groups.len() };

    let accesses: BTreeSet<_> = items.iter().flat_map(|it| access_names(it, definition)).collect();
    let types = definition.access_type_count.max(1);
    let rounded_share = (2 * SHARE_MAX * accesses.len() + types) / (2 * types);
    let conditions =
        policy.conditions.len() + items.iter().map(|it| it.conditions.len()).sum::<usize>();

    let breadth = policy.resources.values().map(breadth_of).sum::<usize>()
        + principals.min(SHARE_MAX)
        + rounded_share
        + SHARE_MAX.saturating_sub(5 * conditions);
    let levels = resources.iter().flat_map(|it| &it.levels);
    let has_tokens = levels.flat_map(|it| &it.patterns).any(|pattern| pattern.is_dynamic);
    Rank {
        priority: *policy.policy_priority,
        can_deny: *policy.is_deny_all_else
            || own_items(&policy.deny_policy_items, definition).next().is_some(),
        breadth: breadth.cast_signed() - if has_tokens { 20 } else { 0 },
    }
}

fn breadth_of(level: &Values) -> usize {
    let values: Vec<&str> = level.values.iter().flatten().map(String::as_str).collect();
    let has = |wildcard| values.iter().any(|value| value.contains(wildcard));
    let flags = 5 * (usize::from(*level.is_excludes) + usize::from(*level.is_recursive));
    match () {
        () if values.is_empty() => 0,
        () if values.iter().any(|value| matches!(*value, "" | "*")) => 25,
        () if has('*') => 10 + flags,
        () if has('?') => 5 + flags,
        () => flags,
    }
}
