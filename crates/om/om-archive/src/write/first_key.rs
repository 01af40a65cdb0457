//! Keeps the states restorable that were archived before the archive got a key. Does no I/O.
//!
//! A reader that has a key rejects unencrypted blocks, because anybody can forge them. A member knows from its journal that it
//! wrote without a key, and confirms that in its authenticated labels for as long as such blocks are left.

use super::journal::Cursor;
use crate::catalog::Catalog;
use crate::format::Point;

pub(super) struct FirstKey {
    /// Whether the member may have written without a key before this start, and no listing has shown yet whether it did.
    is_undecided: bool,
    pub unencrypted_until: Option<Point>,
}

impl FirstKey {
    /// `cursor` is the cursor at the start of the process.
    pub fn new(cursor: &Cursor) -> Self {
        Self { is_undecided: !cursor.is_encrypted, unencrypted_until: cursor.unencrypted_until }
    }

    /// Decides what the labels confirm from now on, and lets `catalog` rely on that at once.
    pub fn confirm(&mut self, catalog: &mut Catalog, cursor: &Cursor, now_ms: u64) {
        let labels = catalog.blocks.values().map(|block| &block.label);
        let mut unencrypted = labels.filter(|label| catalog.lacks_key(label));
        if self.is_undecided && unencrypted.clone().any(|it| it.writer.node == cursor.writer.node) {
            self.is_undecided = false;
            self.unencrypted_until = Some(Point { time_ms: now_ms, ..cursor.archived });
        } else if catalog.listing.unlisted.is_empty() {
            self.is_undecided = false;
            self.unencrypted_until.take_if(|_| unencrypted.next().is_none());
        }
        let own = self.unencrypted_until.map(|until| (cursor.writer.epoch, until));
        catalog.unencrypted_until = catalog.unencrypted_until.or(own);
    }
}
