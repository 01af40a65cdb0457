//! Bucket configuration: bucket policy, CORS, tags, Block Public Access and Object Ownership.
//!
//! Each configuration is stored as a bucket property that holds the client's document, so it is
//! available through every gateway and every OM, including Java Ozone's.

use std::collections::BTreeMap;

use http::StatusCode;
use ozone_client::OzoneClient;
use s3s::dto::*;
use s3s::xml::{Deserialize, Deserializer, Serialize, Serializer};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::tags;
use crate::authz::admission::{BucketAccess, POLICY};
use crate::http::context::RequestContext;
use crate::http::cors;
use crate::http::errors;
use crate::service::Service;
use om_proto::identity::provider_name;
use s3_policy::{Denied, Policy, PolicyKind};

/// The bucket property that holds the CORS configuration.
pub const CORS: &str = s3_identities::manifest::Setting::Cors.property();
pub const TAGS: &str = s3_identities::manifest::Setting::Tags.property();
/// The bucket property that holds the Block Public Access configuration.
pub const PUBLIC_ACCESS: &str = s3_authz::PUBLIC_ACCESS_BLOCK;
/// The bucket property that holds the region given at creation. The region does not affect where
/// data is stored.
pub const LOCATION: &str = "s3.location";
/// The bucket property that holds the Object Ownership controls.
pub const OWNERSHIP: &str = s3_authz::OWNERSHIP_CONTROLS;
/// The maximum number of tags on a bucket, as at AWS.
pub(super) const BUCKET_TAGS_MAX: usize = 50;

/// Serializes a bucket configuration as XML, to be stored in a bucket property.
pub fn to_text(configuration: &impl Serialize) -> S3Result<String> {
    let mut text = Vec::new();
    let written = configuration.serialize(&mut Serializer::new(&mut text));
    written.map_err(S3Error::internal_error)?;
    String::from_utf8(text).map_err(S3Error::internal_error)
}

/// Parses the XML configuration in the bucket property `name`. Returns `None` if the property is
/// absent or empty.
pub fn read<T: for<'xml> Deserialize<'xml>>(
    properties: &BTreeMap<String, String>,
    name: &str,
) -> S3Result<Option<T>> {
    let Some(text) = properties.get(name).filter(|text| !text.is_empty()) else { return Ok(None) };
    let read = T::deserialize(&mut Deserializer::new(text.as_bytes()));
    read.map(Some).map_err(|error| {
        let text = format!("failed to parse the bucket property {name}: {error}");
        S3Error::with_message(S3ErrorCode::InternalError, text)
    })
}

/// Builds the 404 error for a configuration that the bucket does not have.
pub fn missing(code: S3ErrorCode, what: &str) -> S3Error {
    let mut error = S3Error::with_message(code, format!("the bucket has no {what}"));
    error.set_status_code(StatusCode::NOT_FOUND);
    error
}

/// Parses the tags in a validated `CreateBucketConfiguration`, because `s3s` skips that element.
pub fn tags_of_new_bucket(request: &http::Extensions) -> S3Result<Vec<Tag>> {
    let mut tags = Vec::new();
    let Some(document) = &RequestContext::of(request).document else { return Ok(tags) };
    let read = Deserializer::new(document).named_element("CreateBucketConfiguration", |reader| {
        reader.for_each_element(|reader, name| match name {
            b"Tags" => reader.list_content::<Tag>("Tag").map(|more| tags.extend(more)),
            _ => reader.content::<String>().map(drop),
        })
    });
    read.map_err(|error| S3Error::with_message(S3ErrorCode::MalformedXML, error.to_string()))?;
    Ok(tags)
}

/// Returns the properties that `CreateBucket` sets: region, tags and Object Ownership.
pub fn of_new_bucket(request: &S3Request<CreateBucketInput>) -> S3Result<BTreeMap<String, String>> {
    let (input, mut properties) = (&request.input, BTreeMap::new());
    match request.headers.get("x-amz-bucket-namespace").map(http::HeaderValue::as_bytes) {
        None | Some(b"global") => {}
        Some(_) => return Err(errors::not_implemented("a bucket namespace other than global")),
    }
    let tag_set = tags_of_new_bucket(&request.extensions)?;
    if !tag_set.is_empty() {
        tags::checked(tag_set.clone(), BUCKET_TAGS_MAX)?;
        properties.insert(TAGS.to_owned(), to_text(&Tagging { tag_set })?);
    }
    let configuration = input.create_bucket_configuration.as_ref();
    if let Some(region) = configuration.and_then(|wanted| wanted.location_constraint.as_ref()) {
        // Any region name is accepted, provided that it can be returned in an HTTP header.
        if !region.as_str().bytes().all(|byte| byte.is_ascii_graphic()) {
            let text = format!("{} is not a valid region name", errors::excerpt(region.as_str()));
            return Err(S3Error::with_message(S3ErrorCode::InvalidLocationConstraint, text));
        }
        properties.insert(LOCATION.to_owned(), region.as_str().to_owned());
    }
    if let Some(object_ownership) = input.object_ownership.clone() {
        let controls =
            OwnershipControls { rules: vec![OwnershipControlsRule { object_ownership }] };
        properties.insert(OWNERSHIP.to_owned(), to_text(&controls)?);
    }
    Ok(properties)
}

impl Service {
    pub(crate) async fn configuration<T: for<'xml> Deserialize<'xml>, I>(
        &self,
        request: &S3Request<I>,
        bucket: &str,
        name: &str,
    ) -> S3Result<Option<T>> {
        read(&self.find_bucket(request, bucket).await?.metadata, name)
    }

    pub(crate) async fn configure<I>(
        &self,
        request: &S3Request<I>,
        bucket: &str,
        name: &str,
        text: String,
    ) -> S3Result<()> {
        self.configure_all(request, bucket, &[(name, text)]).await
    }

    /// Sets several properties of a bucket at once.
    pub(crate) async fn configure_all<I>(
        &self,
        request: &S3Request<I>,
        bucket: &str,
        properties: &[(&str, String)],
    ) -> S3Result<()> {
        let client: OzoneClient = self.client(request)?;
        let changed = properties.iter().map(|(name, text)| ((*name).to_owned(), text.clone()));
        let changed = changed.collect();
        let set = client.set_bucket_metadata(self.volume(), bucket, changed).await;
        self.buckets.invalidate();
        set.map_err(errors::of)
    }

    pub(crate) async fn put_bucket_policy(
        &self,
        request: S3Request<PutBucketPolicyInput>,
    ) -> S3Result<S3Response<PutBucketPolicyOutput>> {
        let PutBucketPolicyInput { bucket, policy, .. } = &request.input;
        let malformed = |text| S3Error::with_message(S3ErrorCode::MalformedPolicy, text);
        let found = self.find_bucket(&request, bucket).await?;
        let old = found.metadata.get(POLICY).map_or("", String::as_str);
        let stored = s3_policy::validate_bucket_policy(policy, bucket)
            .or_else(|mistake| s3_policy::as_revocation(policy, old).ok_or(mistake))
            .map_err(malformed)?;
        let read = Policy::read(&stored, false).map_err(malformed)?;
        if !self.has_access_control() && !read.only_opens() {
            let text = "a policy with a Deny or a named principal requires ozonide.s3.access.control=true; without it, a policy can only grant public access";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        BucketAccess::of(&found.metadata)?.check_policy(&read)?;
        // A principal that was removed after the policy had named it must not block other changes.
        let kind = PolicyKind::Bucket(bucket);
        let denied = Denied::by(&stored, kind).beyond(&Denied::by(old, kind));
        if denied.names_providers() {
            let providers = s3_identities::Identities(self.own_client()).providers().await;
            let providers = providers.map_err(errors::of)?;
            let names: Vec<_> =
                providers.iter().map(|it| provider_name(&it.url).to_owned()).collect();
            denied.check_providers(&names).map_err(malformed)?;
        }
        if self.knows_all_users() {
            let added = &s3_policy::named_users(&stored) - &s3_policy::named_users(old);
            for user in &added | &denied.users {
                if self.is_unknown_user(&user).await {
                    return Err(malformed(format!(
                        "Invalid principal in policy: user {user} does not exist"
                    )));
                }
            }
        }
        for name in &s3_policy::named_roles(&stored) - &s3_policy::named_roles(old) {
            let role = s3_identities::Identities(self.own_client())
                .role(&name)
                .await
                .map_err(errors::of)?;
            if role.is_none_or(|role| role.name != name) {
                return Err(malformed(format!(
                    "Invalid principal in policy: role {name} does not exist"
                )));
            }
        }
        self.configure(&request, bucket, POLICY, stored).await?;
        let output = PutBucketPolicyOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }

    pub(crate) async fn get_bucket_policy(
        &self,
        request: S3Request<GetBucketPolicyInput>,
    ) -> S3Result<S3Response<GetBucketPolicyOutput>> {
        let mut found = self.find_bucket(&request, &request.input.bucket).await?;
        let policy = found.metadata.remove(POLICY).filter(|policy| !policy.is_empty());
        let policy = policy.ok_or_else(|| missing(S3ErrorCode::NoSuchBucketPolicy, "policy"))?;
        Ok(S3Response::new(GetBucketPolicyOutput {
            policy: Some(s3_policy::document(&policy).to_owned()),
        }))
    }

    pub(crate) async fn get_bucket_policy_status(
        &self,
        request: S3Request<GetBucketPolicyStatusInput>,
    ) -> S3Result<S3Response<GetBucketPolicyStatusOutput>> {
        let found = self.find_bucket(&request, &request.input.bucket).await?;
        let is_public = Some(self.access_of(&found.metadata)?.is_public());
        let policy_status = Some(PolicyStatus { is_public });
        Ok(S3Response::new(GetBucketPolicyStatusOutput { policy_status }))
    }

    pub(crate) async fn delete_bucket_policy(
        &self,
        request: S3Request<DeleteBucketPolicyInput>,
    ) -> S3Result<S3Response<DeleteBucketPolicyOutput>> {
        self.configure(&request, &request.input.bucket, POLICY, String::new()).await?;
        Ok(S3Response::with_status(DeleteBucketPolicyOutput::default(), StatusCode::NO_CONTENT))
    }

    pub(crate) async fn put_bucket_cors(
        &self,
        request: S3Request<PutBucketCorsInput>,
    ) -> S3Result<S3Response<PutBucketCorsOutput>> {
        let input = &request.input;
        cors::check(&input.cors_configuration)?;
        let text = to_text(&input.cors_configuration)?;
        self.configure(&request, &input.bucket, CORS, text).await?;
        Ok(S3Response::new(PutBucketCorsOutput::default()))
    }

    pub(crate) async fn get_bucket_cors(
        &self,
        request: S3Request<GetBucketCorsInput>,
    ) -> S3Result<S3Response<GetBucketCorsOutput>> {
        let found: Option<CORSConfiguration> =
            self.configuration(&request, &request.input.bucket, CORS).await?;
        let none = || missing(S3ErrorCode::NoSuchCORSConfiguration, "CORS configuration");
        let rules = found.ok_or_else(none)?.cors_rules;
        Ok(S3Response::new(GetBucketCorsOutput { cors_rules: Some(rules) }))
    }

    pub(crate) async fn delete_bucket_cors(
        &self,
        request: S3Request<DeleteBucketCorsInput>,
    ) -> S3Result<S3Response<DeleteBucketCorsOutput>> {
        self.configure(&request, &request.input.bucket, CORS, String::new()).await?;
        Ok(S3Response::with_status(DeleteBucketCorsOutput::default(), StatusCode::NO_CONTENT))
    }

    pub(crate) async fn put_bucket_tagging(
        &self,
        request: S3Request<PutBucketTaggingInput>,
    ) -> S3Result<S3Response<PutBucketTaggingOutput>> {
        let input = &request.input;
        tags::checked(input.tagging.tag_set.clone(), BUCKET_TAGS_MAX)?;
        let text = to_text(&input.tagging)?;
        self.configure(&request, &input.bucket, TAGS, text).await?;
        let output = PutBucketTaggingOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }

    pub(crate) async fn get_bucket_tagging(
        &self,
        request: S3Request<GetBucketTaggingInput>,
    ) -> S3Result<S3Response<GetBucketTaggingOutput>> {
        let bucket = self.find_bucket(&request, &request.input.bucket).await?;
        let found = match bucket.metadata.contains_key(TAGS) || bucket.tags.is_empty() {
            true => read::<Tagging>(&bucket.metadata, TAGS)?.map(|it| it.tag_set),
            false => Some(
                bucket
                    .tags
                    .into_iter()
                    .map(|(key, value)| Tag { key: Some(key), value: Some(value) })
                    .collect(),
            ),
        };
        let tag_set = found.ok_or_else(|| missing(S3ErrorCode::NoSuchTagSet, "tags"))?;
        Ok(S3Response::new(GetBucketTaggingOutput { tag_set }))
    }

    pub(crate) async fn delete_bucket_tagging(
        &self,
        request: S3Request<DeleteBucketTaggingInput>,
    ) -> S3Result<S3Response<DeleteBucketTaggingOutput>> {
        self.configure(&request, &request.input.bucket, TAGS, String::new()).await?;
        Ok(S3Response::with_status(DeleteBucketTaggingOutput::default(), StatusCode::NO_CONTENT))
    }

    pub(crate) async fn put_public_access_block(
        &self,
        request: S3Request<PutPublicAccessBlockInput>,
    ) -> S3Result<S3Response<PutPublicAccessBlockOutput>> {
        let input = &request.input;
        let text = to_text(&input.public_access_block_configuration)?;
        self.configure(&request, &input.bucket, PUBLIC_ACCESS, text).await?;
        Ok(S3Response::new(PutPublicAccessBlockOutput::default()))
    }

    pub(crate) async fn get_public_access_block(
        &self,
        request: S3Request<GetPublicAccessBlockInput>,
    ) -> S3Result<S3Response<GetPublicAccessBlockOutput>> {
        let found: Option<PublicAccessBlockConfiguration> =
            self.configuration(&request, &request.input.bucket, PUBLIC_ACCESS).await?;
        let code = S3ErrorCode::Custom("NoSuchPublicAccessBlockConfiguration".into());
        let found = found.ok_or_else(|| missing(code, "Block Public Access configuration"))?;
        Ok(S3Response::new(GetPublicAccessBlockOutput {
            public_access_block_configuration: Some(found),
        }))
    }

    pub(crate) async fn delete_public_access_block(
        &self,
        request: S3Request<DeletePublicAccessBlockInput>,
    ) -> S3Result<S3Response<DeletePublicAccessBlockOutput>> {
        self.configure(&request, &request.input.bucket, PUBLIC_ACCESS, String::new()).await?;
        let output = DeletePublicAccessBlockOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }

    /// Sets the bucket's Object Ownership. Without this setting the writer of an object owns it, as
    /// usual in Ozone.
    pub(crate) async fn put_bucket_ownership_controls(
        &self,
        request: S3Request<PutBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<PutBucketOwnershipControlsOutput>> {
        let input = &request.input;
        if input.ownership_controls.rules.len() != 1 {
            let text = "OwnershipControls must have exactly one Rule";
            return Err(S3Error::with_message(S3ErrorCode::MalformedXML, text));
        }
        let text = to_text(&input.ownership_controls)?;
        let mut after = self.find_bucket(&request, &input.bucket).await?.metadata;
        after.insert(OWNERSHIP.to_owned(), text.clone());
        BucketAccess::of(&after)?.check_new()?;
        self.configure(&request, &input.bucket, OWNERSHIP, text).await?;
        Ok(S3Response::new(PutBucketOwnershipControlsOutput::default()))
    }

    pub(crate) async fn get_bucket_ownership_controls(
        &self,
        request: S3Request<GetBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<GetBucketOwnershipControlsOutput>> {
        let found: Option<OwnershipControls> =
            self.configuration(&request, &request.input.bucket, OWNERSHIP).await?;
        let none = || missing(S3ErrorCode::OwnershipControlsNotFoundError, "ownership controls");
        Ok(S3Response::new(GetBucketOwnershipControlsOutput {
            ownership_controls: Some(found.ok_or_else(none)?),
        }))
    }

    pub(crate) async fn delete_bucket_ownership_controls(
        &self,
        request: S3Request<DeleteBucketOwnershipControlsInput>,
    ) -> S3Result<S3Response<DeleteBucketOwnershipControlsOutput>> {
        self.configure(&request, &request.input.bucket, OWNERSHIP, String::new()).await?;
        let output = DeleteBucketOwnershipControlsOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }
}
