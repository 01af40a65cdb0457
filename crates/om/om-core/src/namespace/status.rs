//! Looks up a name as a file system sees it.

use std::ops::ControlFlow;

use om_proto::{KeyInfo, Status};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf};

/// Looks up a normalized name, and returns the entry and whether it is a directory. In flat layouts
/// a directory exists as soon as any key lies below it.
pub(crate) fn find(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    name: &str,
) -> Result<Option<(KeyInfo, bool)>, Failure> {
    if !bucket.layout.normalizes()
        && name.ends_with('/')
        && let Some(marker) = ns.get(bucket.layout.keys(), &bucket.flat_row(name))?
    {
        // A directory marker that is requested with its trailing slash is an ordinary key.
        return Ok(Some((marker, false)));
    }
    match bucket.leaf(ns, name)? {
        Leaf::File(mut key) => {
            // Flat layouts return `isFile` as stored, which is false after a multipart upload.
            if bucket.layout.is_tree() {
                key.is_file = Some(true);
            }
            Ok(Some((key, false)))
        }
        Leaf::Folder(mut folder) => {
            if bucket.layout.is_tree() {
                bucket.show_folder(&mut folder);
            }
            Ok(Some((folder, true)))
        }
        Leaf::BelowFile(_) if bucket.layout.is_tree() => Ok(None),
        Leaf::Free if bucket.layout.is_tree() => Ok(None),
        Leaf::Free | Leaf::BelowFile(_) => {
            let folder = if name.ends_with('/') { name.to_owned() } else { format!("{name}/") };
            let child = first_below(ns, bucket, &folder)?;
            Ok(child.map(|child| (implied_folder(child, folder), true)))
        }
    }
}

/// The error that a delete or rename returns for a missing path in an FSO bucket
/// (`OzonePrefixPathImpl`).
pub(crate) fn not_in_tree(bucket: &Bucket, name: &str) -> Failure {
    let (volume, bucket) = bucket.names();
    let message =
        format!("Unable to get file status: volume: {volume} bucket: {bucket} key: {name}");
    Failure::new(Status::KeyNotFound, message)
}

fn first_below(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    folder: &str,
) -> Result<Option<KeyInfo>, Failure> {
    let keys = bucket.layout.keys();
    let mut first = None;
    ns.scan_prefix(keys.slot, &bucket.flat_row(folder), None, &mut |key, value| {
        first = Some(keys.decode(key, value.to_vec().into()));
        ControlFlow::Break(())
    })?;
    Ok(first.transpose()?)
}

/// Builds the status of a directory that has no row, from the first key below it.
pub(crate) fn implied_folder(child: KeyInfo, name: String) -> KeyInfo {
    KeyInfo {
        key_name: name,
        data_size: 0,
        creation_time: child.modification_time,
        key_location_list: vec![crate::rows::key::location_list(0, Vec::new())],
        latest_version: Some(0),
        file_encryption_info: None,
        ..child
    }
}
