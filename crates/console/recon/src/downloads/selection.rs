//! Finds and reads the objects that a visitor has selected, under the credentials of the visitor's login.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context;
use chrono::DateTime;
use ozone_gateway::{BudgetSetting, MemoryBudget, Share};
use ozone_http::axum::body::{Body, to_bytes};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, Method, StatusCode};
use ozone_http::axum::response::Response;
use roxmltree::{Document, Node};
use serde::Deserialize;

use crate::gateway::Target;
use crate::login::Logins;
use crate::relay::{self, ERROR_BYTES_MAX, STALL_TIMEOUT};
use crate::reply::{Failure, Reply};

/// The limits of an archive. Its central directory is written last, so all names stay in memory.
const OBJECTS_MAX: usize = 100_000;
const NAME_BYTES_MAX: usize = 16 << 20;
const PAGE_BYTES_MAX: usize = 8 << 20;
/// An estimate of what an archive holds for each object: the copies of its name, and its entries in the plan and the directory.
const NAME_COPIES: usize = 4;
const ENTRY_BYTES: usize = 300;
/// Listings leave the rest of the budget to downloads of files.
const BUDGET_PERCENT_MAX: u64 = 75;

/// Names in one folder of a bucket, relative to that folder.
#[derive(Deserialize)]
pub struct Selection {
    pub bucket: String,
    /// The prefix of the folder, which is empty or ends with a slash.
    pub folder: String,
    pub keys: Vec<String>,
    /// Every object whose name begins with one of these is selected.
    pub prefixes: Vec<String>,
}

pub struct Object {
    pub bytes: u64,
    pub modified_seconds: i64,
}

/// The visitor's access to the objects. It fetches the credentials for each request, because an archive can outlast them.
pub struct Source {
    pub logins: Arc<Logins>,
    /// The visitor's request, which has the token of the login.
    pub request: Parts,
    pub user: String,
    pub budget: MemoryBudget,
}

struct Page {
    objects: Vec<(String, Object)>,
    next: Option<String>,
}

impl Source {
    /// Returns the selected objects by their names in the folder, and the memory reservation for their archive.
    pub async fn list(
        &self,
        selection: &Selection,
    ) -> Result<(BTreeMap<String, Object>, Share), Failure> {
        let Selection { bucket, folder, keys, prefixes } = selection;
        let (mut found, mut name_bytes, mut share) = (BTreeMap::new(), 0, self.budget.share());
        for name in keys {
            let key = format!("{folder}{name}");
            let page = self.page(bucket, &key, "1", None).await?;
            let Some((_, object)) = page.objects.into_iter().find(|(first, _)| *first == key)
            else {
                return Err(Failure(StatusCode::NOT_FOUND, format!("{key} no longer exists")));
            };
            found.insert(name.clone(), object);
        }
        for prefix in prefixes {
            let (prefix, mut token) = (format!("{folder}{prefix}"), None);
            loop {
                let page = self.page(bucket, &prefix, "1000", token).await?;
                for (key, object) in page.objects {
                    if let Some(name) = key.strip_prefix(folder).filter(|it| !it.is_empty()) {
                        name_bytes += name.len();
                        found.insert(name.to_owned(), object);
                    }
                }
                if found.len() > OBJECTS_MAX || name_bytes > NAME_BYTES_MAX {
                    return Err(Failure::bad_request(format!(
                        "an archive can have {OBJECTS_MAX} objects and {} MiB of names; select less, or use an S3 client",
                        NAME_BYTES_MAX >> 20
                    )));
                }
                let bytes = name_bytes * NAME_COPIES + found.len() * ENTRY_BYTES;
                if !share.try_grow(bytes as u64, BUDGET_PERCENT_MAX) {
                    return Err(Failure::unavailable(format!(
                        "the console has reached its memory limit ({}); select less, or retry later",
                        BudgetSetting::CONSOLE.key
                    )));
                }
                token = page.next;
                if token.is_none() {
                    break;
                }
            }
        }
        Ok((found, share))
    }

    async fn page(
        &self,
        bucket: &str,
        prefix: &str,
        count: &str,
        token: Option<String>,
    ) -> Result<Page, Failure> {
        let query =
            [("list-type", "2"), ("encoding-type", "url"), ("prefix", prefix), ("max-keys", count)];
        let mut query = query.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        query.extend(token.map(|token| ("continuation-token".to_owned(), token)));
        let response =
            self.get(&Target { path: bucket.to_owned(), query }, HeaderMap::new()).await?;
        let body = to_bytes(response.into_body(), PAGE_BYTES_MAX).await;
        let page = body.map_err(anyhow::Error::from).and_then(|body| parse(&body));
        Ok(page.context("failed to read the listing")?)
    }

    /// Sends a GET, and returns the response whatever its status.
    pub async fn send(&self, target: &Target, headers: HeaderMap) -> Reply {
        let credentials = self.logins.credentials(&self.request).await?;
        let gateway = &self.logins.gateway(&self.request);
        let sent = gateway.send(&credentials, Method::GET, target, headers, Body::empty());
        Ok(tokio::time::timeout(STALL_TIMEOUT, sent).await.map_err(|_| relay::timed_out())??)
    }

    /// As [`Self::send`], but an error status fails with the gateway's error code and message.
    pub async fn get(&self, target: &Target, headers: HeaderMap) -> Reply {
        let response = self.send(target, headers).await?;
        if response.status().is_success() { Ok(response) } else { Err(failure(response).await) }
    }
}

async fn failure(response: Response) -> Failure {
    let status = response.status();
    let body = to_bytes(response.into_body(), ERROR_BYTES_MAX).await.unwrap_or_default();
    let message = Document::parse(&String::from_utf8_lossy(&body)).map(|error| {
        let root = error.root_element();
        format!("{}: {}", field(root, "Code"), field(root, "Message"))
    });
    Failure(status, message.unwrap_or_else(|_| format!("the S3 gateway returned {status}")))
}

fn field<'a>(parent: Node<'a, '_>, name: &str) -> &'a str {
    let child = parent.children().find(|child| child.tag_name().name() == name);
    child.and_then(|child| child.text()).unwrap_or_default()
}

fn parse(body: &[u8]) -> anyhow::Result<Page> {
    let document = Document::parse(str::from_utf8(body)?)?;
    let (root, mut objects) = (document.root_element(), Vec::new());
    for row in root.children().filter(|child| child.tag_name().name() == "Contents") {
        let key = field(row, "Key").replace('+', " ");
        let key = percent_encoding::percent_decode_str(&key).decode_utf8()?.into_owned();
        let modified_seconds =
            DateTime::parse_from_rfc3339(field(row, "LastModified"))?.timestamp();
        objects.push((key, Object { bytes: field(row, "Size").parse()?, modified_seconds }));
    }
    let is_truncated = field(root, "IsTruncated") == "true";
    Ok(Page { objects, next: is_truncated.then(|| field(root, "NextContinuationToken").into()) })
}
