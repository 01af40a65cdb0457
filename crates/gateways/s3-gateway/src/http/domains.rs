//! Virtual-hosted style: the bucket in the `Host` header.

use s3s::S3Result;
use s3s::host::{MultiDomain, S3Host, VirtualHost};

/// Parses the `Host` header against the domains of `ozone.s3g.domain.name`, on any port. `s3s`
/// alone would treat `domain:9878` as a bucket name.
pub struct Domains {
    names: Vec<String>,
    parser: MultiDomain,
}

impl Domains {
    /// Creates a parser for the domains `names`, or returns `None` if there are none.
    ///
    /// # Errors
    /// A name is not a valid domain, or is a subdomain of another one.
    pub fn new(names: &[String]) -> anyhow::Result<Option<Self>> {
        if names.is_empty() {
            return Ok(None);
        }
        let parser = MultiDomain::new(names);
        let parser = parser.map_err(|error| anyhow::anyhow!("ozone.s3g.domain.name: {error}"))?;
        Ok(Some(Self { names: names.to_vec(), parser }))
    }
}

impl S3Host for Domains {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        let is_known =
            |name: &&str| self.names.iter().any(|domain| name.ends_with(domain.as_str()));
        let without_port = host.rsplit_once(':').map(|(name, _)| name).filter(is_known);
        let parsed = self.parser.parse_host_header(without_port.unwrap_or(host));
        let is_usable = parsed
            .as_ref()
            .is_ok_and(|virtual_host| virtual_host.bucket().is_none_or(|name| !name.contains(':')));
        // Another name with a port is that of the gateway, since it cannot be a bucket's.
        if !is_usable && host.contains(':') { Ok(VirtualHost::new(host)) } else { parsed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_is_no_part_of_a_bucket_name() {
        let domains = Domains::new(&["s3.test".to_owned(), "other.test:81".to_owned()]);
        let domains = domains.unwrap().unwrap();
        for (host, bucket) in [
            ("photos.s3.test", Some("photos")),
            ("photos.s3.test:9878", Some("photos")),
            ("s3.test:9878", None),
            ("photos.other.test:81", Some("photos")),
            ("gateway.example:9878", None),
            ("ozone_s3g:9878", None),
            ("photos.example", Some("photos.example")),
        ] {
            assert_eq!(domains.parse_host_header(host).unwrap().bucket(), bucket, "{host}");
        }
    }
}
