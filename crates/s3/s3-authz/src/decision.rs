//! The authorization decision: checks for explicit denials first, and then for a grant.

use s3_policy::{AccessRequest, Policy, ROLE_SESSION, Verdict};

use crate::{AccessModel, Action, Grant, Object, Permission, Request, Scope};

/// The result of [`authorize`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// The request is allowed.
    Allow(Ground),
    /// The request is denied, whatever Ozone's ACLs grant.
    Deny(Denial),
    /// Nothing denies or grants the request. Ozone's ACLs decide if they are enforced; otherwise
    /// the request is denied.
    NoGrant,
}

/// The reason why a request is allowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ground {
    /// The user owns the bucket.
    Owner,
    /// The user administers the tenant.
    TenantAdmin,
    /// The user administers the account.
    Administrator,
    /// The bucket policy allows the request.
    BucketPolicy,
    /// A policy of the user or of one of their groups allows the request.
    UserPolicy,
    /// An S3 ACL grants the request, or the user owns the object or initiated the multipart upload.
    Acl,
}

/// The reason why a request is denied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denial {
    /// A Deny in a policy of the user, of one of their groups, or of the session.
    UserPolicy,
    /// The session policy does not allow the request.
    SessionPolicy,
    /// The policy of the access key does not allow the request.
    KeyPolicy,
    /// A Deny in the bucket policy.
    BucketPolicy,
    /// The key or prefix has an empty, `.` or `..` component, so policies would not match the key
    /// that it resolves to.
    AmbiguousPath,
    /// The request is anonymous, and its action always requires authentication.
    SignatureRequired,
}

/// Authorizes a request. A request for `.snapshot/<name>/<key>` counts as a request for `<key>`, except that:
///
/// * a policy can deny it, or exclude it with `NotResource`, under either name;
/// * a `Resource` that spells out `.snapshot` can allow it under its full name;
/// * otherwise an anonymous request needs the action for old versions, such as `s3:GetObjectVersion`;
/// * the object's ACL, which can no longer be changed, grants nothing to groups.
pub fn authorize(request: &Request<'_>) -> Decision {
    let scope = match request.scope {
        Scope::Key(key) => in_snapshot(key).map(Scope::Key),
        Scope::Prefix(prefix) => in_snapshot(prefix).map(Scope::Prefix),
        Scope::Bucket => None,
    };
    let prefix = request.context.get("s3:prefix").and_then(|values| in_snapshot(values.first()?));
    if scope.is_none() && prefix.is_none() {
        return decide(request, &|policy, bucket| allows(policy, bucket, request));
    }
    let mut context = request.context.clone();
    context.extend(prefix.map(|prefix| ("s3:prefix".to_owned(), vec![prefix.to_owned()])));
    let same = Request { scope: scope.unwrap_or(request.scope), context: &context, ..*request };
    let mut inner = same;
    inner.bucket.ignores_public_acls |= scope.is_some();
    if request.principal.user.is_none() {
        inner.action = request.action.of_version();
    }
    let outer = Request { action: inner.action, ..*request };
    if let Some(denial) =
        [request, &outer, &same].into_iter().find_map(|variant| denial(variant, &|_, _| true))
    {
        return Decision::Deny(denial);
    }
    decide(&inner, &|policy, bucket| {
        let full_name = &request.scope.arn(bucket);
        let is_prefix = matches!(request.scope, Scope::Prefix(_));
        let by_name =
            |request| policy.allows_by_name(&question(request, full_name), "/.snapshot", is_prefix);
        let by_key =
            || policy.evaluate_with_alias(&question(&inner, &inner.scope.arn(bucket)), full_name);
        by_name(request)
            || by_name(&outer)
            || if is_prefix { allows(policy, bucket, &inner) } else { by_key() == Verdict::Allow }
    })
}

/// Whether a policy allows the request under a name of its bucket.
type Allows<'a> = &'a dyn Fn(&Policy, &str) -> bool;

fn decide(request: &Request<'_>, allows: Allows<'_>) -> Decision {
    match denial(request, allows) {
        Some(denial) => Decision::Deny(denial),
        None => ground(request, allows).map_or(Decision::NoGrant, Decision::Allow),
    }
}

/// What follows `.snapshot/<name>/` in a key or prefix.
fn in_snapshot(name: &str) -> Option<&str> {
    let rest = name.strip_prefix(".snapshot/").filter(|rest| !rest.is_empty())?;
    Some(rest.split_once('/').map_or("", |(_, key)| key))
}

/// Returns the original name of a key or prefix that a request reads in another user's trash.
/// Denials for that name must still apply, because deleting a key is not meant to publish it.
/// Ozone's clients move `KEY` to `.Trash/USER/CHECKPOINT/KEY`, and those of HDFS to `user/USER/.Trash/CHECKPOINT/KEY`.
fn before_trash<'a>(request: &Request<'a>) -> Option<Scope<'a>> {
    let (Scope::Key(name) | Scope::Prefix(name)) = request.scope else { return None };
    let split = |name: &'a str| name.split_once('/').unwrap_or((name, ""));
    let (user, rest) = match name.strip_prefix("user/").map(split) {
        Some((user, rest)) => (user, rest.strip_prefix(".Trash/")?),
        None => split(name.strip_prefix(".Trash/")?),
    };
    if !request.action.reads_data() || request.principal.user == Some(user) {
        return None;
    }
    match (request.scope, split(rest).1) {
        (Scope::Prefix(_), former) => Some(Scope::Prefix(former)),
        (_, former) => (!former.is_empty()).then_some(Scope::Key(former)),
    }
}

/// Removes the timestamps from a path in the trash. If the name of a file or directory is taken there, clients append the time in milliseconds to it.
fn without_trash_stamps(path: &str) -> String {
    const STAMP_DIGITS: usize = 13;
    let names = path.split('/').map(|mut name| {
        while let Some((rest, stamp)) = name.split_at_checked(name.len().wrapping_sub(STAMP_DIGITS))
            && !rest.is_empty()
            && stamp.bytes().all(|it| it.is_ascii_digit())
        {
            name = rest;
        }
        name
    });
    names.collect::<Vec<_>>().join("/")
}

fn denial(request: &Request<'_>, allows: Allows<'_>) -> Option<Denial> {
    let Request { principal, bucket, action, .. } = request;
    let uses_kms = matches!(request.object, Object::Version { uses_kms: true, .. });
    if principal.user.is_none() && (action.needs_signature() || uses_kms && action.reads_data()) {
        return Some(Denial::SignatureRequired);
    }
    let user_policies = || principal.policies.iter().chain(principal.limits());
    let has_policies = bucket.policy.is_some() || user_policies().next().is_some();
    if has_policies && bucket.normalizes_keys && has_ambiguous_path(request) {
        return Some(Denial::AmbiguousPath);
    }
    let former = before_trash(request);
    let unstamped = match former {
        Some(Scope::Key(name) | Scope::Prefix(name)) => without_trash_stamps(name),
        _ => String::new(),
    };
    let unstamped = former.map(|scope| match scope {
        Scope::Prefix(_) => Scope::Prefix(&unstamped),
        _ => Scope::Key(&unstamped),
    });
    let denies = |policy: &Policy, name: &str| {
        let mut deleted = former.into_iter().chain(unstamped);
        denies(policy, name, request)
            || deleted.any(|scope| denies(policy, name, &Request { scope, ..*request }))
    };
    let mut names = bucket.user_name.into_iter().chain(bucket.aliases.iter().map(String::as_str));
    if names.any(|name| user_policies().any(|policy| denies(policy, name))) {
        return Some(Denial::UserPolicy);
    }
    let is_outside = |limit: &Policy| !bucket.user_name.is_some_and(|name| allows(limit, name));
    if principal.key_policy.is_some_and(is_outside) {
        return Some(Denial::KeyPolicy);
    }
    // As at AWS, a grant to the session itself is not limited by the session policy.
    let names_session = || {
        let session = request.context.get(ROLE_SESSION).and_then(|it| it.first());
        bucket
            .policy
            .zip(session)
            .is_some_and(|(policy, it)| allows(&policy.for_session(it), bucket.name))
    };
    if principal.session_policy.is_some_and(is_outside) && !names_session() {
        return Some(Denial::SessionPolicy);
    }
    let may_repair = (is_owner(request) || is_admin(request)) && action.manages_policy();
    let policy = bucket.policy.filter(|_| !may_repair);
    policy.is_some_and(|policy| denies(policy, bucket.name)).then_some(Denial::BucketPolicy)
}

fn ground(request: &Request<'_>, allows: Allows<'_>) -> Option<Ground> {
    let Request { principal, bucket, .. } = request;
    let by_user = || {
        principal
            .policies
            .iter()
            .any(|policy| bucket.user_name.is_some_and(|name| allows(policy, name)))
    };
    if request.model == AccessModel::Ozone {
        return by_user().then_some(Ground::UserPolicy);
    }
    let policy = bucket.policy.filter(|it| !(bucket.restricts_public_policy && it.is_public()));
    if is_owner(request) && !principal.is_role {
        Some(Ground::Owner)
    } else if principal.is_tenant_admin {
        Some(Ground::TenantAdmin)
    } else if is_admin(request) {
        Some(Ground::Administrator)
    } else if policy.is_some_and(|policy| allows(policy, bucket.name)) {
        Some(Ground::BucketPolicy)
    } else if by_user() {
        Some(Ground::UserPolicy)
    } else {
        acl_grants(request).then_some(Ground::Acl)
    }
}

fn is_owner(request: &Request<'_>) -> bool {
    request.principal.user.is_some() && request.principal.user == request.bucket.owner
}

fn is_admin(request: &Request<'_>) -> bool {
    request.model == AccessModel::Account && request.principal.is_admin
}

fn question<'a>(request: &Request<'a>, resource: &'a str) -> AccessRequest<'a> {
    let Request { action, principal, context, .. } = *request;
    AccessRequest { action: action.name(), resource, caller: principal.user, context }
}

fn verdict(policy: &Policy, bucket: &str, scope: Scope<'_>, request: &Request<'_>) -> Verdict {
    let resource = scope.arn(bucket);
    let question = question(request, &resource);
    match scope {
        Scope::Bucket | Scope::Key(_) => policy.evaluate(&question),
        Scope::Prefix(_) => policy.evaluate_all_below(&question),
    }
}

fn allows(policy: &Policy, bucket: &str, request: &Request<'_>) -> bool {
    verdict(policy, bucket, request.scope, request) == Verdict::Allow
}

fn denies(policy: &Policy, bucket: &str, request: &Request<'_>) -> bool {
    // In a bucket with directories, `secret/` resolves to `secret`, so check both names.
    let normalized = match request.scope {
        Scope::Key(key) if request.bucket.normalizes_keys => key.strip_suffix('/').map(Scope::Key),
        _ => None,
    };
    let mut scopes = [request.scope].into_iter().chain(normalized);
    scopes.any(|scope| verdict(policy, bucket, scope, request) == Verdict::Deny)
}

/// Whether a path has an empty, `.` or `..` segment, so that a bucket with directories resolves it to another name. One
/// trailing slash is no segment.
pub fn is_unnormalized(path: &str) -> bool {
    path.split_terminator('/').any(|segment| matches!(segment, "" | "." | ".."))
}

fn has_ambiguous_path(request: &Request<'_>) -> bool {
    // Ignore the last component of a listing's prefix, because it is only a partial name.
    let prefixes = request.context.get("s3:prefix").into_iter().flatten();
    let mut directories = prefixes.map(|prefix| prefix.trim_end_matches(|letter| letter != '/'));
    matches!(request.scope, Scope::Key(key) if is_unnormalized(key))
        || directories.any(is_unnormalized)
}

fn acl_grants(request: &Request<'_>) -> bool {
    let Request { bucket, action, .. } = request;
    // Roles and the users of a single account own no objects. They are given the empty name, which no user has, so that only grants to groups apply.
    let is_nameless = request.principal.is_role || request.model == AccessModel::Account;
    let user = request.principal.user.map(|user| if is_nameless { "" } else { user });
    let permits = |acl: &[Grant], wanted: Permission| {
        !bucket.acls_disabled
            && acl.iter().any(|grant| grant.permits(user, wanted, !bucket.ignores_public_acls))
    };
    let is_user = |name: &str| !is_nameless && user == Some(name);
    match (request.object, action.object_permission()) {
        (Object::Upload { initiator }, _) if action.is_for_initiator() => is_user(initiator),
        // The writer will own the object, and so chooses its ACL and tags.
        (Object::New, _) if matches!(action, Action::PutObjectAcl | Action::PutObjectTagging) => {
            permits(bucket.acl, Permission::Write)
        }
        (Object::Version { owner, acl, .. }, Some(wanted)) => {
            is_user(owner) && !bucket.acls_disabled || permits(acl, wanted)
        }
        _ => action.bucket_permission().is_some_and(|wanted| permits(bucket.acl, wanted)),
    }
}
