//! Copies a bucket from another S3 store, with metadata, tags, versions and marks of deletion.
//!
//! ```text
//!  versions of the source ─┐ key by key  ┌─ what the target lacks, oldest first ─► GET ═► PUT, or part by part
//!  versions of the target ─┴─────────────┘
//! ```
//! * Nothing notes how far an import is: the two listings tell. So it can be broken off, repeated, and go on from another machine.
//! * An object appears only if its data have the ETag of the source; objects in parts keep their parts for that.
//! * The source is only read, and nothing is removed from the target.
//!
//! Start reading at [`Import::run`].

mod listing;
mod object;
mod store;

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::stream::{self, TryStreamExt};
use http::{Method, StatusCode};

use listing::{Listing, Version};
use store::Call;
pub use store::{Credentials, Store};

/// Tries for each key and each page, and the pause before the second.
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(500);

/// What is to be copied.
pub struct Import {
    /// From where.
    pub source: Store,
    /// Where to.
    pub target: Store,
    /// What names begin with.
    pub prefix: String,
    /// Keys at once.
    pub parallel: usize,
}

/// How far an import is.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Tally {
    /// Versions and marks that were copied.
    pub copied: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Those that the target had.
    pub present: u64,
    /// Keys that are not whole there.
    pub failed: u64,
}

impl Import {
    /// Copies all that it can. `report` hears of each key, with the reason if it failed.
    ///
    /// # Errors
    /// A bucket cannot be listed or made.
    pub async fn run(
        &self,
        mut report: impl FnMut(&Tally, Option<anyhow::Error>),
    ) -> anyhow::Result<Tally> {
        let versioned = self.prepare().await?;
        let listings =
            [&self.source, &self.target].map(|store| Listing::new(store, &self.prefix, versioned));
        let keys = stream::try_unfold(listings, |[mut source, mut target]| async move {
            let Some(key) = source.next_key().await? else { return anyhow::Ok(None) };
            let histories = (source.history_of(&key).await?, target.history_of(&key).await?);
            Ok(Some(((key, histories), [source, target])))
        });
        let copies = keys.map_ok(|(key, (wanted, present))| async move {
            Ok(self
                .copy_key(&key, &wanted, present, versioned)
                .await
                .with_context(|| key.escape_debug().to_string()))
        });
        let (mut copies, mut tally) =
            (pin!(copies.try_buffer_unordered(self.parallel.max(1))), Tally::default());
        while let Some(outcome) = copies.try_next().await? {
            match &outcome {
                Ok(more) => {
                    tally.copied += more.copied;
                    tally.bytes += more.bytes;
                    tally.present += more.present;
                }
                Err(_) => tally.failed += 1,
            }
            report(&tally, outcome.err());
        }
        Ok(tally)
    }

    /// Makes the bucket, with the tags and locks of the source; whether it has versions.
    async fn prepare(&self) -> anyhow::Result<bool> {
        Listing::new(&self.source, &self.prefix, false).next_key().await?;
        let versioning = self.source.setting("versioning").await?.unwrap_or_default();
        let versioned =
            versioning.contains("Enabled</Status>") || versioning.contains("Suspended</Status>");
        if self.target.exchange(Call::new(Method::HEAD, "")).await?.status()
            == StatusCode::NOT_FOUND
        {
            let (locks, tags) =
                (self.source.setting("object-lock").await?, self.source.setting("tagging").await?);
            let mut create = Call::new(Method::PUT, "");
            if locks.is_some_and(|locks| locks.contains("<ObjectLockEnabled>Enabled")) {
                create.headers.insert("x-amz-bucket-object-lock-enabled", "true".parse()?);
            }
            self.target.text(create).await?;
            if let Some(tags) = tags.filter(|tags| tags.contains("<Tag>")) {
                self.target.text(Call::new(Method::PUT, "").with("tagging", "").xml(tags)?).await?;
            }
        }
        if versioned {
            let on = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
            self.target
                .text(Call::new(Method::PUT, "").with("versioning", "").xml(on.to_owned())?)
                .await?;
        }
        Ok(versioned)
    }

    async fn copy_key(
        &self,
        key: &str,
        wanted: &[Version],
        present: Vec<Version>,
        versioned: bool,
    ) -> anyhow::Result<Tally> {
        let had = self.in_common(wanted, &present, versioned).await?;
        let mut known = Some(had);
        again(async || {
            // A request that seemed to fail may have made a version.
            let done = match known.take() {
                Some(done) => done,
                None => {
                    self.in_common(
                        wanted,
                        &Listing::new(&self.target, key, versioned).history_of(key).await?,
                        versioned,
                    )
                    .await?
                }
            };
            for version in &wanted[done..] {
                self.copy(version).await?;
            }
            Ok(())
        })
        .await?;
        let new = &wanted[had..];
        Ok(Tally {
            copied: new.len() as u64,
            bytes: new.iter().map(|version| version.size).sum(),
            present: had as u64,
            failed: 0,
        })
    }

    /// How many of the oldest versions the target has.
    async fn in_common(
        &self,
        wanted: &[Version],
        present: &[Version],
        versioned: bool,
    ) -> anyhow::Result<usize> {
        let mut count = 0;
        while let Some((wanted, present)) = wanted.get(count).zip(present.get(count))
            && self.is_copy(wanted, present).await?
        {
            count += 1;
        }
        ensure!(
            !versioned || count == present.len(),
            "the target has versions that the source has not: delete all of this key there, and import again"
        );
        Ok(count)
    }
}

async fn again<T>(mut work: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    for tried in 1..TRIES {
        match work().await {
            Ok(done) => return Ok(done),
            Err(_) => tokio::time::sleep(PAUSE * tried).await,
        }
    }
    work().await
}
