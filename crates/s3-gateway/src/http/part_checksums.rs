//! Checksums of objects that are uploaded in parts.
//!
//! An upload can name an algorithm. Its object then has the checksum of all its data, which is worked out from those of the parts
//! (`FULL_OBJECT`, only for CRCs), or the checksum of the checksums of the parts, and how many these are (`COMPOSITE`).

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

/// Of an upload: the property that names the algorithm.
const ALGORITHM: &str = "x-amz-checksum-algorithm";
/// Of an upload and its object: the property, and the header, that says which of the two it is.
pub const TYPE: &str = "x-amz-checksum-type";
/// Of an object: the property with the checksums of its parts.
const OF_PARTS: &str = "x-amz-checksum-parts";
/// What is no header of an object.
pub const INTERNAL: [&str; 2] = [ALGORITHM, OF_PARTS];

/// What an upload wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wanted {
    /// One of [`NAMES`].
    pub name: &'static str,
    pub is_composite: bool,
}

fn invalid(text: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidRequest, text)
}

/// Those that can be worked out for all data from those of the parts.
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

    /// What the headers of a new upload say.
    ///
    /// # Errors
    /// There is no such algorithm, or not of that type.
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

    /// What an upload has kept.
    pub fn of_upload(properties: &BTreeMap<String, String>) -> Option<Self> {
        let kind = properties.get(TYPE).map(String::as_str);
        Self::new(properties.get(ALGORITHM)?, kind).ok()
    }

    /// Notes it with a new upload.
    pub fn keep(self, properties: &mut BTreeMap<String, String>) {
        properties.insert(ALGORITHM.to_owned(), self.algorithm().as_str().to_owned());
        properties.insert(TYPE.to_owned(), self.kind().as_str().to_owned());
    }

    /// As clients call it.
    pub fn algorithm(self) -> ChecksumAlgorithm {
        ChecksumAlgorithm::from(checksums::algorithm(self.name))
    }

    /// As clients call it.
    pub fn kind(self) -> ChecksumType {
        let kind =
            if self.is_composite { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT };
        ChecksumType::from_static(kind)
    }

    /// The sum of an object of these parts; `None` if one has none of this algorithm.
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

    /// What the object of these parts keeps. `claimed` is what the client says of the whole.
    ///
    /// # Errors
    /// The client says something else.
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

/// What the object of an upload without an algorithm keeps: the default checksum, if all its parts have it.
pub fn by_default(parts: &[&UploadedPart]) -> BTreeMap<String, String> {
    let whole = Wanted { name: checksums::DEFAULT, is_composite: false }.whole(parts);
    whole.map(|whole| (checksums::DEFAULT.to_owned(), whole)).into_iter().collect()
}

/// The type of the checksums of an object.
pub fn kind(properties: &BTreeMap<String, String>) -> ChecksumType {
    let kind = properties.get(TYPE).map_or(ChecksumType::FULL_OBJECT, String::as_str);
    ChecksumType::from(kind.to_owned())
}

/// The checksums of the parts of an object, and their name.
pub fn of_parts(
    properties: &BTreeMap<String, String>,
) -> Option<(&'static str, impl Iterator<Item = &str>)> {
    Some((algorithm_of(properties)?, properties.get(OF_PARTS)?.split(' ')))
}

/// The header of the checksum that an object has.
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
