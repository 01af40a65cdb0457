//! Authorizes every action that a request requires on every key that it names, and chooses the user
//! as whom the request runs.
//!
//! ```text
//!  signatures not checked   the OM alone decides, as with Java Ozone's gateway
//!  access control off       an explicit Deny applies; otherwise the OM decides
//!  access control on        S3's model; what it does not grant is left to Ozone's ACLs, if they are enforced
//!  anonymous, or a role     S3's model
//!  a single account         the account's model for all users
//! ```
//! A request that S3 grants to a user other than the bucket owner runs as the bucket owner. The
//! requester still owns the objects that it writes, unless Object Ownership or a single account overrides that.
//! With Ranger, every request runs as its sender, so S3's model can only restrict: see `ranger.rs`.

use std::any::Any;
use std::collections::BTreeMap;

use http::{HeaderMap, Uri};
use ozone_client::OzoneClient;
use s3_authz::{AccessModel, Action, Decision, Denial, Ground};
pub use s3_authz::{BUCKET_ACL as ACL, OBJECT_ACL, POLICY};
use s3_policy::{ARN, AccessRequest, Verdict};
use s3s::dto::{
    CopyObjectInput, CopySource, CreateBucketInput, DeleteObjectsInput, TaggingDirective,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use crate::api::bucket_overview::{SHARED, is_requested};
use crate::api::configuration::tags_of_new_bucket;
use crate::api::deletion::BatchAccess;
use crate::authn::caller::Caller;
use crate::authz::actions::{self, Required};
pub use crate::authz::bucket_access::BucketAccess;
use crate::authz::condition_keys::{REQUEST_TAG_KEYS, context_of, set_request_tags, with_body};
use crate::authz::decision::{Access, Requester, access_denied, is_absent};
use crate::authz::target::Target;
use crate::http::context::RequestContext;
use crate::http::operation::Operation;
use crate::invocation::{Input, RequestHead};
use crate::resource::Resource;
use crate::service::Service;

/// The user as whom an authorized request runs. If actions disagree, `Requester` wins: running as
/// the owner would bypass Ozone's ACLs for the actions that S3 does not grant. `DeleteObjects`
/// chooses the user separately for each key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RunAs {
    BucketOwner,
    Requester,
}

pub(super) fn query(uri: &Uri) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
}

/// Rejects an empty version id, because authorization and the handler would interpret it
/// differently.
fn check_version(version: Option<&str>) -> S3Result<()> {
    if version == Some("") {
        let text = "Version id cannot be the empty string";
        return Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text));
    }
    Ok(())
}

/// Rejects `response-*` parameters in anonymous requests. Otherwise a link could make any public
/// object be served as a web page.
fn check_anonymous(uri: &Uri) -> S3Result<()> {
    if query(uri).any(|(name, _)| name.starts_with("response-")) {
        let text = "Request specific response headers cannot be used for anonymous GET requests.";
        return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
    }
    Ok(())
}

/// Returns the source of a `CopyObject` request if the copy inherits the source's tags.
fn source_of_tags(input: &dyn Any) -> Option<CopySource> {
    let copy = input.downcast_ref::<CopyObjectInput>()?;
    let directive = copy.tagging_directive.as_ref().map(TaggingDirective::as_str);
    (directive != Some(TaggingDirective::REPLACE)).then(|| copy.copy_source.clone())
}

impl Service {
    /// Authorizes a request. The handler of `DeleteObjects` gets the result for each key as [`BatchAccess`].
    pub(crate) async fn admit(
        &self,
        operation: Operation,
        request: &mut RequestHead,
        input: &Input,
        resources: &[Resource],
    ) -> S3Result<()> {
        self.admit_by_s3(operation, request, input, resources).await?;
        if !self.guards.uses_ranger() {
            return Ok(());
        }
        Box::pin(self.look_up_as_java(operation, request, resources)).await
    }

    async fn admit_by_s3(
        &self,
        operation: Operation,
        request: &mut RequestHead,
        input: &Input,
        resources: &[Resource],
    ) -> S3Result<()> {
        if let (Some(expected), Some(resource)) =
            (request.headers.get("x-amz-expected-bucket-owner"), resources.first())
        {
            self.expect_owner(&resource.bucket, expected.as_bytes()).await?;
        }
        if RequestContext::of(&request.extensions).caller.is_none() {
            check_anonymous(&request.uri)?;
        } else if !self.checks_signatures() {
            return Ok(());
        }
        let requester = self.requester(RequestContext::of(&request.extensions));
        let action = actions::of_operation(operation);
        let Some(first) = resources.first() else {
            return Box::pin(
                self.admit_without_bucket(operation, action, request, input, &requester),
            )
            .await;
        };
        let target = self.target(&requester, &first.bucket, action).await?;
        if requester.is_unrestricted(&target) {
            return Ok(());
        }
        let admitted =
            self.admit_resources(operation, request, input, resources, &requester, &target);
        let run_as = Box::pin(admitted).await?;
        if requester.model == AccessModel::Account
            && actions::compares_etag(operation, &request.headers)
        {
            let (action, user) = (Action::GetObject, requester.user.as_deref());
            let context = context_of(&request.headers, &request.uri, user, &request.extensions);
            let required = [Required { action, needs_grant: true }];
            let access = Access::new(action, &first.key, context);
            Box::pin(self.admit_actions(&requester, &target, &required, access)).await?;
        }
        let acl = request.headers.get("x-amz-acl").and_then(|acl| acl.to_str().ok());
        let takes = target.access.takes_ownership(acl.unwrap_or_default());
        let writer = requester.user.as_deref().filter(|_| !takes).map(Into::into);
        let owner = self.acting_for(&requester, Caller { writer, ..Caller::new(target.owner()) });
        let context = RequestContext::of_mut(&mut request.extensions);
        if run_as == Some(RunAs::BucketOwner) {
            context.caller = Some(owner);
            context.requester = Some(requester);
        } else if !context.batch_access.granted.is_empty() {
            context.batch_access.bucket_owner = Some(owner);
        }
        Ok(())
    }

    /// Authorizes the request for each of its resources, and returns the user to run as. Returns
    /// `None` if every key of a `DeleteObjects` is denied.
    async fn admit_resources(
        &self,
        operation: Operation,
        request: &mut RequestHead,
        input: &Input,
        resources: &[Resource],
        requester: &Requester,
        target: &Target,
    ) -> S3Result<Option<RunAs>> {
        let (action, user) = (actions::of_operation(operation), requester.user.as_deref());
        let mut context = context_of(&request.headers, &request.uri, user, &request.extensions);
        if let Some(source) = source_of_tags(input) {
            set_request_tags(&mut context, self.tags_of_source(request, &source).await?);
        }
        let has_tags = context.contains_key(REQUEST_TAG_KEYS);
        let required = actions::required(operation, action, &request.headers, has_tags);
        let creates = actions::creates_object(operation);
        let takes_upload = action.is_for_initiator() || action == Action::PutObject && !creates;
        let upload_id = query(&request.uri).find(|(name, _)| name == "uploadId");
        let upload_id = upload_id.filter(|_| takes_upload).map(|(_, id)| id.into_owned());
        let is_batch = input.is::<DeleteObjectsInput>();

        let (mut run_as, mut batch) = (None, BatchAccess::default());
        for (at, resource) in resources.iter().enumerate() {
            let context = with_body(context.clone(), input, at);
            let version = context.get("s3:versionid").and_then(|ids| ids.first());
            let version = version.filter(|_| actions::takes_version(action)).cloned();
            check_version(version.as_deref())?;
            let access = Access {
                version: version.as_deref(),
                upload_id: upload_id.as_deref(),
                creates,
                ..Access::new(action, &resource.key, context)
            };
            match self.admit_actions(requester, target, &required, access).await {
                Ok(of_key) => {
                    run_as = run_as.max(Some(of_key));
                    batch.granted.extend((is_batch && of_key == RunAs::BucketOwner).then_some(at));
                }
                Err(error) if is_batch && *error.code() == S3ErrorCode::AccessDenied => {
                    batch.denied.insert(at, error.message().unwrap_or_default().to_owned());
                }
                Err(error) => return Err(error),
            }
        }
        RequestContext::of_mut(&mut request.extensions).batch_access = batch;
        Ok(run_as)
    }

    /// Authorizes all required actions on one key or bucket, and returns the user to run as.
    async fn admit_actions(
        &self,
        requester: &Requester,
        target: &Target,
        required: &[Required],
        mut access: Access<'_>,
    ) -> S3Result<RunAs> {
        let mut run_as = RunAs::BucketOwner;
        for Required { action, needs_grant } in required {
            access.action = *action;
            let mut decision = self.decide(requester, target, &mut access).await?;
            if requester.is_role()
                && matches!(decision, Decision::Allow(_))
                && Box::pin(self.hides_absence(requester, target, &access)).await
            {
                decision = Decision::NoGrant;
            }
            let denied = || access_denied(access.denial_message(decision, requester, target));
            run_as = run_as.max(self.run_as(requester, decision, *needs_grant).ok_or_else(denied)?);
        }
        Ok(run_as)
    }

    /// As whom an action with this decision runs; `None` if it is denied.
    pub(super) fn run_as(
        &self,
        requester: &Requester,
        decision: Decision,
        needs_grant: bool,
    ) -> Option<RunAs> {
        let is_ozone = requester.model == AccessModel::Ozone;
        let has_ozone_acls = is_ozone
            || requester.user.is_some()
                && self.om_authorizes()
                && requester.model.falls_back_to_ozone_acls();
        let granted = Some(if is_ozone { RunAs::Requester } else { RunAs::BucketOwner });
        match decision {
            Decision::Allow(Ground::Owner) => Some(RunAs::Requester),
            Decision::Allow(_) => granted,
            Decision::NoGrant | Decision::Deny(Denial::SessionPolicy | Denial::KeyPolicy)
                if !needs_grant =>
            {
                granted
            }
            Decision::NoGrant if has_ozone_acls && !requester.is_role() => Some(RunAs::Requester),
            Decision::NoGrant | Decision::Deny(_) => None,
        }
    }

    /// Authorizes `ListBuckets` and `CreateBucket`. A user's policies can deny them, and a new bucket needs an Allow for a
    /// role or in a single account; then the OM decides.
    async fn admit_without_bucket(
        &self,
        operation: Operation,
        action: Action,
        request: &mut RequestHead,
        input: &Input,
        requester: &Requester,
    ) -> S3Result<()> {
        let Some(user) = requester.user.as_deref() else {
            return Err(access_denied(
                "anonymous requests are allowed only for public buckets and objects",
            ));
        };
        // The name is the one that the handler gets, however the request has spelled it.
        let target = match input.downcast_ref::<CreateBucketInput>() {
            Some(new) => Target::named(&new.bucket)?,
            None => Target::named("*")?,
        };
        let context = context_of(&request.headers, &request.uri, Some(user), &request.extensions);
        let access = Access::new(action, "", with_body(context, input, 0));
        let has_tags = !tags_of_new_bucket(&request.extensions)?.is_empty();
        let mut required = actions::required(operation, action, &request.headers, has_tags);
        // The listing of a role has only the buckets that it may use.
        required[0].needs_grant = !(requester.is_role() && action == Action::ListAllMyBuckets);
        if requester.model == AccessModel::Account && action == Action::CreateBucket {
            self.admit_actions(requester, &target, &required, access).await?;
            // The OM gives a bucket that the gateway creates to the account.
            let context = RequestContext::of_mut(&mut request.extensions);
            context.caller =
                Some(self.acting_for(requester, Caller::new(self.own_client().user())));
            context.requester = Some(requester.clone());
            return Ok(());
        }
        let mut requester = Requester { model: AccessModel::Ozone, ..requester.clone() };
        if action == Action::ListAllMyBuckets && is_requested(&request.uri, SHARED) {
            // This listing has only what the key's policy opens, so only a Deny there stops it.
            let (resource, context) = (&format!("{ARN}*"), &access.context);
            let question =
                AccessRequest { action: action.name(), resource, caller: Some(user), context };
            let key_policy = requester.credential.principal(Some(user)).key_policy;
            if key_policy.is_some_and(|it| it.evaluate(&question) == Verdict::Silent) {
                requester.credential = requester.credential.without_key_policy();
            }
        }
        self.admit_actions(&requester, &target, &required, access).await.map(drop)
    }

    /// Returns the tags that a copy inherits from its source. Fails if the requester may not read
    /// the source.
    async fn tags_of_source(
        &self,
        request: &RequestHead,
        source: &CopySource,
    ) -> S3Result<BTreeMap<String, String>> {
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Ok(BTreeMap::new());
        };
        let client = self.admit_source(request, source).await?;
        match self.find_version(&client, (bucket, key), version_id.as_deref()).await {
            Ok((version, _)) => Ok(version.key.tags),
            Err(error) if is_absent(&error) => Ok(BTreeMap::new()),
            Err(error) => Err(error),
        }
    }

    /// Authorizes reading the source of a copy, and returns the client to read it with.
    pub(crate) async fn admit_source<T>(
        &self,
        request: &S3Request<T>,
        source: &CopySource,
    ) -> S3Result<OzoneClient> {
        self.admit_to_source(request, source, Action::GetObject).await
    }

    /// Authorizes reading the tags that a copy inherits, which only a single account demands.
    pub(crate) async fn admit_source_tags<T>(
        &self,
        request: &S3Request<T>,
        source: &CopySource,
    ) -> S3Result<()> {
        if self.requester(RequestContext::of(&request.extensions)).model != AccessModel::Account {
            return Ok(());
        }
        self.admit_to_source(request, source, Action::GetObjectTagging).await.map(drop)
    }

    async fn admit_to_source<T>(
        &self,
        request: &S3Request<T>,
        source: &CopySource,
        action: Action,
    ) -> S3Result<OzoneClient> {
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return self.client(request);
        };
        if let Some(expected) = request.headers.get("x-amz-source-expected-bucket-owner") {
            self.expect_owner(bucket, expected.as_bytes()).await?;
        }
        let requester = self.requester(RequestContext::of(&request.extensions));
        if requester.caller.is_some() && !self.checks_signatures() {
            return self.client(request);
        }
        let version = version_id.as_deref();
        check_version(version)?;
        let target = self.target(&requester, bucket, action).await?;
        let user = requester.user.as_deref();
        let mut context = context_of(&HeaderMap::new(), &Uri::default(), user, &request.extensions);
        context.extend(version.map(|id| ("s3:versionid".to_owned(), vec![id.to_owned()])));
        let access = Access { version, ..Access::new(action, key, context) };
        let required = [Required { action, needs_grant: true }];
        let run_as = Box::pin(self.admit_actions(&requester, &target, &required, access)).await?;
        Ok(match requester.caller.clone().filter(|_| run_as == RunAs::Requester) {
            Some(caller) => self.client_of(&caller),
            None => self.client_of(&self.acting_for(&requester, Caller::new(target.owner()))),
        })
    }

    async fn expect_owner(&self, bucket: &str, expected: &[u8]) -> S3Result<()> {
        let found = self.bucket_for_all(bucket).await?;
        if found.owner.as_deref().map(str::as_bytes) == Some(expected) {
            return Ok(());
        }
        Err(access_denied("the bucket owner does not match the expected bucket owner"))
    }
}
