//! The versions of a bucket, key by key, with one page in memory.

use std::collections::VecDeque;

use anyhow::{Context, ensure};
use http::Method;
use percent_encoding::percent_decode_str;
use roxmltree::{Document, Node};

use crate::store::{Call, Store, field};

/// An object, one of its versions, or a mark of deletion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Version {
    pub key: String,
    /// `None` in a bucket without versions.
    pub id: Option<String>,
    /// Without quotes; `None` of a mark.
    pub etag: Option<String>,
    pub size: u64,
    modified: String,
    is_latest: bool,
}

type Markers = Vec<(&'static str, String)>;

pub(crate) struct Listing<'a> {
    store: &'a Store,
    prefix: &'a str,
    versioned: bool,
    rows_max: Option<&'static str>,
    page: VecDeque<Version>,
    /// Where the next page begins; `None` behind the last.
    next: Option<Markers>,
}

impl<'a> Listing<'a> {
    pub fn new(store: &'a Store, prefix: &'a str, versioned: bool) -> Self {
        Self {
            store,
            prefix,
            versioned,
            rows_max: None,
            page: VecDeque::new(),
            next: Some(Vec::new()),
        }
    }

    pub async fn next_key(&mut self) -> anyhow::Result<Option<String>> {
        while self.page.is_empty()
            && let Some(markers) = self.next.take()
        {
            let call = || {
                let (kind, value) =
                    if self.versioned { ("versions", "") } else { ("list-type", "2") };
                let call = Call::new(Method::GET, "")
                    .with(kind, value)
                    .with("prefix", self.prefix)
                    .with("max-keys", self.rows_max)
                    .with("encoding-type", "url");
                markers.iter().fold(call, |call, (name, value)| call.with(name, value.as_str()))
            };
            let (page, next) =
                read_page(&crate::again(async || self.store.text(call()).await).await?)?;
            ensure!(
                next.as_ref().is_none_or(|next| !next.is_empty() && *next != markers),
                "a listing does not get past a page"
            );
            (self.page, self.next) = (page.into(), next);
        }
        Ok(self.page.front().map(|version| version.key.clone()))
    }

    /// The versions of a key, the oldest first. Keys before it are passed over.
    pub async fn history_of(&mut self, key: &str) -> anyhow::Result<Vec<Version>> {
        let history = self.take(key).await?;
        let is_tie = |pair: &[Version]| {
            pair[0].modified == pair[1].modified
                && pair[0].etag.is_some() != pair[1].etag.is_some()
                && !pair[1].is_latest
        };
        if !history.windows(2).any(is_tie) {
            return Ok(history);
        }
        // Only pages of one row tell whether a mark came before a version of the same second.
        Listing { rows_max: Some("1"), ..Listing::new(self.store, key, true) }.take(key).await
    }

    async fn take(&mut self, key: &str) -> anyhow::Result<Vec<Version>> {
        let mut history = Vec::new();
        while self.next_key().await?.is_some_and(|next| next.as_str() <= key) {
            history.extend(self.page.pop_front().filter(|version| version.key == key));
        }
        history.reverse();
        Ok(history)
    }
}

/// By key, the newest first.
fn read_page(text: &str) -> anyhow::Result<(Vec<Version>, Option<Markers>)> {
    let document = Document::parse(text).context("the answer is no listing of S3")?;
    let root = document.root_element();
    let is_truncated = field(root, "IsTruncated")
        .context("the answer is no listing of a bucket: does the address name one?")?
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
            key: name(field(row, "Key").context("a listed object has no name")?),
            id: field(row, "VersionId").map(str::to_owned),
            etag: (row.tag_name().name() != "DeleteMarker").then(|| etag.to_owned()),
            size: field(row, "Size")
                .unwrap_or("0")
                .parse()
                .context("the size of a listed object")?,
            modified: field(row, "LastModified").unwrap_or_default().to_owned(),
            is_latest: field(row, "IsLatest") == Some("true"),
        })
    });
    let mut rows: Vec<Version> = rows.collect::<anyhow::Result<_>>()?;
    // Some stores list marks apart from versions. Within one instant the order stays.
    rows.sort_by(|a, b| {
        (&a.key, b.is_latest, &b.modified).cmp(&(&b.key, a.is_latest, &a.modified))
    });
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

    #[test]
    fn marks_that_are_listed_apart_find_their_place_among_versions() {
        let row = |kind: &str, key: &str, id: u8| {
            format!(
                "<{kind}><Key>{key}</Key><VersionId>{id}</VersionId><LastModified>202{id}</LastModified></{kind}>"
            )
        };
        let rows = [
            row("DeleteMarker", "b+c%2B", 2),
            row("Version", "a", 4),
            row("Version", "b+c%2B", 3),
            row("Version", "b+c%2B", 1),
        ]
        .concat();
        let (rows, next) = read_page(&format!(
            "<R><IsTruncated>false</IsTruncated><EncodingType>url</EncodingType>{rows}</R>"
        ))
        .unwrap();
        let seen: Vec<_> = rows.iter().map(|row| (&*row.key, row.id.as_deref().unwrap())).collect();
        assert_eq!(
            (seen, next),
            (vec![("a", "4"), ("b c+", "3"), ("b c+", "2"), ("b c+", "1")], None)
        );
        assert!(read_page("<ListAllMyBucketsResult/>").is_err() && read_page("<html").is_err());
    }
}
