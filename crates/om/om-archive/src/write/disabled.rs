//! Ends the stream of a member whose archive was turned off.

use std::path::Path;

use compile_once::compile_once;
use ozone_daemon::tasks::spawn_blocking;
use prost::Message;

use super::journal::Journal;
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
}
