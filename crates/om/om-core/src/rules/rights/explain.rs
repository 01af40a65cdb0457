//! Explains the effective permissions on an object: who has which right, and why.

use std::collections::BTreeSet;
use std::sync::Arc;

use om_proto::inode::acl::Class;
use om_proto::inode::{Permission, property};
use om_proto::ozone_acl_info::OzoneAclType;
use om_proto::ozone_obj::ObjectType;
use om_proto::{AclVerdict, GetAclRequest, OzoneAclInfo, OzoneObj, Status};
use s3_policy::Verdict;

use super::Right;
use super::gate::{GROUPS_UNKNOWN, Gate};
use super::needs::{Follow, Need, on_object};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::{attributes, tables};
use crate::rules::caller::{Caller, Groups, Intent};

const RIGHTS: [Right; 7] = [
    Right::Read,
    Right::Write,
    Right::Create,
    Right::List,
    Right::Delete,
    Right::ReadAcl,
    Right::WriteAcl,
];

const UNREAD: &str = "on the list ozone.read.blacklist.users or groups";

/// The group lookup for a hypothetical user who is in one given group, or in none.
struct Member<'a>(Option<&'a str>);

impl Groups for Member<'_> {
    fn primary(&self, _: &str) -> Option<Arc<str>> {
        self.0.map(Arc::from)
    }
}

/// Returns the verdicts for the user that the request names or, if the name is empty, for all users
/// and groups that have any right.
///
/// # Errors
/// The object does not exist.
pub(crate) fn explain(
    request: &GetAclRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Vec<AclVerdict>, Failure> {
    let Some(user) = &request.explained_user else { return Ok(Vec::new()) };
    let (object, caller) =
        (&request.obj, &Caller { address: None, intent: Intent::Inquiry, ..*caller });
    if !user.is_empty() {
        let caller = Caller { user, principal: user, ..*caller };
        return verdicts(ns, &caller, object, &format!("user:{user}"));
    }
    if caller.rules.ranger().is_some() {
        let message =
            "With Ranger, permissions are explained for one user at a time; name the user";
        return Err(Failure::new(Status::InvalidRequest, message));
    }
    let mut found = Vec::new();
    for (kind, name) in candidates(ns, caller, object)? {
        let group = Member((kind == "group").then_some(&*name));
        // A group is evaluated with a user name that no real user can have.
        let user = if kind == "user" { &*name } else { "\0" };
        let groups: &dyn Groups = if kind == "user" { caller.groups } else { &group };
        let caller = Caller { user, principal: user, groups, ..*caller };
        found.extend(verdicts(ns, &caller, object, &format!("{kind}:{name}"))?);
    }
    found.retain(|verdict| verdict.allowed);
    Ok(found)
}

/// The users and groups named by the administrator lists, the owners and the ACLs along the
/// object's path.
fn candidates(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    object: &OzoneObj,
) -> Result<BTreeSet<(&'static str, String)>, Failure> {
    let admins = [&caller.rules.admins, &caller.rules.read_only_admins];
    let mut found: BTreeSet<_> = admins
        .into_iter()
        .flat_map(|list| {
            let users = list.users.iter().map(|name| ("user", name.clone()));
            users.chain(list.groups.iter().map(|name| ("group", name.clone())))
        })
        .collect();
    let mut add = |acls: &[OzoneAclInfo]| {
        found.extend(acls.iter().map(|acl| match acl.r#type() {
            OzoneAclType::User => ("user", acl.name.clone()),
            OzoneAclType::Group => ("group", acl.name.clone()),
            _ => ("world", String::new()),
        }));
    };
    let Some(need) = on_object(object, Right::Read) else { return Ok(found) };
    let volume = ns.volume(need.object.volume)?;
    add(&volume.volume_acls);
    let mut owners = vec![volume.owner_name.clone()];
    if let Some(name) = need.object.bucket {
        let bucket = ns.bucket_row(need.object.volume, name)?;
        add(&bucket.acls);
        owners.extend(bucket.owner.clone());
        if need.object.follows != Follow::No {
            let bucket = ns.resolve(need.object.volume, name)?;
            add(&bucket.info.acls);
            owners.extend(bucket.info.owner.clone());
            let key = need.object.key.as_deref().unwrap_or_default();
            if let Some(prefix) = ns.get(&tables::PREFIX, &bucket.flat_row(key))? {
                add(&prefix.acls);
            }
            if let Some((info, _)) =
                crate::namespace::status::find(ns, &bucket, &bucket.key_name(key))?
            {
                add(&info.acls);
                found.extend(
                    of_mode(&info, caller)
                        .into_iter()
                        .filter(|_| attributes::is_enforced(&bucket.info)),
                );
            }
        }
    }
    found.extend(owners.into_iter().map(|name| ("user", name)));
    Ok(found)
}

/// The users and groups that a key's mode and POSIX ACL distinguish.
fn of_mode(key: &om_proto::KeyInfo, caller: &Caller<'_>) -> Vec<(&'static str, String)> {
    let Some(permission) =
        attributes::get(&key.metadata, property::PERMISSION).map(Permission::parse)
    else {
        return Vec::new();
    };
    let named = permission
        .entries()
        .filter(|it| !it.name.is_empty())
        .map(|it| (if it.class == Class::User { "user" } else { "group" }, it.name));
    let classes = [
        ("user", permission.owner),
        ("group", permission.group),
        ("group", &caller.rules.supergroup),
        ("world", ""),
    ];
    named.chain(classes).map(|(kind, name)| (kind, name.to_owned())).collect()
}

fn verdicts(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    object: &OzoneObj,
    who: &str,
) -> Result<Vec<AclVerdict>, Failure> {
    let mut found = Vec::new();
    for right in RIGHTS {
        let Some(need) = on_object(object, right) else { continue };
        let (allowed, reason) = evaluate(ns, caller, &need)?;
        found.push(AclVerdict {
            who: who.to_owned(),
            right: right.name().to_owned(),
            allowed,
            reason,
        });
    }
    Ok(found)
}

fn evaluate(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    need: &Need<'_>,
) -> Result<(bool, String), Failure> {
    let rules = caller.rules;
    if let Some(verdict) = by_ranger(ns, caller, need)? {
        return Ok(verdict);
    }
    if let Some(verdict) = by_modes(ns, caller, need)? {
        return Ok(verdict);
    }
    if !rules.acls_enforced {
        return Ok((true, "ACLs are not checked: ozone.acl.enabled is false".to_owned()));
    }
    if !rules.has_authorizer() {
        return Ok((
            true,
            "ACLs are not checked: ozone.acl.authorizer.class allows every request".to_owned(),
        ));
    }
    let administers = "administrator (ozone.administrators)";
    let Some(gate) = Gate::new(ns, caller) else { return Ok((true, administers.to_owned())) };
    if let Some(allowed) = gate.standing(need.right) {
        let reason = match allowed {
            true if rules.is_admin(caller) => administers,
            true => "read-only administrator (ozone.readonly.administrators)",
            false if gate.lacks_groups(need.right) => GROUPS_UNKNOWN,
            false if rules.blacklist.blocks(caller) => {
                "on the list ozone.blacklist.users or groups"
            }
            false => UNREAD,
        };
        return Ok((allowed, reason.to_owned()));
    }
    let allowed = match gate.pass(need) {
        Ok(()) => true,
        Err(Failure::Rejected(error)) if error.status == Status::PermissionDenied => false,
        Err(failure) => return Err(failure),
    };
    if gate.verdict(need)? == if allowed { Verdict::Allow } else { Verdict::Deny } {
        let of_bucket = if allowed { "" } else { ", or the bucket policy" };
        return Ok((
            allowed,
            format!("a policy of the user, or of one of their groups{of_bucket}"),
        ));
    }
    let reason = match allowed {
        true => granting(&gate, need)?,
        // The read blacklist also blocks writes, because they need READ on the parent objects.
        false if gate.lacks_groups(Right::Read) => GROUPS_UNKNOWN.to_owned(),
        false if rules.read_blacklist.blocks(caller) => UNREAD.to_owned(),
        false => gate.lacking(need)?.join(", "),
    };
    Ok((allowed, reason))
}

/// The verdict, if Ranger is the authorizer of the object.
fn by_ranger(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    need: &Need<'_>,
) -> Result<Option<(bool, String)>, Failure> {
    let Some(gate) = Gate::new(ns, caller) else { return Ok(None) };
    let Some(ranger) = gate.ranger.as_ref().filter(|it| it.governs(&need.object)) else {
        return Ok(None);
    };
    match gate.pass(need) {
        Err(Failure::Rejected(denial)) if denial.status == Status::PermissionDenied => {
            return Ok(Some((false, denial.message.unwrap_or_default())));
        }
        passed => passed?,
    }
    let (mut need, link) =
        (need.clone(), need.object.bucket.filter(|_| need.object.follows != Follow::No));
    let real = link.map(|name| ns.resolve(need.object.volume, name)).transpose()?;
    if let Some((volume, bucket)) = real.as_ref().map(|it| it.names()) {
        (need.object.volume, need.object.bucket) = (volume, Some(bucket));
    }
    Ok(Some((true, ranger.pass(&gate, &need, real.as_ref())?.to_string())))
}

/// The verdict, if modes give it.
fn by_modes(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    need: &Need<'_>,
) -> Result<Option<(bool, String)>, Failure> {
    let name = need.object.bucket.filter(|_| need.object.kind == ObjectType::Key);
    let Some((gate, name)) = Gate::with_modes(ns, caller).zip(name) else { return Ok(None) };
    let bucket = ns.resolve(need.object.volume, name)?;
    // A request reads only the status of a directory, but a person means its entries.
    let key = bucket.key_name(need.object.key.as_deref().unwrap_or_default());
    let lists = need.right == Right::Read && bucket.file_row(ns, &key)?.is_none();
    let need = &Need { right: if lists { Right::List } else { need.right }, ..need.clone() };
    Ok(match (gate.modes_settle(need, &bucket), gate.pass(need)) {
        (Ok(true), Ok(())) if gate.is_superuser(&bucket)? => {
            Some((true, "superuser of the bucket".to_owned()))
        }
        (Ok(true), Ok(())) => Some((true, "the modes along the path allow it".to_owned())),
        (Err(Failure::Rejected(denial)), Err(_)) => {
            Some((false, denial.message.unwrap_or_default()))
        }
        _ => None,
    })
}

fn granting(gate: &Gate<'_>, need: &Need<'_>) -> Result<String, Failure> {
    if gate.owns_volume(need.object.volume)? {
        return Ok("owns the volume".to_owned());
    }
    if need.object.kind != ObjectType::Volume && gate.owns_bucket(need)? {
        return Ok("owns the bucket".to_owned());
    }
    Ok("ACLs grant it".to_owned())
}
