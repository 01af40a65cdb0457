//! Caches the manifests of checkpoints, so that a check of the archive reads no block twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::Catalog;
use crate::format::{Base, Extent, Manifest};
use crate::read::Reader;

pub struct Manifests<'a> {
    reader: &'a Reader,
    by_pieces: BTreeMap<Vec<Extent>, Arc<Manifest>>,
}

impl<'a> Manifests<'a> {
    pub fn new(reader: &'a Reader) -> Self {
        Self { reader, by_pieces: BTreeMap::new() }
    }

    /// The manifest of a checkpoint, without its inline files.
    pub async fn get(&mut self, catalog: &Catalog, base: &Base) -> anyhow::Result<Arc<Manifest>> {
        if let Some(known) = self.by_pieces.get(&base.manifest) {
            return Ok(known.clone());
        }
        let mut manifest = self.reader.manifest(catalog, base).await?;
        manifest.files.iter_mut().for_each(|file| file.inline = Bytes::new());
        Ok(self.by_pieces.entry(base.manifest.clone()).or_insert(Arc::new(manifest)).clone())
    }

    pub fn forget_missing(&mut self, catalog: &Catalog) {
        self.by_pieces.retain(|pieces, _| catalog.has_all(pieces));
    }
}
