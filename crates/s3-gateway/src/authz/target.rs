//! The bucket that a request touches, with the source behind a link.

use std::collections::BTreeMap;
use std::sync::Arc;

use om_proto::BucketLayoutProto;
use ozone_client::Bucket;
use s3_authz::{AccessModel, Action, Grant};
use s3s::{S3ErrorCode, S3Request, S3Result};

use crate::authn::caller::Caller;
use crate::authz::bucket_access::BucketAccess;
use crate::authz::decision::Requester;
use crate::authz::grants::{self, Owners};
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::Service;

/// The Ozone Manager follows no longer chain of links.
const LINK_HOPS_MAX: usize = 64;

/// The facts about the bucket of a request.
pub struct Target {
    /// The name in the request.
    pub name: String,
    /// The name of the bucket at the end of all links.
    pub source_name: String,
    /// The names that links lead through, as far as they are in the gateway's volume.
    pub aliases: Vec<String>,
    pub access: BucketAccess,
    /// `None` if it does not exist yet, or if Ozone's ACLs hide it.
    bucket: Option<Arc<Bucket>>,
    acl: Vec<Grant>,
}

impl Target {
    /// A bucket of which only the name is known.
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

    /// The user in whose name the gateway does what S3 grants to others.
    pub fn owner(&self) -> &str {
        self.bucket.as_ref().and_then(|bucket| bucket.owner.as_deref()).unwrap_or_default()
    }

    /// As the authorizer takes it.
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
    pub(super) async fn target(
        &self,
        requester: &Requester,
        name: &str,
        action: Action,
    ) -> S3Result<Target> {
        let found = match requester.model {
            AccessModel::S3 => Some(self.bucket_for_all(name).await?),
            AccessModel::Ozone => self.visible_bucket(requester, name).await?,
        };
        let Some(bucket) = found else { return Target::named(name) };
        let mut access = BucketAccess::of(&bucket.metadata)?;
        // In Ozone's model only a Deny of the bucket policy counts.
        let policy = access.policy.take();
        let policy = policy.filter(|it| requester.model == AccessModel::S3 || !it.only_opens());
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
        if requester.model == AccessModel::S3 && requester.user.as_deref() != Some(owner) {
            let acl = grants::of_text(target.access.acl(), Owners { owner, bucket_owner: owner })?;
            target.acl = grants::typed(&acl, |name| self.short_name(name));
        }
        if bucket.source.is_some() && action == Action::DeleteBucket {
            // Only the link is deleted; the policy is that of its source.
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
            // The Ozone Manager denies a user a link that they cannot read.
            match self.in_volume(&volume).visible_bucket(requester, &name).await? {
                Some(next) => link = next,
                None => break,
            }
        }
        Ok(())
    }

    /// A bucket, unless it does not exist or is hidden from both the gateway and the requester.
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

    /// A bucket as it was a moment ago, looked up in the name of the gateway.
    pub(crate) async fn bucket_for_all(&self, name: &str) -> S3Result<Arc<Bucket>> {
        if let Some(known) = self.buckets.get(name) {
            return Ok(known);
        }
        Box::pin(self.buckets.load(self.own_client().bucket(self.volume(), name)))
            .await
            .map_err(errors::of)
    }

    /// The same for a request: where Ozone's ACLs hide it from the gateway, the caller looks it up.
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
                Box::pin(self.buckets.load(client.bucket(self.volume(), name)))
                    .await
                    .map_err(errors::of)
            }
            (found, _) => found,
        }
    }
}
