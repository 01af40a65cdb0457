//! Copies a bucket from another S3 store, with metadata, tags, locks, versions and delete markers.
//!
//! ```text
//!  listing of the source ─► key by key: look it up in the target ─► align the two histories ─► copy what is missing, oldest first
//!                                                                                           └► compare the properties of the rest
//! ```
//! * There is no progress file: the two stores are the state. So an import can be interrupted, repeated, or resumed elsewhere.
//! * No listing is assumed to be in order.
//! * An object whose ETag looks like a digest appears only if its data match that, or else a second read; multipart objects keep their
//!   parts for that.
//! * The source is only read. Nothing is removed from the target.
//! * Unless asked to, an import replaces only unchanged copies of its own source. No clock takes part in that: see `origin.rs`.
//!
//! Start reading at [`Import::run`].

mod bucket;
mod directories;
mod history;
mod key;
mod listing;
mod object;
mod origin;
mod properties;
mod put;
mod retry;
mod store;
mod verify;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use anyhow::Context;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use bucket::Buckets;
use directories::Directories;
use listing::{Listing, Version, is_null_version_only};
pub use store::{Credentials, Store};

/// What is to be copied or compared.
pub struct Import {
    /// From where.
    pub source: Store,
    /// Where to.
    pub target: Store,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Only these keys, instead of those that the source lists.
    pub keys: Option<Vec<String>>,
    /// Keys at once.
    pub parallel: usize,
    /// Whether the source also replaces what may be newer in the target.
    pub overwrite: bool,
    /// Whether encrypted objects may be stored unencrypted in a target without master keys.
    pub allows_plaintext: bool,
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
    /// Whether the source was seen to have ETags that look like S3's digests, but are none.
    has_other_etags: AtomicBool,
    /// The objects that were copied although they do not match their ETags.
    mismatches: AtomicUsize,
    /// Whether the target was seen to store no record of a copy's origin.
    drops_records: AtomicBool,
    versioning_enabled: OnceCell<()>,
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
        // Where versioning is suspended, a key with only the version `null` gets that in the target too, so that a write replaces it.
        let is_late =
            |history: &[Version]| run.buckets.suspends_target && is_null_version_only(history);
        let copy =
            async |history: Vec<Version>, wants_late: bool| match is_late(&history) == wants_late {
                true => run.copy_key(&history).await,
                false => Ok(Outcome::default()),
            };
        let copied = run
            .each_key(&self.source, async |it| copy(it, false).await, &mut tally, &mut report)
            .await;
        if run.buckets.suspends_target {
            let suspended = run.suspend_versioning().await;
            copied.and(suspended)?;
            run.each_key(&self.source, async |it| copy(it, true).await, &mut tally, &mut report)
                .await?;
            return Ok(tally);
        }
        copied.map(|()| tally)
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
        if let Some(difference) = run.compare_versioning().await? {
            tally.different += 1;
            report(&tally, Some(&difference));
        }
        let compare = async |history: Vec<Version>| run.verify_key(&history).await;
        run.each_key(&self.source, compare, &mut tally, &mut report).await?;
        if self.keys.is_none() {
            let look_up = async |history: Vec<Version>| run.verify_in_source(&history[0].key).await;
            run.each_key(&self.target, look_up, &mut tally, &mut report).await?;
        }
        Ok(tally)
    }
}

impl<'a> Run<'a> {
    async fn new(import: &'a Import) -> anyhow::Result<Self> {
        Ok(Self {
            import,
            buckets: Buckets::inspect(import).await?,
            warnings: Mutex::default(),
            has_other_etags: AtomicBool::new(false),
            mismatches: AtomicUsize::new(0),
            drops_records: AtomicBool::new(false),
            versioning_enabled: OnceCell::new(),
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

    /// The versions of each key that a store lists, oldest first, or of each key that the user has named.
    fn histories<'b>(
        &'b self,
        store: &'b Store,
    ) -> impl Stream<Item = anyhow::Result<Vec<Version>>> {
        let (Import { keys, prefix, parallel, .. }, versioned) =
            (self.import, self.buckets.versioned);
        let Some(keys) = keys else {
            let listed = stream::try_unfold(
                Listing::new(store, prefix, versioned),
                |mut listing| async move {
                    anyhow::Ok(listing.next_history().await?.map(|history| (history, listing)))
                },
            );
            return listed.left_stream();
        };
        let named =
            keys.iter().filter(move |key| key.starts_with(prefix)).map(move |key| async move {
                let history =
                    retry::on_failure(async || Listing::look_up(store, key, versioned).await).await;
                let history =
                    history.with_context(|| format!("failed to look up {}", key.escape_debug()))?;
                if history.is_empty() {
                    self.warn(format!("{}: not in the source", key.escape_debug()));
                }
                Ok((!history.is_empty()).then_some(history))
            });
        let found = stream::iter(named).buffered((*parallel).max(1));
        found.try_filter_map(|history| std::future::ready(Ok(history))).right_stream()
    }

    /// Calls `work` with each of the [`Self::histories`].
    async fn each_key(
        &self,
        store: &Store,
        work: impl AsyncFn(Vec<Version>) -> anyhow::Result<Outcome>,
        tally: &mut Tally,
        report: Report<'_>,
    ) -> anyhow::Result<()> {
        let histories = self.histories(store);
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
        self.report_warnings(tally, report);
        Ok(())
    }
}
