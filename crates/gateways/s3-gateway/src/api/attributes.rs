//! `GetObjectAttributes`, and the lookup of an object's parts by part number.

use std::collections::BTreeMap;
use std::ops::Range;

use ozone_client::key::{Extent, Key, KeyPart};
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

use crate::api::storage;
use crate::api::versions;
use crate::http::checksum_elements;
use crate::http::part_checksums;
use crate::service::{Service, time};
use crate::sse::customer_keys::{self, CustomerKey};

/// The part of an object that a request selects with `partNumber`.
#[derive(PartialEq, Eq, Debug)]
pub struct PartOfObject {
    /// The byte range of the part within the object.
    pub bytes: Range<u64>,
    /// The number of parts in the object; `None` if the object is not from a multipart upload.
    pub count: Option<i32>,
    /// The zero-based index of the part among the object's parts.
    pub position: usize,
}

/// Finds the part with part number `number`. An object that was written in one request has only
/// part 1, which covers all its `size` bytes.
pub(crate) fn part(parts: &[KeyPart], size: u64, number: i32) -> Option<PartOfObject> {
    if parts.is_empty() {
        return (number == 1).then_some(PartOfObject { bytes: 0..size, count: None, position: 0 });
    }
    let number = u32::try_from(number).ok()?;
    let at = parts.iter().position(|part| part.number == number)?;
    let start = parts[..at].iter().map(|part| part.size).sum();
    let count = i32::try_from(parts.len()).ok();
    Some(PartOfObject { bytes: start..start + parts[at].size, count, position: at })
}

impl Service {
    pub(crate) async fn get_object_attributes(
        &self,
        request: S3Request<GetObjectAttributesInput>,
    ) -> S3Result<S3Response<GetObjectAttributesOutput>> {
        let client = self.client(&request)?.for_extent(Extent::Nothing);
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let input = request.input;
        let (object_path, asked) = ((&*input.bucket, &*input.key), input.version_id.as_deref());
        let (version, parts) = self.find_version(&client, object_path, asked).await?;
        let version_id = versions::shown(&version, asked);
        let object = self.object(version.key, parts, customer.as_ref()).await?;
        let (key, parts) = (object.key, object.parts);
        // Clients send the attribute names in one comma-separated header.
        let asked = input.object_attributes.iter().flat_map(|names| names.as_str().split(','));
        let asked: Vec<&str> = asked.map(str::trim).collect();
        let wants = |name: &str| asked.contains(&name);
        let after = input.part_number_marker.unwrap_or(0);
        let most = input.max_parts.unwrap_or(1000).clamp(0, 1000);
        let storage_class = StorageClass::from_static(storage::class(key.summary.replication));
        let shown = (wants(ObjectAttributes::OBJECT_PARTS) && !parts.is_empty())
            .then(|| page(&key.metadata, &parts, after, most));
        Ok(S3Response::new(GetObjectAttributesOutput {
            checksum: checksum(&key).filter(|_| wants(ObjectAttributes::CHECKSUM)),
            e_tag: key.summary.etag.map(ETag::Strong).filter(|_| wants(ObjectAttributes::ETAG)),
            last_modified: Some(time(key.summary.modification_time)),
            object_parts: shown,
            object_size: wants(ObjectAttributes::OBJECT_SIZE).then_some(object.size.cast_signed()),
            storage_class: wants(ObjectAttributes::STORAGE_CLASS).then_some(storage_class),
            version_id,
            ..GetObjectAttributesOutput::default()
        }))
    }
}

fn checksum(key: &Key) -> Option<Checksum> {
    part_checksums::algorithm_of(&key.metadata)?;
    let [crc32, crc32c, crc64nvme, sha1, sha256] = checksum_elements::to_fields(&key.metadata);
    Some(Checksum {
        checksum_crc32: crc32,
        checksum_crc32c: crc32c,
        checksum_crc64nvme: crc64nvme,
        checksum_sha1: sha1,
        checksum_sha256: sha256,
        checksum_type: Some(part_checksums::kind(&key.metadata)),
    })
}

fn page(
    properties: &BTreeMap<String, String>,
    parts: &[KeyPart],
    after: i32,
    most: i32,
) -> GetObjectAttributesParts {
    let signed = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
    let (name, of_parts) = part_checksums::of_parts(properties).unzip();
    let of_parts = of_parts.into_iter().flatten().map(Some).chain(std::iter::repeat(None));
    let mut shown: Vec<ObjectPart> = parts
        .iter()
        .zip(of_parts)
        .filter(|(part, _)| signed(part.number) > after)
        .map(|(part, sum)| {
            let sum = name.zip(sum).map(|(name, sum)| (name.to_owned(), sum.to_owned()));
            let [crc32, crc32c, crc64nvme, sha1, sha256] =
                checksum_elements::to_fields(&sum.into_iter().collect());
            ObjectPart {
                part_number: Some(signed(part.number)),
                size: Some(part.size.cast_signed()),
                checksum_crc32: crc32,
                checksum_crc32c: crc32c,
                checksum_crc64nvme: crc64nvme,
                checksum_sha1: sha1,
                checksum_sha256: sha256,
            }
        })
        .collect();
    let left = shown.len();
    shown.truncate(usize::try_from(most).unwrap_or(0));
    GetObjectAttributesParts {
        is_truncated: Some(shown.len() < left),
        max_parts: Some(most),
        next_part_number_marker: shown.last().and_then(|part| part.part_number),
        part_number_marker: Some(after),
        total_parts_count: i32::try_from(parts.len()).ok(),
        parts: Some(shown),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_found_by_the_number_that_it_had_in_the_upload() {
        let parts = [KeyPart { number: 2, size: 5 }, KeyPart { number: 7, size: 3 }];
        assert_eq!(
            part(&parts, 8, 7),
            Some(PartOfObject { bytes: 5..8, count: Some(2), position: 1 })
        );
        assert_eq!(part(&parts, 8, 1), None);
        assert_eq!(part(&[], 8, 1), Some(PartOfObject { bytes: 0..8, count: None, position: 0 }));
        assert_eq!(part(&[], 8, 2), None);
        assert_eq!(part(&parts, 8, -7), None);
    }
}
