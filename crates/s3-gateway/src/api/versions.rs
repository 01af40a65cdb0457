//! Versions of objects, in buckets that keep them.
//!
//! The Ozone Manager keeps them beside the newest one, which is all that others than S3 see. Objects of other buckets have
//! the version `null`.

use http::{HeaderMap, HeaderValue, StatusCode};
use om_proto::Status;
use om_proto::s3::{
    NULL_VERSION, OBJECT_LOCK, VERSION_ID, VERSION_PLACE, VERSIONING, VERSIONS_SUSPENDED,
};
use ozone_client::OzoneClient;
use ozone_client::key::KeyPart;
use ozone_client::key::versions::Version;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::listing::{Entry, Names, Wanted, behind, count_of};
use crate::api::storage;
use crate::http::errors;
use crate::service::{Service, owner, time};

/// The version that an answer names: none where no versions are kept, unless it was asked for.
pub(crate) fn shown(version: &Version, asked: Option<&str>) -> Option<String> {
    let is_kept = [VERSION_ID, VERSION_PLACE];
    let is_kept = is_kept.iter().any(|name| version.key.metadata.contains_key(*name));
    (is_kept || asked.is_some()).then(|| version.id.clone())
}

/// There is nothing to read: the object was deleted.
fn deleted(marker: &Version, is_asked_for: bool) -> S3Error {
    let (code, status) = if is_asked_for {
        (S3ErrorCode::MethodNotAllowed, StatusCode::METHOD_NOT_ALLOWED)
    } else {
        (S3ErrorCode::NoSuchKey, StatusCode::NOT_FOUND)
    };
    let mut error = S3Error::with_message(code, "the object was deleted; this is the mark of it");
    error.set_status_code(status);
    let mut headers = HeaderMap::new();
    headers.insert("x-amz-delete-marker", HeaderValue::from_static("true"));
    if let Ok(id) = HeaderValue::try_from(&marker.id) {
        headers.insert("x-amz-version-id", id);
    }
    error.set_headers(headers);
    error
}

/// A version or a beginning of names in a listing.
struct Row {
    entry: Entry,
    version: Option<Version>,
    is_latest: bool,
}

impl Service {
    /// An object in the version that is asked for, with its parts; a folder of a bucket with folders is none unless its name
    /// ends with a slash.
    pub(crate) async fn find_version(
        &self,
        client: &OzoneClient,
        (bucket, name): (&str, &str),
        asked: Option<&str>,
    ) -> S3Result<(Version, Vec<KeyPart>)> {
        let found =
            client.key_version(self.volume(), bucket, name, asked.unwrap_or_default()).await;
        let (version, parts) = found.map_err(|error| match error.status() {
            Some(Status::KeyNotFound) if asked.is_some() => {
                S3Error::with_message(S3ErrorCode::NoSuchVersion, "there is no such version")
            }
            _ => errors::of(error),
        })?;
        if version.is_marker {
            return Err(deleted(&version, asked.is_some()));
        }
        if !version.key.summary.is_file && !name.ends_with('/') {
            return Err(S3Error::new(S3ErrorCode::NoSuchKey));
        }
        Ok((version, parts))
    }

    pub(crate) async fn get_bucket_versioning(
        &self,
        request: S3Request<GetBucketVersioningInput>,
    ) -> S3Result<S3Response<GetBucketVersioningOutput>> {
        let bucket = self.find_bucket(&request, &request.input.bucket).await?;
        let status = bucket.metadata.get(VERSIONING).cloned().map(BucketVersioningStatus::from);
        Ok(S3Response::new(GetBucketVersioningOutput { status, mfa_delete: None }))
    }

    pub(crate) async fn put_bucket_versioning(
        &self,
        request: S3Request<PutBucketVersioningInput>,
    ) -> S3Result<S3Response<PutBucketVersioningOutput>> {
        let PutBucketVersioningInput { bucket, versioning_configuration, .. } = &request.input;
        if versioning_configuration.mfa_delete.as_ref().is_some_and(|mfa| mfa.as_str() == "Enabled")
        {
            let text = "deleting with a second factor (MFA) is not supported";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        let status = versioning_configuration.status.as_ref().map(BucketVersioningStatus::as_str);
        let known = [BucketVersioningStatus::ENABLED, BucketVersioningStatus::SUSPENDED];
        let status = status.filter(|status| known.contains(status)).ok_or_else(|| {
            let text = "versions are Enabled or Suspended";
            S3Error::with_message(S3ErrorCode::MalformedXML, text)
        })?;
        let found = self.find_bucket(&request, bucket).await?;
        if status == VERSIONS_SUSPENDED && found.metadata.contains_key(OBJECT_LOCK) {
            let text = "a bucket whose objects can be locked keeps versions";
            return Err(S3Error::with_message(S3ErrorCode::InvalidBucketState, text));
        }
        self.check_versions(&self.client(&request)?, bucket).await?;
        self.configure(&request, bucket, VERSIONING, status.to_owned()).await?;
        Ok(S3Response::new(PutBucketVersioningOutput::default()))
    }

    /// The Ozone Manager keeps versions; those of Java do not.
    pub(crate) async fn check_versions(&self, client: &OzoneClient, bucket: &str) -> S3Result<()> {
        if client.knows_versions(self.volume(), bucket).await {
            return Ok(());
        }
        let text = "the Ozone Manager of this cluster keeps no versions";
        Err(S3Error::with_message(S3ErrorCode::NotImplemented, text))
    }

    async fn find_versions(
        &self,
        client: &OzoneClient,
        bucket: &str,
        wanted: &Wanted<'_>,
        after: (String, String),
    ) -> S3Result<(Vec<Row>, bool)> {
        let (mut name, mut id) = after;
        if id.is_empty() {
            name = wanted.beginning(name);
        }
        // Whether the next row of this name is an older version.
        let mut seen = (!id.is_empty()).then(|| name.clone());
        let mut rows: Vec<Row> = Vec::new();
        'pages: loop {
            let left = u32::try_from(wanted.count - rows.len() + 1).unwrap_or(u32::MAX);
            let after = (name.as_str(), id.as_str());
            let found =
                client.list_versions(self.volume(), bucket, wanted.prefix, after, left).await;
            let (versions, more) = found.map_err(errors::of)?;
            for version in versions {
                if rows.len() == wanted.count {
                    return Ok((rows, true));
                }
                let key = version.key.summary.clone();
                if let Some(group) = wanted.group(&key.name).map(str::to_owned) {
                    (name, id) = (behind(&group), String::new());
                    rows.push(Row { entry: Entry::Prefix(group), version: None, is_latest: false });
                    continue 'pages;
                }
                (name, id) = (key.name.clone(), version.id.clone());
                let is_latest = seen.as_ref() != Some(&name);
                seen = Some(name.clone());
                rows.push(Row { entry: Entry::Object(key), version: Some(version), is_latest });
            }
            if !more {
                return Ok((rows, false));
            }
        }
    }

    pub(crate) async fn list_object_versions(
        &self,
        request: S3Request<ListObjectVersionsInput>,
    ) -> S3Result<S3Response<ListObjectVersionsOutput>> {
        let client = self.client(&request)?;
        let input = request.input;
        let bucket = client.bucket(self.volume(), &input.bucket).await.map_err(errors::of)?;
        let names = Names::new(input.encoding_type.as_ref())?;
        let (max_keys, count) = count_of(input.max_keys, self.settings.list_max)?;
        let wanted = Wanted {
            prefix: input.prefix.as_deref().unwrap_or_default(),
            delimiter: input.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty()),
            count,
        };
        let after_key = input.key_marker.clone().unwrap_or_default();
        let after_id = input.version_id_marker.clone().unwrap_or_default();
        if after_key.is_empty() && !after_id.is_empty() {
            let text = "a version-id-marker needs a key-marker";
            return Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text));
        }
        let (rows, more) = if count == 0 {
            (Vec::new(), false)
        } else if bucket.metadata.contains_key(VERSIONING) {
            self.find_versions(&client, &input.bucket, &wanted, (after_key, after_id)).await?
        } else {
            let after = Some(after_key).filter(|after| !after.is_empty());
            let found = self.find_entries(&client, &bucket, wanted, after).await?;
            let row = |entry| Row { entry, version: None, is_latest: true };
            (found.0.into_iter().map(row).collect(), found.1)
        };
        let next = rows.last().filter(|_| more).map(|row| {
            let id = row.version.as_ref().map(|version| version.id.clone());
            let is_object = matches!(row.entry, Entry::Object(_));
            (names.of(row.entry.name()), id.or(is_object.then(|| NULL_VERSION.to_owned())))
        });
        let (next_key_marker, next_id) = next.unzip();
        let (mut versions, mut markers, mut groups) = (Vec::new(), Vec::new(), Vec::new());
        for Row { entry, version, is_latest } in rows {
            let key = match entry {
                Entry::Prefix(name) => {
                    groups.push(CommonPrefix { prefix: Some(names.of(&name)) });
                    continue;
                }
                Entry::Object(key) => key,
            };
            let is_marker = version.as_ref().is_some_and(|version| version.is_marker);
            let version_id = Some(version.map_or_else(|| NULL_VERSION.to_owned(), |v| v.id));
            let last_modified = Some(time(key.modification_time));
            let owner = key.owner.as_deref().map(owner);
            if is_marker {
                markers.push(DeleteMarkerEntry {
                    is_latest: Some(is_latest),
                    key: Some(names.of(&key.name)),
                    last_modified,
                    owner,
                    version_id,
                });
                continue;
            }
            versions.push(ObjectVersion {
                e_tag: key.etag.map(ETag::Strong),
                is_latest: Some(is_latest),
                key: Some(names.of(&key.name)),
                last_modified,
                owner,
                size: Some(key.data_size.cast_signed()),
                storage_class: Some(ObjectVersionStorageClass::from_static(storage::class(
                    key.replication,
                ))),
                version_id,
                ..ObjectVersion::default()
            });
        }
        Ok(S3Response::new(ListObjectVersionsOutput {
            name: Some(input.bucket),
            prefix: input.prefix.map(|prefix| names.of(&prefix)),
            key_marker: Some(names.of(&input.key_marker.unwrap_or_default())),
            version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
            max_keys: Some(max_keys),
            is_truncated: Some(more),
            versions: Some(versions),
            delete_markers: Some(markers),
            common_prefixes: Some(groups),
            next_key_marker,
            next_version_id_marker: next_id.flatten(),
            delimiter: names.delimiter(input.delimiter),
            encoding_type: input.encoding_type,
            ..ListObjectVersionsOutput::default()
        }))
    }
}
