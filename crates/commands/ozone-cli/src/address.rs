//! Addresses of volumes, buckets and keys: `/vol/bucket/key`, `o3://service/vol/bucket/key`,
//! `o3://host:port/…` (`OzoneAddress`).

use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone_client::OmAddress;
use ozone_client::acl::AclObject;

/// A parsed Ozone address: a cluster, and optionally a volume, bucket and key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    /// The URI scheme if it is not `o3`. No command supports such a scheme.
    pub foreign_scheme: Option<String>,
    /// The Ozone Managers of the cluster that the address names.
    pub om: OmAddress,
    /// Volume; empty if not named.
    pub volume: String,
    /// Bucket; empty if not named.
    pub bucket: String,
    /// The key name exactly as written; its slashes are not normalized.
    pub key: String,
}

/// What a command needs its address to name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Only the cluster, with no volume, bucket or key.
    Root,
    /// A volume.
    Volume,
    /// A bucket.
    Bucket,
    /// A key.
    Key,
    /// A volume or a bucket.
    VolumeOrBucket,
    /// A prefix of keys.
    Prefix,
}

impl Address {
    /// Parses an Ozone address.
    ///
    /// # Errors
    /// The port is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        // A scheme can only come before the first slash. Later colons belong to names, which may
        // contain any character.
        let (scheme, rest) = match (text.find(':'), text.find('/')) {
            (Some(colon), Some(slash)) if colon > 0 && slash == colon + 1 => {
                (Some(&text[..colon]), &text[slash..])
            }
            _ => (None, text),
        };
        let (authority, path) = match rest.strip_prefix("//").filter(|rest| !rest.is_empty()) {
            Some(rest) => rest.find('/').map_or((rest, ""), |slash| rest.split_at(slash)),
            None => ("", rest),
        };
        let path = path.trim_start_matches('/');
        let (volume, rest) = path.split_once('/').unwrap_or((path, ""));
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        Ok(Self {
            foreign_scheme: scheme.filter(|scheme| *scheme != "o3").map(str::to_owned),
            om: om_address(authority)?,
            volume: volume.to_owned(),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
        })
    }

    /// Checks that the address has the parts that a command of this `kind` needs, with the error
    /// messages of the Java Ozone shell.
    ///
    /// # Errors
    /// A message that names the missing or extra part.
    pub fn require(self, kind: Kind) -> Result<Self, String> {
        let (volume, bucket, key) =
            (!self.volume.is_empty(), !self.bucket.is_empty(), !self.key.is_empty());
        let wrong = match kind {
            Kind::Root if volume || bucket || key => {
                "Invalid URI. Volume/bucket/key elements should not been used"
            }
            Kind::Volume if key || volume && bucket => {
                "Invalid volume name. Delimiters (/) not allowed in volume name"
            }
            Kind::Volume if !volume => "Volume name is required",
            Kind::Bucket if key => "Invalid bucket name. Delimiters (/) not allowed in bucket name",
            Kind::Bucket if !volume => "Volume name is required.",
            Kind::Bucket if !bucket => "Bucket name is required.",
            Kind::Key if !key => "Key name is missing.",
            Kind::Prefix if !key => "prefix name is missing.",
            Kind::Key | Kind::Prefix if !volume => "Volume name is missing",
            Kind::Key | Kind::Prefix if !bucket => "Bucket name is missing",
            Kind::VolumeOrBucket if key && !is_snapshot(&self.key) => {
                "Key address is not supported."
            }
            Kind::VolumeOrBucket if !volume => "Volume name is missing.",
            _ => return Ok(self),
        };
        Err(wrong.to_owned())
    }

    /// Rejects any scheme other than `o3`. The Java Ozone shell checks the scheme only when it
    /// connects.
    ///
    /// # Errors
    /// A message that names the scheme to use.
    pub fn require_scheme(&self) -> Result<(), String> {
        match self.foreign_scheme.as_deref() {
            None => Ok(()),
            Some("http") => {
                Err("REST schema is not supported any more. Please use AWS S3 protocol \
                                 if you need REST interface."
                    .to_owned())
            }
            Some(other) => Err(format!(
                "Invalid URI, unknown protocol scheme: {other}. Use o3:// as the scheme"
            )),
        }
    }

    /// Returns `/volume/bucket/key`, the form in which messages name a key.
    pub fn key_path(&self) -> String {
        format!("/{}/{}/{}", self.volume, self.bucket, self.key)
    }

    /// Returns the volume, bucket, key or prefix that this address names, for ACL commands.
    pub fn acl_object(&self, store: StoreType, prefix: bool) -> AclObject {
        let (kind, path) = if !self.key.is_empty() {
            let kind = if prefix { ObjectType::Prefix } else { ObjectType::Key };
            (kind, self.key_path())
        } else if !self.bucket.is_empty() {
            (ObjectType::Bucket, format!("/{}/{}", self.volume, self.bucket))
        } else {
            (ObjectType::Volume, format!("/{}", self.volume))
        };
        AclObject { kind, store, path }
    }
}

/// Whether `key` has the form `.snapshot/name`, the root of a snapshot.
fn is_snapshot(key: &str) -> bool {
    key.strip_prefix(".snapshot/").is_some_and(|name| !name.trim_end_matches('/').contains('/'))
}

fn om_address(authority: &str) -> Result<OmAddress, String> {
    if authority.is_empty() {
        return Ok(OmAddress::Configured);
    }
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            let number = port.parse().ok().filter(|port: &u16| *port != 0);
            let number = number.ok_or_else(|| format!("Invalid URI: {port:?} is not a port"))?;
            (host, Some(number))
        }
        _ => (authority, None),
    };
    Ok(OmAddress::Named(host.trim_matches(['[', ']']).to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(text: &str) -> (String, String, String) {
        let address = Address::parse(text).unwrap();
        (address.volume, address.bucket, address.key)
    }

    fn owned(volume: &str, bucket: &str, key: &str) -> (String, String, String) {
        (volume.to_owned(), bucket.to_owned(), key.to_owned())
    }

    #[test]
    fn short_and_full_forms_name_the_same() {
        for text in ["v/b/k", "/v/b/k", "//v/b/k", "o3:///v/b/k", "o3://svc/v/b/k"] {
            let expected =
                if text == "//v/b/k" { owned("b", "k", "") } else { owned("v", "b", "k") };
            assert_eq!(parts(text), expected, "{text}");
        }
        assert_eq!(parts("v/b//a/ b#?"), owned("v", "b", "/a/ b#?"));
        assert_eq!(parts("v/b/colon:key/"), owned("v", "b", "colon:key/"));
        assert_eq!(parts(""), owned("", "", ""));
    }

    #[test]
    fn a_key_may_have_any_name() {
        for key in [
            "http://example.com/page",
            "a:/b",
            "C:/dir/file",
            "//x",
            "/x",
            "%2F",
            "%",
            "?a=b&c",
            "#part",
            " a  b ",
            "-f",
            "--",
            "ü/日本/🦀",
            "o3://svc/v/b/k",
            "back\\slash",
            "a/../b",
            "line\nbreak",
        ] {
            for front in ["/v/b/", "v/b/", "o3://svc/v/b/", "o3:///v/b/", "o3:/v/b/"] {
                let text = format!("{front}{key}");
                assert_eq!(parts(&text), owned("v", "b", key), "{text}");
                let address = Address::parse(&text).unwrap().require(Kind::Key).unwrap();
                assert!(address.require_scheme().is_ok(), "{text}");
                let object = address.acl_object(StoreType::Ozone, true);
                assert_eq!(object.path, format!("/v/b/{key}"));
            }
        }
    }

    #[test]
    fn the_cluster_is_a_service_or_a_host() {
        let om = |text| Address::parse(text).unwrap().om;
        assert_eq!(om("/v"), OmAddress::Configured);
        assert_eq!(om("o3://svc/v"), OmAddress::Named("svc".to_owned(), None));
        assert_eq!(om("o3://[::1]:9862/"), OmAddress::Named("::1".to_owned(), Some(9862)));
        let foreign = Address::parse("hdfs://h/v").unwrap().require_scheme().unwrap_err();
        assert!(foreign.contains("unknown protocol scheme: hdfs"));
    }

    #[test]
    fn what_an_address_lacks_is_reported_in_the_java_words() {
        let rejected = |text, kind| Address::parse(text).unwrap().require(kind).unwrap_err();
        assert_eq!(rejected("v", Kind::Bucket), "Bucket name is required.");
        assert_eq!(rejected("v/b", Kind::Key), "Key name is missing.");
        assert_eq!(rejected("/", Kind::Volume), "Volume name is required");
        assert!(rejected("v/b", Kind::Volume).starts_with("Invalid volume name."));
        assert!(rejected("v/b/k", Kind::Bucket).starts_with("Invalid bucket name."));
        assert!(Address::parse("v/b/.snapshot/s").unwrap().require(Kind::VolumeOrBucket).is_ok());
    }
}
