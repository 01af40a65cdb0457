//! Updates the derived tables of [`crate::namespace::derived`] with each flush. Only the flush thread may call
//! these methods.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use ozone_db::{Batch, DbError};

use super::{Flush, Generation, TableCache};
use crate::namespace::derived::{self, Derivation};
use crate::rows::tables;

impl TableCache {
    /// Adds the derived rows to the batch of [`Self::begin_flush`]. A batch that is written without them causes a rebuild.
    ///
    /// # Errors
    /// The store failed.
    pub fn derive(&self, flush: &mut Flush) -> Result<(), DbError> {
        let (flushing, flushed) = {
            let generations = self.generations.read();
            (generations.flushing.clone(), generations.flushed.clone())
        };
        let Some(flushing) = flushing else { return Ok(()) };
        // A failed write may still have reached the store, so a retry must read old values from the
        // store.
        let is_retry = flushing.was_derived.swap(true, Ordering::Relaxed);
        let mut derivation = Derivation::begin(&*self.store)?;
        for (source, slot) in derived::SOURCES.into_iter().enumerate() {
            for (key, row) in flushing.tables[slot].read().iter() {
                if !derivation.covers(source, key) {
                    continue;
                }
                // The request that created a key has looked it up, which saves a store read here.
                let known =
                    flushing.seen(slot, key).or_else(|| flushed.as_ref()?.stored(slot, key));
                let old = match known.filter(|_| !is_retry) {
                    Some(old) => old,
                    None => self.store.get(tables::ALL[slot], key)?,
                };
                derivation.change(slot, key, old.as_deref(), row.value.as_deref());
            }
        }
        derivation.advance(flush.applied);
        flush.batch.append(derivation.finish()?);
        Ok(())
    }

    /// The next step of a rebuild of the derived tables, to be written between two flushes. `None` if they are complete, or a
    /// flush is unfinished.
    ///
    /// # Errors
    /// The store failed.
    pub fn rebuild_step(&self, rows_max: usize) -> Result<Option<Batch>, DbError> {
        if self.generations.read().flushing.is_some() {
            return Ok(None);
        }
        derived::rebuild_step(&*self.store, rows_max)
    }
}

impl Generation {
    /// The stored value of a row, if the last flushed generation (`self`) wrote it or cached its
    /// lookup.
    fn stored(&self, slot: usize, key: &[u8]) -> Option<Option<Bytes>> {
        let written = self.tables[slot].read().get(key).map(|row| row.value.clone());
        written.or_else(|| self.seen(slot, key))
    }
}
