//! Ends the stream of a member whose archive was turned off, and later frees that archive.

use std::path::Path;

use compile_once::compile_once;
use ozone_daemon::tasks::spawn_blocking;
use prost::Message;

use super::garbage::Retention;
use super::journal::Journal;
use crate::catalog::Block;
use crate::format::{Entry, Label, LogLabel};
use crate::read::Reader;

impl Reader {
    /// Marks the stream that the journal in `database` names, so that it is restored only by force, and removes the journal.
    /// `now_ms` is in milliseconds since 1970.
    ///
    /// # Errors
    /// SCM, the datanodes or the disk failed. The call can be repeated.
    #[compile_once]
    pub async fn mark_disabled(&self, database: &Path, now_ms: u64) -> anyhow::Result<()> {
        let database = database.to_owned();
        let (journal, records) = spawn_blocking(move || Journal::open(&database)).await?;
        let Some(cursor) = records.into_iter().rev().find_map(|it| it.cursor) else {
            return Ok(());
        };
        let catalog = self.catalog().await?;
        // The last stream may have no block yet, and an archive that was deleted needs no mark.
        let own = catalog.links().filter(|it| it.label.writer == cursor.writer);
        if let Some(last) = own.max_by_key(|it| it.label.time_ms) {
            let writer = cursor.writer.clone();
            let log = LogLabel { is_disabled: true, ..last.log.clone() };
            let mut block = self.blocks.create(true).await?;
            let label = Label {
                block: block.id(),
                writer,
                time_ms: now_ms,
                log: Some(log),
                ..Label::default()
            };
            let (label, mut cipher) = self.keys.seal(label)?;
            block.append(&label, cipher.seal(&Entry::default().encode_to_vec())?).await?;
        }
        Ok(spawn_blocking(move || journal.remove()).await??)
    }

    /// Frees an archive that all of `members` have turned off, once it has expired like an abandoned history. Returns whether
    /// none is left.
    ///
    /// # Errors
    /// SCM failed.
    #[compile_once]
    pub async fn expire_disabled(&self, members: &[String], now_ms: u64) -> anyhow::Result<bool> {
        let catalog = self.catalog().await?;
        let (listing, blocks) = (&catalog.listing, || catalog.blocks.values());
        let is_mark = |block: &Block| block.label.log.as_ref().is_some_and(|log| log.is_disabled);
        let has_ended = |node: &String| {
            blocks()
                .filter(|it| it.label.writer.node == *node)
                .max_by_key(|it| it.label.time_ms)
                .is_none_or(is_mark)
        };
        let Some(last) = blocks().max_by_key(|it| it.label.time_ms) else {
            return Ok(listing.unlisted.is_empty());
        };
        let retention = Retention::new(listing, 0, now_ms);
        let is_expired = is_mark(last)
            && members.iter().all(has_ended)
            && listing.unlisted.is_empty()
            && retention.is_expired(last.label.time_ms)
            && !retention.keeps_abandoned(last.label.time_ms);
        if is_expired {
            self.blocks.delete(&blocks().map(Block::extent).collect::<Vec<_>>()).await?;
            tracing::info!(blocks = blocks().len(), "freed the archive, which is turned off");
        }
        Ok(is_expired)
    }
}
