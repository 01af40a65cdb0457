//! Who may make which call: the one place that decides.
//!
//! ```text
//!  access control off   every named caller: the Ozone Manager alone decides, as with Java's gateway
//!  access control on    a policy that denies ► nobody         the bucket's owner ► everything
//!                       a policy that allows, an ACL ► what they grant         else ► what Ozone's own ACLs say
//!  without a key        what a policy or an ACL opens to everybody
//! ```
//! What S3 grants to others is done in the name of the bucket's owner; who wrote an object owns it all the same, unless the
//! bucket wants its owner to.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, Uri};
use ozone_client::{Bucket, OzoneClient};
use s3s::dto::{
    CopySource, ObjectOwnership, OwnershipControls, Permission, PublicAccessBlockConfiguration,
    Setting,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use crate::api::configuration::{self, OWNERSHIP, PUBLIC_ACCESS};
use crate::authn::caller::Caller;
use crate::authn::signing_keys::OwnPolicies;
use crate::authz::condition_keys::{context_of, with_body};
use crate::authz::grants::{self, Owners};
use crate::http::errors;
use crate::place::Place;
use crate::service::Service;
use s3_policy::{ARN, Policy, Question, Verdict};

/// Property of a bucket with its policy, as it came.
pub const POLICY: &str = "s3.policy";
/// Property of a bucket with its ACL; `private` if it has none.
pub const ACL: &str = "s3.acl";
/// The same of an object. Properties of users are in small letters.
pub const OBJECT_ACL: &str = "Canned-ACL";

/// What an ACL must grant for a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Right {
    /// No ACL grants it.
    Owner,
    /// That of the bucket.
    Bucket(&'static str),
    /// That of the object.
    Object(&'static str),
}

const LIST: Right = Right::Bucket(Permission::READ);
const WRITE: Right = Right::Bucket(Permission::WRITE);
const READ: Right = Right::Object(Permission::READ);

/// No call: what a request needs besides that wants to get past a lock.
const BYPASS: &str = "bypass_governance_retention";

/// Why a wish is not refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ground {
    Owner,
    TenantAdmin,
    BucketPolicy,
    UserPolicy,
    Acl,
    /// S3 says nothing, and the Ozone Manager will ask its ACLs.
    OzoneAcls,
}

impl Ground {
    /// Whether the call is made in the caller's own name, and not in that of the bucket's owner.
    fn is_own(self) -> bool {
        matches!(self, Self::Owner | Self::OzoneAcls)
    }
}

/// Each call that is about a bucket, with its action in policies.
const CALLS: [(&str, &str, Right); 65] = [
    (BYPASS, "BypassGovernanceRetention", Right::Owner),
    ("head_bucket", "ListBucket", LIST),
    ("list_objects", "ListBucket", LIST),
    ("list_objects_v2", "ListBucket", LIST),
    ("list_object_versions", "ListBucketVersions", LIST),
    ("list_multipart_uploads", "ListBucketMultipartUploads", LIST),
    ("get_bucket_location", "GetBucketLocation", LIST),
    ("get_bucket_acl", "GetBucketAcl", Right::Bucket(Permission::READ_ACP)),
    ("put_bucket_acl", "PutBucketAcl", Right::Bucket(Permission::WRITE_ACP)),
    ("delete_bucket", "DeleteBucket", Right::Owner),
    ("get_bucket_versioning", "GetBucketVersioning", Right::Owner),
    ("put_bucket_versioning", "PutBucketVersioning", Right::Owner),
    ("get_object_lock_configuration", "GetBucketObjectLockConfiguration", Right::Owner),
    ("put_object_lock_configuration", "PutBucketObjectLockConfiguration", Right::Owner),
    ("get_bucket_policy", "GetBucketPolicy", Right::Owner),
    ("get_bucket_policy_status", "GetBucketPolicyStatus", Right::Owner),
    ("put_bucket_policy", "PutBucketPolicy", Right::Owner),
    ("delete_bucket_policy", "DeleteBucketPolicy", Right::Owner),
    ("get_bucket_lifecycle_configuration", "GetLifecycleConfiguration", Right::Owner),
    ("put_bucket_lifecycle_configuration", "PutLifecycleConfiguration", Right::Owner),
    ("delete_bucket_lifecycle", "PutLifecycleConfiguration", Right::Owner),
    ("put_bucket_notification_configuration", "PutBucketNotification", Right::Owner),
    ("get_bucket_website", "GetBucketWebsite", Right::Owner),
    ("put_bucket_website", "PutBucketWebsite", Right::Owner),
    ("delete_bucket_website", "DeleteBucketWebsite", Right::Owner),
    ("get_bucket_cors", "GetBucketCORS", Right::Owner),
    ("put_bucket_cors", "PutBucketCORS", Right::Owner),
    ("delete_bucket_cors", "PutBucketCORS", Right::Owner),
    ("get_bucket_tagging", "GetBucketTagging", Right::Owner),
    ("put_bucket_tagging", "PutBucketTagging", Right::Owner),
    ("delete_bucket_tagging", "PutBucketTagging", Right::Owner),
    ("get_public_access_block", "GetBucketPublicAccessBlock", Right::Owner),
    ("put_public_access_block", "PutBucketPublicAccessBlock", Right::Owner),
    ("delete_public_access_block", "PutBucketPublicAccessBlock", Right::Owner),
    ("get_bucket_ownership_controls", "GetBucketOwnershipControls", Right::Owner),
    ("put_bucket_ownership_controls", "PutBucketOwnershipControls", Right::Owner),
    ("delete_bucket_ownership_controls", "PutBucketOwnershipControls", Right::Owner),
    ("get_bucket_encryption", "GetEncryptionConfiguration", Right::Owner),
    ("put_bucket_encryption", "PutEncryptionConfiguration", Right::Owner),
    ("delete_bucket_encryption", "PutEncryptionConfiguration", Right::Owner),
    ("get_object", "GetObject", READ),
    ("head_object", "GetObject", READ),
    ("get_object_attributes", "GetObjectAttributes", READ),
    ("get_object_tagging", "GetObjectTagging", Right::Owner),
    ("put_object_tagging", "PutObjectTagging", Right::Owner),
    ("delete_object_tagging", "DeleteObjectTagging", Right::Owner),
    ("get_object_acl", "GetObjectAcl", Right::Object(Permission::READ_ACP)),
    ("put_object_acl", "PutObjectAcl", Right::Object(Permission::WRITE_ACP)),
    ("get_object_retention", "GetObjectRetention", Right::Owner),
    ("put_object_retention", "PutObjectRetention", Right::Owner),
    ("get_object_legal_hold", "GetObjectLegalHold", Right::Owner),
    ("put_object_legal_hold", "PutObjectLegalHold", Right::Owner),
    ("put_object", "PutObject", WRITE),
    ("copy_object", "PutObject", WRITE),
    ("create_multipart_upload", "PutObject", WRITE),
    ("upload_part", "PutObject", WRITE),
    ("upload_part_copy", "PutObject", WRITE),
    ("complete_multipart_upload", "PutObject", WRITE),
    ("abort_multipart_upload", "AbortMultipartUpload", WRITE),
    ("list_parts", "ListMultipartUploadParts", WRITE),
    ("delete_object", "DeleteObject", WRITE),
    ("delete_objects", "DeleteObject", WRITE),
    ("get_bucket_logging", "GetBucketLogging", Right::Owner),
    ("put_bucket_logging", "PutBucketLogging", Right::Owner),
    ("get_bucket_notification_configuration", "GetBucketNotification", Right::Owner),
];

/// The owner of a bucket can always mend its policy.
const ALWAYS_FOR_OWNER: [&str; 3] =
    ["get_bucket_policy", "put_bucket_policy", "delete_bucket_policy"];
/// What is asked of one version has actions of its own.
const OF_VERSIONS: [&str; 7] = [
    "GetObject",
    "GetObjectAcl",
    "PutObjectAcl",
    "GetObjectTagging",
    "PutObjectTagging",
    "DeleteObjectTagging",
    "DeleteObject",
];

fn refusal(code: S3ErrorCode, text: impl Into<String>) -> S3Error {
    S3Error::with_message(code, text.into())
}

fn is_on(setting: Option<Setting>) -> bool {
    setting == Some(true)
}

/// What a bucket says of who may do what.
pub struct Openness {
    policy: Option<Policy>,
    acl: String,
    block: PublicAccessBlockConfiguration,
    ownership: String,
}

impl Openness {
    /// By the properties of the bucket.
    pub fn of(properties: &BTreeMap<String, String>) -> S3Result<Self> {
        let policy = properties.get(POLICY).filter(|text| !text.is_empty());
        let policy = policy.map(|text| Policy::read(text, false)).transpose();
        let acl = properties.get(ACL).filter(|acl| !acl.is_empty());
        let controls: Option<OwnershipControls> = configuration::read(properties, OWNERSHIP)?;
        let rule = controls.and_then(|controls| controls.rules.into_iter().next());
        Ok(Self {
            policy: policy.map_err(|text| refusal(S3ErrorCode::InternalError, text))?,
            acl: acl.map_or("private", String::as_str).to_owned(),
            block: configuration::read(properties, PUBLIC_ACCESS)?.unwrap_or_default(),
            ownership: rule
                .map(|rule| rule.object_ownership.as_str().to_owned())
                .unwrap_or_default(),
        })
    }

    /// Its ACL, as it is kept.
    pub fn acl(&self) -> &str {
        &self.acl
    }

    /// ACLs count for nothing: the owner of the bucket owns all.
    pub fn has_no_acls(&self) -> bool {
        self.ownership == ObjectOwnership::BUCKET_OWNER_ENFORCED
    }

    /// Whether an object that is written with this ACL belongs to the owner of the bucket.
    fn takes_ownership(&self, acl: &str) -> bool {
        let prefers = self.ownership == ObjectOwnership::BUCKET_OWNER_PREFERRED;
        self.has_no_acls() || prefers && acl == "bucket-owner-full-control"
    }

    /// Whether anybody may do anything.
    pub fn is_public(&self) -> bool {
        let owners = Owners { owner: "", bucket_owner: "" };
        self.policy.as_ref().is_some_and(Policy::is_public)
            || grants::of_text(&self.acl, owners).is_ok_and(|grants| grants::is_public(&grants))
    }

    /// An ACL may be set here.
    pub fn check_acl(&self, acl: &str) -> S3Result<()> {
        if self.has_no_acls() && acl != "bucket-owner-full-control" {
            let text = "the owner of the bucket owns all its objects: it takes no ACLs";
            return Err(refusal(S3ErrorCode::AccessControlListNotSupported, text));
        }
        let grants = grants::of_text(acl, Owners { owner: "", bucket_owner: "" })?;
        if grants::is_public(&grants) && is_on(self.block.block_public_acls) {
            return Err(refusal(S3ErrorCode::AccessDenied, "the bucket blocks public ACLs"));
        }
        Ok(())
    }

    /// The ACL and who owns objects go together.
    pub fn check_new(&self) -> S3Result<()> {
        if self.has_no_acls() && self.acl != "private" {
            let text =
                "the owner of the bucket owns all its objects: it can have no ACL but private";
            return Err(refusal(S3ErrorCode::InvalidBucketAclWithObjectOwnership, text));
        }
        Ok(())
    }

    /// A policy may be set here.
    pub fn check_policy(&self, policy: &Policy) -> S3Result<()> {
        if policy.is_public() && is_on(self.block.block_public_policy) {
            return Err(refusal(S3ErrorCode::AccessDenied, "the bucket blocks public policies"));
        }
        Ok(())
    }

    /// What its policy says.
    pub fn judge(&self, question: &Question<'_>) -> Verdict {
        let Some(policy) = &self.policy else { return Verdict::Silent };
        let verdict = policy.judge(question);
        let is_closed = is_on(self.block.restrict_public_buckets) && policy.is_public();
        if verdict == Verdict::Allow && is_closed { Verdict::Silent } else { verdict }
    }

    fn grants(
        &self,
        text: &str,
        owners: Owners<'_>,
        caller: Option<&str>,
        right: &str,
    ) -> S3Result<bool> {
        let with_groups = !is_on(self.block.ignore_public_acls);
        Ok(!self.has_no_acls()
            && grants::grant(&grants::of_text(text, owners)?, caller, right, with_groups))
    }
}

/// Who sent a request that goes on in the name of the bucket's owner; nobody without a key.
#[derive(Clone)]
struct Sender(Option<Arc<str>>);

/// One thing that a request wants to do.
pub struct Wish<'a> {
    pub own: &'a OwnPolicies,
    pub call: &'a str,
    pub place: &'a Place,
    pub version: Option<&'a str>,
    pub caller: Option<&'a str>,
    pub context: BTreeMap<String, Vec<String>>,
}

/// A call that needs this action, `GetObject` or `s3:GetObject`.
pub fn call_for(action: &str) -> Option<&'static str> {
    let action = action.strip_prefix("s3:").unwrap_or(action);
    CALLS.iter().find(|(_, known, _)| known.eq_ignore_ascii_case(action)).map(|(call, ..)| *call)
}

/// Whether the policies of a user let him make a call that is about no bucket that is there.
fn check_own(own: &OwnPolicies, call: &str, question: Question<'_>) -> S3Result<()> {
    let action = match call {
        "list_buckets" => "s3:ListAllMyBuckets",
        "create_bucket" => "s3:CreateBucket",
        _ => return Ok(()),
    };
    if own.judge(&Question { action, ..question }) == Verdict::Deny {
        let text = format!("a policy of the user denies {action}");
        return Err(refusal(S3ErrorCode::AccessDenied, text));
    }
    Ok(())
}

/// In a bucket with folders, `open/../secret`, `/secret` and `secret/` all lead to `secret`, which a policy would not recognize.
fn check_path(openness: &Openness, wish: &Wish<'_>, question: &Question<'_>) -> S3Result<()> {
    if openness.policy.iter().chain(wish.own.iter()).next().is_none() {
        return Ok(());
    }
    let has_detour =
        |path: &str| path.split_terminator('/').any(|part| matches!(part, "" | "." | ".."));
    // The last part of a prefix is only the beginning of names.
    let prefixes = wish.context.get("s3:prefix").into_iter().flatten();
    let mut folders = prefixes.map(|prefix| prefix.trim_end_matches(|letter| letter != '/'));
    if has_detour(&wish.place.key) || folders.any(has_detour) {
        let text =
            "where policies hold in a bucket with folders, no part of a path may be empty, . or ..";
        return Err(refusal(S3ErrorCode::AccessDenied, text));
    }
    let Some(resource) = question.resource.strip_suffix('/') else { return Ok(()) };
    let plain = Question { resource, ..*question };
    if wish.own.iter().chain(&openness.policy).any(|policy| policy.judge(&plain) == Verdict::Deny) {
        return Err(refusal(
            S3ErrorCode::AccessDenied,
            format!("a policy denies {} on {resource}", question.action),
        ));
    }
    Ok(())
}

impl Service {
    /// Lets a call through if it may be made, and says in whose name.
    pub(crate) async fn admit<T: 'static>(
        &self,
        call: &str,
        request: &mut S3Request<T>,
        places: Vec<Place>,
    ) -> S3Result<()> {
        let caller = request.extensions.get::<Caller>().cloned();
        if let (Some(expected), Some(place)) =
            (request.headers.remove("x-amz-expected-bucket-owner"), places.first())
        {
            self.expect_owner(&place.bucket, expected.as_bytes()).await?;
        }
        let own = request.extensions.get::<OwnPolicies>().cloned().unwrap_or_default();
        let name = caller.as_ref().map(|caller| &*caller.id);
        if name.is_some() && !self.settings.access_control {
            return Ok(());
        }
        if name.is_some() && places.is_empty() {
            let context = context_of(&request.headers, &request.uri, name, &request.extensions);
            let context = with_body(context, &request.input, 0);
            // A bucket that is yet to be made is known by its name alone.
            let place = Place::of(&request.uri, &request.headers, &self.settings.domains);
            let resource = format!("{ARN}{}", place.bucket);
            let question =
                Question { action: "", resource: &resource, caller: name, context: &context };
            return check_own(&own, call, question);
        }
        let Some(first) = places.first() else {
            let text =
                "requests without an access key are only answered where a bucket is open to all";
            return Err(refusal(S3ErrorCode::AccessDenied, text));
        };
        let bucket = self.bucket_for_all(&first.bucket).await?;
        let openness = Openness::of(&bucket.metadata)?;
        // Only a policy can refuse something to the owner.
        let has_policies = openness.policy.is_some() || own.iter().next().is_some();
        if !has_policies && name.is_some() && name == bucket.owner.as_deref() {
            return Ok(());
        }
        let context = context_of(&request.headers, &request.uri, name, &request.extensions);

        let bypass = request.headers.get("x-amz-bypass-governance-retention");
        let bypass = bypass
            .filter(|wanted| !wanted.as_bytes().eq_ignore_ascii_case(b"false"))
            .map(|_| BYPASS);
        // The owner's name would carry the whole request past Ozone's ACLs, also the parts that S3 does not grant.
        let mut is_own = false;
        for (at, place) in places.iter().enumerate() {
            let context = with_body(context.clone(), &request.input, at);
            let version = context.get("s3:versionid").and_then(|ids| ids.first()).cloned();
            for call in [call].into_iter().chain(bypass) {
                let (own, version) = (&own, version.as_deref());
                let wish =
                    Wish { own, call, place, version, caller: name, context: context.clone() };
                is_own |= Box::pin(self.decide(&bucket, &openness, wish)).await?.is_own();
            }
        }
        if !is_own {
            let acl = request.headers.get("x-amz-acl").and_then(|acl| acl.to_str().ok());
            let owner = bucket.owner.as_deref().unwrap_or_default();
            let takes = openness.takes_ownership(acl.unwrap_or_default());
            let sender = caller.map(|caller| caller.id);
            let writer = sender.clone().filter(|_| !takes);
            request.extensions.insert(Sender(sender));
            request.extensions.insert(Caller { writer, ..Caller::new(owner) });
        }
        Ok(())
    }

    /// The client that may read the source of a copy.
    pub(crate) async fn admit_source<T>(
        &self,
        request: &S3Request<T>,
        source: &CopySource,
    ) -> S3Result<OzoneClient> {
        let caller = request.extensions.get::<Caller>();
        let caller = caller.ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Ok(self.client_of(caller));
        };
        if let Some(expected) = request.headers.get("x-amz-source-expected-bucket-owner") {
            self.expect_owner(bucket, expected.as_bytes()).await?;
        }
        let name = request
            .extensions
            .get::<Sender>()
            .map_or(Some(&*caller.id), |sender| sender.0.as_deref());
        if name.is_some() && !self.settings.access_control {
            return Ok(self.client_of(caller));
        }
        let place = Place { bucket: bucket.to_string(), key: key.to_string() };
        let context = context_of(&HeaderMap::new(), &Uri::default(), name, &request.extensions);
        let version = version_id.as_deref();
        let own = request.extensions.get::<OwnPolicies>().cloned().unwrap_or_default();
        let (own, caller) = (&own, name);
        let wish = Wish { own, call: "get_object", place: &place, version, caller, context };
        let found = self.bucket_for_all(bucket).await?;
        let is_own = self.decide(&found, &Openness::of(&found.metadata)?, wish).await?.is_own();
        let owner = found.owner.as_deref().unwrap_or_default();
        let who = name.filter(|_| is_own).unwrap_or(owner);
        Ok(self.client_of(&Caller::new(who)))
    }

    /// Why a wish is granted; a refusal says why not.
    pub(crate) async fn decide(
        &self,
        bucket: &Bucket,
        openness: &Openness,
        mut wish: Wish<'_>,
    ) -> S3Result<Ground> {
        let Some((_, action, right)) = CALLS.iter().find(|(name, ..)| *name == wish.call) else {
            return Err(refusal(S3ErrorCode::AccessDenied, "nobody may make this call"));
        };
        let owner = bucket.owner.as_deref().unwrap_or_default();
        let is_owner = wish.caller == Some(owner);
        let asks_for_tags =
            openness.policy.iter().chain(wish.own.iter()).any(Policy::asks_for_tags);
        if asks_for_tags && !wish.place.key.is_empty() {
            self.add_tags(owner, &mut wish).await?;
        }
        let of_version = wish.version.is_some() && OF_VERSIONS.contains(action);
        let action = format!("s3:{action}");
        let action = if of_version { action.replace("Object", "ObjectVersion") } else { action };
        let resource = wish.place.resource();
        let question = Question {
            action: &action,
            resource: &resource,
            caller: wish.caller,
            context: &wish.context,
        };
        if bucket.layout != om_proto::BucketLayoutProto::ObjectStore {
            check_path(openness, &wish, &question)?;
        }
        let by_user = wish.own.judge(&question);
        if by_user == Verdict::Deny {
            let text = format!("a policy of the user denies {action} on {resource}");
            return Err(refusal(S3ErrorCode::AccessDenied, text));
        }
        if is_owner && ALWAYS_FOR_OWNER.contains(&wish.call) {
            return Ok(Ground::Owner);
        }
        match openness.judge(&question) {
            Verdict::Deny => {
                let text = format!("the policy of the bucket denies {action} on {resource}");
                return Err(refusal(S3ErrorCode::AccessDenied, text));
            }
            _ if is_owner => return Ok(Ground::Owner),
            _ if wish.own.is_tenant_admin => return Ok(Ground::TenantAdmin),
            Verdict::Allow => return Ok(Ground::BucketPolicy),
            Verdict::Silent if by_user == Verdict::Allow => return Ok(Ground::UserPolicy),
            Verdict::Silent => {}
        }
        let owners = Owners { owner, bucket_owner: owner };
        let granted = match right {
            Right::Owner => false,
            Right::Bucket(right) => openness.grants(&openness.acl, owners, wish.caller, right)?,
            Right::Object(right) => self.object_grants(openness, owner, &wish, right).await?,
        };
        if granted {
            return Ok(Ground::Acl);
        }
        if wish.caller.is_some() && self.settings.ozone_acls {
            return Ok(Ground::OzoneAcls);
        }
        let who = wish.caller.unwrap_or("everybody");
        let text =
            format!("neither the bucket nor a policy or ACL lets {who} do {action} on {resource}");
        Err(refusal(S3ErrorCode::AccessDenied, text))
    }

    pub(crate) async fn add_tags(&self, owner: &str, wish: &mut Wish<'_>) -> S3Result<()> {
        let client = self.client_of(&Caller::new(owner));
        let place = (&*wish.place.bucket, &*wish.place.key);
        if let Ok((version, _)) = self.find_version(&client, place, wish.version).await {
            for (name, value) in version.key.tags {
                wish.context.insert(format!("s3:existingobjecttag/{name}"), vec![value]);
            }
        }
        Ok(())
    }

    /// Whether the object itself grants a right. Who may list the bucket is told that there is none.
    async fn object_grants(
        &self,
        openness: &Openness,
        bucket_owner: &str,
        wish: &Wish<'_>,
        right: &str,
    ) -> S3Result<bool> {
        let client = self.client_of(&Caller::new(bucket_owner));
        let place = (&*wish.place.bucket, &*wish.place.key);
        match self.find_version(&client, place, wish.version).await {
            Ok((version, _)) => {
                let key = version.key;
                let owner = key.summary.owner.as_deref().unwrap_or(bucket_owner);
                if wish.caller == Some(owner) && !openness.has_no_acls() {
                    return Ok(true);
                }
                let acl = key.metadata.get(OBJECT_ACL).map_or("private", String::as_str);
                openness.grants(acl, Owners { owner, bucket_owner }, wish.caller, right)
            }
            Err(error) if self.may_list(openness, bucket_owner, wish)? => Err(error),
            Err(_) => Ok(false),
        }
    }

    fn may_list(&self, openness: &Openness, owner: &str, wish: &Wish<'_>) -> S3Result<bool> {
        let mut context = wish.context.clone();
        context.insert("s3:prefix".to_owned(), vec![wish.place.key.clone()]);
        let resource = format!("{ARN}{}", wish.place.bucket);
        let question = Question {
            action: "s3:ListBucket",
            resource: &resource,
            caller: wish.caller,
            context: &context,
        };
        let owners = Owners { owner, bucket_owner: owner };
        Ok(openness.judge(&question) == Verdict::Allow
            || openness.grants(&openness.acl, owners, wish.caller, Permission::READ)?)
    }

    async fn expect_owner(&self, bucket: &str, expected: &[u8]) -> S3Result<()> {
        let found = self.bucket_for_all(bucket).await?;
        if found.owner.as_deref().map(str::as_bytes) == Some(expected) {
            return Ok(());
        }
        Err(refusal(S3ErrorCode::AccessDenied, "the bucket belongs to somebody else than expected"))
    }

    /// A bucket as it was a moment ago, whoever asks.
    pub(crate) async fn bucket_for_all(&self, name: &str) -> S3Result<Arc<Bucket>> {
        if let Some(known) = self.buckets.get(name) {
            return Ok(known);
        }
        let found =
            Box::pin(self.own_client().bucket(self.volume(), name)).await.map_err(errors::of)?;
        Ok(self.buckets.keep(found))
    }

    /// The same for a request: where Ozone's ACLs keep the gateway from looking, the caller may.
    pub(crate) async fn bucket_of_request<T>(
        &self,
        request: &S3Request<T>,
        name: &str,
    ) -> S3Result<Arc<Bucket>> {
        match self.bucket_for_all(name).await {
            Err(error) if *error.code() == S3ErrorCode::AccessDenied => {
                let found = self.client(request)?.bucket(self.volume(), name).await;
                Ok(self.buckets.keep(found.map_err(errors::of)?))
            }
            found => found,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_stands_in_the_table_once() {
        let names: std::collections::BTreeSet<_> = CALLS.iter().map(|(name, ..)| name).collect();
        assert_eq!(names.len(), CALLS.len());
    }

    #[test]
    fn blocks_hold_against_acls_and_policies() {
        let read = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"*"}}"#;
        let block = |name: &str| {
            format!(
                "<PublicAccessBlockConfiguration><{name}>true</{name}></PublicAccessBlockConfiguration>"
            )
        };
        let openness = |properties: &[(&str, &str)]| {
            let properties =
                properties.iter().map(|(name, value)| ((*name).into(), (*value).into()));
            Openness::of(&properties.collect()).unwrap()
        };
        let context = BTreeMap::new();
        let question = Question {
            action: "s3:GetObject",
            resource: "arn:aws:s3:::b/k",
            caller: None,
            context: &context,
        };
        assert_eq!(openness(&[(POLICY, read)]).judge(&question), Verdict::Allow);
        let closed = openness(&[(POLICY, read), (PUBLIC_ACCESS, &block("RestrictPublicBuckets"))]);
        assert_eq!(closed.judge(&question), Verdict::Silent);
        let owners = Owners { owner: "alice", bucket_owner: "alice" };
        let may =
            |openness: &Openness| openness.grants("public-read", owners, None, "READ").unwrap();
        assert!(
            may(&openness(&[])) && !may(&openness(&[(PUBLIC_ACCESS, &block("IgnorePublicAcls"))]))
        );
        assert!(
            openness(&[(PUBLIC_ACCESS, &block("BlockPublicAcls"))])
                .check_acl("public-read")
                .is_err()
        );
        assert!(
            !openness(&[(POLICY, "")]).is_public() && openness(&[(ACL, "public-read")]).is_public()
        );
    }
}
