//! What the web console shows in its list of buckets, beyond S3's API: the buckets that other users share with the caller, and their
//! sizes. A request asks for them with a query parameter, which other S3 servers ignore.

use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Uri};
use ozone_client::usage::UsageQuery;
use ozone_client::{Bucket, OzoneClient};
use s3_authz::{AccessModel, Action, Decision, Object};
use s3_policy::{ARN, AccessRequest, Context};
use s3s::{S3Request, S3Result};

use crate::authz::condition_keys::context_of;
use crate::authz::decision::{Access, Requester, is_absent};
use crate::authz::explain::FILLER;
use crate::authz::target::Target;
use crate::http::context::RequestContext;
use crate::http::query;
use crate::service::Service;

/// The parameter that makes `ListBuckets` include shared buckets. An access key with a policy then gets the buckets that its policy opens,
/// and needs no Allow for the listing itself.
pub const SHARED: &str = "x-ozonide-shared";
/// The parameter that makes `HeadBucket` return the size and the quota.
pub const USAGE: &str = "x-ozonide-usage";
/// The parameter that makes `ListObjectsV2` report whether the bucket has directories and modes.
/// `HeadBucket` cannot serve for that, because a user who may list only a folder is denied it.
const SEMANTICS: &str = "x-ozonide-semantics";
const LOOKUPS_AT_ONCE: usize = 16;
/// The most prefixes of a policy that are tried.
const PREFIXES_MAX: usize = 64;
/// No bucket has this name, so only a wildcard matches it.
const NO_BUCKET: &str = "?";

pub fn is_requested(uri: &Uri, parameter: &str) -> bool {
    query::parse(uri).iter().any(|(name, _)| name == parameter)
}

/// Whether the requester may read, write or delete any key, or one that a policy names.
fn may_use_an_object(requester: &Requester, target: &Target, context: &Context) -> bool {
    [Action::GetObject, Action::PutObject, Action::DeleteObject].into_iter().any(|action| {
        let mut keys = vec![FILLER.to_string()];
        let of_user = requester.credential.policies().map(|policy| (policy, &target.name));
        let of_bucket = target.policy().map(|policy| (policy, &target.source_name));
        for (policy, bucket) in of_user.chain(of_bucket) {
            let (root, caller) = (format!("{ARN}{bucket}/"), requester.user.as_deref());
            let question =
                AccessRequest { action: action.name(), resource: &root, caller, context };
            let examples = policy.examples_below(&question, FILLER).into_iter();
            keys.extend(examples.filter_map(|arn| arn.strip_prefix(&root).map(str::to_owned)));
        }
        keys.iter().filter(|key| !key.is_empty()).any(|key| {
            let access = Access::new(action, key, context.clone());
            matches!(access.authorize(requester, target, Object::Unknown), Decision::Allow(_))
        })
    })
}

impl Service {
    /// Keeps the buckets that the caller owns, or that are shared with the caller.
    pub(super) async fn usable_buckets<T: Sync>(
        &self,
        request: &S3Request<T>,
        buckets: Vec<Bucket>,
    ) -> S3Result<Vec<Bucket>> {
        let checks: Vec<_> = buckets.iter().map(|it| self.is_usable(request, it)).collect();
        let verdicts: Vec<_> = stream::iter(checks).buffered(LOOKUPS_AT_ONCE).collect().await;
        let mut usable = Vec::new();
        for (bucket, verdict) in buckets.into_iter().zip(verdicts) {
            match verdict {
                Ok(is_usable) => usable.extend(is_usable.then_some(bucket)),
                // The bucket was deleted meanwhile, or is a link without a source.
                Err(error) if is_absent(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(usable)
    }

    /// Whether the caller may list the bucket or a folder that its policy names, or has a policy that names the bucket. In a
    /// single account, any object that the caller may use counts instead of the latter.
    async fn is_usable<T: Sync>(&self, request: &S3Request<T>, bucket: &Bucket) -> S3Result<bool> {
        let client = self.client(request)?;
        let requester = self.requester(RequestContext::of(&request.extensions));
        if bucket.owner.as_deref() == Some(client.user()) && !requester.is_role()
            || requester.credential.is_admin
        {
            return Ok(true);
        }
        let user = requester.user.as_deref();
        let target = self.target(&requester, &bucket.name, Action::ListBucket).await?;
        let context = context_of(&HeaderMap::new(), &Uri::default(), user, &request.extensions);
        let question = AccessRequest { action: "", resource: "", caller: user, context: &context };
        let prefixes = target.policy().map(|it| it.listing_prefixes(&question)).unwrap_or_default();
        let mut is_denied = false;
        for prefix in [String::new()].into_iter().chain(prefixes.into_iter().take(PREFIXES_MAX)) {
            let mut context = context.clone();
            context.insert("s3:prefix".to_owned(), vec![prefix]);
            context.insert("s3:delimiter".to_owned(), vec!["/".to_owned()]);
            let mut listing = Access::new(Action::ListBucket, "", context);
            match self.decide(&requester, &target, &mut listing).await? {
                Decision::Allow(_) => return Ok(true),
                Decision::Deny(_) => is_denied = true,
                Decision::NoGrant => {}
            }
        }
        if requester.model == AccessModel::Account {
            return Ok(may_use_an_object(&requester, &target, &context));
        }
        if is_denied {
            return Ok(false);
        }
        let is_named = requester.credential.principal(user).policies.iter().any(|policy| {
            policy.opens(Some(&bucket.name), user) && !policy.opens(Some(NO_BUCKET), user)
        });
        Ok(is_named
            || self.om_authorizes()
                && !requester.is_role()
                && Box::pin(client.list_keys(bucket, "", None, 1)).await.is_ok())
    }

    /// Returns a header that says whether the bucket has `directories`, and enforces their `modes`, if the request asks for it.
    pub(super) async fn semantics_headers<T: Sync>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
    ) -> S3Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        if is_requested(&request.uri, SEMANTICS) {
            let bucket = self.bucket_of_request(request, bucket).await?;
            let semantics = match (bucket.enforces_permissions(), self.has_directories(&bucket)) {
                (true, _) => "modes",
                (false, true) => "directories",
                (false, false) => "objects",
            };
            headers.insert(SEMANTICS, HeaderValue::from_static(semantics));
        }
        Ok(headers)
    }

    /// The headers with the size and the quota of a bucket. An OM without sizes yields only the volume.
    pub(super) async fn usage_headers(&self, client: &OzoneClient, bucket: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Ok(volume) = HeaderValue::from_str(self.volume()) {
            headers.insert("x-ozonide-volume", volume);
        }
        let query = UsageQuery::new(&format!("/{}/{bucket}", self.volume()));
        let Ok(usage) = client.usage(&query).await else { return headers };
        let quota = usage.quota.as_ref();
        for (name, value) in [
            ("x-ozonide-bytes", Some(usage.totals.bytes)),
            ("x-ozonide-objects", Some(usage.totals.files)),
            ("x-ozonide-quota-bytes", quota.and_then(|it| it.bytes)),
            ("x-ozonide-quota-used-bytes", quota.map(|it| it.used_bytes)),
            ("x-ozonide-quota-names", quota.and_then(|it| it.names)),
            ("x-ozonide-quota-used-names", quota.map(|it| it.used_names)),
        ] {
            if let Some(value) = value {
                headers.insert(name, value.into());
            }
        }
        headers
    }
}
