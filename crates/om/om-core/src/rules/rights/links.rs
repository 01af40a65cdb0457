//! When a bucket link passes on the rights of its owner.
//!
//! Through a link, the S3 gateway acts as the link's owner for the users whom a policy admits. It cannot act as the owner of the source
//! instead, because a policy allows the link's name, and says nothing of where that leads. So there is one rule:
//!
//! **A link passes on the rights of its owner only for the target that this owner, or an administrator, has chosen.**
//!
//! [`check_change`] and [`assign_owner`] keep a user from creating a link in another user's name. The [`LinkRule`] of a caller keeps a user from
//! redirecting another user's link, and is checked whenever a request follows a link. The rule of an [`AuthorizedSource`] rejects a redirection
//! between the authorization of a request and its apply.

use std::sync::Arc;

use om_proto::{BucketInfo, OmRequest, Type};
use prost::Message;

use super::{denied, needs};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::{LinkRule, Namespace};
use crate::rows::tables;
use crate::rules::caller::Caller;
use crate::rules::extension::Extension;

/// Makes a user the owner of their new link, whomever the request names.
pub(crate) fn assign_owner(new: &mut BucketInfo, caller: &Caller<'_>) {
    if new.source_bucket.is_some() && caller.rules.acls_enforced && !caller.rules.is_admin(caller) {
        new.owner = Some(caller.user.to_owned());
    }
}

/// Rejects the changes of links that only administrators may make.
pub(super) fn check_change(request: &OmRequest, ns: &Namespace<'_>) -> Result<(), Failure> {
    // Behind such a link, the administrators of the tenant would have the rights of any user that they assign.
    if let Some(link) = request.create_bucket_request.as_ref().map(|body| &body.bucket_info)
        && link.source_volume.as_ref().is_some_and(|source| *source != link.volume_name)
        && ns.volume(&link.volume_name)?.ref_count() > 0
    {
        return denied("Only Ozone admins are allowed to link buckets into a tenant.".to_owned());
    }
    let args = request.set_bucket_property_request.as_ref().and_then(|it| it.bucket_args.as_ref());
    let Some(args) = args.filter(|args| args.owner_name.is_some()) else { return Ok(()) };
    let row = ns.get(&tables::BUCKET, &tables::bucket_key(&args.volume_name, &args.bucket_name))?;
    if row.is_some_and(|it| it.source_bucket.is_some()) {
        return denied("Only Ozone admins are allowed to change the owner of a link.".to_owned());
    }
    Ok(())
}

impl LinkRule for Caller<'_> {
    fn check(
        &self,
        ns: &Namespace<'_>,
        links: &[Arc<BucketInfo>],
        source: &BucketInfo,
    ) -> Result<(), Failure> {
        let [first, further @ ..] = links else { return Ok(()) };
        if !(self.rules.acls_enforced && self.policies_evaluated && first.owner() == self.user) {
            return Ok(());
        }
        // Object ids grow with the log, so a higher id means a later link. The owner of the source or of its volume may redirect, since that
        // user could also have written the data there.
        let volume = ns.volume(&source.volume_name)?;
        let redirects = |link: &BucketInfo| {
            let owner = Caller { user: link.owner(), principal: link.owner(), ..*self };
            link.object_id() > first.object_id()
                && ![first.owner(), source.owner(), volume.owner_name.as_str()]
                    .contains(&owner.user)
                && !self.rules.is_admin(&owner)
        };
        let Some(link) = further.iter().find(|link| redirects(link)) else { return Ok(()) };
        denied(format!(
            "The link /{}/{} serves no S3 request for its owner, because {} has redirected it with the later link /{}/{}. \
             To accept that, create the first link again",
            first.volume_name,
            first.bucket_name,
            link.owner(),
            link.volume_name,
            link.bucket_name
        ))
    }
}

/// The object id of the bucket for which the leader has authorized a request. Only the entries of these requests still name links.
pub(crate) struct AuthorizedSource(u64);

impl AuthorizedSource {
    fn is_needed(request: &OmRequest, ns: &Namespace<'_>) -> bool {
        matches!(
            request.cmd_type(),
            Type::DeleteKeys | Type::AddAcl | Type::RemoveAcl | Type::SetAcl
        ) && ns.has_level(FeatureLevel::ACCOUNT)
    }

    /// Resolves the bucket of a request. This must be called before the request is authorized.
    pub fn of_request(request: &OmRequest, ns: &Namespace<'_>) -> Option<Self> {
        if !Self::is_needed(request, ns) {
            return None;
        }
        let named = if request.cmd_type() == Type::DeleteKeys {
            let batch = request.delete_keys_request.as_ref()?.delete_keys.as_ref()?;
            (batch.volume_name.as_str(), batch.bucket_name.as_str())
        } else {
            let object = needs::of_ozone(request).into_iter().next()?.object;
            (object.volume, object.bucket?)
        };
        // No bucket has the id 0, so a link that dangles here is rejected if it has a source at apply.
        Some(Self(ns.resolve(named.0, named.1).map_or(0, |it| it.id())))
    }

    pub fn add_to_entry(&self, request: &mut OmRequest) {
        Extension { source_id: Some(self.0), ..Extension::default() }.add_to(request);
    }

    pub fn of_entry(entry: &OmRequest, ns: &Namespace<'_>) -> Option<Self> {
        let agreed = entry.agreed.as_deref().filter(|_| Self::is_needed(entry, ns))?;
        Extension::decode(agreed).ok()?.source_id.map(Self)
    }
}

impl LinkRule for AuthorizedSource {
    fn check(
        &self,
        _ns: &Namespace<'_>,
        _links: &[Arc<BucketInfo>],
        source: &BucketInfo,
    ) -> Result<(), Failure> {
        if source.object_id() == self.0 {
            return Ok(());
        }
        denied("The link was redirected after the request was authorized".to_owned())
    }
}
