//! What a copy is a copy of. An Ozonide target stores this record with the object, and drops it when the object is written again.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue};
use sha2::{Digest, Sha256};

use crate::listing::Version;
use crate::store::{header, pair};

pub(crate) const HEADER: &str = "x-ozonide-copy-of";

const DERIVED_ETAG: &str = "-key";

/// Identifies a bucket across runs.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct BucketId {
    pub name: String,
    /// Its creation date, or the store's host name if that cannot be read. It stays the same behind a proxy.
    pub created: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Origin {
    bucket: BucketId,
    /// 1 for the copy of an original, 2 for the copy of such a copy, and so on.
    depth: u32,
    /// A digest of the key, so that the record does not apply after a rename.
    key: String,
    size: u64,
    /// A digest of the source's ETag and modification time. Some stores keep an ETag when the data change.
    state: String,
}

fn digest(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..12])
}

fn state_of(version: &Version) -> String {
    let modified = version.time().map(|time| time.timestamp_millis());
    digest(&format!("{} {}", version.etag.as_deref().unwrap_or_default(), modified.unwrap_or(0)))
}

impl Origin {
    /// The record for a copy of `source`, whose `HeadObject` response is `head`.
    pub fn for_copy_of(bucket: &BucketId, source: &Version, head: &HeaderMap) -> Self {
        Self {
            bucket: bucket.clone(),
            depth: Self::of(source, head).map_or(0, |it| it.depth).saturating_add(1),
            key: digest(&source.key),
            size: source.size,
            state: state_of(source),
        }
    }

    /// The record of a version, if that is an unchanged copy.
    pub fn of(version: &Version, head: &HeaderMap) -> Option<Self> {
        let pairs = header(head, HEADER)?.split('&').filter_map(|it| it.split_once('='));
        let pairs: BTreeMap<_, _> = pairs.collect();
        let text = |name| {
            Some(
                percent_encoding::percent_decode_str(pairs.get(name)?)
                    .decode_utf8()
                    .ok()?
                    .into_owned(),
            )
        };
        let origin = Self {
            bucket: BucketId { name: text("bucket")?, created: text("created")? },
            depth: text("depth")?.parse().ok()?,
            key: text("key")?,
            size: text("size")?.parse().ok()?,
            state: text("state")?,
        };
        // A file system client that changes the data removes the ETag, and the gateway then derives one.
        let is_of_s3 = |etag: &String| !etag.is_empty() && !etag.ends_with(DERIVED_ETAG);
        let is_unchanged = origin.size == version.size
            && (version.is_directory() || version.etag.as_ref().is_some_and(is_of_s3));
        (is_unchanged && origin.key == digest(&version.key)).then_some(origin)
    }

    pub fn header_value(&self) -> anyhow::Result<HeaderValue> {
        let pairs = [
            pair("bucket", &self.bucket.name),
            pair("created", &self.bucket.created),
            pair("depth", &self.depth.to_string()),
            pair("key", &self.key),
            pair("size", &self.size.to_string()),
            pair("state", &self.state),
        ];
        Ok(pairs.join("&").parse()?)
    }

    /// Whether the copy was made of this state of the source.
    pub fn names(&self, source: &Version) -> bool {
        self.state == state_of(source)
    }

    /// Whether the copy was made of another state of this object of `bucket`.
    pub fn is_outdated(&self, bucket: &BucketId, source: &Version) -> bool {
        self.bucket == *bucket && !self.names(source) && !source.is_directory()
    }

    /// Whether a copy with this record replaces the one with `earlier`. That needs the same source bucket. The source must also be no
    /// further from an original than before, since it could otherwise have been filled from the target.
    pub fn supersedes(&self, earlier: &Self) -> bool {
        self.bucket == earlier.bucket && self.depth <= earlier.depth
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(name: &str, created: &str) -> BucketId {
        BucketId { name: name.into(), created: created.into() }
    }

    fn object(key: &str, size: u64) -> Version {
        Version { key: key.into(), etag: Some("e".into()), size, ..Version::default() }
    }

    fn head(origin: &Origin) -> HeaderMap {
        HeaderMap::from_iter([(HEADER.parse().unwrap(), origin.header_value().unwrap())])
    }

    #[test]
    fn a_record_applies_only_to_the_object_that_it_was_written_with() {
        let origin = Origin::for_copy_of(&bucket("b", "a&b=c"), &object("k", 3), &HeaderMap::new());
        assert_eq!(Origin::of(&object("k", 3), &head(&origin)).as_ref(), Some(&origin));
        let rewritten = Version { etag: Some("1f-key".into()), ..object("k", 3) };
        for changed in [object("renamed", 3), object("k", 4), rewritten] {
            assert_eq!(Origin::of(&changed, &head(&origin)), None, "{changed:?}");
        }
    }

    #[test]
    fn only_its_own_source_replaces_a_copy() {
        let of = |source: &BucketId, head: &HeaderMap| {
            Origin::for_copy_of(source, &object("k", 3), head)
        };
        let (source, original) = (bucket("b", "monday"), HeaderMap::new());
        let copy = of(&source, &original);
        assert!(copy.supersedes(&copy));
        assert!(!of(&bucket("b", "tuesday"), &original).supersedes(&copy));
        assert!(!of(&bucket("other", "monday"), &original).supersedes(&copy));
        assert!(!of(&source, &head(&copy)).supersedes(&copy), "the source has become a copy");
    }
}
