//! Compares the namespace with what the datanodes hold, while the cluster runs (`docs/recover/fsck.md`).
//!
//! ```text
//!  first pass   OM's references ─► SCM's pending deletions ─► every replica's inventory ─► suspects
//!  recheck × 2  pause ─► OM's references ─► SCM's pending deletions ─► the suspects' replicas ─► report
//! ```
//! A block moves from the OM's tables to SCM's deleted block log to the datanodes' own, and each has it before the
//! previous one forgets it. A pass reads them in this order, so a block on its way to deletion is never taken for
//! unreferenced. A block is missing only if a key referred to it both before and after the datanodes were asked.
//!
//! `check` has the passes and `verdict` the rules for one block; `remote` is the cluster over the network.

mod archive;
mod check;
mod cluster;
mod disks;
mod inconsistency;
mod release;
mod remote;
mod report;
#[cfg(test)]
mod tests;
mod text;
mod verdict;

use futures_util::future::LocalBoxFuture;
use hdds_client::scm::{ScmClient, ScmError};
use om_proto::fsck::Referrer;
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;
use thiserror::Error;

pub use archive::{ask_archive, ask_archive_unchecked};
pub use om_proto::fsck::Scope;
pub use release::{Released, epoch};
pub use report::{Outcome, Report};

/// What to check.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The default is the whole namespace; unreferenced blocks are looked for only then.
    pub scope: Scope,
    /// Whether to have SCM delete unreferenced blocks that are older than any open key can be.
    pub reclaim: bool,
}

/// How far a check is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Progress {
    /// What is counted, such as `containers`.
    pub unit: &'static str,
    /// Whether findings are being rechecked.
    pub is_recheck: bool,
    /// How many are done.
    pub done: u64,
    /// How many there are, if known.
    pub total: Option<u64>,
}

/// Why there is no report.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FsckError {
    /// The OM cannot be reached, or rejected a request.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// SCM cannot be reached, or rejected a request.
    #[error("request to SCM failed: {0}")]
    Scm(#[from] ScmError),
    /// The path does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The OM could not scan its tables, or the caller is no administrator.
    #[error("{0}")]
    Scan(String),
    /// The OM lost the scan repeatedly.
    #[error("the scan of the namespace was interrupted repeatedly by OM restarts or failovers")]
    Interrupted,
    /// The configuration names daemons of two clusters.
    #[error("the OM belongs to cluster {om} but SCM to cluster {scm}; correct the configuration")]
    OtherCluster {
        /// The OM's cluster id.
        om: String,
        /// SCM's.
        scm: String,
    },
}

/// Checks the cluster of these clients. `conf` names SCM's block port, which only [`Options::reclaim`] uses.
///
/// # Errors
/// See [`FsckError`]. What is wrong with datanodes is in the report.
pub fn check<'a>(
    client: &'a OzoneClient,
    scm: &'a ScmClient,
    conf: &'a Configuration,
    options: &'a Options,
    progress: &'a dyn Fn(Progress),
) -> LocalBoxFuture<'a, Result<Report, FsckError>> {
    // Boxed, so that it is compiled here and not in its unoptimized caller.
    Box::pin(async move {
        let mut report =
            check::run(&remote::Remote::new(client, scm, conf, None)?, options, progress).await?;
        disks::check(client, &mut report).await;
        if report.is_archived {
            archive::check(client.om(), &mut report).await;
        }
        Ok(report)
    })
}

/// Shows the referrers of a namespace, and returns what could not be read of it.
pub type Namespace<'a> = &'a dyn Fn(&mut dyn FnMut(Referrer)) -> Result<Vec<String>, FsckError>;

/// Checks whether the cluster has the blocks of another namespace than its current one, such as that of a backup.
///
/// # Errors
/// As [`check`].
pub fn check_namespace<'a>(
    namespace: Namespace<'a>,
    client: &'a OzoneClient,
    scm: &'a ScmClient,
    conf: &'a Configuration,
    progress: &'a dyn Fn(Progress),
) -> LocalBoxFuture<'a, Result<Report, FsckError>> {
    Box::pin(async move {
        let cluster = remote::Remote::new(client, scm, conf, Some(namespace))?;
        check::run(&cluster, &Options::default(), progress).await
    })
}

/// Ends the hold after a restore or recovery, once the queued deletions of referenced blocks are cancelled. `keep` says
/// what stays of the states that the hold has kept.
///
/// # Errors
/// The hold stays then, and the call can be repeated.
pub fn release<'a>(
    client: &'a OzoneClient,
    scm: &'a ScmClient,
    keep: hdds_proto::recovery::Keep,
) -> LocalBoxFuture<'a, Result<Released, FsckError>> {
    Box::pin(release::run(client.om(), scm, keep))
}
