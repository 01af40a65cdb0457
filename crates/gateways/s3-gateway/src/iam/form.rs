//! The parameters of an IAM or STS request, from its query and its URL-encoded body.

use std::collections::BTreeMap;

use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method};
use http_body_util::{BodyExt, Limited};
use om_proto::identity::{self, Entry, TAGS_MAX};
use ozone_http::axum;
use s3s::S3Result;
use sha2::{Digest, Sha256};

use super::xml::{element, invalid, text};
use crate::http::errors::excerpt;
use crate::http::query;
use crate::resource::Resource;

/// The maximum size of an IAM or STS request body in bytes. It exceeds the form-encoded size of all
/// policies of a user.
const BYTES_MAX: usize = 256 << 10;
const PAYLOAD_HASH: &str = "x-amz-content-sha256";
/// The parameters that the audit log shows. None of them is a secret.
const AUDITED: [&str; 11] = [
    "UserName",
    "GroupName",
    "AccessKeyId",
    "RoleName",
    "RoleArn",
    "RoleSessionName",
    "PolicyName",
    "PolicyArn",
    "VersionId",
    "Url",
    "OpenIDConnectProviderArn",
];
const ITEMS_DEFAULT: usize = 100;
const ITEMS_MAX: usize = 1000;

/// Whether a request is for IAM or STS instead of S3: a form that is posted to `/`, or an `Action` in the query of `/`.
pub fn is_asked(parts: &Parts, domains: &[String]) -> bool {
    if parts.uri.path() != "/" {
        return false;
    }
    let kind = parts.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let is_form = kind.is_some_and(|kind| kind.starts_with("application/x-www-form-urlencoded"));
    let has_action = || query::parse(&parts.uri).iter().any(|(name, _)| name == "Action");
    match parts.method {
        Method::POST => is_form && parts.uri.query().is_none() || has_action(),
        Method::GET => has_action() && !Resource::is_in_host(&parts.headers, domains),
        _ => false,
    }
}

/// Reads the parameters. Sets `x-amz-content-sha256` to the hash of the body, because the client's signature must cover it.
///
/// # Errors
/// The body is too large or cannot be read.
pub async fn read(parts: &mut Parts, body: axum::body::Body) -> S3Result<Parameters> {
    let body = Limited::new(body, BYTES_MAX).collect().await;
    let body =
        body.map_err(|error| invalid(format!("failed to parse the request: {error}")))?.to_bytes();
    if !(body.is_empty() && parts.headers.contains_key(PAYLOAD_HASH))
        && let Ok(sum) = HeaderValue::try_from(hex::encode(Sha256::digest(&body)))
    {
        parts.headers.insert(PAYLOAD_HASH, sum);
    }
    let query = parts.uri.query().unwrap_or_default().as_bytes();
    Ok(Parameters(
        form_urlencoded::parse(query)
            .chain(form_urlencoded::parse(&body))
            .map(|(name, value)| (name.into(), value.into()))
            .collect(),
    ))
}

pub struct Parameters(BTreeMap<String, String>);

impl Parameters {
    pub fn action(&self) -> &str {
        self.get("Action").unwrap_or_default()
    }

    /// Whether the action needs a signature; a web identity has its token instead.
    pub fn is_signed(&self) -> bool {
        self.action() != "AssumeRoleWithWebIdentity"
    }

    pub fn audited(&self) -> Vec<(&'static str, String)> {
        AUDITED
            .iter()
            .filter_map(|name| Some((*name, self.get(name)?.chars().take(256).collect())))
            .collect()
    }

    /// A parameter that may be empty.
    pub(super) fn raw(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|text| !text.is_empty())
    }

    pub(super) fn required(&self, name: &str) -> S3Result<&str> {
        self.get(name).ok_or_else(|| invalid(format!("the parameter {name} is required")))
    }

    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> S3Result<Option<T>> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| invalid(format!("{name} must be a number, got {}", excerpt(text))))
        };
        self.get(name).map(parse).transpose()
    }

    /// A boolean parameter, which is false if it is absent.
    pub(super) fn flag(&self, name: &str) -> S3Result<bool> {
        match self.get(name) {
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(text) if !text.eq_ignore_ascii_case("false") => {
                Err(invalid(format!("{name} must be true or false, got {}", excerpt(text))))
            }
            _ => Ok(false),
        }
    }

    /// Whether `PathPrefix` selects a path. An empty path is the root.
    pub(super) fn selects(&self, path: &str) -> bool {
        self.get("PathPrefix").is_none_or(|prefix| prefix == "/" || path.starts_with(prefix))
    }

    /// The values of `NAME.member.1`, `NAME.member.2` and so on, with the suffix.
    ///
    /// A member in another form is an error, because a shorter list of audiences or tags can mean more permissions.
    pub(super) fn list(&self, name: &str, suffix: &str) -> S3Result<Vec<String>> {
        let members = (1..).map_while(|n| self.raw(&format!("{name}.member.{n}{suffix}")));
        let members: Vec<_> = members.map(str::to_owned).collect();
        let prefix = format!("{name}.");
        let given = self.0.keys().filter(|key| key.starts_with(&prefix) && key.ends_with(suffix));
        if given.count() > members.len() || self.get(name).is_some() {
            return Err(invalid(format!(
                "{name} must be numbered from {name}.member.1{suffix}, without gaps"
            )));
        }
        Ok(members)
    }

    pub(super) fn count_with_prefix(&self, prefix: &str) -> usize {
        self.0.keys().filter(|name| name.starts_with(prefix)).count()
    }

    pub(super) fn tags(&self) -> S3Result<Vec<Entry>> {
        let mut tags: Vec<Entry> = Vec::new();
        for (n, name) in self.list("Tags", ".Key")?.into_iter().enumerate() {
            let value = self.raw(&format!("Tags.member.{}.Value", n + 1)).unwrap_or_default();
            identity::check_tag(&name, value).map_err(invalid)?;
            if n == TAGS_MAX || tags.iter().any(|tag| tag.name.eq_ignore_ascii_case(&name)) {
                return Err(invalid(format!(
                    "there can be at most {TAGS_MAX} tags, each with a key of its own"
                )));
            }
            tags.push(Entry::new(name, value));
        }
        Ok(tags)
    }

    /// Rejects a parameter for a restriction that is not supported. If it were ignored, the client would believe that it is enforced.
    pub(super) fn reject(&self, name: &str, advice: &str) -> S3Result<()> {
        match self.0.iter().any(|(given, value)| given.starts_with(name) && !value.is_empty()) {
            true => Err(invalid(format!("{name} is not supported: {advice}"))),
            false => Ok(()),
        }
    }

    /// The page of a listing that `Marker` and `MaxItems` select. Each member is a name and its XML.
    pub(super) fn page(
        &self,
        list: &str,
        members: impl IntoIterator<Item = (String, String)>,
    ) -> S3Result<String> {
        let (shown, end) = self.select_page(members)?;
        Ok(element(list, &shown.iter().map(|xml| element("member", xml)).collect::<String>())
            + &end)
    }

    /// Returns the members of the page that `Marker` and `MaxItems` select, and the XML that says where it ends.
    pub(super) fn select_page<T>(
        &self,
        members: impl IntoIterator<Item = (String, T)>,
    ) -> S3Result<(Vec<T>, String)> {
        let count = self.number("MaxItems")?.unwrap_or(ITEMS_DEFAULT);
        if !(1..=ITEMS_MAX).contains(&count) {
            return Err(invalid(format!("MaxItems must be from 1 to {ITEMS_MAX}, got {count}")));
        }
        let mut members: BTreeMap<_, _> = members.into_iter().collect();
        let mut rest = members.split_off(self.get("Marker").unwrap_or_default()).into_iter();
        let shown = rest.by_ref().take(count).map(|(_, member)| member).collect();
        let next = rest.next().map(|(name, _)| text("Marker", &name));
        Ok((shown, text("IsTruncated", &next.is_some().to_string()) + &next.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_to_a_bucket_is_a_call_of_s3() {
        let asked = |method: &str, path: &str, kind: &str| {
            let request = http::Request::builder()
                .method(method)
                .uri(path)
                .header(CONTENT_TYPE, kind)
                .body(())
                .unwrap();
            is_asked(&request.into_parts().0, &[])
        };
        assert!(asked("POST", "/", "application/x-www-form-urlencoded; charset=utf-8"));
        assert!(
            asked("POST", "/?Action=AssumeRole", "") && asked("GET", "/?Action=AssumeRole", "")
        );
        assert!(!asked("POST", "/b", "application/x-www-form-urlencoded"));
        assert!(!asked("POST", "/?delete", "application/x-www-form-urlencoded"));
        assert!(!asked("POST", "/", "multipart/form-data; boundary=x"));
        assert!(!asked("GET", "/b?Action=AssumeRole", ""));
    }

    #[test]
    fn a_misnumbered_list_is_not_taken_for_a_shorter_one() {
        let length = |form: &str| {
            let parameters =
                Parameters(form_urlencoded::parse(form.as_bytes()).into_owned().collect());
            parameters.list("L", "").ok().map(|members| members.len())
        };
        assert_eq!(["L=", "L.member.1=a&L.member.2=b"].map(length), [Some(0), Some(2)]);
        assert_eq!(["L=a", "L.member.0=a", "L.member.1=a&L.member.3=b"].map(length), [None; 3]);
    }

    #[test]
    fn a_marker_names_the_first_member_of_the_next_page() {
        let page = |pairs: &[(&str, &str)]| {
            let parameters = Parameters(
                pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            );
            parameters
                .page("L", ["b", "a", "c"].map(|name| (name.to_owned(), name.to_owned())))
                .unwrap()
        };
        assert_eq!(
            page(&[("MaxItems", "1")]),
            "<L><member>a</member></L><IsTruncated>true</IsTruncated><Marker>b</Marker>"
        );
        assert_eq!(
            page(&[("Marker", "c")]),
            "<L><member>c</member></L><IsTruncated>false</IsTruncated>"
        );
    }
}
