//! Finds the keys of a job, a page at a time.

use std::ops::ControlFlow;

use hdds_types::ReplicationConfig;
use om_proto::KeyInfo;

use super::{Candidate, is_convertible};
use crate::error::Failure;
use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, each_row};
use crate::rows::tables::{self, Table};

/// Rows that one page reads at most.
const ROWS_MAX: usize = if cfg!(test) { 3 } else { 2000 };

/// Selects the keys that a conversion job covers.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Selection {
    /// The volume of the bucket.
    pub volume: String,
    /// The bucket whose keys are converted.
    pub bucket: String,
    /// Keys that have this replication config are done.
    pub target: ReplicationConfig,
    /// Only keys whose names have this prefix are converted.
    pub prefix: String,
    /// The start time, which identifies the job. Keys created later are excluded, so that the job
    /// ends.
    pub started: u64,
}

/// The position of a scan: a stack of the row ranges that remain.
#[derive(Clone, Debug)]
pub struct Cursor(Vec<Range>);

#[derive(Clone, Debug)]
struct Range {
    rows: Rows,
    /// The prefix of all rows in the range.
    prefix: Vec<u8>,
    /// The last row that was read; empty at the start.
    after: String,
    /// In a tree: the directory, with a slash at its end unless it is the root.
    path: String,
}

#[derive(Clone, Copy, Debug)]
enum Rows {
    Keys,
    Versions,
    Directories,
}

impl Cursor {
    fn start(bucket: &Bucket, selection: &Selection) -> Self {
        let mut cursor = Self(Vec::new());
        if bucket.layout.is_tree() {
            cursor.push([Rows::Directories, Rows::Keys], &bucket.rows_below(bucket.id()), "");
        } else {
            let prefix = [&bucket.flat_row(""), selection.prefix.as_bytes()].concat();
            cursor.push([Rows::Versions, Rows::Keys], &prefix, "");
        }
        cursor
    }

    fn push(&mut self, rows: [Rows; 2], prefix: &[u8], path: &str) {
        let (prefix, path) = (prefix.to_vec(), path.to_owned());
        let range = Range { rows: Rows::Keys, prefix, after: String::new(), path };
        self.0.extend(rows.map(|rows| Range { rows, ..range.clone() }));
    }
}

/// Returns the next keys to convert, and a cursor unless the scan is complete. `from` is `None` at
/// the start.
///
/// # Errors
/// The bucket is gone, or the store failed.
pub fn page(
    ns: &Namespace<'_>,
    selection: &Selection,
    from: Option<Cursor>,
) -> Result<(Vec<Candidate>, Option<Cursor>), Failure> {
    let bucket = ns.bucket(&selection.volume, &selection.bucket)?;
    let cursor = from.unwrap_or_else(|| Cursor::start(&bucket, selection));
    let mut scan = Scan { ns, bucket, selection, cursor, found: Vec::new(), rows_left: ROWS_MAX };
    while scan.rows_left > 0
        && let Some(range) = scan.cursor.0.pop()
    {
        match range.rows {
            Rows::Keys => scan.keys(scan.bucket.layout.keys(), range)?,
            Rows::Versions => scan.keys(&tables::VERSION, range)?,
            Rows::Directories => scan.next_directory(range)?,
        }
    }
    Ok((scan.found, Some(scan.cursor).filter(|cursor| !cursor.0.is_empty())))
}

struct Scan<'a> {
    ns: &'a Namespace<'a>,
    bucket: Bucket,
    selection: &'a Selection,
    cursor: Cursor,
    found: Vec<Candidate>,
    rows_left: usize,
}

impl Scan<'_> {
    fn keys(&mut self, table: &Table<KeyInfo>, range: Range) -> Result<(), Failure> {
        let (selection, is_tree) = (self.selection, self.bucket.layout.is_tree());
        Ok(each_row(self.ns, table, &range.prefix, range.after.as_bytes(), |row, key| {
            let leaf = row.get(range.prefix.len()..).unwrap_or_default();
            let name = [range.path.as_str(), if is_tree { leaf } else { &key.key_name }].concat();
            if name.starts_with(&selection.prefix)
                && key.creation_time <= selection.started
                && is_convertible(&self.bucket, &key, selection.target)
            {
                self.found.push(Candidate::new(&name, &key));
            }
            self.rows_left -= 1;
            if self.rows_left > 0 {
                return ControlFlow::Continue(());
            }
            self.cursor.0.push(Range { after: row, ..range.clone() });
            ControlFlow::Break(())
        })?)
    }

    /// Descends into one subdirectory, so that the cursor grows with the depth alone.
    fn next_directory(&mut self, range: Range) -> Result<(), Failure> {
        self.rows_left -= 1;
        let (wanted, after) = (&self.selection.prefix, range.after.as_bytes());
        Ok(each_row(self.ns, &tables::DIRECTORY, &range.prefix, after, |row, directory| {
            let path = format!("{}{}/", range.path, directory.name);
            self.cursor.0.push(Range { after: row, ..range.clone() });
            if path.starts_with(wanted) || wanted.starts_with(&path) {
                let rows = self.bucket.rows_below(directory.object_id);
                self.cursor.push([Rows::Directories, Rows::Keys], &rows, &path);
            }
            ControlFlow::Break(())
        })?)
    }
}
