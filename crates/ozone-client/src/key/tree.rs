//! Keys of a bucket with directories in the order of their full names, a page at a time.
//!
//! The server lists one directory at a time, its children in the order of their names. Full names sort
//! differently: of the file `a-b` and the directory `a`, whose full name is `a/`, the file comes first. So
//! what was listed waits in [`Walk::waiting`] until nothing that is still to be listed can come before it.
//! A page asks for as many rows as it shows and a few more, wherever it begins. Ozonide's Ozone Managers send
//! small subdirectories along ([`om_proto::listing`]), which then need no request.

use std::collections::{BTreeMap, HashSet};

use compile_once::compile_once;
use om_proto::listing::set_delimiter;
use om_proto::snapshot;
use om_proto::{CreateDirectoryRequest, KeyArgs, ListStatusRequest, OmRequest, Status, Type};

use super::listing::{Collector, ListedKey, Listing, Query};
use super::{Condition, KeySummary, key_args, may_hold};
use crate::bucket::pairs;
use crate::{Bucket, ClientError, OzoneClient, names, paging};

/// The size of the first page of a directory in which only some children can match the prefix.
const PARTIAL_ROWS: u32 = 32;

/// A directory that is listed piece by piece.
struct Level {
    /// The directory's full name without a trailing slash; empty for the bucket.
    path: String,
    /// The last child that was listed, by its full name without a slash.
    last: String,
}

/// One response: children of a directory, and of those that are [`Self::included`].
#[derive(Default)]
struct Children {
    keys: Vec<ListedKey>,
    /// Subdirectories with all their children in `keys`, by full name without a slash.
    included: Vec<String>,
    /// Whether the directory is known to have no further children.
    is_end: bool,
}

/// Whether a listing shows directories as a file system does or as S3 does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum View {
    Files,
    /// The S3 view, which hides directories that existed only for deleted or uncommitted keys.
    Objects,
}

struct Walk<'a> {
    client: &'a OzoneClient,
    bucket: &'a Bucket,
    query: Query<'a>,
    rows: u32,
    view: View,
    /// Directories with children that were not listed yet.
    levels: Vec<Level>,
    /// Entries that were fetched but not returned yet, by full name. Directory names end with a
    /// slash.
    waiting: BTreeMap<String, ListedKey>,
    /// The directories in `waiting` whose children are all in `waiting` too, and so need no
    /// request.
    included: HashSet<String>,
}

/// The keys and directories after `start` whose names begin with `prefix`, at most `count_max`, and whether
/// there are more.
pub(super) async fn page(
    client: &OzoneClient,
    bucket: &Bucket,
    prefix: &str,
    start: Option<&str>,
    count_max: u32,
) -> Result<(Vec<KeySummary>, bool), ClientError> {
    let query = Query::new(prefix, "", count_max).after(start.unwrap_or(""), "");
    let mut walk = Walk::begin(client, bucket, query, View::Files).await?;
    let mut keys = Vec::new();
    while let Some(key) = walk.next().await? {
        if keys.len() == count_max as usize {
            return Ok((keys, true));
        }
        keys.push(key.summary);
    }
    if let Some((name, _)) = snapshot::split(prefix).filter(|_| keys.is_empty()) {
        // A missing directory is empty, but a missing snapshot is an error.
        client.snapshot(&bucket.volume, &bucket.name, name).await?;
    }
    Ok((keys, false))
}

/// One page of the files and empty directories.
pub(super) async fn objects(
    client: &OzoneClient,
    bucket: &Bucket,
    query: Query<'_>,
) -> Result<Listing<ListedKey>, ClientError> {
    let mut collector = Collector::new(query);
    let mut walk = Walk::begin(client, bucket, query, View::Objects).await?;
    let mut next = walk.next().await?;
    while let Some(key) = next {
        next = walk.next().await?;
        // The children of a directory follow it at once, unless they are within a common prefix.
        let is_child = |next: &ListedKey| next.summary.name.starts_with(&key.summary.name);
        let is_parent = !key.summary.is_file && next.as_ref().is_some_and(is_child);
        if !is_parent && !collector.offer(key) {
            break;
        }
    }
    Ok(collector.finish())
}

impl<'a> Walk<'a> {
    async fn begin(
        client: &'a OzoneClient,
        bucket: &'a Bucket,
        query: Query<'a>,
        view: View,
    ) -> Result<Self, ClientError> {
        let Query { prefix, marker, count_max, .. } = query;
        let rows = client.settings.list_page.min(count_max.saturating_add(3)).max(2);
        let (levels, waiting, included) = Default::default();
        let mut walk = Self { client, bucket, query, rows, view, levels, waiting, included };
        if marker > prefix && !marker.starts_with(prefix) {
            return Ok(walk);
        }
        if let Some((snapshot, "")) = snapshot::split(prefix) {
            // No listing has the root of a snapshot as an entry.
            walk.enter(&format!("{}/{snapshot}", snapshot::DIRECTORY)).await?;
            return Ok(walk);
        }
        match prefix.strip_suffix('/').filter(|directory| !directory.is_empty()) {
            // The directory's own name also matches the prefix, so it is listed before its
            // contents.
            Some(directory) => {
                let name = directory.rsplit('/').next().unwrap_or(directory);
                walk.look_for_directory(&directory[..directory.len() - name.len()], name).await?;
            }
            None => walk.enter(prefix.rsplit_once('/').map_or("", |(parent, _)| parent)).await?,
        }
        Ok(walk)
    }

    /// The next key or directory that belongs to the listing. Directories within a common prefix are not entered.
    async fn next(&mut self) -> Result<Option<ListedKey>, ClientError> {
        let Query { prefix, marker, .. } = self.query;
        loop {
            let first = self.waiting.keys().next();
            // Unfetched children of a directory sort after its last fetched child, so fetch more if
            // one could precede the first waiting entry.
            let unsure = self
                .levels
                .iter()
                .position(|level| first.is_none_or(|first| level.last.as_str() < first.as_str()));
            if let Some(position) = unsure {
                let level = self.levels.swap_remove(position);
                self.read(level, true, self.rows).await?;
                continue;
            }
            let Some((name, mut key)) = self.waiting.pop_first() else { return Ok(None) };
            if name.as_str() > prefix && !name.starts_with(prefix) {
                return Ok(None);
            }
            if !key.summary.is_file && self.query.common_prefix(&name).is_none() {
                let path = name.trim_end_matches('/');
                let is_after = name.as_str() > marker || marker.starts_with(&name);
                if !self.included.remove(path) && is_after && may_hold(path, prefix) {
                    self.enter(path).await?;
                }
            }
            if name.as_str() > marker && name.starts_with(prefix) {
                key.summary.name = name;
                return Ok(Some(key));
            }
        }
    }

    /// Starts listing a directory, at the first child that can appear on the page.
    async fn enter(&mut self, path: &str) -> Result<(), ClientError> {
        let inside = if path.is_empty() { String::new() } else { format!("{path}/") };
        let after = |text: &str| text.strip_prefix(&inside).map(str::to_owned);
        let child = |rest: String| rest.split('/').next().unwrap_or("").to_owned();
        let start = after(self.query.marker).map(child).unwrap_or_default();
        // The component of the prefix with which matching children of this directory must begin.
        let prefix = after(self.query.prefix).map(child).unwrap_or_default();
        // A directory whose name is a prefix of `start` can sort after it once the slash is
        // appended, although the server lists it earlier.
        for (end, _) in start.char_indices().filter(|(end, c)| *end > 0 && *c < '/') {
            self.look_for_directory(&inside, &start[..end]).await?;
        }
        let rows = if prefix.is_empty() { self.rows } else { self.rows.min(PARTIAL_ROWS) };
        let first = start.max(prefix);
        // Start from the beginning for `.` and `..`, which the server would resolve to another
        // directory.
        let is_from_top = matches!(&*first, "" | "." | "..");
        let last = if is_from_top { String::new() } else { format!("{inside}{first}") };
        self.read(Level { path: path.to_owned(), last }, false, rows).await
    }

    async fn look_for_directory(&mut self, inside: &str, name: &str) -> Result<(), ClientError> {
        let (path, full) = (inside.trim_end_matches('/'), format!("{inside}{name}"));
        let found = self.list(path, &full, 1, None).await?.keys.into_iter().find(|child| {
            !child.summary.is_file && child.summary.name.trim_end_matches('/') == full
        });
        if let Some(directory) = found {
            self.waiting.insert(format!("{full}/"), directory);
        }
        Ok(())
    }

    /// Fetches one page of a directory into `waiting`. With `continues`, the page starts after the
    /// last child already listed.
    async fn read(&mut self, level: Level, continues: bool, rows: u32) -> Result<(), ClientError> {
        let start = if continues { paging::behind(&level.last) } else { level.last.clone() };
        let children = self.list(&level.path, &start, rows, Some(self.query.delimiter)).await?;
        let (mut last, mut is_repeated) = (None, false);
        for child in children.keys {
            let mut name = child.summary.name.trim_end_matches('/').to_owned();
            // The children of an included subdirectory directly follow it in the response.
            if name.rfind('/').is_none_or(|slash| slash <= level.path.len()) {
                is_repeated = continues && name <= level.last;
                if !is_repeated {
                    last = Some(name.clone());
                }
            }
            if is_repeated {
                continue;
            }
            if !child.summary.is_file {
                name.push('/');
            }
            self.waiting.insert(name, child);
        }
        self.included.extend(children.included);
        // A short page does not mark the end of the directory.
        if let Some(last) = last.filter(|_| !children.is_end) {
            self.levels.push(Level { last, ..level });
        }
        Ok(())
    }

    async fn list(
        &self,
        path: &str,
        start: &str,
        rows: u32,
        delimiter: Option<&str>,
    ) -> Result<Children, ClientError> {
        let bucket = (&*self.bucket.volume, &*self.bucket.name);
        self.client.listed_children(bucket, path, start, rows, delimiter, self.view).await
    }
}

impl OzoneClient {
    /// Children of a directory from `start` on, the start included; none if the directory has gone.
    async fn listed_children(
        &self,
        (volume, bucket): (&str, &str),
        path: &str,
        start: &str,
        rows: u32,
        delimiter: Option<&str>,
        view: View,
    ) -> Result<Children, ClientError> {
        // Java's client also ends it with a slash, by which a Ranger policy for `dir/*` covers the listing.
        let path = &if path.is_empty() { String::new() } else { format!("{path}/") };
        let request = |rows: u32| {
            // As in a key lookup, an empty version id selects the S3 view.
            let version_id = (view == View::Objects).then(String::new);
            let mut request = OmRequest {
                cmd_type: Type::ListStatusLight.into(),
                list_status_request: Some(Box::new(ListStatusRequest {
                    key_args: KeyArgs { version_id, ..key_args(volume, bucket, path) },
                    recursive: false,
                    start_key: start.to_owned(),
                    num_entries: rows.into(),
                    allow_partial_prefix: Some(false),
                })),
                ..Default::default()
            };
            if let Some(delimiter) = delimiter {
                set_delimiter(&mut request, delimiter);
            }
            request
        };
        let mut children = Children::default();
        let (mut response, extensions) = match self.light_page(rows, &request).await {
            Err(error) if error.status() == Some(Status::FileNotFound) => return Ok(children),
            other => other?,
        };
        let statuses = response.list_status_light_response.take().unwrap_or_default().statuses;
        for (status, extension) in statuses.into_iter().zip(extensions) {
            let is_file = !status.is_directory();
            let Some(info) = status.basic_key_info else { continue };
            let summary = KeySummary { is_file, ..KeySummary::from_basic(volume, bucket, info) };
            if extension.are_children_included {
                children.included.push(summary.name.trim_end_matches('/').to_owned());
            }
            children.is_end |= extension.is_last;
            children.keys.push(ListedKey::new(summary, extension));
        }
        Ok(children)
    }

    /// Whether a directory holds a file or another directory that [`Self::object_listing`] shows.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn has_children(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
    ) -> Result<bool, ClientError> {
        let children = self.listed_children((volume, bucket), path, "", 1, None, View::Objects);
        Ok(!children.await?.keys.is_empty())
    }

    /// As [`Self::create_directory`], for a directory that must not exist yet.
    ///
    /// # Errors
    /// `DIRECTORY_ALREADY_EXISTS`, or see [`ClientError`].
    pub async fn create_new_directory(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
    ) -> Result<(), ClientError> {
        self.put_directory(volume, bucket, path, BTreeMap::new(), Condition::Absent).await
    }

    /// Creates a directory with metadata, or replaces the metadata of an existing one. Only
    /// Ozonide's Ozone Managers store that metadata, and only for a client with an S3 access id. An
    /// ETag in the condition is not compared.
    ///
    /// # Errors
    /// `DIRECTORY_ALREADY_EXISTS` if nothing changed, `ATOMIC_WRITE_CONFLICT`, or see
    /// [`ClientError`].
    pub async fn put_directory(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
        metadata: BTreeMap<String, String>,
        condition: Condition,
    ) -> Result<(), ClientError> {
        names::check_new_key(path)?;
        let mut key_args = KeyArgs {
            owner_name: Some(self.writer()),
            metadata: pairs(metadata),
            ..key_args(volume, bucket, path)
        };
        condition.put_into(&mut key_args);
        let request = OmRequest {
            cmd_type: Type::CreateDirectory.into(),
            create_directory_request: Some(Box::new(CreateDirectoryRequest { key_args })),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }
}
