//! `ListVersions`, an Ozonide extension: lists the versions and delete markers of a bucket, by key
//! name and then newest first.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::listing::common_prefix;
use om_proto::{KeyInfo, ListVersionsRequest, ListVersionsResponse, OmResponse, Status};
use ozone_db::DbError;

use super::grouped_scan::GroupedScan;
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::tables::{self, Table};
use crate::rules::limits::PAGE_BYTES_MAX;
use crate::rules::versions;

/// The point after which a listing resumes: one version of a key, or all of its versions.
struct Marker<'a> {
    name: &'a str,
    position: Option<u64>,
}

impl Marker<'_> {
    fn is_before(&self, version: &KeyInfo) -> bool {
        match version.key_name.as_str().cmp(self.name) {
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Equal => {
                self.position.is_some_and(|position| versions::position(version) < position)
            }
            std::cmp::Ordering::Less => self.name.is_empty(),
        }
    }
}

/// The versions read from one table, and whether more follow.
#[derive(Default)]
struct Rows {
    versions: Vec<KeyInfo>,
    /// The first noncurrent versions whose names have a NUL. Such a key predates versioning. Its rows are not in the order of the
    /// names, but anywhere among those of its stem, the name before the first NUL.
    with_nul: BTreeMap<(String, Reverse<u64>), KeyInfo>,
    is_cut: bool,
}

pub(crate) fn read(
    request: &ListVersionsRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
    delimiter: Option<&str>,
) -> Result<Read, Failure> {
    let bucket = ns.resolve(&request.volume_name, &request.bucket_name)?;
    if bucket.layout.is_tree() {
        let message = "Versioning is not supported on FILE_SYSTEM_OPTIMIZED buckets";
        return Err(Failure::new(Status::NotSupportedOperation, message));
    }
    let count = request.count.unwrap_or(u32::MAX) as usize;
    let count = count.min(caller.rules.list_rows_max);
    let name = request.key_marker.as_deref().unwrap_or_default();
    let position = match request.version_marker.as_deref().filter(|id| !id.is_empty()) {
        Some(id) => Some(versions::position_of(ns, &bucket, name, id)?),
        None => None,
    };
    let marker = Marker { name, position };
    let (prefix, delimiter) = (request.prefix(), delimiter.unwrap_or_default());
    let name_bytes = bucket.flat_row(name).len();
    let suffix_of = |position| versions::row_at(&bucket, name, position).split_off(name_bytes);
    let scan =
        |slot, suffix_bytes| GroupedScan { bucket: &bucket, slot, suffix_bytes, prefix, delimiter };
    let newest = rows(ns, &tables::KEY, (&scan(tables::KEY.slot, 0), &[]), &marker, count)?;
    // Without a version marker, the scan starts after all versions of the marker key.
    let from = position.map_or_else(|| vec![1], suffix_of);
    let scan = scan(tables::VERSION.slot, suffix_of(0).len());
    let mut older = rows(ns, &tables::VERSION, (&scan, &from), &marker, count)?;
    add_null(ns, &bucket, &mut older, &marker)?;

    let ends = [&newest, &older].into_iter().filter(|rows| rows.is_cut);
    let end = ends.filter_map(|rows| rows.versions.last()).map(|last| last.key_name.clone()).min();
    let is_cut = newest.is_cut || older.is_cut;
    let mut found: Vec<KeyInfo> = newest.versions;
    found.append(&mut older.versions);
    found.extend(older.with_nul.into_values());
    if let Some(end) = end {
        found.retain(|version| version.key_name <= end);
    }
    found.sort_by(|a, b| {
        let order = |version: &KeyInfo| Reverse(versions::position(version));
        a.key_name.cmp(&b.key_name).then_with(|| order(a).cmp(&order(b)))
    });
    found.dedup_by(|a, b| {
        let group = common_prefix(&a.key_name, prefix, delimiter);
        group.is_some_and(|group| b.key_name.starts_with(group))
    });
    let is_truncated = Some(is_cut || found.len() > count);
    found.truncate(count);
    let response = ListVersionsResponse { versions: found, is_truncated };
    reply.list_versions_response = Some(Box::new(response));
    Ok(Read::Reply)
}

/// Reads up to `count + 1` versions after the marker from one table, without their blocks.
fn rows(
    ns: &Namespace<'_>,
    table: &Table<KeyInfo>,
    (scan, suffix): (&GroupedScan<'_>, &[u8]),
    marker: &Marker<'_>,
    count: usize,
) -> Result<Rows, DbError> {
    let (mut found, mut bytes, mut malformed) = (Rows::default(), 0, Ok(()));
    let (has_suffix, front) = (scan.suffix_bytes > 0, scan.bucket.flat_row("").len());
    let is_out_of_order = |row: &[u8]| {
        let name = row.get(front..row.len().saturating_sub(scan.suffix_bytes));
        has_suffix && name.is_some_and(|name| name.contains(&0))
    };
    let mut add = |row: &[u8], value: &[u8]| {
        if found.versions.len() > count || bytes > PAGE_BYTES_MAX {
            found.is_cut = true;
            return ControlFlow::Break(());
        }
        let version = match table.decode(row, Bytes::copy_from_slice(value)) {
            Ok(version) if !marker.is_before(&version) => return ControlFlow::Continue(()),
            Ok(version) => KeyInfo { key_location_list: Vec::new(), ..version },
            Err(error) => {
                malformed = Err(error);
                return ControlFlow::Break(());
            }
        };
        if is_out_of_order(row) {
            let order = (version.key_name.clone(), Reverse(versions::position(&version)));
            found.with_nul.insert(order, version);
            if found.with_nul.len() > count + 1 {
                found.with_nul.pop_last();
            }
        } else {
            bytes += value.len();
            found.versions.push(version);
        }
        ControlFlow::Continue(())
    };
    if has_suffix {
        // A name with NUL that follows the marker can have rows before it, among those of the marker's stem.
        let stem = marker.name.split('\0').next().unwrap_or_default();
        let start = [&scan.bucket.flat_row(marker.name), suffix].concat();
        scan.run(ns, (stem, &[]), &mut |row, value| {
            if *row >= *start {
                return ControlFlow::Break(());
            }
            if is_out_of_order(row) { add(row, value) } else { ControlFlow::Continue(()) }
        })?;
    }
    scan.run(ns, (marker.name, suffix), &mut add)?;
    malformed.map(|()| found)
}

/// Adds the version `null` of the last key if it belongs among the versions read. Its row sorts
/// last, so a truncated scan may have missed it.
fn add_null(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    rows: &mut Rows,
    marker: &Marker<'_>,
) -> Result<(), Failure> {
    let Some(last) = rows.versions.last().filter(|_| rows.is_cut) else { return Ok(()) };
    let (name, position) = (last.key_name.clone(), versions::position(last));
    let Some(null) = versions::older(ns, bucket, &name, om_proto::s3::NULL_VERSION)? else {
        return Ok(());
    };
    if versions::id(last) != versions::id(&null)
        && versions::position(&null) > position
        && marker.is_before(&null)
    {
        let at = rows.versions.len() - 1;
        rows.versions.insert(at, KeyInfo { key_location_list: Vec::new(), ..null });
    }
    Ok(())
}
