//! What is refused before anything is done, since doing less than was asked for would do harm.

use http::Uri;
use s3s::{S3Error, S3ErrorCode, S3Result};

fn not_yet(what: &str) -> S3Error {
    S3Error::with_message(S3ErrorCode::NotImplemented, format!("{what} not supported yet"))
}

/// `DELETE /bucket?some-configuration` deletes no bucket: a write may name only what it understands. Names that begin with `x-` are
/// for whoever reads the logs.
pub fn refuse_subresources(uri: &Uri, known: &[&str]) -> S3Result<()> {
    let query = uri.query().unwrap_or_default();
    let unknown = form_urlencoded::parse(query.as_bytes())
        .map(|(name, _)| name)
        .find(|name| !known.contains(&&**name) && !name.to_ascii_lowercase().starts_with("x-"));
    match unknown {
        Some(name) => Err(not_yet(&format!("the sub-resource {name:?} is"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_names_only_what_it_understands() {
        let refused =
            |uri: &str| refuse_subresources(&uri.parse().unwrap(), &["versionId"]).is_err();
        assert!(!refused("/b/k"));
        assert!(!refused("/b/k?versionId=null&x-id=DeleteObject"));
        assert!(refused("/b?inventory"));
        assert!(refused("/b/k?versionid=1"));
    }
}
