//! What the web console shows in its list of buckets, beyond S3's API: the buckets that other users share with the caller, and their
//! sizes. A request asks for them with a query parameter, which other S3 servers ignore.

use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Uri};
use ozone_client::usage::UsageQuery;
use ozone_client::{Bucket, OzoneClient};
use s3_authz::{Action, Decision, POLICY};
use s3s::{S3Request, S3Result};
use serde_json::Value;

use crate::authz::condition_keys::context_of;
use crate::authz::decision::{Access, is_absent};
use crate::http::context::RequestContext;
use crate::http::query;
use crate::service::Service;

/// Makes `ListBuckets` include shared buckets.
pub const SHARED: &str = "x-ozonide-shared";
/// Makes `HeadBucket` return the size and the quota.
pub const USAGE: &str = "x-ozonide-usage";
const LOOKUPS_AT_ONCE: usize = 16;
/// A policy's further prefixes are not tried.
const PREFIXES_MAX: usize = 64;
/// No bucket has this name, so only a wildcard matches it.
const NO_BUCKET: &str = "?";

pub fn is_requested(uri: &Uri, parameter: &str) -> bool {
    query::parse(uri).iter().any(|(name, _)| name == parameter)
}

/// The beginnings of the `s3:prefix` values in the conditions of a policy.
fn prefixes_in(policy: &str, user: &str) -> Vec<String> {
    fn each(value: &Value) -> &[Value] {
        value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
    }
    let policy: Value = serde_json::from_str(policy).unwrap_or_default();
    let conditions = each(&policy["Statement"]).iter().filter_map(|it| it["Condition"].as_object());
    let keys = conditions.flat_map(|it| it.values()).filter_map(Value::as_object).flatten();
    let patterns = keys.filter(|(key, _)| key.eq_ignore_ascii_case("s3:prefix"));
    let patterns = patterns.flat_map(|(_, values)| each(values)).filter_map(Value::as_str);
    let prefixes = patterns.map(|it| it.replace("${aws:username}", user).replace('*', ""));
    prefixes.take(PREFIXES_MAX).collect()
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
                // It was deleted meanwhile, or is a link without a source.
                Err(error) if is_absent(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(usable)
    }

    /// Whether the caller may list the bucket or a folder that its policy names, or has a policy that names the bucket.
    async fn is_usable<T: Sync>(&self, request: &S3Request<T>, bucket: &Bucket) -> S3Result<bool> {
        let client = self.client(request)?;
        let requester = self.requester(RequestContext::of(&request.extensions));
        if bucket.owner.as_deref() == Some(client.user()) && !requester.is_role() {
            return Ok(true);
        }
        let user = requester.user.as_deref();
        let target = self.target(&requester, &bucket.name, Action::ListBucket).await?;
        let policy = bucket.metadata.get(POLICY).map_or("", String::as_str);
        let mut is_denied = false;
        for prefix in [String::new()].into_iter().chain(prefixes_in(policy, client.user())) {
            let mut context =
                context_of(&HeaderMap::new(), &Uri::default(), user, &request.extensions);
            context.insert("s3:prefix".to_owned(), vec![prefix]);
            context.insert("s3:delimiter".to_owned(), vec!["/".to_owned()]);
            let mut listing = Access::new(Action::ListBucket, "", context);
            match self.decide(&requester, &target, &mut listing).await? {
                Decision::Allow(_) => return Ok(true),
                Decision::Deny(_) => is_denied = true,
                Decision::NoGrant => {}
            }
        }
        if is_denied {
            return Ok(false);
        }
        let is_named = requester.credential.principal(user).policies.iter().any(|policy| {
            policy.opens(Some(&bucket.name), user) && !policy.opens(Some(NO_BUCKET), user)
        });
        Ok(is_named
            || self.settings.ozone_acls
                && !requester.is_role()
                && Box::pin(client.list_keys(bucket, "", None, 1)).await.is_ok())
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
