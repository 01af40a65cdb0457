//! The facts that a decision is made from.

use s3_policy::{ARN, AccessRequest, Context, Policy, Verdict};

use crate::{Action, Grant};

/// What can grant a request. An explicit Deny holds in both models.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccessModel {
    /// Ownership, bucket policies, user policies and S3 ACLs.
    S3,
    /// User policies. Everything else is left to Ozone's ACLs.
    Ozone,
}

/// Who makes a request.
#[derive(Clone, Copy, Default, Debug)]
pub struct Principal<'a> {
    /// The short name of the user; `None` for an anonymous request.
    pub user: Option<&'a str>,
    /// The policies of the user, under all their names, and of their groups.
    pub policies: &'a [Policy],
    /// The session policy of temporary credentials: what it does not allow is denied.
    pub session_policy: Option<&'a Policy>,
    /// Whether the user administers the tenant that the bucket is in.
    pub is_tenant_admin: bool,
}

impl Principal<'_> {
    /// What the user's policies and the session policy say of an action outside S3, such as `iam:PutUserPolicy`.
    pub fn verdict(&self, question: &AccessRequest<'_>) -> Verdict {
        if self.session_policy.is_some_and(|policy| policy.evaluate(question) != Verdict::Allow) {
            return Verdict::Deny;
        }
        let verdicts = self.policies.iter().map(|policy| policy.evaluate(question));
        verdicts.fold(Verdict::Silent, Verdict::and)
    }
}

/// The bucket that a request touches. Behind a link, that is the source.
#[derive(Clone, Copy, Default, Debug)]
pub struct Bucket<'a> {
    /// Its own name, by which its bucket policy knows it.
    pub name: &'a str,
    /// The name under which the user's policies can allow the request; `None` outside the user's S3 volume.
    pub user_name: Option<&'a str>,
    /// Its further names in the user's S3 volume. The user's policies can only deny under them.
    pub aliases: &'a [String],
    /// The short name of its owner.
    pub owner: Option<&'a str>,
    /// Its bucket policy.
    pub policy: Option<&'a Policy>,
    /// Its S3 ACL.
    pub acl: &'a [Grant],
    /// Block Public Access: `RestrictPublicBuckets`.
    pub restricts_public_policy: bool,
    /// Block Public Access: `IgnorePublicAcls`.
    pub ignores_public_acls: bool,
    /// Object Ownership is `BucketOwnerEnforced`.
    pub acls_disabled: bool,
    /// Whether the key of the request is yet to be normalized as a path.
    pub normalizes_keys: bool,
}

impl<'a> Bucket<'a> {
    /// A bucket of the user's S3 volume of which only the name is known.
    pub fn named(name: &'a str) -> Self {
        Self { name, user_name: Some(name), ..Self::default() }
    }
}

/// What a request touches in its bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope<'a> {
    /// The bucket itself.
    Bucket,
    /// One key.
    Key(&'a str),
    /// Every key with this prefix: denied if any may be denied, allowed if all are allowed.
    Prefix(&'a str),
}

impl Scope<'_> {
    /// Its ARN in a bucket of this name.
    pub fn arn(self, bucket: &str) -> String {
        match self {
            Self::Bucket => format!("{ARN}{bucket}"),
            Self::Key(key) | Self::Prefix(key) => format!("{ARN}{bucket}/{key}"),
        }
    }
}

/// What is known of the object.
#[derive(Clone, Copy, Debug)]
pub enum Object<'a> {
    /// It was not looked up, or does not exist: it grants nothing.
    Unknown,
    /// The request creates it.
    New,
    /// The version that the request touches.
    Version {
        /// The short name of its owner.
        owner: &'a str,
        /// Its S3 ACL.
        acl: &'a [Grant],
        /// Whether it is encrypted with SSE-KMS.
        uses_kms: bool,
    },
    /// A multipart upload in progress.
    Upload {
        /// The short name of its initiator.
        initiator: &'a str,
    },
}

/// One action on one resource.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// What can grant it.
    pub model: AccessModel,
    /// Who makes it.
    pub principal: Principal<'a>,
    /// What it does.
    pub action: Action,
    /// In which bucket.
    pub bucket: Bucket<'a>,
    /// To which keys.
    pub scope: Scope<'a>,
    /// To which object.
    pub object: Object<'a>,
    /// The condition keys.
    pub context: &'a Context,
}
