//! Checksums in XML documents.
//!
//! `s3s` has fields for five algorithms. A checksum of another one passes through it in the field of SHA256, as
//! `ALGORITHM:VALUE`, and gets its own element outside. Base64 has no colon.

use bytes::Bytes;

use crate::http::checksums::{self, Checksums, NAMES};

/// How many of [`NAMES`] `s3s` knows. The last of them carries the others.
const KNOWN: usize = 5;
const START: &str = "<ChecksumSHA256>";
const END: &str = "</ChecksumSHA256>";

/// The fields of `s3s` for CRC32, CRC32C, CRC64NVME, SHA1 and SHA256.
pub type Fields = [Option<String>; KNOWN];

/// The fields for the checksums among these properties.
pub fn to_fields(properties: &Checksums) -> Fields {
    let mut fields: Fields = std::array::from_fn(|at| properties.get(NAMES[at]).cloned());
    let carried =
        |name: &&str| Some(format!("{}:{}", checksums::algorithm(name), properties.get(*name)?));
    if let Some(carried) = NAMES[KNOWN..].iter().find_map(carried) {
        fields[KNOWN - 1].get_or_insert(carried);
    }
    fields
}

/// The checksums in the fields of a request.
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

/// Rewrites the canonical document of a request for `s3s`.
pub fn pack(document: &[u8]) -> Bytes {
    let mut text = String::from_utf8_lossy(document).into_owned();
    for algorithm in NAMES[KNOWN..].iter().map(|name| checksums::algorithm(name)) {
        text = text.replace(&format!("<Checksum{algorithm}>"), &format!("{START}{algorithm}:"));
        text = text.replace(&format!("</Checksum{algorithm}>"), END);
    }
    text.into()
}

/// Rewrites a response of `s3s` for the client. Its text is escaped, so the tags occur only as markup.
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
