//! Keys and values of the derived tables, and the fields of a key that they are derived from.

use om_proto::usage::{BINS, Totals, bin_of};
use ozone_db::{DbError, Store, TableDef, codec};

use super::USAGE_TABLE;
pub(crate) use crate::rows::schemas::om_rows::{Sums, UsageNode as Node};
use crate::rows::summary::KeySummary;

/// The deepest prefix level that has usage rows in a flat bucket.
pub(crate) const PREFIX_DEPTH_MAX: usize = 16;
/// The longest prefix that has a row, without volume and bucket.
pub(crate) const PREFIX_BYTES_MAX: usize = 1024;

const NODES: TableDef<Vec<u8>, Node> = TableDef::new(USAGE_TABLE, codec::BYTES, codec::proto());

/// The factor that adds.
pub(crate) const PLUS: u64 = 1;
/// The factor that subtracts.
pub(crate) const MINUS: u64 = u64::MAX;

/// Adds `amount` times `factor`.
pub(crate) fn add(sum: &mut u64, amount: u64, factor: u64) {
    *sum = sum.wrapping_add(amount.wrapping_mul(factor));
}

impl Sums {
    pub fn add(&mut self, other: &Self, factor: u64) {
        add(&mut self.bytes, other.bytes, factor);
        add(&mut self.replicated_bytes, other.replicated_bytes, factor);
        add(&mut self.files, other.files, factor);
        add(&mut self.directories, other.directories, factor);
        add(&mut self.markers, other.markers, factor);
        add(&mut self.deep_keys, other.deep_keys, factor);
        for (bin, files) in other.bins.iter().enumerate().rev() {
            self.add_to_bin(bin, *files, factor);
        }
    }

    pub fn add_file(&mut self, file: &KeySummary, factor: u64) {
        add(&mut self.bytes, file.size, factor);
        add(&mut self.replicated_bytes, file.replicated_size(), factor);
        add(&mut self.files, 1, factor);
        self.add_to_bin(bin_of(file.size), 1, factor);
    }

    fn add_to_bin(&mut self, bin: usize, files: u64, factor: u64) {
        if self.bins.len() <= bin {
            self.bins.resize(bin + 1, 0);
        }
        add(&mut self.bins[bin], files, factor);
        while self.bins.pop_if(|last| *last == 0).is_some() {}
    }

    /// Whether any key is counted. A prefix exists only while it has keys.
    pub fn has_keys(&self) -> bool {
        self.files != 0 || self.markers != 0
    }

    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        (totals.bytes, totals.replicated_bytes) = (self.bytes, self.replicated_bytes);
        (totals.files, totals.directories) = (self.files, self.directories);
        totals
    }

    pub fn distribution(mut self) -> Vec<u64> {
        self.bins.resize(BINS, 0);
        self.bins
    }
}

impl Node {
    pub fn read(store: &dyn Store, key: &[u8]) -> Result<Self, DbError> {
        store.get(USAGE_TABLE, key)?.map_or_else(|| Ok(Self::default()), |it| Self::parse(key, &it))
    }

    pub fn parse(key: &[u8], value: &[u8]) -> Result<Self, DbError> {
        NODES.decode_value(key, value)
    }
}

/// The usage row key of an FSO directory. The bucket root uses the bucket id as its directory id.
pub(crate) fn tree_key(bucket: u64, directory: u64) -> Vec<u8> {
    [&b"t"[..], &bucket.to_be_bytes(), &directory.to_be_bytes()].concat()
}

/// The row whose value is the row key of a file.
pub(crate) fn file_key(id: u64) -> Vec<u8> {
    [&b"f"[..], &id.to_be_bytes()].concat()
}

/// The row of `/volume/bucket/prefix/`. The depth comes first, so that the children of a prefix are adjacent.
pub(crate) fn prefix_key(depth: usize, prefix: &[u8]) -> Vec<u8> {
    [&[b'p', depth as u8][..], prefix].concat()
}

/// The lengths of those prefixes of a flat key's row that have usage rows, beginning with
/// `/volume/bucket/`.
pub(crate) fn prefix_ends(row: &[u8]) -> impl Iterator<Item = usize> {
    let ends = memchr::memchr_iter(b'/', row).skip(2).map(|slash| slash + 1);
    let mut bucket = None;
    ends.take(PREFIX_DEPTH_MAX + 1)
        .take_while(move |end| end - *bucket.get_or_insert(*end) <= PREFIX_BYTES_MAX)
}

/// The row of `containerKeyTable` for a row of the table in `slot`.
pub(crate) fn container_key(container: i64, slot: usize, row: &[u8]) -> Vec<u8> {
    [&container.to_be_bytes()[..], &[slot as u8], row].concat()
}

/// The bucket id, the parent id and the name in a row of a tree.
pub(crate) fn split_path_key(row: &[u8]) -> Option<(u64, u64, &[u8])> {
    let mut parts = row.splitn(5, |byte| *byte == b'/').skip(2);
    let mut id = || std::str::from_utf8(parts.next()?).ok()?.parse().ok().map(i64::cast_unsigned);
    let (bucket, parent) = (id()?, id()?);
    Some((bucket, parent, parts.next()?))
}
