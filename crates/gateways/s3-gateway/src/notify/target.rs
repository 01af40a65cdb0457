//! The address and the credentials of a webhook. No error quotes a URL or a secret.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::Full;
use ozone_config::Configuration;
use ozone_http::PageClient;
use percent_encoding::percent_decode_str;

/// Lists the webhooks by name and URL: `audit=https://host/path, …`.
const KEY: &str = "ozonide.s3.webhooks";
const TOKEN_FILES: &str = "ozonide.s3.webhook.token.files";

pub struct Target {
    address: String,
    path: String,
    client: PageClient,
    /// The header for Basic authentication, from the credentials in the URL.
    basic: Option<HeaderValue>,
    /// The file with the secret. It is read for each request, so that the secret can be rotated.
    token_file: Option<PathBuf>,
}

impl Target {
    /// All webhooks of the configuration, by name.
    pub fn read_all(conf: &Configuration) -> anyhow::Result<BTreeMap<String, Self>> {
        let mut targets = BTreeMap::new();
        for (text, number) in conf.list(KEY)?.iter().zip(1..) {
            let malformed = || {
                format!(
                    "entry {number} of {KEY} must be NAME=http://host/path or NAME=https://…, with a percent-encoded password"
                )
            };
            let (name, url) = text.split_once('=').with_context(malformed)?;
            let url: Uri = url.trim().parse().ok().with_context(malformed)?;
            ensure!(matches!(url.scheme_str(), Some("http" | "https")), malformed());
            let authority = url.authority().with_context(malformed)?.as_str();
            let (user, address) = authority.rsplit_once('@').unwrap_or(("", authority));
            ensure!(
                url.port().is_some() || url.host() == Some(address.trim_end_matches(':')),
                malformed()
            );
            let target = Self {
                address: address.to_owned(),
                path: url.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
                client: PageClient::new(conf, url.scheme_str() == Some("https"), None)?,
                basic: (!user.is_empty()).then(|| basic(user)).transpose()?,
                token_file: None,
            };
            targets.insert(name.trim().to_owned(), target);
        }
        for text in conf.list(TOKEN_FILES)? {
            let entry = text
                .split_once('=')
                .and_then(|(name, path)| Some((targets.get_mut(name.trim())?, path)));
            let Some((target, path)) = entry.filter(|(target, _)| target.basic.is_none()) else {
                bail!(
                    "each entry of {TOKEN_FILES} must be NAME=PATH, for a webhook in {KEY} whose URL has no credentials"
                );
            };
            read_token(target.token_file.insert(path.trim().into()))?;
        }
        Ok(targets)
    }

    pub async fn post(&self, message: Bytes) -> anyhow::Result<StatusCode> {
        let authorization = match self.token_file.clone() {
            Some(path) => Some(tokio::task::spawn_blocking(move || read_token(&path)).await??),
            None => self.basic.clone(),
        };
        let mut request = Request::post("/").header(header::CONTENT_TYPE, "application/json");
        if let Some(mut value) = authorization {
            value.set_sensitive(true);
            request = request.header(header::AUTHORIZATION, value);
        }
        Ok(self
            .client
            .send(&self.address, &self.path, request.body(Full::new(message))?)
            .await?
            .status())
    }
}

fn basic(user_info: &str) -> anyhow::Result<HeaderValue> {
    let mut pair: Vec<u8> = percent_decode_str(user_info).collect();
    if !user_info.contains(':') {
        pair.push(b':');
    }
    Ok(format!("Basic {}", STANDARD.encode(pair)).try_into()?)
}

/// Reads the `Authorization` header from a file. A single word is a bearer token; otherwise the file has the scheme too.
fn read_token(path: &Path) -> anyhow::Result<HeaderValue> {
    let failed =
        || format!("failed to read the webhook secret in {} ({TOKEN_FILES})", path.display());
    let text = std::fs::read_to_string(path).with_context(failed)?;
    let text = text.trim_start_matches('\u{feff}').trim();
    let value = if text.contains(' ') { text.to_owned() } else { format!("Bearer {text}") };
    let value = HeaderValue::try_from(value).ok().filter(|_| !text.is_empty());
    value.context("it must be one line of text").with_context(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_malformed_url_does_not_quote_its_password() {
        for entry in [
            "http://u:hush@h/",
            "a=ftp://u:hush@h/",
            "a=http://u:hush/x@h/",
            "a=http://u:hush,x@h/",
            "a=http://u:hush @h",
        ] {
            let mut conf = Configuration::default();
            conf.set(KEY, entry);
            let error = format!("{:#}", Target::read_all(&conf).err().expect(entry));
            assert!(error.contains(KEY) && !error.contains("hush"), "{error}");
        }
    }
}
