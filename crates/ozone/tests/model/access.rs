//! Who may do what, as `docs/s3/users.md` and `docs/s3/roles.md` say it. Shares no code with the product.

use crate::model::{Model, Object};
use crate::step::{Action, Api, BucketAcl, Caller, Statement, User};

/// What the manual promises about a request. Of several things that are all needed, the least counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Access {
    Denied,
    /// The caller lacks a right that the request needs only on its way, such as for a lookup.
    Unspecified,
    Allowed,
}

impl Access {
    fn of(is_allowed: bool) -> Self {
        if is_allowed { Self::Allowed } else { Self::Denied }
    }

    /// The same for a right that may be needed on the way.
    pub fn incidental(self) -> Self {
        self.max(Self::Unspecified)
    }
}

/// What a request touches.
#[derive(Clone, Copy)]
pub enum Resource<'a> {
    /// The bucket, or a name without a current object.
    Absent(&'a str),
    /// An object that the request creates.
    New(&'a str),
    Object(&'a str, &'a Object),
    DeleteMarker(&'a str),
}

impl<'a> Resource<'a> {
    fn name(self) -> &'a str {
        let (Self::Absent(name)
        | Self::New(name)
        | Self::DeleteMarker(name)
        | Self::Object(name, _)) = self;
        name
    }

    fn object(self) -> Option<&'a Object> {
        if let Self::Object(_, object) = self { Some(object) } else { None }
    }
}

fn has_right(rights: &str, right: char) -> bool {
    rights.contains([right, 'a'])
}

impl Statement {
    fn matches(&self, caller: Caller, action: Action, resource: Resource<'_>) -> bool {
        (self.user.is_none() || self.user == caller.user)
            && self.actions.contains(&action)
            && (action == Action::ListBucket || resource.name().starts_with(self.prefix))
            && (!self.names_link || caller.via_link)
            && (!self.needs_tag || resource.object().is_some_and(|it| it.properties.is_tagged))
    }
}

impl Model {
    /// Whether the caller may do all of these in one request.
    pub fn access(&self, caller: Caller, actions: &[Action], resource: Resource<'_>) -> Access {
        if actions.iter().any(|action| self.is_denied(caller, *action, resource)) {
            return Access::Denied;
        }
        if self.runs_as_owner(caller, actions, resource) {
            return Access::Allowed;
        }
        let Some(user) = caller.user.filter(|user| *user != User::Role) else {
            return Access::Denied;
        };
        let of_action = |action: &Action| match self.is_granted(caller, *action, resource) {
            true if caller.api != Api::S3 => Access::Allowed,
            // S3 grants only some of the actions, so that Ozone's ACLs decide the whole request.
            true => self.by_ozone_acls(user, *action, resource).incidental(),
            false => self.by_ozone_acls(user, *action, resource),
        };
        // Ozone's clients look up the bucket first.
        let sees_bucket = has_right(self.bucket_rights[user as usize], 'r')
            || self.user_policies.iter().any(|it| it.allows && it.user == caller.user);
        let lookup = Access::of(sees_bucket).incidental();
        actions.iter().map(of_action).fold(lookup, Access::min)
    }

    /// Whether the ACL of a key lets the caller commit it again.
    pub fn may_rewrite(&self, caller: Caller, object: &Object) -> bool {
        self.runs_as_owner(caller, &[Action::PutObject], Resource::Absent(""))
            || caller.user.is_some_and(|user| has_right(&object.rights[user as usize], 'w'))
    }

    /// Whether the ACL of a file or a policy lets the caller change its data in place.
    pub fn may_edit(&self, caller: Caller, name: &str, object: &Object) -> bool {
        self.may_rewrite(caller, object)
            || self.is_granted(caller, Action::PutObject, Resource::New(name))
    }

    /// Whether a policy has an explicit Deny, or the caller's limiting policy lacks an Allow.
    pub fn is_denied(&self, caller: Caller, action: Action, resource: Resource<'_>) -> bool {
        let mut statements = self.user_policies.iter().chain(&self.bucket_policy);
        statements.any(|it| !it.allows && it.matches(caller, action, resource))
            || caller.is_narrowed() && !self.limit.matches(caller, action, resource)
    }

    /// Whether the caller owns the bucket, or S3 grants them all of these.
    pub fn runs_as_owner(
        &self,
        caller: Caller,
        actions: &[Action],
        resource: Resource<'_>,
    ) -> bool {
        caller.user == Some(User::Alice)
            || caller.api == Api::S3
                && actions.iter().all(|it| self.is_granted(caller, *it, resource))
    }

    /// By a policy, by ownership or by an S3 ACL. Outside S3 only user policies grant.
    fn is_granted(&self, caller: Caller, action: Action, resource: Resource<'_>) -> bool {
        let allows = |it: &Statement| it.allows && it.matches(caller, action, resource);
        if caller.user.is_none() && action == Action::BypassGovernanceRetention {
            return false;
        }
        self.user_policies.iter().any(allows)
            || caller.api == Api::S3
                && (self.bucket_policy.iter().any(allows)
                    || self.by_s3_acls(caller, action, resource))
    }

    fn by_s3_acls(&self, caller: Caller, action: Action, resource: Resource<'_>) -> bool {
        let may_write = self.bucket_acl == BucketAcl::PublicReadWrite
            || caller.user.is_some_and(|user| self.bucket_acl == BucketAcl::Write(user));
        let owns =
            |object: &Object| caller.user == Some(object.owner) && object.owner != User::Role;
        match (action, resource) {
            (Action::ListBucket, _) => {
                matches!(self.bucket_acl, BucketAcl::PublicRead | BucketAcl::PublicReadWrite)
            }
            (Action::PutObject | Action::DeleteObject, _)
            | (Action::PutObjectAcl | Action::PutObjectTagging, Resource::New(_)) => may_write,
            (Action::GetObject | Action::GetObjectVersion, Resource::Object(_, object)) => {
                owns(object) || object.properties.is_public
            }
            (Action::PutObjectAcl, Resource::Object(_, object)) => owns(object),
            _ => false,
        }
    }

    fn by_ozone_acls(&self, user: User, action: Action, resource: Resource<'_>) -> Access {
        let bucket = |right| has_right(self.bucket_rights[user as usize], right);
        let key = |right| {
            bucket('r')
                && resource.object().is_some_and(|it| has_right(&it.rights[user as usize], right))
        };
        let lookup = Access::of(resource.object().is_none() || key('r')).incidental();
        match (action, resource) {
            (Action::ListBucket, _) => Access::of(bucket('l')),
            (Action::GetObject | Action::GetObjectVersion, Resource::Absent(_)) => {
                Access::of(bucket('r'))
            }
            (Action::GetObject | Action::GetObjectVersion, _) => Access::of(key('r')),
            (Action::PutObject, _) => Access::of(bucket('w')),
            (Action::DeleteObject, Resource::Absent(_)) => Access::of(bucket('w') || bucket('d')),
            (Action::DeleteObjectVersion, Resource::DeleteMarker(_)) => Access::of(bucket('d')),
            (Action::DeleteObject | Action::DeleteObjectVersion, _) => Access::of(key('d')),
            (Action::PutObjectAcl | Action::PutObjectTagging, Resource::New(_))
            | (Action::BypassGovernanceRetention, _) => Access::Allowed,
            (Action::PutObjectAcl, _) => Access::of(key('y')),
            (Action::PutObjectTagging, _) => Access::of(bucket('w')).min(lookup),
            (Action::PutObjectRetention | Action::PutObjectLegalHold, _) => {
                Access::of(bucket('y')).min(lookup)
            }
        }
    }
}
