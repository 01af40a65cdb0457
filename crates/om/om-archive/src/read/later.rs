//! Reads the changes that have followed a state, in its own epoch and in all later ones.

use std::collections::BTreeSet;

use compile_once::compile_once;
use ozone_db::{Batch, DbError};

use super::Reader;
use crate::rows;

/// How far the log covers the changes that have followed a state.
#[derive(Debug)]
#[non_exhaustive]
pub struct Coverage {
    /// The epochs whose log lacks some of the changes.
    pub incomplete: BTreeSet<u64>,
    /// The last log index that the archive has.
    pub index: u64,
    /// Whether the archive was turned off at that index, so that the service has gone on without it.
    pub is_disabled: bool,
}

impl Reader {
    /// Passes the batches after the log index `after` of `own_epoch` to `visit`, in their order and with their epochs.
    ///
    /// # Errors
    /// SCM or `visit` failed, or the log is of a newer release.
    #[compile_once]
    pub async fn later_changes(
        &self,
        own_epoch: u64,
        after: u64,
        tables: &[&'static str],
        visit: &mut (dyn FnMut(u64, Batch) -> Result<(), DbError> + Send),
    ) -> anyhow::Result<Coverage> {
        let catalog = self.catalog().await?;
        let mut chains = catalog.chains();
        chains
            .retain(|it| !it.head().log.is_disabled && !catalog.has_diverged(it.head().log.stream));
        chains.sort_by_key(|it| it.links[0].log.start.index);
        let (mut reached, mut incomplete) = (after, BTreeSet::new());
        if chains.iter().all(|it| it.head().label.writer.epoch != own_epoch) {
            incomplete.insert(own_epoch);
        }
        chains.retain(|it| it.head().label.writer.epoch >= own_epoch);
        for chain in &chains {
            for (position, link) in chain.links.iter().enumerate() {
                if chain.links.get(position + 1).is_some_and(|next| next.log.start.index <= reached)
                {
                    continue;
                }
                // The log indexes of an epoch begin at its number.
                let epoch = link.label.writer.epoch;
                let log = self.log(&catalog, *link).await;
                if log.is_err() || link.log.start.index > reached.max(epoch) {
                    incomplete.insert(epoch);
                }
                reached = reached.max(link.log.start.index);
                for frame in log.unwrap_or_default().frames {
                    let is_authentic = !catalog.lacks_key(link.label)
                        || catalog
                            .unencrypted_until
                            .is_some_and(|(_, until)| frame.end.index <= until.index);
                    if is_authentic && frame.end.index > reached {
                        reached = frame.end.index;
                        visit(epoch, rows::decode(&frame.rows, tables)?)?;
                    }
                }
            }
        }
        let last = catalog.links().max_by_key(|it| it.label.time_ms);
        let is_disabled = last.is_some_and(|it| it.log.is_disabled);
        Ok(Coverage { incomplete, index: reached, is_disabled })
    }
}
