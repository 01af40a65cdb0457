//! An extension of S3's API for the web console: lists the folders of a bucket that the caller may list.

use std::collections::BTreeSet;

use http::{HeaderMap, Uri};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3_authz::{Action, Decision};
use s3_policy::AccessRequest;
use s3s::dto::{Bucket, ListBucketsInput, ListBucketsOutput};
use s3s::{S3Request, S3Response, S3Result};

use crate::authz::condition_keys::context_of;
use crate::authz::decision::Access;
use crate::http::context::RequestContext;
use crate::http::query;
use crate::service::Service;

/// The parameter of `ListBuckets` that names a bucket. The response then has `BUCKET/PREFIX` for each folder, with the prefix percent-encoded.
const FOLDERS: &str = "x-ozonide-folders";
/// The most prefixes from policies that are tried.
const PREFIXES_MAX: usize = 1000;

/// The bucket whose folders a `ListBuckets` asks for.
pub fn requested(uri: &Uri) -> Option<String> {
    let (_, bucket) = query::parse(uri).into_iter().find(|(name, _)| name == FOLDERS)?;
    Some(bucket.into_owned())
}

impl Service {
    pub(super) async fn list_folders(
        &self,
        request: &S3Request<ListBucketsInput>,
        bucket: &str,
    ) -> S3Result<S3Response<ListBucketsOutput>> {
        let requester = self.requester(RequestContext::of(&request.extensions));
        let target = self.target(&requester, bucket, Action::ListBucket).await?;
        let caller = requester.user.as_deref();
        let context = context_of(&HeaderMap::new(), &Uri::default(), caller, &request.extensions);
        let question = AccessRequest { action: "", resource: "", caller, context: &context };
        let policies = target.policy().into_iter().chain(requester.credential.policies());
        let prefixes: BTreeSet<_> =
            policies.flat_map(|it| it.listing_prefixes(&question)).collect();
        let mut folders = Vec::new();
        for prefix in prefixes.into_iter().take(PREFIXES_MAX) {
            let name = format!("{bucket}/{}", utf8_percent_encode(&prefix, NON_ALPHANUMERIC));
            let mut listing = Access::new(Action::ListBucket, "", context.clone());
            listing.context.insert("s3:prefix".to_owned(), vec![prefix]);
            listing.context.insert("s3:delimiter".to_owned(), vec!["/".to_owned()]);
            if matches!(self.decide(&requester, &target, &mut listing).await?, Decision::Allow(_)) {
                folders.push(Bucket { name: Some(name), ..Bucket::default() });
            }
        }
        Ok(S3Response::new(ListBucketsOutput { buckets: Some(folders), ..Default::default() }))
    }
}
