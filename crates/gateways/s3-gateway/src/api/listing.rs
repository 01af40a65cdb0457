//! ListObjects and ListObjectsV2, and what all listings have in common.

use std::collections::BTreeMap;

use futures_util::future::OptionFuture;
use ozone_client::OzoneClient;
use ozone_client::key::listing::{ListedKey, Listing, Query};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::{storage, summary};
use crate::http::{checksums, errors, part_checksums};
use crate::service::{Service, owner, time};

/// The characters that `encoding-type=url` percent-encodes.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// How key names and prefixes are encoded in a listing response.
#[derive(Clone, Copy)]
pub(crate) enum NameEncoding {
    Plain,
    Url,
}

impl NameEncoding {
    /// Parses the query parameter `encoding-type`.
    pub(crate) fn new(encoding: Option<&EncodingType>) -> S3Result<Self> {
        match encoding.map(EncodingType::as_str) {
            None => Ok(Self::Plain),
            Some(EncodingType::URL) => Ok(Self::Url),
            Some(other) => {
                let text = format!("encoding-type must be url, got {other}");
                Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text))
            }
        }
    }

    pub(crate) fn encode(self, name: &str) -> String {
        match self {
            Self::Plain => name.to_owned(),
            Self::Url => utf8_percent_encode(name, ESCAPED).to_string(),
        }
    }

    /// Encodes the request's delimiter for the response. An empty delimiter is omitted.
    pub(crate) fn delimiter(self, given: Option<String>) -> Option<String> {
        given.filter(|delimiter| !delimiter.is_empty()).map(|delimiter| self.encode(&delimiter))
    }

    pub(crate) fn common_prefixes(self, names: &[String]) -> Vec<CommonPrefix> {
        names.iter().map(|name| CommonPrefix { prefix: Some(self.encode(name)) }).collect()
    }
}

/// The checksum algorithms and checksum type that a listing reports for an object.
pub(crate) struct Checksums {
    pub algorithms: Option<Vec<ChecksumAlgorithm>>,
    pub kind: Option<ChecksumType>,
}

impl Checksums {
    pub(crate) fn of(properties: &BTreeMap<String, String>) -> Self {
        let names = checksums::NAMES.iter().filter(|name| properties.contains_key(**name));
        let algorithms: Vec<ChecksumAlgorithm> =
            names.map(|name| checksums::algorithm(name).into()).collect();
        let kind = (!algorithms.is_empty()).then(|| part_checksums::kind(properties));
        Self { algorithms: kind.is_some().then_some(algorithms), kind }
    }
}

/// Validates a page size parameter such as `max-keys`. Returns the value to echo in the response,
/// and the number of entries to list, capped at `limit`.
pub(crate) fn page_size(parameter: &str, asked: Option<i32>, limit: u32) -> S3Result<(i32, u32)> {
    let asked = asked.unwrap_or(1000);
    let count = u32::try_from(asked).map_err(|_| {
        let text = format!("{parameter} must not be negative, got {asked}");
        S3Error::with_message(S3ErrorCode::InvalidArgument, text)
    })?;
    Ok((asked, count.min(limit)))
}

fn contents(keys: Vec<ListedKey>, encoding: NameEncoding, with_owner: bool) -> Vec<Object> {
    let object = |key: ListedKey| {
        let (checksums, key) = (Checksums::of(&key.checksums), summary::with_etag(key.summary));
        Object {
            checksum_algorithm: checksums.algorithms,
            checksum_type: checksums.kind,
            e_tag: key.etag.map(ETag::Strong),
            key: Some(encoding.encode(&key.name)),
            last_modified: Some(time(key.modification_time)),
            owner: key.owner.as_deref().filter(|_| with_owner).map(owner),
            restore_status: None,
            size: Some(key.data_size.cast_signed()),
            storage_class: Some(ObjectStorageClass::from_static(storage::class(key.replication))),
        }
    };
    keys.into_iter().map(object).collect()
}

impl Service {
    async fn find_objects(
        &self,
        client: &OzoneClient,
        bucket: &str,
        query: Query<'_>,
    ) -> S3Result<Listing<ListedKey>> {
        // The lookup checks the caller's right and tells the layout. That hardly ever changes, so the listing need not wait for it.
        let seen = self.buckets.last_seen(bucket);
        let early =
            OptionFuture::from(seen.as_ref().map(|seen| client.object_listing(seen, query)));
        let (bucket, early) = tokio::join!(self.buckets.load(client, bucket), early);
        let bucket = bucket.map_err(errors::of)?;
        let page = match early.filter(|_| seen.is_some_and(|seen| seen.layout == bucket.layout)) {
            Some(page) => page,
            None => client.object_listing(&bucket, query).await,
        };
        let page = page.map_err(errors::of)?;
        self.metrics.listed_keys.add((page.items.len() + page.common_prefixes.len()) as u64);
        Ok(page)
    }

    pub(crate) async fn list_objects(
        &self,
        request: S3Request<ListObjectsInput>,
    ) -> S3Result<S3Response<ListObjectsOutput>> {
        let client = self.client(&request)?;
        let input = request.input;
        let encoding = NameEncoding::new(input.encoding_type.as_ref())?;
        let (max_keys, count) = page_size("max-keys", input.max_keys, self.settings.list_max)?;
        let [prefix, delimiter, marker] = [&input.prefix, &input.delimiter, &input.marker]
            .map(|text| text.as_deref().unwrap_or_default());
        let query = Query::new(prefix, delimiter, count).after(marker, "");
        let page = self.find_objects(&client, &input.bucket, query).await?;
        // As at AWS, `NextMarker` is returned only with a delimiter. Otherwise the client continues
        // after the last key.
        let next_marker = page.next_marker.as_ref().filter(|_| input.delimiter.is_some());
        Ok(S3Response::new(ListObjectsOutput {
            name: Some(input.bucket),
            prefix: Some(encoding.encode(prefix)),
            marker: Some(encoding.encode(marker)),
            max_keys: Some(max_keys),
            is_truncated: Some(page.next_marker.is_some()),
            next_marker: next_marker.map(|name| encoding.encode(name)),
            contents: Some(contents(page.items, encoding, true)),
            common_prefixes: Some(encoding.common_prefixes(&page.common_prefixes)),
            delimiter: encoding.delimiter(input.delimiter),
            encoding_type: input.encoding_type,
            request_charged: None,
        }))
    }

    pub(crate) async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let client = self.client(&request)?;
        let headers = self.semantics_headers(&request, &request.input.bucket).await?;
        let input = request.input;
        let encoding = NameEncoding::new(input.encoding_type.as_ref())?;
        let (max_keys, count) = page_size("max-keys", input.max_keys, self.settings.list_max)?;
        let marker = match &input.continuation_token {
            Some(token) => from_token(token)?,
            None => input.start_after.clone().unwrap_or_default(),
        };
        let [prefix, delimiter] =
            [&input.prefix, &input.delimiter].map(|text| text.as_deref().unwrap_or_default());
        let query = Query::new(prefix, delimiter, count).after(&marker, "");
        let page = self.find_objects(&client, &input.bucket, query).await?;
        let output = ListObjectsV2Output {
            name: Some(input.bucket),
            prefix: Some(encoding.encode(prefix)),
            max_keys: Some(max_keys),
            key_count: i32::try_from(page.items.len() + page.common_prefixes.len()).ok(),
            continuation_token: input.continuation_token,
            is_truncated: Some(page.next_marker.is_some()),
            next_continuation_token: page.next_marker.as_deref().map(to_token),
            contents: Some(contents(page.items, encoding, input.fetch_owner == Some(true))),
            common_prefixes: Some(encoding.common_prefixes(&page.common_prefixes)),
            delimiter: encoding.delimiter(input.delimiter),
            encoding_type: input.encoding_type,
            start_after: input.start_after.map(|start| encoding.encode(&start)),
            request_charged: None,
        };
        Ok(S3Response::with_headers(output, headers))
    }
}

/// Encodes a key name as a continuation token. The token is opaque so that clients do not build
/// their own.
fn to_token(name: &str) -> String {
    hex::encode(name)
}

fn from_token(token: &str) -> S3Result<String> {
    let name = hex::decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    name.ok_or_else(|| {
        let text = "the continuation token is not valid";
        S3Error::with_message(S3ErrorCode::InvalidArgument, text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_gives_the_name_back() {
        for name in ["", "a b/ü", "\u{1}"] {
            assert_eq!(from_token(&to_token(name)).unwrap(), name);
        }
        for wrong in ["x", "zz", "ff", "ü"] {
            assert!(from_token(wrong).is_err(), "{wrong}");
        }
    }
}
