//! What a version has besides its data: metadata, tags and locks.

use std::collections::BTreeMap;

use anyhow::Context;
use chrono::{DateTime, SecondsFormat, Utc};
use http::{HeaderMap, Method, StatusCode};
use roxmltree::Document;

use crate::Run;
use crate::history::{SOURCE_ETAG, Stored};
use crate::listing::Version;
use crate::store::{Store, field, header, pair, status_of};

/// Prefixes of the headers that belong to an object.
const METADATA: [&str; 8] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-meta-",
    "x-amz-website-redirect-location",
];
const MODE: &str = "x-amz-object-lock-mode";
const RETAIN_UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
pub(crate) const ENCRYPTION: &str = "x-amz-server-side-encryption";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Retention {
    is_compliance: bool,
    until: DateTime<Utc>,
}

impl Retention {
    /// `None` if there is none, or it has expired.
    fn of(headers: &HeaderMap) -> anyhow::Result<Option<Self>> {
        let Some(until) = header(headers, RETAIN_UNTIL) else { return Ok(None) };
        let until = DateTime::parse_from_rfc3339(until).context(RETAIN_UNTIL)?.to_utc();
        let is_compliance = header(headers, MODE) == Some("COMPLIANCE");
        Ok((until > Utc::now()).then_some(Self { is_compliance, until }))
    }

    fn fields(self) -> (&'static str, String) {
        let mode = if self.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" };
        (mode, self.until.to_rfc3339_opts(SecondsFormat::Millis, true))
    }

    pub fn xml(self) -> String {
        let (mode, until) = self.fields();
        format!(
            "<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>"
        )
    }

    /// The retention that a copy needs to be protected at least like this; `None` if it is.
    fn needed_over(self, actual: Option<Self>) -> Option<Self> {
        let Some(actual) = actual else { return Some(self) };
        // Some stores keep whole seconds only.
        let is_longer = self.until.timestamp() > actual.until.timestamp();
        (is_longer || self.is_compliance && !actual.is_compliance).then(|| Self {
            is_compliance: self.is_compliance || actual.is_compliance,
            until: self.until.max(actual.until),
        })
    }
}

/// The properties of a version. Tags and legal hold are `None` if they cannot be read.
pub(crate) struct Properties {
    /// The response to `HeadObject`.
    pub head: HeaderMap,
    metadata: HeaderMap,
    tags: Option<BTreeMap<String, String>>,
    retention: Option<Retention>,
    legal_hold: Option<bool>,
    /// What it has, or may have, that the store denies reading.
    pub unreadable: Vec<&'static str>,
}

/// Where a copy departs from its source.
pub(crate) struct Differences {
    pub metadata: bool,
    pub tags: bool,
    /// The retention that the copy lacks. A stricter one is no difference: the target may have a default.
    pub retention: Option<Retention>,
    /// The source's legal hold, if the copy has the opposite.
    pub legal_hold: Option<bool>,
}

/// Whether this response comes from the gateway of Java Ozone, which marks every one as not cacheable.
pub(crate) fn is_java_ozone(headers: &HeaderMap) -> bool {
    header(headers, "pragma") == Some("no-cache")
        && header(headers, "cache-control") == Some("no-cache")
        && headers.contains_key("expires")
}

fn metadata_of(head: &HeaderMap, is_directory: bool) -> HeaderMap {
    let own =
        head.iter().filter(|(name, _)| METADATA.iter().any(|it| name.as_str().starts_with(it)));
    let mut metadata: HeaderMap = own.map(|(name, value)| (name.clone(), value.clone())).collect();
    metadata.remove(SOURCE_ETAG);
    if is_java_ozone(head) {
        metadata.remove("cache-control");
        metadata.remove("expires");
    }
    // Some stores keep the framing of the upload, which a target would try to decode.
    if let Some(encodings) =
        header(head, "content-encoding").filter(|it| it.contains("aws-chunked"))
    {
        let others: Vec<_> =
            encodings.split(',').map(str::trim).filter(|it| *it != "aws-chunked").collect();
        match others.join(",").parse() {
            Ok(value) if !others.is_empty() => metadata.insert("content-encoding", value),
            _ => metadata.remove("content-encoding"),
        };
    }
    if is_directory && is_java_ozone(head) {
        metadata.remove("content-type");
    }
    metadata
}

/// A subresource of a version.
enum Subresource {
    Found(String),
    Absent,
    Denied,
}

async fn subresource(store: &Store, version: &Version, name: &str) -> anyhow::Result<Subresource> {
    match store.text(&version.call(Method::GET).with(name, "")).await {
        Ok(text) => Ok(Subresource::Found(text)),
        Err(error) => match status_of(&error) {
            Some(StatusCode::FORBIDDEN) => Ok(Subresource::Denied),
            // MinIO returns 400 for a version without a lock.
            Some(StatusCode::BAD_REQUEST) if name != "tagging" => Ok(Subresource::Absent),
            Some(
                StatusCode::NOT_FOUND
                | StatusCode::NOT_IMPLEMENTED
                | StatusCode::METHOD_NOT_ALLOWED,
            ) => Ok(Subresource::Absent),
            _ => Err(error.context(format!("failed to read its {name}"))),
        },
    }
}

impl Properties {
    async fn read(store: &Store, version: &Version, head: HeaderMap) -> anyhow::Result<Self> {
        // The count of tags cannot be relied on: stores leave it out of HEAD, or for callers who may not read tags.
        let tags = match subresource(store, version, "tagging").await? {
            Subresource::Found(text) => {
                let document = Document::parse(&text).context("failed to read its tags")?;
                let tags = document.descendants().filter_map(|tag| {
                    Some((
                        field(tag, "Key")?.to_owned(),
                        field(tag, "Value").unwrap_or_default().to_owned(),
                    ))
                });
                Some(tags.collect())
            }
            Subresource::Absent => Some(BTreeMap::new()),
            Subresource::Denied => None,
        };
        let has_tags = header(&head, "x-amz-tagging-count").is_some_and(|count| count != "0");
        let unreadable = [
            ("tags", has_tags && tags.as_ref().is_none_or(BTreeMap::is_empty)),
            ("metadata", head.contains_key("x-amz-missing-meta")),
        ];
        Ok(Self {
            metadata: metadata_of(&head, version.is_directory()),
            tags,
            retention: Retention::of(&head)?,
            legal_hold: Some(header(&head, LEGAL_HOLD) == Some("ON")),
            unreadable: unreadable
                .into_iter()
                .filter_map(|(name, is)| is.then_some(name))
                .collect(),
            head,
        })
    }

    /// Asks for the locks that `HeadObject` does not show: it hides them from callers who may not read them.
    async fn read_hidden_locks(&mut self, store: &Store, version: &Version) -> anyhow::Result<()> {
        if !self.head.contains_key(RETAIN_UNTIL)
            && let Subresource::Denied = subresource(store, version, "retention").await?
        {
            self.unreadable.push("retention");
        }
        if !self.head.contains_key(LEGAL_HOLD)
            && let Subresource::Denied = subresource(store, version, "legal-hold").await?
        {
            self.unreadable.push("legal hold");
            self.legal_hold = None;
        }
        Ok(())
    }

    /// The headers that give a new object these properties.
    pub fn request_headers(&self) -> anyhow::Result<HeaderMap> {
        let mut headers = self.metadata.clone();
        if let Some(tags) = self.tags.as_ref().filter(|tags| !tags.is_empty()) {
            let pairs: Vec<_> = tags.iter().map(|(key, value)| pair(key, value)).collect();
            headers.insert("x-amz-tagging", pairs.join("&").parse()?);
        }
        if let Some((mode, until)) = self.retention.map(Retention::fields) {
            headers.insert(MODE, mode.parse()?);
            headers.insert(RETAIN_UNTIL, until.parse()?);
        }
        if self.legal_hold == Some(true) {
            headers.insert(LEGAL_HOLD, "ON".parse()?);
        }
        Ok(headers)
    }

    pub fn tagging_xml(&self) -> String {
        let escape =
            |text: &str| text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        let tags = self.tags.iter().flatten().map(|(key, value)| {
            format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value))
        });
        format!("<Tagging><TagSet>{}</TagSet></Tagging>", tags.collect::<Vec<_>>().concat())
    }

    pub fn compare(&self, copy: &Self) -> Differences {
        let mut actual = copy.metadata.clone();
        // Every store has a default of its own.
        if !self.metadata.contains_key("content-type") {
            actual.remove("content-type");
        }
        Differences {
            metadata: self.metadata != actual,
            tags: self.tags.is_some() && self.tags != copy.tags,
            retention: self.retention.and_then(|wanted| wanted.needed_over(copy.retention)),
            legal_hold: self.legal_hold.filter(|_| self.legal_hold != copy.legal_hold),
        }
    }
}

impl Run<'_> {
    /// From `HeadObject`, because Java Ozone leaves user metadata out of `GetObject`.
    pub(crate) async fn source_properties(&self, version: &Version) -> anyhow::Result<Properties> {
        let source = &self.import.source;
        let head = source.head(&version.call_unchanged(Method::HEAD)?).await?;
        let mut properties = Properties::read(source, version, head).await?;
        if self.buckets.versioned && self.buckets.has_locks != Some(false) {
            properties.read_hidden_locks(source, version).await?;
        }
        if self.buckets.has_locks.is_none() {
            let count = properties.unreadable.len();
            properties.unreadable.retain(|name| !matches!(*name, "retention" | "legal hold"));
            if properties.unreadable.len() < count {
                self.warn(
                    "the source denies reading Object Lock: locks, if it has any, are left out"
                        .to_owned(),
                );
            }
        }
        if properties.tags.is_none() {
            self.warn(
                "the source denies s3:GetObjectTagging: tags, if it has any, are left out"
                    .to_owned(),
            );
        }
        Ok(properties)
    }

    pub(crate) async fn target_properties(&self, copy: &Stored) -> anyhow::Result<Properties> {
        let properties =
            Properties::read(&self.import.target, &copy.version, copy.headers.clone()).await?;
        anyhow::ensure!(properties.tags.is_some(), "the target denies s3:GetObjectTagging");
        Ok(properties)
    }
}
