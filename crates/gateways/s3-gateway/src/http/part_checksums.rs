//! Checksums of objects from multipart uploads.
//!
//! An upload can select a checksum algorithm and type. With `FULL_OBJECT`, which only CRCs support,
//! the object gets the checksum of all its data, combined from those of the parts. With
//! `COMPOSITE`, it gets the checksum of the parts' checksums, followed by the number of parts.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc_fast::{CrcAlgorithm, checksum_combine};
use http::HeaderMap;
use om_proto::s3::CHECKSUM;
use ozone_client::key::upload::UploadedPart;
use s3s::dto::{ChecksumAlgorithm, ChecksumType};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::http::checksums::{self, NAMES, Sums};

/// The header, and the property of a multipart upload, that names the checksum algorithm.
const ALGORITHM: &str = "x-amz-checksum-algorithm";
/// The header, and the property of an upload and its object, that holds the checksum type:
/// `FULL_OBJECT` or `COMPOSITE`.
pub const TYPE: &str = "x-amz-checksum-type";
/// The object property that holds the checksums of its parts, separated by spaces.
const OF_PARTS: &str = "x-amz-checksum-parts";
/// The checksum properties that are not returned as headers of an object.
pub const INTERNAL: [&str; 2] = [ALGORITHM, OF_PARTS];

/// The checksum algorithm and checksum type of a multipart upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wanted {
    /// The header name of the checksum, one of [`NAMES`].
    pub name: &'static str,
    pub is_composite: bool,
}

fn invalid(text: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidRequest, text)
}

/// Returns the CRC algorithm of a checksum name. Only CRCs of parts can be combined into a
/// full-object checksum.
fn crc(name: &str) -> Option<CrcAlgorithm> {
    match name.strip_prefix(CHECKSUM)? {
        "crc32" => Some(CrcAlgorithm::Crc32IsoHdlc),
        "crc32c" => Some(CrcAlgorithm::Crc32Iscsi),
        "crc64nvme" => Some(CrcAlgorithm::Crc64Nvme),
        _ => None,
    }
}

impl Wanted {
    fn new(algorithm: &str, kind: Option<&str>) -> S3Result<Self> {
        let name = checksums::of_algorithm(algorithm);
        let name =
            name.ok_or_else(|| invalid(format!("unknown checksum algorithm {algorithm}")))?;
        let crc = crc(name);
        let can_be_composite = !matches!(crc, Some(CrcAlgorithm::Crc64Nvme));
        let is_composite = match kind {
            None => can_be_composite,
            Some(ChecksumType::COMPOSITE) if can_be_composite => true,
            Some(ChecksumType::FULL_OBJECT) if crc.is_some() => false,
            Some(kind) => {
                return Err(invalid(format!(
                    "{algorithm} does not support the checksum type {kind}"
                )));
            }
        };
        Ok(Self { name, is_composite })
    }

    /// Parses the checksum algorithm and type from the headers of a request.
    ///
    /// # Errors
    /// The algorithm is unknown or missing, or does not support the checksum type.
    pub fn of_request(headers: &HeaderMap) -> S3Result<Option<Self>> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        match (header(ALGORITHM), header(TYPE)) {
            (Some(algorithm), kind) => Self::new(algorithm, kind).map(Some),
            (None, Some(_)) => {
                Err(invalid("x-amz-checksum-type requires x-amz-checksum-algorithm".to_owned()))
            }
            (None, None) => Ok(None),
        }
    }

    /// Reads the checksum algorithm and type from the stored properties of an upload.
    pub fn of_upload(properties: &BTreeMap<String, String>) -> Option<Self> {
        let kind = properties.get(TYPE).map(String::as_str);
        Self::new(properties.get(ALGORITHM)?, kind).ok()
    }

    /// Stores the checksum algorithm and type in the properties of a new upload.
    pub fn keep(self, properties: &mut BTreeMap<String, String>) {
        properties.insert(ALGORITHM.to_owned(), self.algorithm().as_str().to_owned());
        properties.insert(TYPE.to_owned(), self.kind().as_str().to_owned());
    }

    /// The algorithm as the S3 API names it, such as `CRC32`.
    pub fn algorithm(self) -> ChecksumAlgorithm {
        ChecksumAlgorithm::from(checksums::algorithm(self.name))
    }

    /// The checksum type as the S3 API names it: `COMPOSITE` or `FULL_OBJECT`.
    pub fn kind(self) -> ChecksumType {
        let kind =
            if self.is_composite { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT };
        ChecksumType::from_static(kind)
    }

    /// Computes the object's checksum from those of its parts. Returns `None` if a part has no
    /// checksum of this algorithm.
    fn whole(self, parts: &[&UploadedPart]) -> Option<String> {
        let decoded = |part: &&UploadedPart| STANDARD.decode(part.checksums.get(self.name)?).ok();
        if self.is_composite {
            let mut sums = Sums::of(self.name);
            for part in parts {
                sums.update(&decoded(part)?);
            }
            let sum = sums.finish().ok()?.checksums.remove(self.name)?;
            return Some(format!("{sum}-{}", parts.len()));
        }
        let algorithm = crc(self.name)?;
        let (mut whole, mut width) = (None, 0);
        for part in parts {
            let sum = decoded(part)?;
            width = sum.len();
            let sum = sum.into_iter().fold(0, |sum, byte| sum << 8 | u64::from(byte));
            let joined = |whole| checksum_combine(algorithm, whole, sum, part.size);
            whole = Some(whole.map_or(sum, joined));
        }
        Some(STANDARD.encode(&whole?.to_be_bytes()[8 - width..]))
    }

    /// Returns the checksum properties to store with the object made of `parts`. `claimed` is the
    /// object checksum that the client sent.
    ///
    /// # Errors
    /// `claimed` does not match the checksum computed from the parts.
    pub fn complete(
        self,
        parts: &[&UploadedPart],
        claimed: Option<&str>,
    ) -> S3Result<BTreeMap<String, String>> {
        let whole = self.whole(parts);
        if let Some(claimed) = claimed
            && whole.as_deref() != Some(claimed)
        {
            let whole = whole.as_deref().unwrap_or("unknown");
            let text = format!(
                "checksum mismatch: {} is {claimed}, but the checksum of the parts is {whole}",
                self.name
            );
            return Err(S3Error::with_message(S3ErrorCode::BadDigest, text));
        }
        let Some(whole) = whole else { return Ok(BTreeMap::new()) };
        let of_parts: Vec<&str> =
            parts.iter().filter_map(|part| part.checksums.get(self.name).map(|s| &**s)).collect();
        Ok(BTreeMap::from([
            (self.name.to_owned(), whole),
            (TYPE.to_owned(), self.kind().as_str().to_owned()),
            (OF_PARTS.to_owned(), of_parts.join(" ")),
        ]))
    }
}

/// Returns the checksum property for an upload that selected no algorithm: the default checksum, if
/// all parts have it.
pub fn by_default(parts: &[&UploadedPart]) -> BTreeMap<String, String> {
    let whole = Wanted { name: checksums::DEFAULT, is_composite: false }.whole(parts);
    whole.map(|whole| (checksums::DEFAULT.to_owned(), whole)).into_iter().collect()
}

/// Returns an object's checksum type, which defaults to `FULL_OBJECT`.
pub fn kind(properties: &BTreeMap<String, String>) -> ChecksumType {
    let kind = properties.get(TYPE).map_or(ChecksumType::FULL_OBJECT, String::as_str);
    ChecksumType::from(kind.to_owned())
}

/// Returns the header name of an object's checksum, and the checksums of its parts in order.
pub fn of_parts(
    properties: &BTreeMap<String, String>,
) -> Option<(&'static str, impl Iterator<Item = &str>)> {
    Some((algorithm_of(properties)?, properties.get(OF_PARTS)?.split(' ')))
}

/// Returns the header name of the checksum that is stored in an object's properties.
pub fn algorithm_of(properties: &BTreeMap<String, String>) -> Option<&'static str> {
    NAMES.into_iter().find(|name| properties.contains_key(*name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(name: &str, data: &[u8]) -> UploadedPart {
        let mut sums = Sums::of(NAMES.into_iter().find(|known| *known == name).unwrap());
        sums.update(data);
        UploadedPart {
            number: 1,
            size: data.len() as u64,
            modification_time: 0,
            etag: String::new(),
            checksums: sums.finish().unwrap().checksums,
        }
    }

    #[test]
    fn a_crc_of_all_data_comes_from_those_of_the_parts() {
        let data: Vec<u8> = (0..=255).cycle().take(10_000).collect();
        for algorithm in ["CRC32", "CRC32C", "CRC64NVME"] {
            let wanted = Wanted::new(algorithm, Some("FULL_OBJECT")).unwrap();
            let pieces = [&data[..1], &data[1..7000], &[], &data[7000..]];
            let parts = pieces.map(|piece| part(wanted.name, piece));
            let parts: Vec<&UploadedPart> = parts.iter().collect();
            let whole = part(wanted.name, &data).checksums[wanted.name].clone();
            let kept = wanted.complete(&parts, Some(&whole)).unwrap();
            assert_eq!(kept[wanted.name], whole, "{algorithm}");
            let last = parts[3].checksums[wanted.name].as_str();
            let (name, mut of_parts) = of_parts(&kept).unwrap();
            assert_eq!((name, of_parts.nth(3)), (wanted.name, Some(last)));
            assert!(wanted.complete(&parts, Some("AAAAAA==")).is_err());
        }
    }

    #[test]
    fn a_composite_sum_says_of_how_many_parts_it_is() {
        let wanted = Wanted::new("SHA256", None).unwrap();
        let part = part(wanted.name, &[b'A'; 1024]);
        let kept = wanted.complete(&[&part], None).unwrap();
        assert_eq!(kept[wanted.name], "Ok6Cs5b96ux6+MWQkJO7UBT5sKPBeXBLwvj/hK89smg=-1");
        assert_eq!(algorithm_of(&kept), Some(wanted.name));
        let without = UploadedPart { checksums: BTreeMap::new(), ..part };
        assert_eq!(wanted.complete(&[&without], None).unwrap(), BTreeMap::new());
    }

    #[test]
    fn not_every_algorithm_has_both_types() {
        for (algorithm, kind) in
            [("SHA256", "FULL_OBJECT"), ("CRC64NVME", "COMPOSITE"), ("MD4", "COMPOSITE")]
        {
            assert!(Wanted::new(algorithm, Some(kind)).is_err(), "{algorithm}");
        }
        assert_eq!(Wanted::new("crc64nvme", None).unwrap().kind().as_str(), "FULL_OBJECT");
    }
}
