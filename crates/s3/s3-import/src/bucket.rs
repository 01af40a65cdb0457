//! The settings of the two buckets, and the creation of the target.

use http::{Method, StatusCode};

use crate::listing::Listing;
use crate::origin::BucketId;
use crate::store::{S3Request, Store, status_of};
use crate::{Import, Run};

const ENABLED: &str = "Enabled";
const SUSPENDED: &str = "Suspended";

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
    /// Whether the source's versioning is suspended.
    pub is_suspended: bool,
    /// Whether the target's is to be suspended too. The import never takes versioning from a target that has it.
    pub suspends_target: bool,
    /// Whether the source has Object Lock; `None` if reading that is denied.
    pub has_locks: Option<bool>,
    pub target_exists: bool,
    /// The target's default encryption, as XML.
    pub target_encryption: Option<String>,
    pub source_id: BucketId,
}

/// The versioning state of a bucket, if it has ever been enabled.
async fn versioning(store: &Store) -> anyhow::Result<Option<&'static str>> {
    let text = store.setting("versioning").await?.unwrap_or_default();
    Ok([ENABLED, SUSPENDED].into_iter().find(|it| text.contains(&format!("{it}</Status>"))))
}

impl Buckets {
    pub async fn inspect(Import { source, target, prefix, .. }: &Import) -> anyhow::Result<Self> {
        Listing::has_keys(source, prefix).await?;
        let versioning = versioning(source).await?;
        let has_locks = match source.setting("object-lock").await {
            Err(error) if status_of(&error) == Some(StatusCode::FORBIDDEN) => None,
            locks => Some(locks?.is_some_and(|it| it.contains("<ObjectLockEnabled>Enabled"))),
        };
        let target_exists = match target.send(&S3Request::new(Method::HEAD, "")).await {
            Ok(_) => true,
            // A user who may not list the bucket may still write to it.
            Err(error) => status_of(&error).ok_or(error)? != StatusCode::NOT_FOUND,
        };
        let is_suspended = versioning == Some(SUSPENDED);
        let suspends_target =
            is_suspended && !(target_exists && self::versioning(target).await? == Some(ENABLED));
        let encryption = target.setting("encryption").await.ok().flatten();
        Ok(Self {
            versioned: versioning.is_some(),
            is_suspended,
            suspends_target,
            has_locks,
            target_exists,
            target_encryption: encryption.filter(|it| it.contains("<Rule>")),
            source_id: source.bucket_id().await?,
        })
    }
}

impl Run<'_> {
    async fn set_versioning(&self, state: &str) -> anyhow::Result<()> {
        let xml =
            format!("<VersioningConfiguration><Status>{state}</Status></VersioningConfiguration>");
        let put = S3Request::new(Method::PUT, "").with("versioning", "").xml(xml)?;
        self.import.target.text(&put).await.map(drop)
    }

    /// Enables the target's versioning, once in a run.
    pub(crate) async fn enable_versioning(&self) -> anyhow::Result<()> {
        self.versioning_enabled.get_or_try_init(|| self.set_versioning(ENABLED)).await.copied()
    }

    /// Suspends the target's versioning, unless its Object Lock forbids that.
    pub(crate) async fn suspend_versioning(&self) -> anyhow::Result<()> {
        match self.set_versioning(SUSPENDED).await {
            Err(error) if status_of(&error) == Some(StatusCode::CONFLICT) => {
                self.warn(format!("the target's versioning stays enabled: {error:#}"));
                Ok(())
            }
            set => set,
        }
    }

    /// How the target's versioning state differs from that of a source with versions.
    pub(crate) async fn compare_versioning(&self) -> anyhow::Result<Option<String>> {
        let wanted = if self.buckets.is_suspended { SUSPENDED } else { ENABLED };
        let differs =
            self.buckets.versioned && versioning(&self.import.target).await? != Some(wanted);
        Ok(differs.then(|| format!("the bucket's versioning is {wanted} only in the source")))
    }

    /// Creates the target if it is missing, and enables versioning if the source has it enabled.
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
        if self.buckets.versioned && !self.buckets.is_suspended {
            self.enable_versioning().await?;
        } else if self.buckets.is_suspended && !self.buckets.suspends_target {
            self.warn(
                "the source's versioning is suspended, but the target's stays enabled".to_owned(),
            );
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
