//! A bucket's policy, ACL, Block Public Access and Object Ownership, and which of them may be set together.

use std::collections::BTreeMap;

use s3_authz::{BUCKET_ACL as ACL, POLICY};
use s3_policy::Policy;
use s3s::dto::{ObjectOwnership, OwnershipControls, PublicAccessBlockConfiguration, Setting};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::configuration::{self, OWNERSHIP, PUBLIC_ACCESS};
use crate::authz::grants::{self, Owners};

fn error(code: S3ErrorCode, text: impl Into<String>) -> S3Error {
    S3Error::with_message(code, text.into())
}

fn is_on(setting: Option<Setting>) -> bool {
    setting == Some(true)
}

/// The access control settings of a bucket.
#[derive(Clone)]
pub struct BucketAccess {
    pub(super) policy: Option<Policy>,
    acl: String,
    block: PublicAccessBlockConfiguration,
    ownership: String,
    is_in_account: bool,
}

impl BucketAccess {
    /// Parses the access control settings from a bucket's properties.
    pub fn of(properties: &BTreeMap<String, String>) -> S3Result<Self> {
        let policy = properties.get(POLICY).filter(|text| !text.is_empty());
        let policy = policy.map(|text| Policy::read(text, false)).transpose();
        let acl = properties.get(ACL).filter(|acl| !acl.is_empty());
        let controls: Option<OwnershipControls> = configuration::read(properties, OWNERSHIP)?;
        let rule = controls.and_then(|controls| controls.rules.into_iter().next());
        Ok(Self {
            policy: policy.map_err(|text| error(S3ErrorCode::InternalError, text))?,
            acl: acl.map_or("private", String::as_str).to_owned(),
            block: configuration::read(properties, PUBLIC_ACCESS)?.unwrap_or_default(),
            ownership: rule
                .map(|rule| rule.object_ownership.as_str().to_owned())
                .unwrap_or_default(),
            is_in_account: false,
        })
    }

    /// In a single account, objects always belong to the bucket, and Object Ownership defaults to `BucketOwnerEnforced`.
    pub fn in_account(self, is_in_account: bool) -> Self {
        Self { is_in_account, ..self }
    }

    /// The bucket ACL as it is stored: a canned ACL name or XML.
    pub fn acl(&self) -> &str {
        &self.acl
    }

    /// Whether ACLs are disabled because Object Ownership is `BucketOwnerEnforced`.
    pub fn has_no_acls(&self) -> bool {
        self.ownership == ObjectOwnership::BUCKET_OWNER_ENFORCED
            || self.is_in_account && self.ownership.is_empty()
    }

    /// Whether an object that is written with this ACL belongs to the owner of the bucket.
    pub(super) fn takes_ownership(&self, acl: &str) -> bool {
        let prefers = self.ownership == ObjectOwnership::BUCKET_OWNER_PREFERRED;
        self.is_in_account || self.has_no_acls() || prefers && acl == "bucket-owner-full-control"
    }

    /// Whether the bucket grants any public access.
    pub fn is_public(&self) -> bool {
        let owners = Owners { owner: "", bucket_owner: "" };
        self.policy.as_ref().is_some_and(Policy::is_public)
            || !self.has_no_acls()
                && grants::of_text(&self.acl, owners).is_ok_and(|grants| grants::is_public(&grants))
    }

    /// Rejects an ACL that Object Ownership or Block Public Access forbids in this bucket.
    pub fn check_acl(&self, acl: &str) -> S3Result<()> {
        // Many clients always send `private`, and MinIO accepts it.
        let grants_nothing =
            acl == "bucket-owner-full-control" || self.is_in_account && acl == "private";
        if self.has_no_acls() && !grants_nothing {
            let text = match self.ownership.is_empty() {
                true => {
                    "ACLs are disabled in a single account; use a bucket policy, or set Object Ownership to BucketOwnerPreferred"
                }
                false => "ACLs are disabled because Object Ownership is BucketOwnerEnforced",
            };
            return Err(error(S3ErrorCode::AccessControlListNotSupported, text));
        }
        let grants = grants::of_text(acl, Owners { owner: "", bucket_owner: "" })?;
        if grants::is_public(&grants) && is_on(self.block.block_public_acls) {
            return Err(error(
                S3ErrorCode::AccessDenied,
                "Block Public Access denies public ACLs on this bucket",
            ));
        }
        Ok(())
    }

    /// Rejects the combination of `BucketOwnerEnforced` and a bucket ACL other than `private`.
    pub fn check_new(&self) -> S3Result<()> {
        if self.has_no_acls() && self.acl != "private" {
            let text = "Object Ownership BucketOwnerEnforced requires the bucket ACL to be private";
            return Err(error(S3ErrorCode::InvalidBucketAclWithObjectOwnership, text));
        }
        Ok(())
    }

    /// Rejects a public bucket policy if Block Public Access forbids it.
    pub fn check_policy(&self, policy: &Policy) -> S3Result<()> {
        if policy.is_public() && is_on(self.block.block_public_policy) {
            return Err(error(
                S3ErrorCode::AccessDenied,
                "Block Public Access denies public policies on this bucket",
            ));
        }
        Ok(())
    }

    /// Converts the settings to the authorizer's input. The caller adds the bucket's names, owner
    /// and ACL.
    pub(super) fn facts(&self) -> s3_authz::Bucket<'_> {
        s3_authz::Bucket {
            policy: self.policy.as_ref(),
            restricts_public_policy: is_on(self.block.restrict_public_buckets),
            ignores_public_acls: is_on(self.block.ignore_public_acls),
            acls_disabled: self.has_no_acls(),
            ..s3_authz::Bucket::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> BucketAccess {
        BucketAccess::of(&BTreeMap::from([(name.to_owned(), value.to_owned())])).unwrap()
    }

    fn blocking(name: &str) -> BucketAccess {
        let root = "PublicAccessBlockConfiguration";
        with(PUBLIC_ACCESS, &format!("<{root}><{name}>true</{name}></{root}>"))
    }

    #[test]
    fn the_ozone_manager_blocks_the_same_stored_acls() {
        let block =
            PublicAccessBlockConfiguration { block_public_acls: Some(true), ..Default::default() };
        let block = configuration::to_text(&block).unwrap();
        for canned in [
            "private",
            "public-read",
            "public-read-write",
            "authenticated-read",
            "log-delivery-write",
        ] {
            let grants = grants::of_text(canned, Owners { owner: "a", bucket_owner: "b" }).ok();
            let policy = s3s::dto::AccessControlPolicy { grants, owner: None };
            for acl in [canned, &configuration::to_text(&policy).unwrap()] {
                let is_blocked = with(PUBLIC_ACCESS, &block).check_acl(acl).is_err();
                assert_eq!(s3_authz::blocks_acl(&block, acl), is_blocked, "{acl}");
            }
        }
    }

    #[test]
    fn each_setting_of_block_public_access_takes_effect() {
        assert!(blocking("RestrictPublicBuckets").facts().restricts_public_policy);
        assert!(blocking("IgnorePublicAcls").facts().ignores_public_acls);
        assert!(blocking("BlockPublicAcls").check_acl("public-read").is_err());
        assert!(!with(POLICY, "").is_public() && with(ACL, "public-read").is_public());
    }
}
