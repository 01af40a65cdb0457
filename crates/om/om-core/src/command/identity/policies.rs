//! Named policies, their versions, and their attachments to users, groups and roles.

use om_proto::Status;
use om_proto::identity::record::Kind;
use om_proto::identity::{
    self, ATTACHMENTS_MAX, Attachment, Holder, NamedPolicy, POLICY_VERSIONS_MAX, PolicyChange,
    PolicyVersion, holder,
};

use super::{check_tags, groups, invalid, limit_exceeded, retag, roles};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::IDENTITY;
use crate::rules::identities::{self, POLICY, ROLE, named_policies};

/// Validates a policy version on the leader. The result goes into the log entry, because another release may validate differently.
fn validate(version: &mut PolicyVersion) -> Result<(), Failure> {
    let for_all = s3_policy::validate_user_policy(&version.document);
    let is_only_for_roles = for_all.is_err();
    let stored = for_all.or_else(|_| s3_policy::validate_role_policy(&version.document));
    *version = PolicyVersion { is_only_for_roles, ..PolicyVersion::new(stored.map_err(invalid)?) };
    Ok(())
}

pub(super) fn prepare_new(policy: &mut NamedPolicy, caller: &Caller<'_>) -> Result<(), Failure> {
    if policy.path.is_empty() {
        policy.path.push('/');
    }
    identity::check_named_policy_name(&policy.name)
        .and(identity::check_path(&policy.path))
        .and(identity::check_description(&policy.description))
        .map_err(invalid)?;
    let [version] = &mut policy.versions[..] else {
        return Err(invalid("A new policy must have exactly one version"));
    };
    validate(version)?;
    policy.id = identity::id("ANPA", (caller.random)());
    check_tags(&policy.tags)
}

pub(super) fn prepare_change(change: &mut PolicyChange) -> Result<(), Failure> {
    change.new_version.as_mut().map(validate).transpose()?;
    check_tags(&change.tags)
}

pub(super) fn prepare_attachment(attachment: &Attachment) -> Result<(), Failure> {
    match attachment.holder.as_ref().and_then(|holder| holder.kind.as_ref()) {
        Some(holder::Kind::Group(name)) => identity::check_group_name(name).map_err(invalid),
        _ => Ok(()),
    }
}

fn existing(ns: &Namespace<'_>, name: &str) -> Result<NamedPolicy, Failure> {
    let missing = || Failure::new(Status::KeyNotFound, format!("Policy {name} does not exist"));
    named_policies::get(ns, name)?.ok_or_else(missing)
}

fn changeable(policy: NamedPolicy) -> Result<NamedPolicy, Failure> {
    match policy.is_built_in {
        true => Err(invalid(format!(
            "Policy {} is built in, and cannot be changed or deleted",
            policy.name
        ))),
        false => Ok(policy),
    }
}

fn holders_of(ns: &Namespace<'_>, name: &str) -> Result<Vec<Holder>, Failure> {
    Ok(named_policies::holders(ns)?.remove(name).unwrap_or_default())
}

/// A policy with what it is attached to.
pub(super) fn whole(ns: &Namespace<'_>, name: &str) -> Result<NamedPolicy, Failure> {
    let policy = existing(ns, name)?;
    Ok(NamedPolicy { holders: holders_of(ns, name)?, ..policy })
}

/// The first `count` policies after a name.
pub(super) fn page(
    ns: &Namespace<'_>,
    after: &str,
    count: usize,
) -> Result<Vec<NamedPolicy>, Failure> {
    let mut names = identities::names(ns, IDENTITY.slot, POLICY, after, count)?;
    names.extend(named_policies::built_in_names().filter(|name| *name > after).map(str::to_owned));
    names.sort_unstable();
    let mut holders = named_policies::holders(ns)?;
    let whole = |name: String| {
        Ok(NamedPolicy {
            holders: holders.remove(&name).unwrap_or_default(),
            ..existing(ns, &name)?
        })
    };
    names.into_iter().take(count).map(whole).collect()
}

/// Adds a version, and returns its number.
fn add_version(policy: &mut NamedPolicy, version: PolicyVersion, now: u64) -> Result<u32, Failure> {
    let number =
        policy.last_version.checked_add(1).filter(|_| policy.versions.len() < POLICY_VERSIONS_MAX);
    let number = number.ok_or_else(|| {
        limit_exceeded(format!(
            "A policy can have at most {POLICY_VERSIONS_MAX} versions; delete one first"
        ))
    })?;
    policy.last_version = number;
    policy.versions.push(PolicyVersion { number, created: now, ..version });
    Ok(number)
}

fn is_only_for_roles(policy: &NamedPolicy) -> bool {
    policy.version(policy.default_version).is_some_and(|version| version.is_only_for_roles)
}

/// Rejects a policy that is only for roles if the holder is no role. A Deny on a condition key that only roles have would never apply to it.
fn check_fits(policy: &NamedPolicy, holder: &Holder) -> Result<(), Failure> {
    if is_only_for_roles(policy) && !matches!(holder.kind, Some(holder::Kind::Role(_))) {
        return Err(invalid(format!(
            "Policy {} cannot hold for {holder}: it has a Principal or a condition key that only the policy of a role can have",
            policy.name
        )));
    }
    Ok(())
}

fn store(policy: NamedPolicy, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    if is_only_for_roles(&policy) {
        holders_of(ns, &policy.name)?.iter().try_for_each(|holder| check_fits(&policy, holder))?;
    }
    identities::put(ns, POLICY, &policy.name.clone(), Kind::Policy(policy));
    Ok(())
}

pub(super) fn create(
    new: NamedPolicy,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let NamedPolicy { name, id, path, description, mut versions, tags, .. } = new;
    let mut policy = match named_policies::get(ns, &name)? {
        Some(old) if updates => changeable(old)?,
        Some(_) => {
            return Err(Failure::new(
                Status::KeyAlreadyExists,
                format!("Policy {name} already exists"),
            ));
        }
        None => NamedPolicy { name, id, path, created: now, ..NamedPolicy::default() },
    };
    if !description.is_empty() {
        policy.description = description;
    }
    if let Some(version) = versions.pop().filter(|it| it.document != policy.document()) {
        let oldest = policy.versions.iter().position(|it| it.number != policy.default_version);
        if let Some(oldest) = oldest.filter(|_| policy.versions.len() >= POLICY_VERSIONS_MAX) {
            policy.versions.remove(oldest);
        }
        policy.default_version = add_version(&mut policy, version, now)?;
    }
    retag(&mut policy.tags, tags, &[], "A policy")?;
    store(policy, ns)
}

pub(super) fn update(
    change: PolicyChange,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let mut policy = changeable(existing(ns, &change.name)?)?;
    let mut named = change.default_version.into_iter().chain(change.removed_version);
    if let Some(number) = named.find(|number| policy.version(*number).is_none()) {
        return Err(Failure::new(
            Status::KeyNotFound,
            format!("Policy {} has no version v{number}", policy.name),
        ));
    }
    policy.default_version = change.default_version.unwrap_or(policy.default_version);
    if change.removed_version == Some(policy.default_version) {
        return Err(invalid(format!(
            "The default version of policy {} cannot be deleted",
            policy.name
        )));
    }
    policy.versions.retain(|version| Some(version.number) != change.removed_version);
    if let Some(version) = change.new_version {
        let number = add_version(&mut policy, version, now)?;
        if change.is_new_default {
            policy.default_version = number;
        }
    }
    retag(&mut policy.tags, change.tags, &change.removed_tags, "A policy")?;
    store(policy, ns)
}

/// Deletes a policy. An attached one is rejected, because its holders would silently lose a Deny, and gain a later policy of the same name.
pub(super) fn delete(name: &str, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    if let [first, others @ ..] = &changeable(whole(ns, name)?)?.holders[..] {
        let more =
            if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        return Err(invalid(format!(
            "Policy {name} is attached to {first}{more}; detach it first"
        )));
    }
    identities::remove(ns, POLICY, name);
    Ok(())
}

pub(super) fn attach(
    attachment: Attachment,
    creates_group: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let (policy, holder) =
        (existing(ns, &attachment.policy)?, attachment.holder.unwrap_or_default());
    check_fits(&policy, &holder)?;
    let insert = |attached: &mut Vec<String>| match attached.binary_search(&policy.name) {
        Ok(_) => Ok(()),
        Err(_) if attached.len() >= ATTACHMENTS_MAX => Err(limit_exceeded(format!(
            "At most {ATTACHMENTS_MAX} policies can be attached to {holder}"
        ))),
        Err(at) => {
            attached.insert(at, policy.name.clone());
            Ok(())
        }
    };
    match holder.kind.as_ref().ok_or_else(|| invalid("The request names no user, group or role"))? {
        holder::Kind::User(name) => {
            let mut user = identities::existing_user(ns, name)?;
            insert(&mut user.attached_policies)?;
            identities::put_user(ns, user);
        }
        holder::Kind::Group(name) => {
            let mut group = groups::row(ns, name, creates_group, now)?;
            insert(&mut group.attached_policies)?;
            groups::store(group, ns);
        }
        holder::Kind::Role(name) => {
            let mut role = roles::existing(ns, name)?;
            insert(&mut role.attached_policies)?;
            identities::put(ns, ROLE, name, Kind::Role(role));
        }
    }
    Ok(())
}

pub(super) fn detach(
    Attachment { policy, holder }: Attachment,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let holder = holder.unwrap_or_default();
    match named_policies::detach(ns, &policy, &holder)? {
        true => Ok(()),
        false => Err(Failure::new(
            Status::KeyNotFound,
            format!("Policy {policy} is not attached to {holder}"),
        )),
    }
}
