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
    /// The page of a static website that a request names; `None` if its host is under none of `sites`. What an S3 request
    /// addresses is for `Adapter::path` to say.
    pub fn of_site(uri: &Uri, headers: &HeaderMap, sites: &[String]) -> Option<Self> {
        let (bucket, key) =
            (label(headers, sites)?, uri.path().strip_prefix('/').unwrap_or_default());
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(Self { bucket: decoded(bucket), key: decoded(key) })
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
    fn the_bucket_of_a_site_is_in_the_host() {
        let resource = |host: &str| {
            let headers = HeaderMap::from_iter([(http::header::HOST, host.parse().unwrap())]);
            let sites = ["web.example.com".to_owned()];
            Resource::of_site(&"/a/b%20c/d".parse().unwrap(), &headers, &sites)
        };
        assert_eq!(resource("127.0.0.1:9878"), None);
        assert_eq!(
            resource("films.web.example.com:9878"),
            Some(Resource { bucket: "films".to_owned(), key: "a/b c/d".to_owned() })
        );
    }
}
