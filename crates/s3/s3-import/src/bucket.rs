//! The settings of the two buckets, and the creation of the target.

use chrono::{DateTime, TimeDelta, Utc};
use http::{Method, StatusCode};

use crate::listing::Listing;
use crate::store::{S3Request, Store, header, status_of};
use crate::{Import, Run};

/// The `Date` header has whole seconds, and takes time to arrive.
const CLOCK_TOLERANCE: TimeDelta = TimeDelta::seconds(2);

/// Settings that are not copied: the subresource, what its response has if it is set, and its name.
const NOT_COPIED: [(&str, &str, &str); 8] = [
    ("policy", "\"Statement\"", "policy"),
    ("lifecycle", "<Rule>", "lifecycle rules"),
    ("cors", "<CORSRule>", "CORS rules"),
    ("website", "<WebsiteConfiguration", "website configuration"),
    ("encryption", "<Rule>", "default encryption"),
    ("object-lock", "<DefaultRetention>", "default retention"),
    ("notification", "<Event>", "event notifications"),
    ("publicAccessBlock", ">true<", "Block Public Access"),
];

/// What is known of both buckets before the first key.
pub(crate) struct Buckets {
    /// Whether the source has versions.
    pub versioned: bool,
    /// Whether the source has Object Lock; `None` if reading that is denied.
    pub has_locks: Option<bool>,
    pub target_exists: bool,
    /// The target's default encryption, as XML.
    pub target_encryption: Option<String>,
    /// At least as much as the source's clock is ahead of the target's.
    pub source_clock_lead: TimeDelta,
}

/// How far the clock of a store is ahead of the local one.
async fn clock_lead(store: &Store) -> anyhow::Result<TimeDelta> {
    let response = store.exchange(&S3Request::new(Method::HEAD, ""), None).await?;
    let date = header(response.headers(), "date").map(DateTime::parse_from_rfc2822);
    Ok(date.and_then(Result::ok).map(|date| date.to_utc() - Utc::now()).unwrap_or_default())
}

impl Buckets {
    pub async fn inspect(Import { source, target, prefix, .. }: &Import) -> anyhow::Result<Self> {
        Listing::has_keys(source, prefix).await?;
        let versioning = source.setting("versioning").await?.unwrap_or_default();
        let has_locks = match source.setting("object-lock").await {
            Err(error) if status_of(&error) == Some(StatusCode::FORBIDDEN) => None,
            locks => Some(locks?.is_some_and(|it| it.contains("<ObjectLockEnabled>Enabled"))),
        };
        let target_exists = match target.send(&S3Request::new(Method::HEAD, "")).await {
            Ok(_) => true,
            // A user who may not list the bucket may still write to it.
            Err(error) => status_of(&error).ok_or(error)? != StatusCode::NOT_FOUND,
        };
        let encryption = target.setting("encryption").await.ok().flatten();
        let lead = clock_lead(source).await? - clock_lead(target).await?;
        Ok(Self {
            versioned: ["Enabled</Status>", "Suspended</Status>"]
                .iter()
                .any(|it| versioning.contains(it)),
            has_locks,
            target_exists,
            target_encryption: encryption.filter(|it| it.contains("<Rule>")),
            source_clock_lead: if lead > CLOCK_TOLERANCE {
                lead + CLOCK_TOLERANCE
            } else {
                TimeDelta::zero()
            },
        })
    }
}

impl Run<'_> {
    /// Creates the target if it is missing, and enables versioning if the source has it.
    pub(crate) async fn prepare_target(&self) -> anyhow::Result<()> {
        let Import { source, target, .. } = self.import;
        let put = |name| S3Request::new(Method::PUT, "").with(name, "");
        if !self.buckets.target_exists {
            let tags = source.setting("tagging").await?;
            let mut create = S3Request::new(Method::PUT, "");
            if self.buckets.has_locks == Some(true) {
                create.headers.insert("x-amz-bucket-object-lock-enabled", "true".parse()?);
            }
            target.text(&create).await?;
            if let Some(tags) = tags.filter(|tags| tags.contains("<Tag>")) {
                target.text(&put("tagging").xml(tags)?).await?;
            }
        }
        if self.buckets.versioned {
            let on = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
            target.text(&put("versioning").xml(on.to_owned())?).await?;
        }
        for (subresource, sign, name) in NOT_COPIED {
            let is_set = async |store: &Store| {
                store.setting(subresource).await.ok().flatten().is_some_and(|it| it.contains(sign))
            };
            if is_set(source).await && !is_set(target).await {
                self.warn(format!("not copied, set it on the target: the bucket's {name}"));
            }
        }
        Ok(())
    }
}
