//! `ListObjectVersions`. In a bucket that never had versioning, each object is listed with the
//! version id `null`.

use om_proto::s3::{NULL_VERSION, VERSIONING};
use ozone_client::key::KeySummary;
use ozone_client::key::listing::Query;
use ozone_client::key::versions::Version;
use ozone_client::{Bucket, ClientError, OzoneClient};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::listing::{Checksums, NameEncoding, page_size};
use crate::api::versions::check_version_id;
use crate::api::{storage, summary};
use crate::http::errors;
use crate::service::{Service, owner, time};

/// A version or delete marker.
struct Row {
    key: KeySummary,
    id: String,
    is_marker: bool,
    is_latest: bool,
    checksums: Checksums,
}

struct Page {
    rows: Vec<Row>,
    common_prefixes: Vec<String>,
    next_marker: Option<String>,
    /// The version id marker that continues after the last row.
    last_id: Option<String>,
}

async fn unversioned(
    client: &OzoneClient,
    bucket: &Bucket,
    query: Query<'_>,
) -> Result<Page, ClientError> {
    let page = client.object_listing(bucket, query).await?;
    let rows = page.items.into_iter().map(|key| Row {
        checksums: Checksums::of(&key.checksums),
        key: summary::with_etag(key.summary),
        id: NULL_VERSION.to_owned(),
        is_marker: false,
        is_latest: true,
    });
    let (common_prefixes, next_marker) = (page.common_prefixes, page.next_marker);
    Ok(Page {
        rows: rows.collect(),
        common_prefixes,
        next_marker,
        last_id: Some(NULL_VERSION.into()),
    })
}

async fn versioned(
    client: &OzoneClient,
    bucket: &Bucket,
    query: Query<'_>,
) -> Result<Page, ClientError> {
    let page = client.version_listing(bucket, query).await?;
    let last_id = page.items.last().map(|last| last.marker().to_owned());
    let mut rows: Vec<Row> = Vec::with_capacity(page.items.len());
    for version in page.items {
        let name = &version.key.summary.name;
        let is_latest = match rows.last() {
            Some(previous) => previous.key.name != *name,
            None => name != query.marker || Box::pin(is_latest(client, bucket, &version)).await?,
        };
        rows.push(Row {
            checksums: Checksums::of(&version.key.metadata),
            key: summary::of_key(&version.key),
            id: version.id,
            is_marker: version.is_marker,
            is_latest,
        });
    }
    Ok(Page { rows, common_prefixes: page.common_prefixes, next_marker: page.next_marker, last_id })
}

/// Asks the OM whether `version` is the current version of its key. This is needed at the start of
/// a page, because the newer versions on the previous page may have been deleted since.
async fn is_latest(
    client: &OzoneClient,
    bucket: &Bucket,
    version: &Version,
) -> Result<bool, ClientError> {
    let name = &version.key.summary.name;
    let (first, _) = client.list_versions(&bucket.volume, &bucket.name, name, ("", ""), 1).await?;
    Ok(first.first().is_some_and(|first| first.id == version.id))
}

fn split(rows: Vec<Row>, encoding: NameEncoding) -> (Vec<ObjectVersion>, Vec<DeleteMarkerEntry>) {
    let (mut versions, mut markers) = (Vec::new(), Vec::new());
    for Row { key: summary, id, is_marker, is_latest, checksums } in rows {
        let (key, version_id) = (Some(encoding.encode(&summary.name)), Some(id));
        let (is_latest, last_modified) = (Some(is_latest), Some(time(summary.modification_time)));
        let owner = summary.owner.as_deref().map(owner);
        if is_marker {
            markers.push(DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id });
            continue;
        }
        let class = storage::class(summary.replication);
        versions.push(ObjectVersion {
            checksum_algorithm: checksums.algorithms,
            checksum_type: checksums.kind,
            e_tag: summary.etag.map(ETag::Strong),
            is_latest,
            key,
            last_modified,
            owner,
            restore_status: None,
            size: Some(summary.data_size.cast_signed()),
            storage_class: Some(ObjectVersionStorageClass::from_static(class)),
            version_id,
        });
    }
    (versions, markers)
}

/// For each row of a listing, whether it is a delete marker.
#[derive(Clone)]
struct RowOrder(Vec<bool>);

/// Reorders a `ListObjectVersions` response so that versions and delete markers are interleaved,
/// newest first, as in S3. `s3s` writes them as two lists, and timestamps in seconds do not let a
/// client restore the order. Other responses are left unchanged.
pub(crate) fn interleave(response: &mut http::Response<s3s::Body>) {
    let Some(RowOrder(order)) = response.extensions_mut().remove() else { return };
    let Some(body) = response.body().bytes().filter(|_| order.contains(&true)) else { return };
    let Ok(text) = std::str::from_utf8(&body) else { return };
    // Names are escaped, so these tags occur only as markup.
    let split = |text: &str, name: &str| {
        let (start, end) = (format!("<{name}>"), format!("</{name}>"));
        text.find(&start).zip(text.rfind(&end)).map(|(from, to)| (from..to + end.len(), end))
    };
    let Some(((versions, version_end), (markers, marker_end))) =
        split(text, "Version").zip(split(text, "DeleteMarker"))
    else {
        return;
    };
    let mut lists = [
        text[versions.clone()].split_inclusive(version_end.as_str()),
        text[markers.clone()].split_inclusive(marker_end.as_str()),
    ];
    let rows: String = order.iter().filter_map(|it| lists[usize::from(*it)].next()).collect();
    let (first, second) =
        if versions.start < markers.start { (versions, markers) } else { (markers, versions) };
    let parts = [&text[..first.start], &text[first.end..second.start], &rows, &text[second.end..]];
    *response.body_mut() = parts.concat().into();
}

impl Service {
    pub(crate) async fn list_object_versions(
        &self,
        request: S3Request<ListObjectVersionsInput>,
    ) -> S3Result<S3Response<ListObjectVersionsOutput>> {
        let client = self.client(&request)?;
        let input = request.input;
        let bucket = client.bucket(self.volume(), &input.bucket).await.map_err(errors::of)?;
        let encoding = NameEncoding::new(input.encoding_type.as_ref())?;
        let (max_keys, count) = page_size("max-keys", input.max_keys, self.settings.list_max)?;
        let [prefix, delimiter, marker, id_marker] =
            [&input.prefix, &input.delimiter, &input.key_marker, &input.version_id_marker]
                .map(|text| text.as_deref().unwrap_or_default());
        if !id_marker.is_empty() {
            if marker.is_empty() {
                let text = "version-id-marker requires key-marker";
                return Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text));
            }
            check_version_id(id_marker)?;
        }
        let query = Query::new(prefix, delimiter, count).after(marker, id_marker);
        let page = match bucket.metadata.contains_key(VERSIONING) {
            true => versioned(&client, &bucket, query).await,
            false => unversioned(&client, &bucket, query).await,
        };
        let Page { rows, common_prefixes, next_marker, last_id } = page.map_err(errors::of)?;
        let ends_with_row =
            rows.last().is_some_and(|row| next_marker.as_ref() == Some(&row.key.name));
        let order = RowOrder(rows.iter().map(|row| row.is_marker).collect());
        let (versions, markers) = split(rows, encoding);
        let mut response = S3Response::new(ListObjectVersionsOutput {
            name: Some(input.bucket),
            prefix: input.prefix.map(|prefix| encoding.encode(&prefix)),
            key_marker: Some(encoding.encode(&input.key_marker.unwrap_or_default())),
            version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
            max_keys: Some(max_keys),
            is_truncated: Some(next_marker.is_some()),
            versions: Some(versions),
            delete_markers: Some(markers),
            common_prefixes: Some(encoding.common_prefixes(&common_prefixes)),
            next_key_marker: next_marker.map(|name| encoding.encode(&name)),
            next_version_id_marker: last_id.filter(|_| ends_with_row),
            delimiter: encoding.delimiter(input.delimiter),
            encoding_type: input.encoding_type,
            request_charged: None,
        });
        response.extensions.insert(order);
        Ok(response)
    }
}
