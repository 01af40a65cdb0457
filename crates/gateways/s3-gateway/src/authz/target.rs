//! Looks up the bucket of a request for authorization, following bucket links to their source.

use std::collections::BTreeMap;
use std::sync::Arc;

use om_proto::BucketLayoutProto;
use ozone_client::Bucket;
use s3_authz::{AccessModel, Action, Grant};
use s3s::dto::Tagging;
use s3s::{S3ErrorCode, S3Request, S3Result};

use crate::api::configuration;
use crate::authn::caller::Caller;
use crate::authz::bucket_access::BucketAccess;
use crate::authz::decision::Requester;
use crate::authz::grants::{self, Owners};
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::Service;

/// The longest chain of bucket links that is followed, which is also the OM's limit.
const LINK_HOPS_MAX: usize = 64;

/// The names, owner and access control settings of the bucket that a request is authorized against.
#[derive(Clone)]
pub struct Target {
    /// The bucket name in the request.
    pub name: String,
    /// The name of the source bucket after following all bucket links.
    pub source_name: String,
    /// The names of the buckets along the chain of links that are in the gateway's volume.
    pub aliases: Vec<String>,
    pub access: BucketAccess,
    /// The bucket as the OM returned it; `None` if it does not exist yet, or if Ozone's ACLs hide
    /// it.
    bucket: Option<Arc<Bucket>>,
    acl: Vec<Grant>,
}

impl Target {
    /// Creates a target for a bucket of which only the name is known.
    pub fn named(name: &str) -> S3Result<Self> {
        Ok(Self {
            name: name.to_owned(),
            source_name: name.to_owned(),
            aliases: Vec::new(),
            access: BucketAccess::of(&BTreeMap::new())?,
            bucket: None,
            acl: Vec::new(),
        })
    }

    /// The bucket owner, as whom the gateway runs the requests that S3 grants to other users. Empty
    /// if unknown.
    pub fn owner(&self) -> &str {
        self.bucket.as_ref().and_then(|bucket| bucket.owner.as_deref()).unwrap_or_default()
    }

    pub fn policy(&self) -> Option<&s3_policy::Policy> {
        self.access.policy.as_ref()
    }

    /// The tags of the bucket.
    pub fn tags(&self) -> S3Result<BTreeMap<String, String>> {
        let Some(bucket) = &self.bucket else { return Ok(BTreeMap::new()) };
        let tagging: Option<Tagging> = configuration::read(&bucket.metadata, configuration::TAGS)?;
        let tags = tagging.into_iter().flat_map(|tagging| tagging.tag_set);
        Ok(tags.filter_map(|tag| Some((tag.key?, tag.value.unwrap_or_default()))).collect())
    }

    pub fn has_directories(&self) -> bool {
        self.bucket
            .as_ref()
            .is_some_and(|it| it.layout == om_proto::BucketLayoutProto::FileSystemOptimized)
    }

    /// Whether modes take the place of the objects' owners and ACLs.
    pub fn enforces_modes(&self) -> bool {
        self.bucket.as_ref().is_some_and(|it| it.enforces_permissions())
    }

    /// Converts the target to the authorizer's description of a bucket.
    pub fn facts(&self) -> s3_authz::Bucket<'_> {
        let bucket = self.bucket.as_deref();
        s3_authz::Bucket {
            name: &self.source_name,
            user_name: Some(&self.name),
            aliases: &self.aliases,
            owner: bucket.and_then(|bucket| bucket.owner.as_deref()),
            acl: &self.acl,
            normalizes_keys: bucket.is_some_and(|it| it.layout != BucketLayoutProto::ObjectStore),
            ..self.access.facts()
        }
    }
}

impl Service {
    /// Looks up the bucket of a request.
    pub(crate) async fn target(
        &self,
        requester: &Requester,
        name: &str,
        action: Action,
    ) -> S3Result<Target> {
        let found = match requester.model {
            AccessModel::S3 | AccessModel::Account => Some(self.bucket_for_all(name).await?),
            AccessModel::Ozone => self.visible_bucket(requester, name).await?,
        };
        let Some(bucket) = found else { return Target::named(name) };
        let mut access =
            BucketAccess::of(&bucket.metadata)?.in_account(requester.model == AccessModel::Account);
        // In Ozone's model only a Deny of the bucket policy counts.
        let policy = access.policy.take();
        let policy = policy.filter(|it| requester.model != AccessModel::Ozone || !it.only_opens());
        access.policy = policy.map(|policy| policy.map_principals(|name| self.short_name(name)));
        let mut target = Target {
            name: name.to_owned(),
            source_name: name.to_owned(),
            aliases: Vec::new(),
            access,
            bucket: Some(Arc::clone(&bucket)),
            acl: Vec::new(),
        };
        let owner = target.owner();
        if requester.model != AccessModel::Ozone && requester.user.as_deref() != Some(owner) {
            let acl = grants::of_text(target.access.acl(), Owners { owner, bucket_owner: owner })?;
            target.acl = grants::typed(&acl, |name| self.short_name(name));
        }
        if bucket.source.is_some() && action == Action::DeleteBucket {
            // `DeleteBucket` deletes only the link, so the source bucket's policy does not apply.
            target.access.policy = None;
        } else if bucket.source.is_some() && requester.meets_policies(&target) {
            Box::pin(self.follow_links(requester, bucket, &mut target)).await?;
        }
        Ok(target)
    }

    async fn follow_links(
        &self,
        requester: &Requester,
        mut link: Arc<Bucket>,
        target: &mut Target,
    ) -> S3Result<()> {
        for _ in 0..LINK_HOPS_MAX {
            let Some((volume, name)) = link.source.clone() else { break };
            target.source_name.clone_from(&name);
            if volume == self.volume() {
                target.aliases.push(name.clone());
            }
            // Stopping at a hidden bucket is safe: the OM denies access through a link that the
            // user cannot read.
            match self.in_volume(&volume).visible_bucket(requester, &name).await? {
                Some(next) => link = next,
                None => break,
            }
        }
        Ok(())
    }

    /// Looks up a bucket. Returns `None` if it does not exist, or if neither the gateway nor the
    /// requester may read it.
    async fn visible_bucket(
        &self,
        requester: &Requester,
        name: &str,
    ) -> S3Result<Option<Arc<Bucket>>> {
        match self.bucket_for(requester.caller.as_ref(), name).await {
            Ok(bucket) => Ok(Some(bucket)),
            Err(error)
                if matches!(
                    error.code(),
                    S3ErrorCode::AccessDenied | S3ErrorCode::NoSuchBucket
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns a bucket from the cache, or else looks it up with the gateway's own identity.
    pub(crate) async fn bucket_for_all(&self, name: &str) -> S3Result<Arc<Bucket>> {
        if let Some(known) = self.buckets.get(name) {
            return Ok(known);
        }
        Box::pin(self.buckets.load_and_refresh(&self.own_client().for_bucket_lookups(), name))
            .await
            .map_err(errors::of)
    }

    /// Returns a bucket like [`Self::bucket_for_all`], but retries as the request's caller if
    /// Ozone's ACLs deny the gateway the lookup.
    pub(crate) async fn bucket_of_request<T>(
        &self,
        request: &S3Request<T>,
        name: &str,
    ) -> S3Result<Arc<Bucket>> {
        self.bucket_for(RequestContext::of(&request.extensions).caller.as_ref(), name).await
    }

    async fn bucket_for(&self, caller: Option<&Caller>, name: &str) -> S3Result<Arc<Bucket>> {
        match (self.bucket_for_all(name).await, caller) {
            (Err(error), Some(caller)) if *error.code() == S3ErrorCode::AccessDenied => {
                let client = self.client_of(caller);
                Box::pin(self.buckets.load(&client, name)).await.map_err(errors::of)
            }
            (found, _) => found,
        }
    }
}
