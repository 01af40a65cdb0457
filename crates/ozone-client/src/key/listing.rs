//! Listings as S3 defines them: objects, versions or uploads in the order of their names, where all names that are
//! equal up to a delimiter count as one common prefix.
//!
//! Ozonide's Ozone Managers skip the rest of a common prefix themselves ([`om_proto::listing`]). With others, a
//! listing reads each row at most once, and jumps over common prefixes that are long.

use std::collections::BTreeMap;

use compile_once::compile_once;
use hdds_types::ReplicationConfig;
use om_proto::listing::{ResponseExtension, RowExtension, common_prefix, set_delimiter};
use om_proto::{BucketLayoutProto, ListKeysRequest, OmRequest, OmResponse, Status, Type, snapshot};

use super::upload::Upload;
use super::versions::Version;
use super::{KeySummary, tree};
use crate::om::{decode, status_error};
use crate::{Bucket, ClientError, OzoneClient};

/// Rows to ask for after a page ended within a long common prefix: the next one is likely to be long, too.
const PROBE_ROWS: u32 = 32;

/// The prefix, delimiter, start position and page size of an S3 listing.
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct Query<'a> {
    /// Only names that begin with this prefix are listed.
    pub prefix: &'a str,
    /// The delimiter that groups names into common prefixes; empty for no grouping.
    pub delimiter: &'a str,
    /// The listing begins after this name, and after its common prefix if it has one.
    pub marker: &'a str,
    /// If not empty, the listing begins after this version or upload of the marker instead.
    pub id_marker: &'a str,
    /// The maximum number of items plus common prefixes on a page.
    pub count_max: u32,
}

impl<'a> Query<'a> {
    /// Creates a query that starts at the first name.
    pub fn new(prefix: &'a str, delimiter: &'a str, count_max: u32) -> Self {
        Self { prefix, delimiter, count_max, ..Self::default() }
    }

    /// Returns this query starting after the name `marker`, or after its version or upload
    /// `id_marker`.
    #[must_use]
    pub fn after(self, marker: &'a str, id_marker: &'a str) -> Self {
        Self { marker, id_marker, ..self }
    }

    pub(super) fn common_prefix<'n>(&self, name: &'n str) -> Option<&'n str> {
        common_prefix(name, self.prefix, self.delimiter)
    }
}

/// One page of an S3 listing.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Listing<T> {
    /// The objects, versions or uploads that belong to no common prefix.
    pub items: Vec<T>,
    /// The common prefixes, each of which ends with the delimiter.
    pub common_prefixes: Vec<String>,
    /// The name after which the next page begins; `None` on the last page.
    pub next_marker: Option<String>,
}

impl<T> Default for Listing<T> {
    fn default() -> Self {
        Self { items: Vec::new(), common_prefixes: Vec::new(), next_marker: None }
    }
}

/// A key in a listing of objects.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ListedKey {
    /// The name of an empty directory ends with a slash. An encrypted object has the size of its plaintext.
    pub summary: KeySummary,
    /// The key's checksum properties; see [`RowExtension::checksums`]. Java Ozone lists none.
    pub checksums: BTreeMap<String, String>,
}

impl ListedKey {
    pub(super) fn new(mut summary: KeySummary, extension: RowExtension) -> Self {
        summary.data_size = extension.plaintext_size.unwrap_or(summary.data_size);
        Self { summary, checksums: crate::volume::metadata(extension.checksums) }
    }
}

/// An item of a listing.
pub(super) trait Item {
    /// Returns the item's key name, and the version or upload id that distinguishes items of the
    /// same name.
    fn position(&self) -> (&str, &str);
}

impl Item for ListedKey {
    fn position(&self) -> (&str, &str) {
        (&self.summary.name, "")
    }
}

impl Item for Version {
    fn position(&self) -> (&str, &str) {
        (&self.key.summary.name, self.marker())
    }
}

impl Item for (Upload, Option<ReplicationConfig>) {
    fn position(&self) -> (&str, &str) {
        (&self.0.key, &self.0.id)
    }
}

/// Builds a page from items in the order of their names.
pub(super) struct Collector<'a, T> {
    query: Query<'a>,
    listing: Listing<T>,
    /// The last common prefix, which an earlier page may have returned.
    group: Option<String>,
    /// The number of items that were skipped within the common prefix `group`.
    skipped: u32,
    ends_with_group: bool,
}

impl<'a, T: Item> Collector<'a, T> {
    pub(super) fn new(query: Query<'a>) -> Self {
        let group = query.common_prefix(query.marker).map(str::to_owned);
        Self { query, listing: Listing::default(), group, skipped: 0, ends_with_group: false }
    }

    /// How many more entries fit into the page.
    fn remaining(&self) -> u32 {
        let taken = self.listing.items.len() + self.listing.common_prefixes.len();
        self.query.count_max.saturating_sub(u32::try_from(taken).unwrap_or(u32::MAX))
    }

    /// Adds an item to the page. Returns false if the page is full and the item belongs to the next
    /// one.
    pub(super) fn offer(&mut self, item: T) -> bool {
        let group = self.query.common_prefix(item.position().0);
        if group.is_some() && group == self.group.as_deref() {
            self.skipped += 1;
            return true;
        }
        if self.remaining() == 0 {
            let last_item = self.listing.items.last().map(|last| last.position().0.to_owned());
            self.listing.next_marker =
                if self.ends_with_group { self.group.clone() } else { last_item };
            return false;
        }
        (self.ends_with_group, self.skipped) = (group.is_some(), 0);
        match group {
            Some(group) => {
                self.group = Some(group.to_owned());
                self.listing.common_prefixes.push(group.to_owned());
            }
            None => self.listing.items.push(item),
        }
        true
    }

    pub(super) fn finish(self) -> Listing<T> {
        self.listing
    }
}

/// Decides which rows of a flat listing to ask the Ozone Manager for, until a page is complete.
struct Pager<'a, T> {
    collector: Collector<'a, T>,
    /// The name and id after which the next request begins.
    position: (String, String),
    rows: u32,
    is_done: bool,
}

impl<'a, T: Item> Pager<'a, T> {
    fn new(query: Query<'a>) -> Self {
        let (collector, is_done) = (Collector::new(query), query.count_max == 0);
        let mut pager = Self { collector, position: Default::default(), rows: u32::MAX, is_done };
        // Java's Ozone Manager returns nothing for a start before the prefix.
        if query.marker >= query.prefix {
            pager.advance((query.marker.to_owned(), query.id_marker.to_owned()));
        }
        pager
    }

    /// Returns how many rows to request next, or `None` when done. One row more than fits on the
    /// page reveals whether the listing is truncated.
    fn rows(&self) -> Option<u32> {
        (!self.is_done).then(|| self.rows.min(self.collector.remaining().saturating_add(1)))
    }

    fn position(&self) -> (&str, &str) {
        (&self.position.0, &self.position.1)
    }

    /// Moves the start position past a row and, as far as a start key can express it, past the
    /// row's common prefix. The collector skips any remaining names of that prefix.
    fn advance(&mut self, row: (String, String)) {
        let group = self.collector.query.common_prefix(&row.0);
        let behind = group.map(|group| format!("{group}{}", char::MAX));
        let behind = behind.filter(|behind| *behind > row.0);
        self.position = behind.map_or(row, |behind| (behind, String::new()));
    }

    fn take(&mut self, (rows, is_truncated): (Vec<T>, bool)) {
        let query = self.collector.query;
        let last = rows.last().map(Item::position).map(|(name, id)| (name.into(), id.into()));
        self.is_done = !is_truncated;
        for row in rows {
            // Other Ozone Managers normalize the prefix, or compare it with more than the name.
            let name = row.position().0;
            if !name.starts_with(query.prefix) {
                self.is_done |= name > query.prefix && name != "/";
            } else if !self.collector.offer(row) {
                self.is_done = true;
                return;
            }
        }
        match last.filter(|last| *last != self.position) {
            Some(last) => self.advance(last),
            None => self.is_done = true,
        }
        let is_long = self.collector.skipped >= PROBE_ROWS / 2;
        self.rows = if is_long { PROBE_ROWS } else { self.rows.saturating_mul(2) };
    }
}

impl OzoneClient {
    /// One page of the objects of a bucket. A directory of a FILE_SYSTEM_OPTIMIZED bucket is an object only while
    /// it is empty. The prefix `.snapshot/` lists the snapshots as common prefixes, and `.snapshot/<name>/` the objects of one.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn object_listing(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
    ) -> Result<Listing<ListedKey>, ClientError> {
        self.with_snapshots(bucket, query, || self.objects(bucket, query)).await
    }

    /// Calls `list`, except for what a prefix in `.snapshot/` selects outside of an existing snapshot.
    async fn with_snapshots<T, F: Future<Output = Result<Listing<T>, ClientError>>>(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
        list: impl FnOnce() -> F,
    ) -> Result<Listing<T>, ClientError> {
        let Some(rest) =
            query.prefix.strip_prefix(snapshot::DIRECTORY).and_then(|it| it.strip_prefix('/'))
        else {
            return list().await;
        };
        if !rest.contains('/') {
            return Box::pin(self.snapshot_listing(bucket, query, rest)).await;
        }
        if query.marker > query.prefix && !query.marker.starts_with(query.prefix) {
            return Ok(Listing::default());
        }
        match list().await {
            Err(error) if error.status() == Some(Status::FileNotFound) => Ok(Listing::default()),
            listed => listed,
        }
    }

    /// The active snapshots whose names begin with `prefix`, whatever the delimiter is.
    async fn snapshot_listing<T>(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
        prefix: &str,
    ) -> Result<Listing<T>, ClientError> {
        let snapshots =
            self.list_snapshots(&bucket.volume, &bucket.name, prefix, None, usize::MAX).await?;
        let active = snapshots.iter().filter(|snapshot| snapshot.is_active);
        let mut names: Vec<String> =
            active.map(|it| format!("{}/{}/", snapshot::DIRECTORY, it.name)).collect();
        names.retain(|name| name.as_str() > query.marker);
        names.sort();
        let has_more = names.len() > query.count_max as usize;
        names.truncate(query.count_max as usize);
        let next_marker = names.last().filter(|_| has_more).cloned();
        Ok(Listing { items: Vec::new(), common_prefixes: names, next_marker })
    }

    async fn objects(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
    ) -> Result<Listing<ListedKey>, ClientError> {
        if bucket.layout == BucketLayoutProto::FileSystemOptimized {
            return tree::objects(self, bucket, query).await;
        }
        let mut pager = Pager::new(query.after(query.marker, ""));
        while let Some(rows) = pager.rows() {
            let page = self.flat_keys(bucket, query, pager.position().0, rows).await?;
            pager.take(page);
        }
        Ok(pager.collector.finish())
    }

    /// One page of the versions and delete markers of a bucket that keeps versions, the newest of each key first. A snapshot
    /// has the versions that were current, under the prefixes of [`Self::object_listing`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn version_listing(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
    ) -> Result<Listing<Version>, ClientError> {
        self.with_snapshots(bucket, query, || self.versions(bucket, query)).await
    }

    async fn versions(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
    ) -> Result<Listing<Version>, ClientError> {
        let mut pager = Pager::new(query);
        while let Some(rows) = pager.rows() {
            let (name, id) = pager.position();
            let request = Query { count_max: rows, ..query.after(name, id) };
            let page = self.versions_page(&bucket.volume, &bucket.name, request).await?;
            pager.take(page);
        }
        Ok(pager.collector.finish())
    }

    /// One page of the multipart uploads of a bucket. Java Ozone orders them by `NAME/ID` instead of by name.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn upload_listing(
        &self,
        volume: &str,
        bucket: &str,
        query: Query<'_>,
    ) -> Result<Listing<Upload>, ClientError> {
        let Listing { items, common_prefixes, next_marker } =
            self.upload_listing_with_replication(volume, bucket, query).await?;
        let items = items.into_iter().map(|(upload, _)| upload).collect();
        Ok(Listing { items, common_prefixes, next_marker })
    }

    /// As [`Self::upload_listing`], with the replication config of each upload.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn upload_listing_with_replication(
        &self,
        volume: &str,
        bucket: &str,
        query: Query<'_>,
    ) -> Result<Listing<(Upload, Option<ReplicationConfig>)>, ClientError> {
        let mut pager = Pager::new(query);
        while let Some(rows) = pager.rows() {
            let (prefix, after) = (query.prefix, pager.position());
            let page =
                self.list_uploads_with_replication(volume, bucket, prefix, after, rows).await?;
            pager.take(page);
        }
        Ok(pager.collector.finish())
    }

    /// The keys after `start`, and whether there may be more.
    async fn flat_keys(
        &self,
        bucket: &Bucket,
        query: Query<'_>,
        start: &str,
        rows: u32,
    ) -> Result<(Vec<ListedKey>, bool), ClientError> {
        let start_key = match start {
            "" => None,
            // Java Ozone treats a slash or a blank start key as no start key.
            start if start == "/" || start.trim().is_empty() => Some(format!("{start}\0")),
            start => Some(start.to_owned()),
        };
        let request = |count: u32| {
            let mut request = OmRequest {
                cmd_type: Type::ListKeysLight.into(),
                list_keys_request: Some(Box::new(ListKeysRequest {
                    volume_name: bucket.volume.clone(),
                    bucket_name: bucket.name.clone(),
                    start_key: start_key.clone(),
                    prefix: Some(query.prefix.to_owned()),
                    count: Some(i32::try_from(count).unwrap_or(i32::MAX)),
                })),
                ..Default::default()
            };
            set_delimiter(&mut request, query.delimiter);
            request
        };
        let (mut response, extensions) = self.light_page(rows.max(2), &request).await?;
        let page = response.list_keys_light_response.take().unwrap_or_default();
        let is_truncated = page.is_truncated.unwrap_or(true);
        let keys = page.basic_key_info.into_iter().zip(extensions).map(|(info, extension)| {
            ListedKey::new(KeySummary::from_basic(&bucket.volume, &bucket.name, info), extension)
        });
        Ok((keys.filter(|key| key.summary.name != start).collect(), is_truncated))
    }

    /// The response to a light listing, and the extension of each of its rows. Asks for fewer rows as long as the
    /// response is too long.
    #[compile_once]
    pub(crate) async fn light_page(
        &self,
        mut rows: u32,
        request: &(dyn Fn(u32) -> OmRequest + Sync),
    ) -> Result<(Box<OmResponse>, Vec<RowExtension>), ClientError> {
        let encoded = loop {
            match self.om.ask(request(rows)).await {
                Err(ClientError::Rpc(_, Some(error))) if rows > 1 && error.is_answer_too_long() => {
                    rows /= 2;
                }
                other => break other?,
            }
        };
        let mut response = Box::new(crate::om::decode_response(encoded.clone())?);
        if response.status != i32::from(Status::Ok) {
            return Err(status_error(response.status, response.message.take()));
        }
        Ok((response, decode::<ResponseExtension>(encoded)?.into_rows()))
    }
}
