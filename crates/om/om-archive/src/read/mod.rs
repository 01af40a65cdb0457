//! Reads an archive: `choice.rs` decides what to restore, `doubts.rs` questions that, and `fetch.rs` builds a database of it.
//! `later.rs` reads the changes that the restored state lacks.

mod choice;
mod doubts;
mod fetch;
mod later;

use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use ozone_daemon::tasks;
use prost::Message;

pub use choice::{Furthest, StreamSummary, Wanted};
pub use fetch::{Fetched, Progress, Target};
pub use later::Coverage;

use crate::blocks::{Blocks, Listing};
use crate::catalog::{Catalog, Link};
use crate::format::{Base, BlockRef, Entry, Extent, Manifest, decompress};
use crate::seal::Keys;

/// Access to the archive of one service.
#[derive(Clone)]
pub struct Reader {
    /// The id of the service.
    pub service: String,
    /// The blocks of the service's archive.
    pub blocks: Arc<dyn Blocks>,
    /// The master keys of the archive.
    pub keys: Arc<Keys>,
}

/// A block was listed, but its contents cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("failed to read {block}: {cause}")]
pub(crate) struct Unreadable {
    pub block: BlockRef,
    pub cause: String,
}

impl Reader {
    pub(crate) async fn catalog(&self) -> anyhow::Result<Catalog> {
        let mut catalog = self.open_labels(self.blocks.list().await?, &self.service).await?;
        if let Some(former) = catalog.former_service().cloned() {
            let listing = self.blocks.list_of(&former.id).await?;
            catalog.take_over(&self.service, &former, self.open_labels(listing, &former.id).await?);
        }
        Ok(catalog)
    }

    async fn open_labels(&self, listing: Listing, service: &str) -> anyhow::Result<Catalog> {
        let (service, keys) = (service.to_owned(), self.keys.clone());
        Ok(tasks::spawn_blocking(move || Catalog::new(listing, &service, &keys)).await?)
    }

    async fn records(&self, catalog: &Catalog, extent: Extent) -> anyhow::Result<Vec<Bytes>> {
        let stored = &catalog.find(extent)?.stored;
        let cipher = self.keys.open(&stored.label).context("a label is corrupt")?.1?.cipher;
        let records = match self.blocks.read(stored, extent.bytes).await {
            Ok(data) => tasks::spawn_blocking(move || cipher.open(data)).await?,
            Err(error) => Err(error),
        };
        Ok(records
            .map_err(|error| Unreadable { block: extent.block, cause: format!("{error:#}") })?)
    }

    /// The frames of a log block, and its last list of datanodes.
    pub(crate) async fn log(&self, catalog: &Catalog, link: Link<'_>) -> anyhow::Result<Entry> {
        let mut whole = Entry::default();
        for record in self.records(catalog, link.extent).await? {
            let corrupt = |_| Unreadable {
                block: link.extent.block,
                cause: "an entry is corrupt".to_owned(),
            };
            let Entry { frames, datanodes } = Entry::decode(record).map_err(corrupt)?;
            whole.frames.extend(frames);
            if !datanodes.is_empty() {
                whole.datanodes = datanodes;
            }
        }
        Ok(whole)
    }

    pub(crate) async fn manifest(
        &self,
        catalog: &Catalog,
        base: &Base,
    ) -> anyhow::Result<Manifest> {
        let mut records = Vec::new();
        for piece in &base.manifest {
            records.extend(self.records(catalog, *piece).await?);
        }
        let manifest = tasks::spawn_blocking(move || decompress(&records.concat())).await?;
        manifest.context("the manifest of a checkpoint is corrupt")
    }
}
