//! Signature Version 4 of a request: its canonical form, the string to sign, and signing as a client.

use std::fmt::Write as _;

use chrono::{DateTime, Utc};
use http::Uri;
use http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

use crate::SigningKey;

/// What AWS leaves as it is in names and values of a query.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The same in a path.
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');
/// The name of the algorithm in requests.
pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The format of `X-Amz-Date`.
pub const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// The day, region and service that a key of version 4 is for.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Scope {
    pub day: String,
    pub region: String,
    pub service: String,
}

impl Scope {
    /// The key of a secret for this scope.
    pub fn signing_key(&self, secret: &str) -> SigningKey {
        SigningKey::derive(secret, &self.day, &self.region, &self.service)
    }

    /// Of `KEY/20261222/us-east-1/s3/aws4_request`.
    pub fn of(credential: &str) -> Option<Self> {
        let mut parts = credential.rsplitn(5, '/').skip(1).map(str::to_owned);
        let (service, region, day) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Self { day, region, service })
    }

    /// A key of one day signs only requests of that day.
    ///
    /// # Errors
    /// The day is not that of `time`, or the service is unknown.
    pub fn validate(&self, time: &str) -> Result<(), &'static str> {
        if time.get(..8) != Some(&self.day) {
            return Err("the date of the credential scope does not match X-Amz-Date");
        }
        if !matches!(&*self.service, "s3" | "iam" | "sts") {
            return Err("the service of the credential must be s3, iam or sts");
        }
        Ok(())
    }

    /// The scope as it appears in a credential.
    pub fn text(&self) -> String {
        format!("{}/{}/{}/aws4_request", self.day, self.region, self.service)
    }
}

fn encode(text: &str, set: &'static AsciiSet) -> String {
    let bytes: Vec<u8> = percent_decode_str(text).collect();
    percent_encoding::percent_encode(&bytes, set).to_string()
}

/// Names and values in the order of their written form.
fn query_of(uri: &Uri) -> Vec<(String, String)> {
    let pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let written = |text: &str| utf8_percent_encode(text, IN_QUERY).to_string();
    let mut pairs: Vec<_> = pairs.map(|(name, value)| (written(&name), written(&value))).collect();
    pairs.sort_unstable();
    pairs
}

fn one_space(value: &str) -> String {
    value.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
}

/// What version 4 signs.
pub fn string_to_sign(
    parts: &Parts,
    time: &str,
    scope: &Scope,
    names: &str,
    payload: &str,
) -> String {
    let query = query_of(&parts.uri).into_iter().filter(|(name, _)| name != "X-Amz-Signature");
    let query: Vec<String> = query.map(|(name, value)| format!("{name}={value}")).collect();
    let mut request =
        format!("{}\n{}\n{}\n", parts.method, encode(parts.uri.path(), IN_PATH), query.join("&"));
    for name in names.split(';') {
        let values = parts.headers.get_all(name).iter();
        let values: Vec<String> =
            values.map(|value| one_space(&String::from_utf8_lossy(value.as_bytes()))).collect();
        let _ = writeln!(request, "{name}:{}", values.join(","));
    }
    let _ = write!(request, "\n{names}\n{payload}");
    let sum = hex::encode(Sha256::digest(request));
    format!("{ALGORITHM}\n{time}\n{}\n{sum}", scope.text())
}

/// Signs a request with all its headers, but not its body, as a client does with version 4.
///
/// # Errors
/// Access key or region cannot stand in a header.
pub fn sign(
    parts: &mut Parts,
    id: &str,
    secret: &str,
    region: &str,
    now: DateTime<Utc>,
) -> Result<(), http::header::InvalidHeaderValue> {
    const PAYLOAD: &str = "UNSIGNED-PAYLOAD";
    let time = now.format(TIME_FORMAT).to_string();
    let scope = Scope {
        day: now.format("%Y%m%d").to_string(),
        region: region.to_owned(),
        service: "s3".to_owned(),
    };
    parts.headers.insert("x-amz-date", time.parse()?);
    parts.headers.insert("x-amz-content-sha256", PAYLOAD.parse()?);
    let mut names: Vec<&str> = parts.headers.keys().map(|name| name.as_str()).collect();
    names.sort_unstable();
    let names = names.join(";");
    let signature = hex::encode(
        scope.signing_key(secret).sign(&string_to_sign(parts, &time, &scope, &names, PAYLOAD)),
    );
    let given = format!(
        "{ALGORITHM} Credential={id}/{}, SignedHeaders={names}, Signature={signature}",
        scope.text()
    );
    parts.headers.insert(http::header::AUTHORIZATION, given.parse()?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_are_written_in_one_way_however_they_came() {
        let uri: Uri = "/b?prefix=a%2fb+c&X=%7e&a".parse().unwrap();
        let pairs = query_of(&uri);
        let pairs: Vec<_> = pairs.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        assert_eq!(pairs, [("X", "~"), ("a", ""), ("prefix", "a%2Fb%20c")]);
        assert_eq!(encode("/a(b)%c3%bc", IN_PATH), "/a%28b%29%C3%BC");
    }
}
