//! The attributes of an inode in the metadata of its row ([`property`]).

use hdds_proto::hdds::KeyValue;
use om_proto::inode::property::{self, Growth};
pub(crate) use om_proto::metadata::{get, set};
use om_proto::{BucketInfo, KeyInfo, open_file};

/// On a file: its [`origin`], if that is not its own id.
const ORIGIN: &str = "Inode.origin";

pub(crate) fn growth(file: &KeyInfo) -> Option<Growth> {
    Growth::parse(get(&file.metadata, property::GROWTH)?)
}

/// Whether the bytes of one file begin with those of the other, although merges may have given them other blocks.
pub(crate) fn have_same_growth(one: &KeyInfo, other: &KeyInfo) -> bool {
    // An earlier release keeps the growth through a truncate or a restore.
    let identity =
        |it: &KeyInfo| (it.object_id, get(&it.metadata, property::TRUNCATED).map(str::to_owned));
    growth(one).is_some_and(|it| Some(it) == growth(other)) && identity(one) == identity(other)
}

/// Whether a file was appended to, truncated or joined since it was written.
pub(crate) fn is_edited(file: &KeyInfo) -> bool {
    let marks = [property::GROWTH, property::TRUNCATED, property::CONCATENATED];
    marks.iter().any(|name| get(&file.metadata, name).is_some())
}

/// Whether the writer of a file keeps stripes in its memory until the close, as for a new erasure-coded file before its first hsync. After that,
/// and in an append, the writer ends its block group at each hsync instead.
pub(crate) fn lacks_hsync(file: &KeyInfo) -> bool {
    file.ec_replication_config.is_some() && growth(file).is_none()
}

/// Whether modes and POSIX ACLs decide about the keys of a bucket.
pub(crate) fn is_enforced(bucket: &BucketInfo) -> bool {
    get(&bucket.metadata, property::ENFORCED).is_some()
}

/// The log index since which a bucket enforces modes.
pub(crate) fn enforced_since(bucket: &BucketInfo) -> Option<u64> {
    get(&bucket.metadata, property::ENFORCED).map(|index| index.parse().unwrap_or(0))
}

/// Whether a file has any attribute, and so can be located by its id.
pub(crate) fn has_any(metadata: &[KeyValue]) -> bool {
    metadata.iter().any(|pair| property::is_reserved(&pair.key))
}

/// Whether the lease is a file's only attribute, so that the file could not be located by its id once it is closed.
pub(crate) fn has_only_lease(metadata: &[KeyValue]) -> bool {
    let mut attributes = metadata.iter().filter(|pair| property::is_reserved(&pair.key));
    has_any(metadata) && attributes.all(|pair| open_file::is_mark(&pair.key))
}

/// Adds an attribute whose only purpose is that the file can still be located by its id.
pub(crate) fn keep_id(metadata: &mut Vec<KeyValue>) {
    set(metadata, &format!("{}keepsId", property::PREFIX), Some(String::new()));
}

/// The object id of the first file whose permissions have come down to this one through overwrites.
pub(crate) fn origin(key: &KeyInfo) -> u64 {
    get(&key.metadata, ORIGIN).and_then(|id| id.parse().ok()).unwrap_or_else(|| key.object_id())
}

pub(crate) fn set_origin(key: &mut KeyInfo, id: u64) {
    set(&mut key.metadata, ORIGIN, Some(id.to_string()));
}

/// A fast check without decoding: returns false only if an encoded row has no attribute whose name begins with `name`.
pub(crate) fn may_have(row: &[u8], name: &str) -> bool {
    memchr::memchr_iter(property::PREFIX.as_bytes()[0], row)
        .any(|at| row[at..].starts_with(name.as_bytes()))
}

/// Removes the extended attributes from a key. Ozone's API does not show them, because they have permissions of their own.
pub(crate) fn hide_xattrs(key: &mut KeyInfo) {
    set(&mut key.metadata, property::XATTRS, None);
}
