//! Directories with user metadata that no listing shows: a store with directories lists only the empty ones.

use std::collections::HashSet;

use http::{HeaderMap, Method, StatusCode};

use crate::listing::Version;
use crate::retry;
use crate::store::{S3Request, Store, status_of};

/// Directories that are remembered. One that is forgotten is looked up again.
const SEEN_MAX: usize = 100_000;

/// The directories of the keys that were listed.
#[derive(Default)]
pub(crate) struct Directories {
    seen: HashSet<String>,
}

impl Directories {
    /// The parents of a listed key that begin with `prefix`, and were neither listed nor returned before.
    pub fn new_parents(&mut self, key: &str, prefix: &str) -> Vec<String> {
        if self.seen.len() >= SEEN_MAX {
            self.seen.clear();
        }
        let paths = key.match_indices('/').map(|(at, _)| &key[..=at]);
        let new = paths.filter(|it| it.starts_with(prefix) && self.seen.insert((*it).to_owned()));
        new.filter(|it| *it != key).map(str::to_owned).collect()
    }
}

pub(crate) fn has_user_metadata(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| name.as_str().starts_with("x-amz-meta-"))
}

/// The directory as an object, if it has user metadata.
pub(crate) async fn with_metadata(store: &Store, key: &str) -> anyhow::Result<Option<Version>> {
    match retry::on_failure(async || store.head(&S3Request::new(Method::HEAD, key)).await).await {
        Ok(headers) => Ok(has_user_metadata(&headers).then(|| Version {
            key: key.to_owned(),
            etag: Some(String::new()),
            is_latest: true,
            ..Version::default()
        })),
        // Stores differ in how they reject the name of a mere prefix.
        Err(error) => match status_of(&error) {
            Some(StatusCode::NOT_FOUND | StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST) => {
                Ok(None)
            }
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_parent_is_looked_up_once_unless_it_was_listed() {
        let mut directories = Directories::default();
        assert_eq!(directories.new_parents("a/b/c/x", "a/b"), ["a/b/", "a/b/c/"]);
        assert!(directories.new_parents("a/b/d/", "a/b").is_empty());
        assert_eq!(directories.new_parents("a/b/d/e/x", "a/b"), ["a/b/d/e/"]);
    }
}
