//! Finds the path of a file or directory by its object id, as of the last flush.

use om_proto::KeyInfo;

use super::USAGE_TABLE;
use super::rows::{Node, file_key, split_path_key, tree_key};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::tables;

/// Bounds the walk to the root, since a flush between two reads can make the parents look like a cycle.
const DEPTH_MAX: usize = 10_000;

/// Returns the bucket and path of an object id. Without a `bucket`, only files are found. The caller must check that the path still leads to the id.
pub(crate) fn find(
    ns: &Namespace<'_>,
    bucket: Option<Bucket>,
    id: u64,
) -> Result<Option<(Bucket, String)>, Failure> {
    let store = &**ns.cache().store();
    let row = store.get(USAGE_TABLE, &file_key(id))?;
    let bucket = match (bucket, &row) {
        (Some(bucket), _) => bucket,
        (None, Some(row)) => match tables::FILE.def.get(store, &row.to_vec())? {
            Some(KeyInfo { volume_name, bucket_name, .. }) => {
                ns.bucket(&volume_name, &bucket_name)?
            }
            None => return Ok(None),
        },
        (None, None) => return Ok(None),
    };
    let (mut directory, mut names) = match row.as_deref().and_then(split_path_key) {
        Some((_, parent, name)) => (parent, vec![name.to_vec()]),
        None => (id, Vec::new()),
    };
    while directory != bucket.id() && names.len() < DEPTH_MAX {
        let Node { parent: Some(parent), name, .. } =
            Node::read(store, &tree_key(bucket.id(), directory))?
        else {
            return Ok(None);
        };
        names.push(name);
        directory = parent;
    }
    names.reverse();
    Ok(Some((bucket, String::from_utf8_lossy(&names.join(&b'/')).into_owned())))
}
