//! A path of an FSO bucket with every inode along it, as permissions and directory quotas need it.

use std::ops::ControlFlow;
use std::sync::Arc;

use hdds_proto::hdds::KeyValue;
use om_proto::fields::key_info::{ACLS, BUCKET_NAME, KEY_LOCATION_LIST, KEY_NAME, VOLUME_NAME};
use om_proto::inode::{Permission, property};
use om_proto::{BucketInfo, DirectoryInfo, KeyInfo};
use ozone_db::DbError;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost::{DecodeError, Message};

use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, each_row, snapshot_roots};
use crate::rows::{attributes, tables};

/// The maximum length of an object id in a row key, with its slash.
const ID_BYTES_MAX: usize = 21;

/// The row of a file or directory.
#[derive(Clone, Debug)]
pub(crate) enum Inode {
    Root(Arc<BucketInfo>),
    Directory(Arc<DirectoryInfo>),
    File(Box<KeyInfo>),
}

impl Inode {
    pub fn id(&self) -> u64 {
        match self {
            Self::Root(it) => it.object_id(),
            Self::Directory(it) => it.object_id,
            Self::File(it) => it.object_id(),
        }
    }

    pub fn metadata(&self) -> &[KeyValue] {
        match self {
            Self::Root(it) => &it.metadata,
            Self::Directory(it) => &it.metadata,
            Self::File(it) => &it.metadata,
        }
    }

    pub fn metadata_mut(&mut self) -> &mut Vec<KeyValue> {
        match self {
            Self::Root(it) => &mut Arc::make_mut(it).metadata,
            Self::Directory(it) => &mut Arc::make_mut(it).metadata,
            Self::File(it) => &mut it.metadata,
        }
    }

    pub fn attribute(&self, name: &str) -> Option<&str> {
        attributes::get(self.metadata(), name)
    }

    /// The permission of the inode; `None` if only Ozone's ACL governs it.
    pub fn permission(&self) -> Option<Permission<'_>> {
        self.attribute(property::PERMISSION).map(Permission::parse)
    }

    /// The owner as Ozone's API shows it.
    pub fn ozone_owner(&self) -> Option<&str> {
        let owner = match self {
            Self::Root(it) => it.owner(),
            Self::Directory(it) => it.owner_name(),
            Self::File(it) => it.owner_name(),
        };
        Some(owner).filter(|it| !it.is_empty())
    }

    pub fn file(&self) -> Option<&KeyInfo> {
        if let Self::File(file) = self { Some(file) } else { None }
    }

    pub fn is_directory(&self) -> bool {
        self.file().is_none()
    }

    pub fn set_modification_time(&mut self, time: u64) {
        match self {
            Self::Root(it) => Arc::make_mut(it).modification_time = Some(time),
            Self::Directory(it) => Arc::make_mut(it).modification_time = time,
            Self::File(it) => it.modification_time = time,
        }
    }

    pub fn has_children(&self, ns: &Namespace<'_>, bucket: &Bucket) -> Result<bool, DbError> {
        let below = bucket.rows_below(self.id());
        Ok(self.is_directory()
            && (ns.has_prefix(tables::FILE.slot, &below)?
                || ns.has_prefix(tables::DIRECTORY.slot, &below)?))
    }

    pub fn subdirectories(
        &self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
    ) -> Result<Vec<DirectoryInfo>, DbError> {
        let mut found = Vec::new();
        each_row(ns, &tables::DIRECTORY, &bucket.rows_below(self.id()), b"", |_, directory| {
            found.push(directory);
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    /// Writes the row back.
    pub fn put(&self, ns: &mut Namespace<'_>, bucket: &Bucket) {
        match self {
            Self::Root(it) => ns.keep_bucket(it),
            Self::Directory(it) => ns.put(
                &tables::DIRECTORY,
                tables::path_key(bucket.volume_id, bucket.id(), it.parent_id, &it.name),
                it,
            ),
            Self::File(it) => ns.put(&tables::FILE, bucket.row_of(it), it),
        }
    }
}

/// How much of a file's row is decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Detail {
    Whole,
    /// Skips the names, blocks and Ozone ACL, which take most allocations. Such a file must not be written back.
    Status,
}

fn decode_status(mut row: &[u8]) -> Result<Box<KeyInfo>, DecodeError> {
    let mut file = Box::<KeyInfo>::default();
    while !row.is_empty() {
        let ((number, wire_type), context) = (decode_key(&mut row)?, DecodeContext::default());
        match number {
            VOLUME_NAME | BUCKET_NAME | KEY_NAME | KEY_LOCATION_LIST | ACLS => {
                skip_field(wire_type, number, &mut row, context)?
            }
            _ => file.merge_field(number, wire_type, &mut row, context)?,
        }
    }
    Ok(file)
}

/// A normalized key name, resolved as far as it exists.
#[derive(Clone, Debug)]
pub(crate) struct InodePath {
    pub name: String,
    /// The existing inodes, beginning with the root. Only the last can be a file.
    pub inodes: Vec<Inode>,
    /// The number of components of the name, and so the position of its own inode.
    pub depth: usize,
    /// The last inode as it is stored, if it is a file.
    pub file_row: Option<bytes::Bytes>,
}

impl InodePath {
    pub fn resolve(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Self, DbError> {
        Self::resolve_with(Detail::Whole, ns, bucket, name)
    }

    pub fn resolve_with(
        detail: Detail,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        name: &str,
    ) -> Result<Self, DbError> {
        let bytes = name.strip_suffix('/').unwrap_or(name).as_bytes();
        let parts = bytes.split(|byte| *byte == b'/').skip(name.is_empty().into());
        let (depth, mut parent, mut row) = (parts.clone().count(), bucket.id(), bucket.rows());
        let (mut inodes, prefix) = (Vec::with_capacity(depth.min(16) + 1), row.len());
        inodes.push(Inode::Root(snapshot_roots::of_view(ns, bucket)?));
        row.reserve(ID_BYTES_MAX + name.len());
        let mut file_row = None;
        for part in parts {
            row.truncate(prefix);
            row.extend_from_slice(itoa::Buffer::new().format(parent.cast_signed()).as_bytes());
            row.push(b'/');
            row.extend_from_slice(part);
            let Some(directory) = ns.directory(&row)? else {
                file_row = ns.get_bytes(tables::FILE.slot, &row)?;
                if let Some(value) = &file_row {
                    inodes.push(Inode::File(
                        match (detail == Detail::Status).then(|| decode_status(value)) {
                            Some(Ok(file)) => file,
                            _ => tables::FILE.decode(&row, value.clone())?.into(),
                        },
                    ));
                }
                break;
            };
            parent = directory.object_id;
            inodes.push(Inode::Directory(directory));
        }
        Ok(Self { name: name.to_owned(), inodes, depth, file_row })
    }

    /// The path to which a rename moves `source`: into this one, if it is a directory.
    pub fn into_target_of(
        self,
        source: &str,
        ns: &Namespace<'_>,
        bucket: &Bucket,
    ) -> Result<Self, DbError> {
        if !self.leaf().is_some_and(Inode::is_directory) {
            return Ok(self);
        }
        Self::resolve(
            ns,
            bucket,
            format!("{}/{}", self.name, crate::rows::names::leaf(source)).trim_matches('/'),
        )
    }

    pub fn leaf(&self) -> Option<&Inode> {
        self.inodes.get(self.depth)
    }

    pub fn file(&self) -> Option<&KeyInfo> {
        self.leaf()?.file()
    }

    pub fn parent(&self) -> Option<&Inode> {
        self.inodes.get(self.depth.checked_sub(1)?)
    }

    /// The open key with which a client writes the name.
    pub fn open_key(
        &self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        client: u64,
    ) -> Result<Option<KeyInfo>, DbError> {
        let Some(parent) = self.parent() else { return Ok(None) };
        let row = tables::path_key(
            bucket.volume_id,
            bucket.id(),
            parent.id(),
            crate::rows::names::leaf(&self.name),
        );
        ns.get(&tables::OPEN_FILE, &tables::with_id(&row, client))
    }

    /// The inodes above the name that exist.
    pub fn ancestors(&self) -> &[Inode] {
        &self.inodes[..self.depth.min(self.inodes.len())]
    }

    /// How many inodes a creation of the name adds.
    pub fn missing(&self) -> usize {
        self.depth + 1 - self.inodes.len()
    }

    /// The absolute path of the inode at a position.
    pub fn text_at(&self, position: usize) -> String {
        format!("/{}", Vec::from_iter(self.name.split('/').take(position)).join("/"))
    }
}

impl std::fmt::Display for InodePath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "/{}", self.name)
    }
}
