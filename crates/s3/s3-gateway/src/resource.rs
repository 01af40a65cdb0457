//! The bucket and key that a request addresses.

use http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;

/// A bucket, or an object in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    pub bucket: String,
    /// The object key; empty if the resource is the bucket itself.
    pub key: String,
}

fn label<'a>(headers: &'a HeaderMap, domains: &[String]) -> Option<&'a str> {
    let host = headers.get(http::header::HOST).and_then(|host| host.to_str().ok());
    let host = host.and_then(|host| host.split(':').next()).unwrap_or_default();
    domains.iter().find_map(|domain| host.strip_suffix(domain.as_str())?.strip_suffix('.'))
}

impl Resource {
    /// Extracts bucket and key from a request that `s3s` has not parsed yet. The bucket is the
    /// subdomain if the host is under one of `domains`, and otherwise the first path segment.
    pub fn of(uri: &Uri, headers: &HeaderMap, domains: &[String]) -> Self {
        let path = uri.path().strip_prefix('/').unwrap_or_default();
        let (bucket, key) = match label(headers, domains) {
            Some(bucket) => (bucket, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Self { bucket: decoded(bucket), key: decoded(key) }
    }

    /// Whether the request uses virtual-hosted style, with the bucket in the host name instead of
    /// the path.
    pub fn is_in_host(headers: &HeaderMap, domains: &[String]) -> bool {
        label(headers, domains).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_is_in_the_host_or_in_the_path() {
        let resource = |host: &str| {
            let headers = HeaderMap::from_iter([(http::header::HOST, host.parse().unwrap())]);
            let resource = Resource::of(
                &"/a/b%20c/d".parse().unwrap(),
                &headers,
                &["s3.example.com".to_owned()],
            );
            (resource.bucket, resource.key)
        };
        assert_eq!(resource("127.0.0.1:9878"), ("a".to_owned(), "b c/d".to_owned()));
        assert_eq!(
            resource("films.s3.example.com:9878"),
            ("films".to_owned(), "a/b c/d".to_owned())
        );
    }
}
