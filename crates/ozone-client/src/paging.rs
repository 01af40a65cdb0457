//! Where a listing goes on, and when it ends.
//!
//! A page that is shorter than was asked for says nothing: servers cut pages at a limit of their own
//! (`ozone.om.server.list.max.size`) or by bytes. A listing ends with a page that brings nothing new, as for
//! the Java file systems (`BasicRootedOzoneFileSystem.listStatusAdapter`).

use std::collections::HashSet;

use crate::volume::VolumeScope;
use crate::{Bucket, ClientError, OzoneClient, Volume};

/// The least name that a directory's next page can begin with, after its last entry `name`.
///
/// The name itself would be listed again, and a server that shows one entry a page would never get on. A
/// slash at the end is what flat layouts mark directories with: all that is in them is passed over, too.
pub(crate) fn behind(name: &str) -> String {
    match name.strip_suffix('/') {
        // `0` is the character after `/` in ASCII.
        Some(directory) => format!("{directory}0"),
        None => format!("{name}\u{1}"),
    }
}

impl OzoneClient {
    /// Lists up to `limit` volumes after `start`, fetching as many pages as needed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn all_volumes(
        &self,
        scope: &VolumeScope,
        prefix: Option<&str>,
        start: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Volume>, ClientError> {
        let rows = self.settings.list_page;
        let mut found = Gathered::new(limit, start);
        while !found.is_done() {
            let start = found.start(start, |volume: &Volume| &volume.name);
            let page = self.list_volumes(scope, prefix, start.as_deref(), rows).await?;
            found.take(page, |volume| &volume.name);
        }
        Ok(found.items)
    }

    /// Lists up to `limit` buckets of a volume after `start`, fetching as many pages as needed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn all_buckets(
        &self,
        volume: &str,
        prefix: Option<&str>,
        start: Option<&str>,
        limit: usize,
        with_snapshot: bool,
    ) -> Result<Vec<Bucket>, ClientError> {
        let rows = self.settings.list_page;
        let mut found = Gathered::new(limit, start);
        while !found.is_done() {
            let start = found.start(start, |bucket: &Bucket| &bucket.name);
            let start = start.as_deref();
            let page = self.list_buckets(volume, prefix, start, rows, with_snapshot).await?;
            found.take(page, |bucket| &bucket.name);
        }
        Ok(found.items)
    }
}

/// Collects the items of a paged listing, dropping duplicates.
struct Gathered<T> {
    items: Vec<T>,
    names: HashSet<String>,
    limit: usize,
    /// Whether the last page had only known items, so that the next request must start past the
    /// last name.
    stuck: bool,
    ended: bool,
}

impl<T> Gathered<T> {
    /// Creates an empty collection that treats the name `start` as already seen.
    fn new(limit: usize, start: Option<&str>) -> Self {
        let names = start.map(str::to_owned).into_iter().collect();
        Self { items: Vec::new(), names, limit, stuck: false, ended: false }
    }

    fn is_done(&self) -> bool {
        self.ended || self.items.len() >= self.limit
    }

    /// Where the next page begins.
    fn start(&self, first: Option<&str>, name: fn(&T) -> &String) -> Option<String> {
        let last = self.items.last().map(|item| name(item).as_str()).or(first)?;
        Some(if self.stuck { behind(last) } else { last.to_owned() })
    }

    fn take(&mut self, page: Vec<T>, name: fn(&T) -> &String) {
        let (before, is_empty) = (self.items.len(), page.is_empty());
        for item in page {
            if self.names.insert(name(&item).clone()) {
                self.items.push(item);
            }
        }
        let brought_nothing = self.items.len() == before;
        self.ended = brought_nothing && (is_empty || self.stuck);
        self.stuck = brought_nothing;
        self.items.truncate(self.limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_begins_behind_the_last_entry_and_all_that_is_in_it() {
        for (last, next) in [("a", "a!"), ("a", "a-b"), ("a/", "a0"), ("d/a/", "d/b")] {
            assert!(behind(last).as_str() <= next, "{last} {next}");
        }
        for (last, seen) in [("a", "a"), ("a/", "a/"), ("a/", "a/zzz"), ("a/", "a-")] {
            assert!(behind(last).as_str() > seen, "{last} {seen}");
        }
    }
}
