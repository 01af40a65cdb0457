//! The policy language of IAM: which principal may perform which action on which resource, under which conditions.
//!
//! Setting a policy and loading one are separate steps. [`validate_bucket_policy`] and [`validate_user_policy`] reject a policy
//! that cannot mean what it says. [`Policy::read`] loads what is stored, also by earlier releases, which validated less.
//! An explicit Deny overrides every Allow. `docs/s3-policies.md` is the reference of the language.

mod actions;
mod condition;
mod dialect;
mod keys;
mod pattern;
mod policy;
mod principal;
mod statement;
#[cfg(test)]
mod tests;
mod validate;

use std::collections::BTreeMap;

pub use dialect::document;
pub use keys::{Context, condition_key, context};
pub use pattern::fits;
pub use policy::Policy;
pub use validate::{named_users, validate_bucket_policy, validate_user_policy};

/// The size limit of a policy, as at AWS.
pub const POLICY_BYTES_MAX: usize = 20 << 10;
/// The prefix of the ARNs of all buckets and objects.
pub const ARN: &str = "arn:aws:s3:::";

/// What a policy says of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It must not be done, whoever else allows it.
    Deny,
    /// It may be done.
    Allow,
    /// Nothing.
    Silent,
}

impl Verdict {
    /// What this and that of another policy say together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Deny, _) | (_, Self::Silent) => self,
            _ => other,
        }
    }
}

/// What somebody wants to do.
pub struct AccessRequest<'a> {
    /// `s3:GetObject`.
    pub action: &'a str,
    /// `arn:aws:s3:::bucket/key`.
    pub resource: &'a str,
    /// Who; nobody without a key.
    pub caller: Option<&'a str>,
    /// What the request is like, by the names of conditions in small letters.
    pub context: &'a BTreeMap<String, Vec<String>>,
}
