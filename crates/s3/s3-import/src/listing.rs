//! The versions of a bucket, key by key, in whatever order the store lists its keys.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, ensure};
use chrono::{DateTime, Utc};
use http::header::IF_MATCH;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};

use crate::retry;
use crate::store::{S3Request, Store, field, header, status_of};

/// Rows of a page when one key is looked up: the others only share its prefix.
const LOOKUP_ROWS: &str = "100";

/// An object, one of its versions, or a delete marker.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Version {
    pub key: String,
    /// `None` in a bucket without versions.
    pub id: Option<String>,
    /// Without quotes; empty if the store has none, `None` for a delete marker.
    pub etag: Option<String>,
    pub size: u64,
    pub modified: String,
    pub is_latest: bool,
}

impl Version {
    pub fn time(&self) -> Option<DateTime<Utc>> {
        DateTime::parse_from_rfc3339(&self.modified).ok().map(|time| time.to_utc())
    }

    /// What changes with its data: the ETag, or else the modification time. `None` for a delete marker.
    pub fn identity(&self) -> Option<String> {
        self.etag.as_ref().map(|etag| if etag.is_empty() { &self.modified } else { etag }).cloned()
    }

    pub fn is_directory(&self) -> bool {
        self.size == 0 && self.key.ends_with('/')
    }

    /// A message about this version.
    pub fn describe(&self, text: &str) -> String {
        self.id.as_ref().map_or_else(|| text.to_owned(), |id| format!("version {id}: {text}"))
    }

    pub fn call(&self, method: Method) -> S3Request {
        S3Request::new(method, &self.key).with("versionId", self.id.as_deref())
    }

    /// A request that fails if the object was replaced since it was listed.
    pub fn call_unchanged(&self, method: Method) -> anyhow::Result<S3Request> {
        let mut call = self.call(method);
        if let Some(etag) = self.etag.as_ref().filter(|it| !it.is_empty() && !self.is_directory()) {
            call.headers.insert(IF_MATCH, format!("\"{etag}\"").parse()?);
        }
        Ok(call)
    }
}

/// Whether a key has only the version that a bucket with suspended versioning writes.
pub(crate) fn is_null_version_only(history: &[Version]) -> bool {
    history.iter().all(|version| version.id.as_deref().is_none_or(|id| id == "null"))
}

type Markers = Vec<(&'static str, String)>;

/// Groups rows by key. It assumes only that the versions of one key are listed together.
#[derive(Default)]
struct Histories {
    /// Keys that may continue on the next page; newest first.
    open: BTreeMap<String, Vec<Version>>,
    /// Oldest first.
    complete: VecDeque<Vec<Version>>,
}

impl Histories {
    fn add_page(&mut self, mut rows: Vec<Version>, may_continue: bool) {
        if rows.is_empty() && may_continue {
            return;
        }
        // Some stores list delete markers apart from versions.
        let last_keys = [true, false].map(|is_marker| {
            let last = rows.iter().rfind(|row| row.etag.is_none() == is_marker);
            last.filter(|_| may_continue).map(|row| row.key.clone())
        });
        // Within one instant the order stays.
        rows.sort_by(|a, b| (b.is_latest, &b.modified).cmp(&(a.is_latest, &a.modified)));
        for row in rows {
            self.open.entry(row.key.clone()).or_default().push(row);
        }
        let complete =
            self.open.extract_if(.., |key, _| !last_keys.iter().flatten().any(|it| it == key));
        self.complete.extend(complete.map(|(_, history)| history.into_iter().rev().collect()));
    }
}

pub(crate) struct Listing<'a> {
    store: &'a Store,
    prefix: &'a str,
    versioned: bool,
    rows_max: Option<&'static str>,
    histories: Histories,
    /// Where the next page begins; `None` after the last.
    next: Option<Markers>,
}

impl<'a> Listing<'a> {
    pub fn new(store: &'a Store, prefix: &'a str, versioned: bool) -> Self {
        let (histories, next) = (Histories::default(), Some(Vec::new()));
        Self { store, prefix, versioned, rows_max: None, histories, next }
    }

    /// Whether any object has this prefix.
    pub async fn has_keys(store: &'a Store, prefix: &'a str) -> anyhow::Result<bool> {
        let mut listing = Self { rows_max: Some("1"), ..Self::new(store, prefix, false) };
        Ok(listing.next_listed().await?.is_some())
    }

    /// The versions of one key, oldest first.
    pub async fn history_of(
        store: &'a Store,
        key: &'a str,
        versioned: bool,
    ) -> anyhow::Result<Vec<Version>> {
        let listing = Self { rows_max: Some(LOOKUP_ROWS), ..Self::new(store, key, versioned) };
        in_certain_order(store, listing.exact_key().await?).await
    }

    /// As [`Self::history_of`], but for a key that the store serves without listing it, its current version.
    pub async fn look_up(
        store: &'a Store,
        key: &'a str,
        versioned: bool,
    ) -> anyhow::Result<Vec<Version>> {
        let history = Self::history_of(store, key, versioned).await?;
        if !history.is_empty() {
            return Ok(history);
        }
        let head = match store.head(&S3Request::new(Method::HEAD, key)).await {
            Err(error) if status_of(&error) == Some(StatusCode::NOT_FOUND) => return Ok(history),
            head => head?,
        };
        let modified = header(&head, "last-modified").map(DateTime::parse_from_rfc2822);
        let id = header(&head, "x-amz-version-id").unwrap_or("null");
        Ok(vec![Version {
            key: key.to_owned(),
            id: versioned.then(|| id.to_owned()),
            etag: Some(header(&head, "etag").unwrap_or_default().trim_matches('"').to_owned()),
            size: header(&head, "content-length").unwrap_or("0").parse()?,
            modified: modified.and_then(Result::ok).map(|it| it.to_rfc3339()).unwrap_or_default(),
            is_latest: true,
        }])
    }

    /// The versions of the next key, oldest first; never empty.
    pub async fn next_history(&mut self) -> anyhow::Result<Option<Vec<Version>>> {
        let Some(history) = self.next_listed().await? else { return Ok(None) };
        in_certain_order(self.store, history).await.map(Some)
    }

    /// The key that equals the prefix comes before all that are longer.
    async fn exact_key(mut self) -> anyhow::Result<Vec<Version>> {
        let first = self.next_listed().await?;
        Ok(first.filter(|history| history[0].key == self.prefix).unwrap_or_default())
    }

    async fn next_listed(&mut self) -> anyhow::Result<Option<Vec<Version>>> {
        while self.histories.complete.is_empty()
            && let Some(markers) = self.next.take()
        {
            let (kind, value) = if self.versioned { ("versions", "") } else { ("list-type", "2") };
            let call = S3Request::new(Method::GET, "")
                .with(kind, value)
                .with("prefix", self.prefix)
                .with("max-keys", self.rows_max)
                .with("encoding-type", "url");
            let call =
                markers.iter().fold(call, |call, (name, value)| call.with(name, value.as_str()));
            let (rows, next) =
                read_page(&retry::on_failure(async || self.store.text(&call).await).await?)?;
            ensure!(
                next.as_ref().is_none_or(|next| !next.is_empty() && *next != markers),
                "listing failed: pagination does not advance"
            );
            self.histories.add_page(rows, self.versioned && next.is_some());
            self.next = next;
        }
        let mut history = self.histories.complete.pop_front();
        if let Some(history) = history.as_mut().filter(|_| !self.versioned) {
            history.truncate(1);
        }
        Ok(history)
    }
}

/// Only pages of one row show whether a delete marker came before a version of the same instant.
async fn in_certain_order(store: &Store, history: Vec<Version>) -> anyhow::Result<Vec<Version>> {
    let is_tie = |pair: &[Version]| {
        pair[0].modified == pair[1].modified
            && pair[0].etag.is_some() != pair[1].etag.is_some()
            && !pair[1].is_latest
    };
    if !history.windows(2).any(is_tie) {
        return Ok(history);
    }
    let listing = Listing { rows_max: Some("1"), ..Listing::new(store, &history[0].key, true) };
    let again = listing.exact_key().await?;
    // The key may have been deleted meanwhile.
    Ok(if again.is_empty() { history } else { again })
}

/// The rows in the order of the response, and where the next page begins.
fn read_page(text: &str) -> anyhow::Result<(Vec<Version>, Option<Markers>)> {
    let document = Document::parse(text).context("the response is not an S3 listing")?;
    let root = document.root_element();
    let is_truncated = field(root, "IsTruncated")
        .context("the response is not a bucket listing; check that the URL includes the bucket")?
        == "true";
    let is_encoded = field(root, "EncodingType") == Some("url");
    let name = |text: &str| match is_encoded {
        true => percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned(),
        false => text.to_owned(),
    };
    let is_row = |row: &Node<'_, '_>| {
        ["Contents", "Version", "DeleteMarker"].contains(&row.tag_name().name())
    };
    let rows = root.children().filter(is_row).map(|row| {
        let etag = field(row, "ETag").unwrap_or_default().trim_matches('"');
        Ok(Version {
            key: name(field(row, "Key").context("a listed object has no key")?),
            id: field(row, "VersionId").map(str::to_owned),
            etag: (row.tag_name().name() != "DeleteMarker").then(|| etag.to_owned()),
            size: field(row, "Size")
                .unwrap_or("0")
                .parse()
                .context("invalid size of a listed object")?,
            modified: field(row, "LastModified").unwrap_or_default().to_owned(),
            is_latest: field(row, "IsLatest") == Some("true"),
        })
    });
    let rows = rows.collect::<anyhow::Result<_>>()?;
    let markers = [
        ("continuation-token", field(root, "NextContinuationToken").map(str::to_owned)),
        ("key-marker", field(root, "NextKeyMarker").map(name)),
        ("version-id-marker", field(root, "NextVersionIdMarker").map(str::to_owned)),
    ];
    Ok((
        rows,
        is_truncated.then(|| {
            markers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
        }),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pages of rows, each with its element, key and a number that is its id and its time.
    fn histories(pages: &[&[(&str, &str, u8)]]) -> Vec<String> {
        let mut histories = Histories::default();
        for (at, page) in pages.iter().enumerate() {
            let rows = page.iter().map(|(kind, key, id)| {
                format!(
                    "<{kind}><Key>{key}</Key><VersionId>{id}</VersionId><LastModified>202{id}</LastModified></{kind}>"
                )
            });
            let rows = rows.collect::<Vec<_>>().concat();
            let page = format!(
                "<R><IsTruncated>false</IsTruncated><EncodingType>url</EncodingType>{rows}</R>"
            );
            histories.add_page(read_page(&page).unwrap().0, at + 1 < pages.len());
        }
        let text = |history: &Vec<Version>| {
            history
                .iter()
                .fold(format!("{}:", history[0].key), |text, it| text + it.id.as_deref().unwrap())
        };
        histories.complete.iter().map(text).collect()
    }

    #[test]
    fn delete_markers_that_are_listed_apart_find_their_place_among_versions() {
        let key = "b+c%2B";
        let page = [
            ("DeleteMarker", key, 2),
            ("Version", "a", 4),
            ("Version", key, 3),
            ("Version", key, 1),
        ];
        assert_eq!(histories(&[&page]), ["a:4", "b c+:123"]);
        assert!(read_page("<ListAllMyBucketsResult/>").is_err() && read_page("<html").is_err());
    }

    #[test]
    fn keys_in_any_order_keep_their_versions_across_pages() {
        let first = [("Version", "z", 1), ("DeleteMarker", "m", 5), ("Version", "y", 2)];
        let last = [("Version", "m", 4), ("Version", "a", 1)];
        assert_eq!(histories(&[&first, &[], &last]), ["z:1", "a:1", "m:45", "y:2"]);
    }
}
