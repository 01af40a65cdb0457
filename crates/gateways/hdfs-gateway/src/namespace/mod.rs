//! The operations of a NameNode, which the `hdfs://` and WebHDFS gateways share.
//!
//! In a FILE_SYSTEM_OPTIMIZED bucket each call is one request of [`om_proto::inode`], and the Ozone Manager knows HDFS's rules.
//! Where that is unsupported, `fallback.rs` serves what `ofs://` can: volumes, LEGACY buckets, and older Ozone Managers.

mod changes;
mod fallback;
mod path;
mod reads;
mod snapshots;
mod support;

use std::sync::Arc;

use om_proto::inode::{Action, CallOrigin, Change, Location, Query, Question, Reply, Umask};
use ozone_client::ClientError;
use ozone_client::fs::{OzoneFileSystem, TreePath};

pub use self::changes::{Epoch, HSYNC_REQUIRED, Opened};
use self::fallback::Fallback;
pub use self::fallback::being_written;
pub use self::path::{Path, file_id_of, join, normalize, object_id_of, split};
pub use self::reads::Listing;
pub use self::snapshots::SNAPSHOTS_MAX;
pub use self::support::{Support, Supported};
use crate::exception::{Class, Result};
use crate::settings::View;

/// The files as one user sees them.
#[derive(Clone)]
pub struct Namespace {
    pub fs: Arc<OzoneFileSystem>,
    /// The block size that every file is reported with.
    pub block_bytes: u64,
    /// The umask for WebHDFS requests that name no mode.
    pub umask: Umask,
    /// Identifies the client's call, if its single change must take effect only once despite retries.
    pub origin: Option<CallOrigin>,
    /// Whether the status of a directory has the number of its entries.
    pub counts_children: bool,
    support: Arc<Supported>,
}

/// Runs `fallback` if the result is that the call is unsupported.
async fn or_else<T, F: Future<Output = Result<T>>>(
    result: Result<T>,
    fallback: impl FnOnce() -> F,
) -> Result<T> {
    match result {
        Err(error) if error.class == Class::Unsupported => Box::pin(fallback()).await,
        result => result,
    }
}

impl Namespace {
    pub fn new(fs: OzoneFileSystem, view: &View, support: Arc<Supported>) -> Self {
        let View { block_bytes, umask, .. } = *view;
        Self { fs: fs.into(), block_bytes, umask, origin: None, counts_children: false, support }
    }

    /// For the calls of a client at `address`, which policies may restrict.
    pub fn for_client_at(self, address: std::net::IpAddr) -> Self {
        Self { fs: self.fs.for_client_at(address.to_canonical()).into(), ..self }
    }

    pub fn user(&self) -> &str {
        self.fs.client().user()
    }

    fn fallback(&self) -> Fallback<'_> {
        Fallback { fs: &self.fs }
    }

    /// Sends a request of [`om_proto::inode`].
    pub fn send<T>(
        &self,
        request: impl Future<Output = std::result::Result<T, ClientError>>,
    ) -> impl Future<Output = Result<T>> {
        self.support.calls.send(request, true)
    }

    /// Sends a change. It may not fall back in a bucket that enforces modes, because the fallback does not know them.
    fn send_change<T>(
        &self,
        found: &TreePath,
        request: impl Future<Output = std::result::Result<T, ClientError>>,
    ) -> impl Future<Output = Result<T>> {
        self.support.calls.send(request, !found.is_enforced)
    }

    async fn in_tree(&self, path: &Path, creates_bucket: bool) -> Result<TreePath> {
        match Box::pin(self.fs.tree_path(&path.text, creates_bucket)).await {
            Ok(Some(found)) => Ok(found),
            Err(error)
                if !error.is_missing() && error.kind() != std::io::ErrorKind::InvalidInput =>
            {
                Err(error.into())
            }
            _ => Err(Class::Unsupported.with(format!(
                "{} is not in a bucket with the layout FILE_SYSTEM_OPTIMIZED",
                path.text
            ))),
        }
    }

    async fn query(&self, path: &Path, question: Question) -> Result<Reply> {
        let Location { volume, bucket, path: name } = self.in_tree(path, false).await?.location;
        let query = Query {
            volume,
            bucket,
            path: name,
            is_raw: path.is_raw,
            counts_children: self.counts_children,
            question: Some(question),
        };
        self.send(self.fs.client().read_inode(query)).await
    }

    pub async fn change(&self, path: &Path, action: Action) -> Result<()> {
        let creates_bucket = matches!(&action, Action::MakeDirectory(it) if it.creates_parents);
        let found = self.in_tree(path, creates_bucket).await?;
        let change = change_at(&found, path, action);
        self.send_change(&found, self.fs.client().change_inode(&change, self.origin)).await
    }
}

fn change_at(found: &TreePath, path: &Path, action: Action) -> Change {
    let Location { volume, bucket, path: name } = &found.location;
    Change { is_raw: path.is_raw, ..Change::new(volume, bucket, name, action) }
}
