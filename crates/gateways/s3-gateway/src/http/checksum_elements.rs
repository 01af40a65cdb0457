//! Carries checksums between XML documents and the types of `s3s`.
//!
//! `s3s` has fields for only five algorithms. A checksum of any other algorithm passes through
//! `s3s` in the SHA256 field, as `ALGORITHM:VALUE`, and has its own XML element on the wire. This
//! is unambiguous because Base64 has no colon.

use bytes::Bytes;

use crate::http::checksums::{self, Checksums, NAMES};

/// The number of leading algorithms in [`NAMES`] for which `s3s` has a field. The last of these
/// fields also carries the other algorithms.
const KNOWN: usize = 5;
const START: &str = "<ChecksumSHA256>";
const END: &str = "</ChecksumSHA256>";

/// The fields of `s3s` for CRC32, CRC32C, CRC64NVME, SHA1 and SHA256.
pub type Fields = [Option<String>; KNOWN];

/// Converts the checksums among an object's properties to the fields of `s3s`.
pub fn to_fields(properties: &Checksums) -> Fields {
    let mut fields: Fields = std::array::from_fn(|at| properties.get(NAMES[at]).cloned());
    let carried =
        |name: &&str| Some(format!("{}:{}", checksums::algorithm(name), properties.get(*name)?));
    if let Some(carried) = NAMES[KNOWN..].iter().find_map(carried) {
        fields[KNOWN - 1].get_or_insert(carried);
    }
    fields
}

/// Converts the checksum fields of `s3s` to checksums by header name.
pub fn from_fields(fields: Fields) -> Checksums {
    let given = NAMES.into_iter().zip(fields).filter_map(|(name, value)| Some((name, value?)));
    let checksums = given.map(|(name, value)| {
        let (name, value) = carried(&value).unwrap_or((name, &value));
        (name.to_owned(), value.to_owned())
    });
    checksums.collect()
}

fn carried(text: &str) -> Option<(&'static str, &str)> {
    let (algorithm, value) = text.split_once(':')?;
    Some((checksums::of_algorithm(algorithm)?, value))
}

/// Rewrites a canonical request document so that checksums unknown to `s3s` are in `ChecksumSHA256`
/// elements.
pub fn pack(document: &[u8]) -> Bytes {
    let mut text = String::from_utf8_lossy(document).into_owned();
    for algorithm in NAMES[KNOWN..].iter().map(|name| checksums::algorithm(name)) {
        text = text.replace(&format!("<Checksum{algorithm}>"), &format!("{START}{algorithm}:"));
        text = text.replace(&format!("</Checksum{algorithm}>"), END);
    }
    text.into()
}

/// Rewrites a response of `s3s` so that each checksum carried in `ChecksumSHA256` gets its own
/// element. Text is escaped, so the tags occur only as markup.
pub fn unpack(document: Bytes) -> Bytes {
    let Some(text) = std::str::from_utf8(&document).ok().filter(|text| text.contains(START)) else {
        return document;
    };
    let mut pieces = text.split(START);
    let mut output = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let element = piece.split_once(END).and_then(|(text, rest)| Some((carried(text)?, rest)));
        match element {
            Some(((name, value), rest)) => {
                let algorithm = checksums::algorithm(name);
                output += &format!("<Checksum{algorithm}>{value}</Checksum{algorithm}>{rest}");
            }
            None => output.extend([START, piece]),
        }
    }
    output.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_algorithm_passes_through_the_fields() {
        for name in NAMES {
            let checksums = Checksums::from([(name.to_owned(), "AAAA".to_owned())]);
            assert_eq!(from_fields(to_fields(&checksums)), checksums);
        }
        let document = "<P><ChecksumSHA256>a</ChecksumSHA256><ChecksumMD5>b</ChecksumMD5></P>";
        assert!(!String::from_utf8_lossy(&pack(document.as_bytes())).contains("ChecksumMD5"));
        assert_eq!(unpack(pack(document.as_bytes())), document);
    }
}
