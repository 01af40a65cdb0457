//! What a request is about.

use http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;

/// A bucket, or an object of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    pub bucket: String,
    /// Empty for the bucket itself.
    pub key: String,
}

fn label<'a>(headers: &'a HeaderMap, domains: &[String]) -> Option<&'a str> {
    let host = headers.get(http::header::HOST).and_then(|host| host.to_str().ok());
    let host = host.and_then(|host| host.split(':').next()).unwrap_or_default();
    domains.iter().find_map(|domain| host.strip_suffix(domain.as_str())?.strip_suffix('.'))
}

impl Resource {
    /// As a request names it, before s3s has looked at it. The bucket is the first label of a host below one of `domains`, else the first
    /// part of the path.
    pub fn of(uri: &Uri, headers: &HeaderMap, domains: &[String]) -> Self {
        let path = uri.path().strip_prefix('/').unwrap_or_default();
        let (bucket, key) = match label(headers, domains) {
            Some(bucket) => (bucket, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Self { bucket: decoded(bucket), key: decoded(key) }
    }

    /// Whether the bucket is in the host, and not in the path.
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
