//! From paths to volumes, buckets and keys (`OFSPath`).

use md5::{Digest, Md5};

use super::{FsError, FsSettings};

/// The first path component that `ofs` maps to the user's temporary bucket.
const TMP: &str = "tmp";

/// The root, volume or key to which a file system path refers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ResolvedPath {
    /// The root of `ofs`, which contains the volumes.
    Root,
    /// The directory of the named volume, which contains its buckets.
    Volume(String),
    /// A key, or the root of a bucket (no key).
    Key {
        /// The name of the volume that contains the bucket.
        volume: String,
        /// The name of the bucket that contains the key.
        bucket: String,
        /// The key name without leading or trailing slashes; empty for the bucket itself.
        key: String,
        /// Path of the bucket in the file system: `/volume/bucket`, `/tmp`, or nothing.
        prefix: String,
    },
}

impl ResolvedPath {
    /// Resolves an `ofs` path, mapping `/tmp` to the user's or the shared temporary bucket.
    pub(super) fn rooted(path: &str, settings: &FsSettings, user: &str) -> Self {
        let path = path.trim_matches('/');
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        if first.is_empty() {
            return Self::Root;
        }
        if first == TMP {
            let bucket =
                if settings.shared_tmp { TMP.to_owned() } else { hex::encode(Md5::digest(user)) };
            return Self::Key {
                volume: TMP.to_owned(),
                bucket,
                key: rest.to_owned(),
                prefix: format!("/{TMP}"),
            };
        }
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Self::Volume(first.to_owned());
        }
        Self::Key {
            volume: first.to_owned(),
            bucket: bucket.to_owned(),
            key: key.trim_matches('/').to_owned(),
            prefix: format!("/{first}/{bucket}"),
        }
    }

    /// Whether the path is the root of a bucket.
    pub fn is_bucket(&self) -> bool {
        matches!(self, Self::Key { key, .. } if key.is_empty())
    }

    /// Whether two keys are of one bucket.
    pub fn in_same_bucket(&self, other: &Self) -> bool {
        let ids = |resolved: &Self| match resolved {
            Self::Root => (String::new(), String::new()),
            Self::Volume(volume) => (volume.clone(), String::new()),
            Self::Key { volume, bucket, .. } => (volume.clone(), bucket.clone()),
        };
        ids(self) == ids(other)
    }
}

/// Rejects a relative path, or one with `.`, `..` or a colon in a component
/// (`OzoneFSUtils.isValidName`).
pub(super) fn check(path: &str) -> Result<(), FsError> {
    let bad = |part: &str| part == "." || part == ".." || part.contains(':');
    if !path.starts_with('/') || path.split('/').any(bad) {
        return Err(FsError::Illegal(format!("Invalid path name Invalid path Name {path}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_the_root_a_volume_a_bucket_or_a_key() {
        let settings = FsSettings::default();
        let resolve = |path| ResolvedPath::rooted(path, &settings, "root");
        let key = |volume: &str, bucket: &str, key: &str, prefix: &str| ResolvedPath::Key {
            volume: volume.to_owned(),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            prefix: prefix.to_owned(),
        };
        assert_eq!(resolve("/"), ResolvedPath::Root);
        assert_eq!(resolve("/v"), ResolvedPath::Volume("v".to_owned()));
        assert_eq!(resolve("/v/b"), key("v", "b", "", "/v/b"));
        assert_eq!(resolve("/v/b/a/c"), key("v", "b", "a/c", "/v/b"));
        let own = "63a9f0ea7bb98050796b649e85481845";
        assert_eq!(resolve("/tmp/a"), key("tmp", own, "a", "/tmp"));
        let shared = FsSettings { shared_tmp: true, ..FsSettings::default() };
        assert_eq!(ResolvedPath::rooted("/tmp", &shared, "root"), key("tmp", "tmp", "", "/tmp"));
        assert!(resolve("/v/b").is_bucket());
        assert!(!resolve("/v/b/k").is_bucket());
    }

    #[test]
    fn dots_and_colons_are_rejected() {
        assert!(check("/v/b/a..b").is_ok());
        for path in ["/v/../b", "/v/./b", "/v/b/a:b", "v"] {
            assert!(matches!(check(path), Err(FsError::Illegal(_))), "{path}");
        }
    }
}
