//! Where the parts of a multipart upload are stored.
//!
//! ```text
//!  multipartInfoTable  <upload>               the first 64 parts that arrive; Java Ozone keeps all here
//!  s3PartTable         <upload> 00 <number>   each further part, so that a commit does not rewrite the earlier ones
//! ```
//! While an OM runs, a part is in one of the two. When it stops it copies all parts into the rows of their uploads
//! ([`export`]), where Java Ozone and earlier releases find them. The next start takes the copies out ([`import`]), so
//! that running members have the same rows.

use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::{MultipartKeyInfo, PartKeyInfo};
use ozone_db::{Batch, DbError, Durability, Range, Store};
use prost::Message;

use crate::namespace::{At, Namespace};
use crate::rows::tables::{MULTIPART_INFO, PART};

/// The number of parts stored in an upload's row before further parts get rows of their own.
pub(crate) const INLINE_PARTS_MAX: usize = 64;
/// The length of a part row's suffix: a zero byte and the big-endian part number.
const SUFFIX_BYTES: usize = 5;

fn part_row(upload_row: &[u8], number: u32) -> Vec<u8> {
    [upload_row, &[0], &number.to_be_bytes()].concat()
}

/// The row of the upload that a row of [`PART`] belongs to.
pub(crate) fn upload_row(part_row: &[u8]) -> &[u8] {
    &part_row[..part_row.len().saturating_sub(SUFFIX_BYTES)]
}

/// The bytes of all parts of the upload that `args` names, with replicas.
pub(crate) fn replicated_size(
    ns: &Namespace<'_>,
    bucket: &crate::namespace::layout::Bucket,
    args: &om_proto::KeyArgs,
) -> Result<u64, DbError> {
    let row = crate::namespace::uploads::row_of(bucket, &args.key_name, args.multipart_upload_id());
    let upload = ns.get(&MULTIPART_INFO, &row)?.unwrap_or_default();
    let others = separate(ns, &row, &upload, 0, usize::MAX)?;
    Ok(upload
        .part_key_info_list
        .iter()
        .chain(&others)
        .map(|it| crate::rows::key::replicated_size(&it.part_key_info))
        .sum())
}

fn is_full(upload: &MultipartKeyInfo) -> bool {
    upload.part_key_info_list.len() >= INLINE_PARTS_MAX
}

fn position(parts: &[PartKeyInfo], number: u32) -> Result<usize, usize> {
    parts.binary_search_by_key(&number, |part| part.part_number)
}

/// The part of this number in a list that is sorted by number.
pub(crate) fn in_list(parts: &[PartKeyInfo], number: u32) -> Option<&PartKeyInfo> {
    position(parts, number).ok().map(|at| &parts[at])
}

/// Looks up a part by number, in the upload's row or in its own.
pub(crate) fn find(
    ns: &Namespace<'_>,
    row: &[u8],
    upload: &MultipartKeyInfo,
    number: u32,
) -> Result<Option<PartKeyInfo>, DbError> {
    match in_list(&upload.part_key_info_list, number) {
        None if is_full(upload) => ns.get(&PART, &part_row(row, number)),
        found => Ok(found.cloned()),
    }
}

/// Adds a part to an upload, or replaces the one of its number.
pub(crate) fn put(
    ns: &mut Namespace<'_>,
    row: Vec<u8>,
    mut upload: MultipartKeyInfo,
    part: PartKeyInfo,
    at: At,
) -> Result<(), DbError> {
    match position(&upload.part_key_info_list, part.part_number) {
        Ok(place) => upload.part_key_info_list[place] = part,
        Err(place) => {
            let own_row = part_row(&row, part.part_number);
            if is_full(&upload) && (ns.has_object_model() || ns.has(&PART, &own_row)?) {
                ns.put(&PART, own_row, &part);
                return Ok(());
            }
            upload.part_key_info_list.insert(place, part);
        }
    }
    upload.update_id = Some(at.index);
    ns.put(&MULTIPART_INFO, row, &upload);
    Ok(())
}

/// Up to `limit` parts with rows of their own, from the number `first` on.
pub(crate) fn separate(
    ns: &Namespace<'_>,
    row: &[u8],
    upload: &MultipartKeyInfo,
    first: u32,
    limit: usize,
) -> Result<Vec<PartKeyInfo>, DbError> {
    let mut parts = Vec::new();
    if is_full(upload) {
        let (prefix, start) = ([row, &[0]].concat(), part_row(row, first));
        ns.scan_prefix(PART.slot, &prefix, Some(&start), &mut |key, value| {
            // Skip the rows of another key whose name begins with this upload's row.
            if upload_row(key) == row {
                parts.push(PART.decode(key, Bytes::copy_from_slice(value)));
            }
            if parts.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
    }
    parts.into_iter().collect()
}

/// Removes the rows of an upload. Returns all its parts, sorted by number.
pub(crate) fn remove_upload(
    ns: &mut Namespace<'_>,
    row: Vec<u8>,
    upload: &mut MultipartKeyInfo,
) -> Result<Vec<PartKeyInfo>, DbError> {
    let mut parts = separate(ns, &row, upload, 0, usize::MAX)?;
    for part in &parts {
        ns.remove(&PART, part_row(&row, part.part_number));
    }
    ns.remove(&MULTIPART_INFO, row);
    parts.append(&mut upload.part_key_info_list);
    parts.sort_by_key(|part| part.part_number);
    Ok(parts)
}

/// Copies every part into the row of its upload. Nothing may be applied to the store afterwards until [`import`].
///
/// # Errors
/// The store failed.
pub fn export(store: &dyn Store) -> Result<(), DbError> {
    edit_uploads(store, |inline, part| {
        if let Err(place) = position(inline, part.part_number) {
            inline.insert(place, part);
        }
        true
    })
}

/// Undoes [`export`]. A part that another program has replaced meanwhile, or whose upload it has ended, loses its own row.
///
/// # Errors
/// The store failed.
pub fn import(store: &dyn Store) -> Result<(), DbError> {
    edit_uploads(store, |inline, part| {
        let Ok(place) = position(inline, part.part_number) else { return true };
        let is_copy = inline[place].part_key_info.update_id == part.part_key_info.update_id;
        if is_copy {
            inline.remove(place);
        }
        is_copy
    })
}

/// Calls `edit` for each row of [`PART`], with the parts in the row of its upload; the row stays if it returns true.
/// One upload is in memory at a time.
fn edit_uploads(
    store: &dyn Store,
    edit: impl Fn(&mut Vec<PartKeyInfo>, PartKeyInfo) -> bool,
) -> Result<(), DbError> {
    let mut from = Vec::new();
    loop {
        let mut rows: Vec<(Vec<u8>, Bytes)> = Vec::new();
        store.visit(PART.def.name, Range::from(from.as_slice()), &mut |key, value| {
            if rows.first().is_some_and(|(first, _)| upload_row(first) != upload_row(key)) {
                return ControlFlow::Break(());
            }
            rows.push((key.to_vec(), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        let Some((last, _)) = rows.last() else { return Ok(()) };
        let row = upload_row(last).to_vec();
        from = [last.as_slice(), &[0]].concat();
        let stored = store.get(MULTIPART_INFO.def.name, &row)?;
        let mut upload = stored.map(|value| MULTIPART_INFO.decode(&row, value)).transpose()?;
        let mut batch = Batch::default();
        for (key, value) in rows {
            let part = PART.decode(&key, value)?;
            if !upload.as_mut().is_some_and(|upload| edit(&mut upload.part_key_info_list, part)) {
                batch.delete(PART.def.name, key);
            }
        }
        if let Some(upload) = upload {
            batch.put(MULTIPART_INFO.def.name, row, upload.encode_to_vec());
        }
        store.write(batch, Durability::Synced)?;
    }
}
