//! Copies a bucket from another S3 store, with metadata, tags, locks, versions and delete markers.
//!
//! ```text
//!  listing of the source ─► key by key: look it up in the target ─► align the two histories ─► copy what is missing, oldest first
//!                                                                                           └► compare the properties of the rest
//! ```
//! * There is no progress file: the two stores are the state. So an import can be interrupted, repeated, or resumed elsewhere.
//! * No listing is assumed to be in order.
//! * An object appears only if its data match the source's ETag, where that is a digest; multipart objects keep their parts for that.
//! * The source is only read. Nothing is removed from the target, and newer data there are replaced only on request.
//!
//! Start reading at [`Import::run`].

mod bucket;
mod directories;
mod history;
mod key;
mod listing;
mod object;
mod properties;
mod put;
mod retry;
mod store;
mod verify;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::AtomicBool;

use futures_util::stream::{self, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use bucket::Buckets;
use directories::Directories;
use listing::{Listing, Version};
pub use store::{Credentials, Store};

/// What is to be copied or compared.
pub struct Import {
    /// From where.
    pub source: Store,
    /// Where to.
    pub target: Store,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Keys at once.
    pub parallel: usize,
    /// Whether the source also replaces what may be newer in the target.
    pub overwrite: bool,
}

/// The progress of an import or a verification.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Tally {
    /// Versions and delete markers that were copied.
    pub copied: u64,
    /// Bytes that were copied or compared.
    pub bytes: u64,
    /// Versions and delete markers that the target had.
    pub present: u64,
    /// Versions whose tags or locks were updated.
    pub updated: u64,
    /// Keys that differ between source and target, and were left so.
    pub different: u64,
    /// Keys that could not be copied or compared completely.
    pub failed: u64,
}

/// What became of one key.
#[derive(Default)]
struct Outcome {
    tally: Tally,
    differences: Vec<String>,
}

/// Receives the progress after each key, and every message for the user.
type Report<'a> = &'a mut dyn FnMut(&Tally, Option<&str>);

/// Messages that concern the whole run. Each is reported once.
#[derive(Default)]
struct Warnings {
    seen: BTreeSet<String>,
    pending: Vec<String>,
}

/// The state that all keys of a run share.
struct Run<'a> {
    import: &'a Import,
    buckets: Buckets,
    warnings: Mutex<Warnings>,
    /// Whether the source was seen to compute multipart ETags as Java Ozone does.
    has_java_etags: AtomicBool,
    target_can_encrypt: OnceCell<bool>,
}

impl Import {
    /// Copies all that it can. `report` receives the progress, and a message for everything that is not copied.
    ///
    /// # Errors
    /// A bucket cannot be listed or created.
    pub async fn run(&self, mut report: impl FnMut(&Tally, Option<&str>)) -> anyhow::Result<Tally> {
        let run = Run::new(self).await?;
        run.prepare_target().await?;
        let mut tally = Tally::default();
        let copy = async |history: Vec<Version>| run.copy_key(&history).await;
        run.each_key(&self.source, copy, &mut tally, &mut report).await?;
        Ok(tally)
    }

    /// Compares both buckets, their data included, and changes nothing. `report` receives a message for each difference.
    ///
    /// # Errors
    /// A bucket cannot be listed.
    pub async fn verify(
        &self,
        mut report: impl FnMut(&Tally, Option<&str>),
    ) -> anyhow::Result<Tally> {
        let run = Run::new(self).await?;
        anyhow::ensure!(run.buckets.target_exists, "the target bucket does not exist");
        let mut tally = Tally::default();
        let compare = async |history: Vec<Version>| run.verify_key(&history).await;
        run.each_key(&self.source, compare, &mut tally, &mut report).await?;
        let look_up = async |history: Vec<Version>| run.verify_in_source(&history[0].key).await;
        run.each_key(&self.target, look_up, &mut tally, &mut report).await?;
        Ok(tally)
    }
}

impl<'a> Run<'a> {
    async fn new(import: &'a Import) -> anyhow::Result<Self> {
        Ok(Self {
            import,
            buckets: Buckets::inspect(import).await?,
            warnings: Mutex::default(),
            has_java_etags: AtomicBool::new(false),
            target_can_encrypt: OnceCell::new(),
        })
    }

    fn warn(&self, message: String) {
        let mut warnings = self.warnings.lock();
        if warnings.seen.insert(message.clone()) {
            warnings.pending.push(message);
        }
    }

    fn report_warnings(&self, tally: &Tally, report: Report<'_>) {
        for warning in std::mem::take(&mut self.warnings.lock().pending) {
            report(tally, Some(&format!("warning: {warning}")));
        }
    }

    /// Calls `work` with the versions of each key that a store lists, oldest first.
    async fn each_key(
        &self,
        store: &Store,
        work: impl AsyncFn(Vec<Version>) -> anyhow::Result<Outcome>,
        tally: &mut Tally,
        report: Report<'_>,
    ) -> anyhow::Result<()> {
        let listing = Listing::new(store, &self.import.prefix, self.buckets.versioned);
        let histories = stream::try_unfold(listing, |mut listing| async move {
            anyhow::Ok(listing.next_history().await?.map(|history| (history, listing)))
        });
        let (work, mut directories) = (&work, Directories::default());
        // A bucket with versions has no directories.
        let has_directories =
            std::ptr::eq(store, &raw const self.import.source) && !self.buckets.versioned;
        let entries = histories.map_ok(|history| {
            let parents = has_directories
                .then(|| directories.new_parents(&history[0].key, &self.import.prefix));
            let parents = parents.into_iter().flatten().map(|key| (key, None));
            stream::iter(parents.chain([(history[0].key.clone(), Some(history))]).map(anyhow::Ok))
        });
        let outcomes = entries.try_flatten().map_ok(|(key, listed)| async move {
            let outcome = match listed {
                Some(history) => work(history).await,
                None => match directories::with_metadata(store, &key).await {
                    Ok(Some(directory)) => work(vec![directory]).await,
                    absent => absent.map(|_| Outcome::default()),
                },
            };
            Ok((key.escape_debug().to_string(), outcome))
        });
        let mut outcomes = pin!(outcomes.try_buffer_unordered(self.import.parallel.max(1)));
        self.report_warnings(tally, report);
        while let Some((key, outcome)) = outcomes.try_next().await? {
            let message = match outcome {
                Ok(Outcome { tally: more, differences }) => {
                    tally.copied += more.copied;
                    tally.bytes += more.bytes;
                    tally.present += more.present;
                    tally.updated += more.updated;
                    tally.different += u64::from(!differences.is_empty());
                    (!differences.is_empty()).then(|| format!("{key}: {}", differences.join("; ")))
                }
                Err(error) => {
                    tally.failed += 1;
                    Some(format!("{key}: {error:#}"))
                }
            };
            self.report_warnings(tally, report);
            report(tally, message.as_deref());
        }
        Ok(())
    }
}
