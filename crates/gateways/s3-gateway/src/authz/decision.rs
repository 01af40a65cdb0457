//! Authorizes one action, looking up only those facts about the object that [`authorize`] needs.

use http::StatusCode;
use om_proto::s3::{INITIATOR, NULL_VERSION, VERSION_ID};
use ozone_client::OzoneClient;
use ozone_client::key::Key;
use ozone_client::key::upload::PartOf;
use s3_authz::{
    AccessModel, Action, Decision, Denial, OBJECT_ACL, Object, Request, Scope, authorize,
};
use s3_policy::{AccessRequest, Context, Policy};
use s3s::dto::ServerSideEncryption;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::caller::Caller;
use crate::authn::credential::Credential;
use crate::authz::condition_keys;
use crate::authz::grants::{self, Owners};
use crate::authz::target::Target;
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::Service;
use crate::sse::encryption;

const OBJECT_OR_BUCKET_TAG: &str = "s3:resourcetag/";

/// The user who sent a request. It stays attached to a request that runs as the bucket owner.
#[derive(Clone)]
pub struct Requester {
    /// The identity of the sender; `None` for an anonymous request.
    pub caller: Option<Caller>,
    /// The caller's short user name, which is the form used for owners, policies and ACLs.
    pub user: Option<String>,
    pub credential: Credential,
    pub model: AccessModel,
    pub address: Option<std::net::IpAddr>,
}

impl Requester {
    /// Only policies grant a role anything: neither ownership nor Ozone's ACLs do.
    pub fn is_role(&self) -> bool {
        self.credential.role.is_some()
    }

    /// Whether a bucket policy or one of the requester's own policies must be evaluated for this
    /// bucket.
    pub fn meets_policies(&self, target: &Target) -> bool {
        target.access.policy.is_some() || self.credential.policies().next().is_some()
    }

    /// Whether one of those policies has a condition on the tags of the object.
    fn meets_tag_conditions(&self, target: &Target) -> bool {
        target.access.policy.iter().chain(self.credential.policies()).any(Policy::asks_for_tags)
    }

    /// Whether the gateway can skip authorization in this bucket, and run every action as the
    /// requester.
    pub fn is_unrestricted(&self, target: &Target) -> bool {
        !self.meets_policies(target)
            && !self.is_role()
            && (self.model == AccessModel::Ozone || self.user.as_deref() == Some(target.owner()))
    }
}

/// One action of a request on one key, or on the bucket if the key is empty.
pub struct Access<'a> {
    pub action: Action,
    pub key: &'a str,
    pub version: Option<&'a str>,
    pub upload_id: Option<&'a str>,
    /// Whether the request creates the object.
    pub creates: bool,
    pub context: Context,
}

impl<'a> Access<'a> {
    pub fn new(action: Action, key: &'a str, context: Context) -> Self {
        Self { action, key, version: None, upload_id: None, creates: false, context }
    }

    /// Returns the action that policies are evaluated for, which is the version variant if the
    /// request names a version.
    pub fn action(&self) -> Action {
        self.action.for_version(self.version)
    }

    pub fn scope(&self) -> Scope<'a> {
        if self.key.is_empty() { Scope::Bucket } else { Scope::Key(self.key) }
    }

    pub(super) fn set_tags(&mut self, key: &Key) {
        condition_keys::set_resource_tags(&mut self.context, "s3:existingobjecttag/", &key.tags);
        if !self.creates {
            condition_keys::set_resource_tags(&mut self.context, OBJECT_OR_BUCKET_TAG, &key.tags);
        }
    }

    pub(crate) fn authorize(
        &self,
        requester: &Requester,
        target: &Target,
        object: Object<'_>,
    ) -> Decision {
        authorize(&Request {
            model: requester.model,
            principal: requester.credential.principal(requester.user.as_deref()),
            action: self.action(),
            bucket: target.facts(),
            scope: self.scope(),
            object,
            context: &self.context,
        })
    }

    /// A write is judged by the tags of the bucket, and also by those of the object that it replaces.
    fn authorize_write(
        &self,
        requester: &Requester,
        target: &Target,
        old: Option<&Key>,
    ) -> Decision {
        let decision = self.authorize(requester, target, Object::New);
        let Some(old) = old.filter(|old| !old.tags.is_empty()) else { return decision };
        let mut replacing = Self { context: self.context.clone(), ..*self };
        condition_keys::set_resource_tags(&mut replacing.context, OBJECT_OR_BUCKET_TAG, &old.tags);
        stricter(decision, replacing.authorize(requester, target, Object::New))
    }

    /// Returns the `AccessDenied` message that explains `decision`.
    pub fn denial_message(
        &self,
        decision: Decision,
        requester: &Requester,
        target: &Target,
    ) -> String {
        let (action, resource) = (self.action().name(), &self.scope().arn(&target.name));
        let question = AccessRequest {
            action,
            resource,
            caller: requester.user.as_deref(),
            context: &self.context,
        };
        let policies = requester.credential.policies().chain(&target.access.policy);
        let what = match policies.flat_map(|it| it.unknown_keys_for(&question)).next() {
            Some(key) => {
                format!("{action} on {resource}, for a session whose token withholds {key}")
            }
            None => format!("{action} on {resource}"),
        };
        match decision {
            Decision::Deny(Denial::UserPolicy) if requester.is_role() => format!("a policy of the role or its session denies {what}"),
            Decision::Deny(Denial::UserPolicy) => format!("a user or group policy denies {what}"),
            Decision::Deny(Denial::KeyPolicy) => format!("the policy of the access key does not allow {what}"),
            Decision::Deny(Denial::SessionPolicy) => format!("the session policy does not allow {what}"),
            Decision::Deny(Denial::BucketPolicy) => format!("the bucket policy denies {what}"),
            Decision::Deny(Denial::AmbiguousPath) => {
                "in a bucket with directories and policies, a path segment must not be empty, . or ..".to_owned()
            }
            Decision::Deny(Denial::SignatureRequired) => format!("{what} requires a signed request"),
            Decision::NoGrant | Decision::Allow(_) => {
                let who = requester.user.as_deref().unwrap_or("anonymous users");
                let sources = if requester.model == AccessModel::Account { "policy" } else { "policy or ACL" };
                format!("no {sources} allows {who} to perform {what}")
            }
        }
    }
}

fn stricter(first: Decision, second: Decision) -> Decision {
    match (first, second) {
        (Decision::Allow(_), _) | (_, Decision::Deny(_)) => second,
        _ => first,
    }
}

/// Whether a lookup failed because the object or upload does not exist. Any other failure must not
/// be treated as an object without tags.
pub fn is_absent(error: &S3Error) -> bool {
    error
        .status_code()
        .is_some_and(|status| status.is_client_error() && status != StatusCode::FORBIDDEN)
}

impl Service {
    /// The short name of the user that an access id or a Kerberos principal stands for.
    pub(crate) fn short_name(&self, name: &str) -> String {
        if !name.contains(['@', '/']) {
            return name.to_owned();
        }
        self.own_client().for_access_id(name).user().to_owned()
    }

    /// Returns the sender of a request, with their policies and the access model that applies.
    pub(crate) fn requester(&self, context: &RequestContext) -> Requester {
        if let Some(known) = &context.requester {
            return known.clone();
        }
        let address = context.client_address();
        let caller = context.caller.clone().map(|caller| Caller { address, ..caller });
        let credential = context.credential.clone().unwrap_or_default();
        let is_s3 = self.has_access_control() || caller.is_none() || credential.role.is_some();
        Requester {
            user: caller.as_ref().map(|caller| self.short_name(&caller.id)),
            caller,
            credential,
            address,
            model: match is_s3 {
                _ if self.is_account() => AccessModel::Account,
                true => AccessModel::S3,
                false => AccessModel::Ozone,
            },
        }
    }

    /// Returns the client that looks up objects for an authorization decision. It acts as the
    /// bucket owner if that is known.
    fn inspector(&self, target: &Target) -> OzoneClient {
        match target.owner() {
            "" => self.own_client().clone(),
            owner => self.client_of(&Caller::new(owner)),
        }
    }

    /// Runs a lookup for an authorization decision. Ranger gives the bucket's owner nothing, so the requester is tried first there.
    async fn inspect<T, F: Future<Output = S3Result<T>>>(
        &self,
        requester: &Requester,
        target: &Target,
        find: impl Fn(OzoneClient) -> F,
    ) -> S3Result<T> {
        if self.guards.uses_ranger() {
            match Box::pin(find(self.client_of(&requester.in_ranger()))).await {
                Err(error) if *error.code() == S3ErrorCode::AccessDenied => {}
                found => return found,
            }
        }
        find(self.inspector(target)).await
    }

    /// Returns the object of an access, with the client that may see it.
    async fn inspect_object(
        &self,
        requester: &Requester,
        target: &Target,
        access: &Access<'_>,
    ) -> S3Result<(Key, OzoneClient)> {
        let (path, version) = ((&*target.name, access.key), access.version);
        let find = |client| async move {
            let (found, _) = self.find_version(&client, path, version).await?;
            Ok((found.key, client))
        };
        self.inspect(requester, target, find).await
    }

    /// Authorizes one action, and adds the condition keys of the object or upload to `access` if
    /// they are needed.
    ///
    /// # Errors
    /// A lookup failed, or the object does not exist and the requester is allowed to learn that.
    pub(crate) async fn decide(
        &self,
        requester: &Requester,
        target: &Target,
        access: &mut Access<'_>,
    ) -> S3Result<Decision> {
        if requester.is_role() {
            let tags = target.tags()?;
            for prefix in ["aws:resourcetag/", "s3:buckettag/", OBJECT_OR_BUCKET_TAG] {
                condition_keys::set_resource_tags(&mut access.context, prefix, &tags);
            }
        }
        let may_use_kms = requester.user.is_none()
            && access.action().reads_data()
            && !self.key_provider.is_none();
        let needs_object =
            !access.key.is_empty() && (requester.meets_tag_conditions(target) || may_use_kms);
        let object = if access.creates { Object::New } else { Object::Unknown };
        let mut decision = access.authorize(requester, target, object);
        let object_may_grant = decision == Decision::NoGrant
            && requester.model != AccessModel::Ozone
            && !target.enforces_modes()
            && !(self.guards.uses_ranger() && self.run_as(requester, decision, true).is_some())
            && !access.creates
            && access.action().object_permission().is_some();
        if needs_object || object_may_grant {
            decision = match Box::pin(self.decide_by_object(requester, target, access)).await {
                // Ozone's ACLs hide the object from the bucket owner, so its S3 ACL grants nothing.
                Err(error) if !needs_object && *error.code() == S3ErrorCode::AccessDenied => {
                    decision
                }
                decided => decided?,
            };
        }
        let upload_may_help = match decision {
            Decision::Allow(_) => false,
            Decision::Deny(_) => true,
            Decision::NoGrant => requester.model == AccessModel::S3,
        };
        match access.upload_id {
            Some(id) if upload_may_help => {
                Box::pin(self.decide_by_upload(requester, target, access, id, decision)).await
            }
            _ => Ok(decision),
        }
    }

    /// As at AWS, a role that may read but not list does not learn that a key is absent.
    pub(super) async fn hides_absence(
        &self,
        requester: &Requester,
        target: &Target,
        access: &Access<'_>,
    ) -> bool {
        if access.action != Action::GetObject || may_list(requester, target, access) {
            return false;
        }
        let found = self.inspect_object(requester, target, access).await;
        found.is_err_and(|error| *error.code() == S3ErrorCode::NoSuchKey)
    }

    async fn decide_by_object(
        &self,
        requester: &Requester,
        target: &Target,
        access: &mut Access<'_>,
    ) -> S3Result<Decision> {
        let found = match self.inspect_object(requester, target, access).await {
            Ok(found) => Some(found),
            Err(error) if !is_absent(&error) => return Err(error),
            Err(error) => {
                let is_read = !access.creates && access.action().object_permission().is_some();
                let is_open =
                    access.authorize(requester, target, Object::Unknown) == Decision::NoGrant;
                if is_read && is_open && may_list(requester, target, access) {
                    return Err(error);
                }
                None
            }
        };
        let key = found.as_ref().map(|(key, _)| key);
        key.iter().for_each(|key| access.set_tags(key));
        if access.creates {
            return Ok(access.authorize_write(requester, target, key));
        }
        let Some((key, client)) = found else {
            return Ok(access.authorize(requester, target, Object::Unknown));
        };
        let bucket_owner = target.owner();
        let owner = &self.short_name(key.summary.owner.as_deref().unwrap_or(bucket_owner));
        let acl = key.metadata.get(OBJECT_ACL).map_or("private", String::as_str);
        let acl = grants::of_text(acl, Owners { owner, bucket_owner })?;
        let acl = &grants::typed(&acl, |name| self.short_name(name));
        let (algorithm, _) = encryption::response_headers(&key.metadata);
        let uses_kms = algorithm.is_some_and(|it| it.as_str() == ServerSideEncryption::AWS_KMS);
        let object = match target.enforces_modes() {
            true => Object::Version { owner: bucket_owner, acl: &[], uses_kms },
            false => Object::Version { owner, acl, uses_kms },
        };
        let decision = access.authorize(requester, target, object);
        // The tags in a snapshot cannot be changed, so the access must also be allowed with today's.
        if let Some((_, name)) = om_proto::snapshot::split(access.key)
            && requester.meets_tag_conditions(target)
            && let Some(live) = self.live_version(&client, (&target.name, name), &key).await?
        {
            access.set_tags(&live);
            return Ok(stricter(decision, access.authorize(requester, target, object)));
        }
        Ok(decision)
    }

    /// The version of the bucket itself that a snapshot has as `old`, or else the current one.
    async fn live_version(
        &self,
        client: &OzoneClient,
        path: (&str, &str),
        old: &Key,
    ) -> S3Result<Option<Key>> {
        let id = old.metadata.get(VERSION_ID).map_or(NULL_VERSION, String::as_str);
        for id in [Some(id), None] {
            match self.find_version(client, path, id).await {
                Err(error) if is_absent(&error) => {}
                found => return Ok(Some(found?.0.key)),
            }
        }
        Ok(None)
    }

    /// Repeats the decision with the initiator of the multipart upload and the properties that the
    /// upload was created with.
    async fn decide_by_upload(
        &self,
        requester: &Requester,
        target: &Target,
        access: &mut Access<'_>,
        id: &str,
        without_upload: Decision,
    ) -> S3Result<Decision> {
        let upload = PartOf { volume: self.volume(), bucket: &target.name, key: access.key, id };
        let find = |client: OzoneClient| async move {
            client.list_parts(upload, 0, 0).await.map_err(errors::of)
        };
        let upload = match self.inspect(requester, target, find).await {
            Ok(upload) => upload,
            Err(error) if is_absent(&error) || *error.code() == S3ErrorCode::AccessDenied => {
                return Ok(without_upload);
            }
            Err(error) => return Err(error),
        };
        condition_keys::set_upload(&mut access.context, &upload.properties);
        let initiator = upload.properties.get(INITIATOR).or(upload.owner.as_ref());
        let initiator = &self.short_name(initiator.map_or("", String::as_str));
        Ok(access.authorize(requester, target, Object::Upload { initiator }))
    }
}

/// Whether the requester may list the key. If so, a missing key yields `NoSuchKey` instead of
/// `AccessDenied`.
fn may_list(requester: &Requester, target: &Target, access: &Access<'_>) -> bool {
    let mut listing = Access::new(Action::ListBucket, "", access.context.clone());
    listing.context.insert("s3:prefix".to_owned(), vec![access.key.to_owned()]);
    matches!(listing.authorize(requester, target, Object::Unknown), Decision::Allow(_))
}

pub fn access_denied(message: impl Into<String>) -> S3Error {
    S3Error::with_message(S3ErrorCode::AccessDenied, message.into())
}
