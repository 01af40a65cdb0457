//! Maps key names to table rows for each bucket layout.
//!
//! ```text
//!            OBJECT_STORE, LEGACY                      FILE_SYSTEM_OPTIMIZED
//!  key       keyTable  /vol/bucket/a/b/file            fileTable      /volId/bucketId/id of b/file
//!  folder    keyTable  /vol/bucket/a/b/ (a marker)     directoryTable /volId/bucketId/id of a/b
//!  open key  the key's row and /<client id>, in openKeyTable or openFileTable
//! ```
//! Handlers have a [`Bucket`] [`walk`](Bucket::walk) a name, and edit rows through the [`Walk`], so
//! they need not know which tables are involved.

use std::sync::Arc;

use bytes::Bytes;
use om_proto::s3::{VERSIONING, VERSIONS_ON, VERSIONS_SUSPENDED};
use om_proto::{BucketInfo, BucketLayoutProto, DirectoryInfo, KeyInfo, OzoneAclInfo};

use crate::error::{Failure, OmError};
use crate::namespace::{At, Namespace};
use crate::rows::agreed::Agreed;
use crate::rows::tables::{self, Table};
use crate::rows::{names, replication};

/// Objects that one transaction may create: the object id has eight bits for their number.
pub(crate) const CREATED_MAX: usize = 255;

/// Layout of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    /// OBJECT_STORE: flat names in which `/` has no special meaning.
    ObjectStore,
    /// LEGACY: flat names, where directories are keys that end in `/`.
    Legacy {
        /// `ozone.om.enable.filesystem.paths`: paths are normalized and missing parents are
        /// created.
        normalize: bool,
    },
    /// FILE_SYSTEM_OPTIMIZED: a directory tree whose rows are keyed by parent id.
    FileSystem,
}

impl Layout {
    /// The layout of a stored bucket. A bucket without one predates layouts and is LEGACY.
    pub fn of(info: &BucketInfo, agreed: &Agreed) -> Self {
        match info.bucket_layout.and_then(|layout| BucketLayoutProto::try_from(layout).ok()) {
            Some(BucketLayoutProto::ObjectStore) => Self::ObjectStore,
            Some(BucketLayoutProto::FileSystemOptimized) => Self::FileSystem,
            Some(BucketLayoutProto::Legacy) | None => {
                Self::Legacy { normalize: agreed.filesystem_paths }
            }
        }
    }

    /// Whether `/` separates folders (`BucketLayout.shouldNormalizePaths`).
    pub fn normalizes(self) -> bool {
        matches!(self, Self::FileSystem | Self::Legacy { normalize: true })
    }

    /// Whether the layout is FSO, where directories are rows of their own table.
    pub fn is_tree(self) -> bool {
        self == Self::FileSystem
    }

    /// Whether directories are marker keys ending in `/` that every path lookup checks.
    pub fn has_markers(self) -> bool {
        self == Self::Legacy { normalize: true }
    }

    /// The table of committed keys.
    pub fn keys(self) -> &'static Table<KeyInfo> {
        if self.is_tree() { &tables::FILE } else { &tables::KEY }
    }

    /// The table of open keys.
    pub fn open_keys(self) -> &'static Table<KeyInfo> {
        if self.is_tree() { &tables::OPEN_FILE } else { &tables::OPEN_KEY }
    }
}

/// A bucket that keys live in (never a link).
#[derive(Clone, Debug)]
pub struct Bucket {
    /// The bucket's row, shared with the cache until it is changed.
    pub info: Arc<BucketInfo>,
    /// How the bucket maps key names to rows.
    pub layout: Layout,
    /// The bucket's S3 versioning state.
    pub versioning: Versioning,
    /// The object id of the volume for an FSO bucket; 0 for other layouts.
    pub volume_id: u64,
}

/// The result of looking up a path.
#[derive(Clone, Debug)]
pub enum Leaf {
    /// Nothing exists at the path.
    Free,
    /// A key or file exists at the path.
    File(KeyInfo),
    /// A directory exists at the path; it is represented as a key without data.
    Folder(KeyInfo),
    /// An ancestor of the path is a file. The value is that file's path.
    BelowFile(String),
}

/// The result of resolving a path through its existing parent directories.
#[derive(Clone, Debug)]
pub struct Walk {
    /// The full key name that was resolved.
    pub name: String,
    /// What exists at the path.
    pub leaf: Leaf,
    /// The missing parent directories, outermost first; in flat layouts by their full names.
    pub missing: Vec<String>,
    /// Id of the deepest folder that exists; 0 in flat layouts.
    pub(crate) known_parent: u64,
    /// The deepest existing parent directory; `None` for the bucket root.
    parent: Option<Parent>,
}

/// The deepest folder that exists.
#[derive(Clone, Debug)]
enum Parent {
    /// A directory of an FSO bucket.
    Folder(Arc<DirectoryInfo>),
    /// The ACLs of a directory marker in a flat bucket.
    Marker(Vec<OzoneAclInfo>),
}

impl Bucket {
    /// The names of the volume and the bucket.
    pub fn names(&self) -> (&str, &str) {
        (&self.info.volume_name, &self.info.bucket_name)
    }

    /// The bucket's row for modification, copied first if it is shared.
    pub fn info_mut(&mut self) -> &mut BucketInfo {
        Arc::make_mut(&mut self.info)
    }

    /// The object id of the bucket.
    pub fn id(&self) -> u64 {
        self.info.object_id.unwrap_or(0)
    }

    /// The name under which an existing key is found.
    pub fn key_name(&self, name: &str) -> String {
        if self.layout.normalizes() { names::normalize(name, false) } else { name.to_owned() }
    }

    /// The name under which a key is to be written.
    ///
    /// # Errors
    /// INVALID_KEY_NAME.
    pub fn new_key_name(&self, name: &str) -> Result<String, OmError> {
        if self.layout.normalizes() { names::normalize_new(name) } else { Ok(name.to_owned()) }
    }

    /// Prefix of the rows of finished keys below `parent` (ignored by flat layouts).
    pub fn rows_below(&self, parent: u64) -> Vec<u8> {
        if self.layout.is_tree() {
            tables::path_key(self.volume_id, self.id(), parent, "")
        } else {
            let (volume, bucket) = self.names();
            tables::flat_key(volume, bucket, "")
        }
    }

    /// The row prefix of all keys and directories in the bucket.
    pub fn rows(&self) -> Vec<u8> {
        if self.layout.is_tree() {
            tables::bucket_tree(self.volume_id, self.id())
        } else {
            self.flat_row("")
        }
    }

    /// The row of a name in a flat layout.
    pub fn flat_row(&self, name: &str) -> Vec<u8> {
        let (volume, bucket) = self.names();
        // Java Ozone stores the key `/` under the empty name (`OmMetadataManagerImpl.getOzoneKey`).
        tables::flat_key(volume, bucket, if name == "/" { "" } else { name })
    }

    /// Whether a row begins with `/<volume>/<bucket>/`.
    pub(crate) fn has_flat_row(&self, row: &[u8]) -> bool {
        let (volume, bucket) = self.names();
        row.split(|byte| *byte == b'/').skip(1).take(2).eq([volume, bucket].map(str::as_bytes))
    }

    /// Whether a row begins with `/<volume id>/<bucket id>/`.
    pub(crate) fn has_tree_row(&self, row: &[u8]) -> bool {
        let mut digits = itoa::Buffer::new();
        row.split(|byte| *byte == b'/').nth(2)
            == Some(digits.format(self.id().cast_signed()).as_bytes())
    }

    /// The row of an existing key or folder.
    pub fn row_of(&self, key: &KeyInfo) -> Vec<u8> {
        if self.layout.is_tree() {
            let name = names::leaf(&key.key_name);
            tables::path_key(self.volume_id, self.id(), key.parent_id.unwrap_or(0), name)
        } else {
            self.flat_row(&key.key_name)
        }
    }

    /// The encoded row of the file with this name. `None` means that the name is missing or not a
    /// plain file, and needs a full walk.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) fn file_row(
        &self,
        ns: &Namespace<'_>,
        name: &str,
    ) -> Result<Option<Bytes>, Failure> {
        if name.is_empty() || name.ends_with('/') {
            return Ok(None);
        }
        if !self.layout.is_tree() {
            return Ok(ns.get_bytes(tables::KEY.slot, &self.flat_row(name))?);
        }
        if let Some((.., row)) =
            ns.readable_file.get().filter(|it| (it.0, &*it.1) == (self.id(), name))
        {
            return Ok(Some(row.clone()));
        }
        let (folders, leaf) = name.rsplit_once('/').map_or((None, name), |(f, l)| (Some(f), l));
        let mut parent = self.id();
        for folder in folders.into_iter().flat_map(|folders| folders.split('/')) {
            let row = tables::path_key(self.volume_id, self.id(), parent, folder);
            let Some(folder) = ns.directory(&row)? else { return Ok(None) };
            parent = folder.object_id;
        }
        let row = tables::path_key(self.volume_id, self.id(), parent, leaf);
        // A directory of the same name takes precedence.
        if ns.directory(&row)?.is_some() {
            return Ok(None);
        }
        Ok(ns.get_bytes(tables::FILE.slot, &row)?)
    }

    /// Resolves a path. Flat layouts look for directories only if `folders` is set or the layout
    /// normalizes paths.
    ///
    /// # Errors
    /// The store failed.
    pub fn walk(&self, ns: &Namespace<'_>, name: &str, folders: bool) -> Result<Walk, Failure> {
        if self.layout.is_tree() {
            self.walk_tree(ns, name)
        } else {
            self.walk_flat(ns, name, folders || self.layout.normalizes())
        }
    }

    fn walk_tree(&self, ns: &Namespace<'_>, name: &str) -> Result<Walk, Failure> {
        let mut walk = Walk {
            name: name.to_owned(),
            leaf: Leaf::Free,
            missing: Vec::new(),
            known_parent: self.id(),
            parent: None,
        };
        let mut parts = name.split('/').peekable();
        let mut seen = 0;
        while let Some(part) = parts.next() {
            let is_leaf = parts.peek().is_none();
            seen += part.len() + 1;
            if !walk.missing.is_empty() {
                if !is_leaf {
                    walk.missing.push(part.to_owned());
                }
                continue;
            }
            let row = tables::path_key(self.volume_id, self.id(), walk.known_parent, part);
            if is_leaf {
                walk.leaf = self.leaf_in_tree(ns, name, &row)?;
            } else if let Some(folder) = ns.directory(&row)? {
                walk.known_parent = folder.object_id;
                walk.parent = Some(Parent::Folder(folder));
            } else if ns.has(&tables::FILE, &row)? {
                walk.leaf = Leaf::BelowFile(self.path_text(&name[..seen - 1]));
                return Ok(walk);
            } else {
                walk.missing.push(part.to_owned());
            }
        }
        Ok(walk)
    }

    /// Looks up the last component of an FSO path. If a database from Java Ozone has both a file
    /// and a directory there, the directory wins (`OMFileRequest.getOMKeyInfoIfExists`).
    fn leaf_in_tree(&self, ns: &Namespace<'_>, name: &str, row: &[u8]) -> Result<Leaf, Failure> {
        if let Some(folder) = ns.directory(row)? {
            let folder = Arc::unwrap_or_clone(folder);
            return Ok(Leaf::Folder(folder_as_key(self.names(), folder, name, ns.agreed)));
        }
        let Some(mut file) = ns.get(&tables::FILE, row)? else { return Ok(Leaf::Free) };
        name.clone_into(&mut file.key_name);
        Ok(Leaf::File(file))
    }

    /// What [`Self::walk`] finds with `folders`, but a flat layout is not searched for a file above the name: that
    /// costs two lookups per level.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) fn leaf(&self, ns: &Namespace<'_>, name: &str) -> Result<Leaf, Failure> {
        if self.layout.is_tree() {
            return Ok(self.walk_tree(ns, name)?.leaf);
        }
        self.flat_leaf(ns, name, true)
    }

    fn flat_leaf(&self, ns: &Namespace<'_>, name: &str, folders: bool) -> Result<Leaf, Failure> {
        Ok(match ns.get(&tables::KEY, &self.flat_row(name))? {
            Some(marker) if folders && name.ends_with('/') => Leaf::Folder(marker),
            Some(file) => Leaf::File(file),
            None if folders => {
                let marker = ns.get(&tables::KEY, &self.flat_row(&format!("{name}/")))?;
                marker.map_or(Leaf::Free, Leaf::Folder)
            }
            None => Leaf::Free,
        })
    }

    fn walk_flat(&self, ns: &Namespace<'_>, name: &str, folders: bool) -> Result<Walk, Failure> {
        let mut walk = Walk {
            name: name.to_owned(),
            leaf: self.flat_leaf(ns, name, folders)?,
            missing: Vec::new(),
            known_parent: 0,
            parent: None,
        };
        // The ancestors of an existing key are not checked: a rename may have put it below a file.
        if !folders || !matches!(walk.leaf, Leaf::Free) {
            return Ok(walk);
        }
        let mut above = name.trim_end_matches('/');
        while let Some(folder) = names::parent(above) {
            above = folder;
            if folder.is_empty() {
                break;
            }
            if ns.has(&tables::KEY, &self.flat_row(folder))? {
                walk.leaf = Leaf::BelowFile(self.path_text(folder));
                return Ok(walk);
            }
            let marker = format!("{folder}/");
            if let Some(parent) = ns.get(&tables::KEY, &self.flat_row(&marker))? {
                walk.parent = Some(Parent::Marker(parent.acls));
                break;
            }
            walk.missing.insert(0, marker);
        }
        Ok(walk)
    }

    /// Whether the layout uses directory markers and this directory has one.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) fn has_marker(&self, ns: &Namespace<'_>, name: &str) -> Result<bool, Failure> {
        Ok(self.layout.has_markers()
            && ns.has(&tables::KEY, &self.flat_row(&format!("{name}/")))?)
    }

    /// Prepares a folder of a tree for a response: it has the replication of its bucket, and no internal mark.
    pub(crate) fn show_folder(&self, folder: &mut KeyInfo) {
        folder.metadata.retain(|pair| pair.key != crate::rows::key::mark::IMPLICIT);
        crate::rows::attributes::hide_xattrs(folder);
        if let Some(default) = &self.info.default_replication_config
            && let Ok(Some(default)) = replication::of_default(default)
        {
            replication::write_to(default, folder);
        }
    }

    fn path_text(&self, path: &str) -> String {
        let (volume, bucket) = self.names();
        format!("/{volume}/{bucket}/{path}")
    }
}

/// Converts a directory row to a `KeyInfo` with the full name `name`. `names` are the volume and
/// bucket.
pub fn folder_as_key(
    names: (&str, &str),
    folder: DirectoryInfo,
    name: &str,
    agreed: &Agreed,
) -> KeyInfo {
    let mut key = KeyInfo {
        volume_name: names.0.to_owned(),
        bucket_name: names.1.to_owned(),
        key_name: name.to_owned(),
        creation_time: folder.creation_time,
        modification_time: folder.modification_time,
        metadata: folder.metadata,
        acls: folder.acls,
        object_id: Some(folder.object_id),
        update_id: Some(folder.update_id),
        parent_id: Some(folder.parent_id),
        key_location_list: vec![crate::rows::key::location_list(0, Vec::new())],
        latest_version: Some(0),
        owner_name: folder.owner_name,
        is_file: Some(false),
        ..KeyInfo::default()
    };
    replication::write_to(agreed.default_replication, &mut key);
    key
}

/// Converts a `KeyInfo` back to a row of the directory table.
pub fn key_as_folder(key: &KeyInfo) -> DirectoryInfo {
    DirectoryInfo {
        name: names::leaf(&key.key_name).to_owned(),
        creation_time: key.creation_time,
        modification_time: key.modification_time,
        metadata: key.metadata.clone(),
        acls: key.acls.clone(),
        object_id: key.object_id.unwrap_or(0),
        update_id: key.update_id.unwrap_or(0),
        parent_id: key.parent_id.unwrap_or(0),
        owner_name: key.owner_name.clone(),
    }
}

impl Walk {
    /// Rejects a path with more missing parents than one transaction has object ids for.
    ///
    /// # Errors
    /// INVALID_KEY_NAME.
    pub fn check_depth(&self) -> Result<(), OmError> {
        if self.missing.len() < CREATED_MAX {
            return Ok(());
        }
        Err(OmError::new(
            om_proto::Status::InvalidKeyName,
            format!(
                "Too many directories in path. Exceeds limit of {CREATED_MAX}. Unable to create \
                 directory: {}",
                self.name
            ),
        ))
    }

    /// Object id of the leaf, if it is new.
    pub fn object_id(&self, bucket: &Bucket, at: At) -> u64 {
        if bucket.layout.is_tree() {
            at.object_id(self.missing.len() as u64 + 1)
        } else {
            at.object_id(0)
        }
    }

    /// Id of the folder that holds the leaf once the missing ones are made; 0 in flat layouts.
    pub fn parent_id(&self, at: At) -> u64 {
        if self.known_parent == 0 || self.missing.is_empty() {
            self.known_parent
        } else {
            at.object_id(self.missing.len() as u64)
        }
    }

    /// The leaf's row in the table of committed keys.
    pub fn row(&self, bucket: &Bucket, at: At) -> Vec<u8> {
        if bucket.layout.is_tree() {
            let leaf = names::leaf(&self.name);
            tables::path_key(bucket.volume_id, bucket.id(), self.parent_id(at), leaf)
        } else {
            bucket.flat_row(&self.name)
        }
    }

    /// ACLs that a new leaf may inherit from.
    pub fn parent_acls<'a>(&'a self, bucket: &'a Bucket) -> &'a [OzoneAclInfo] {
        match &self.parent {
            Some(Parent::Folder(folder)) => &folder.acls,
            Some(Parent::Marker(acls)) => acls,
            None => &bucket.info.acls,
        }
    }
}

/// The S3 versioning state of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Versioning {
    /// Versioning has never been enabled.
    Off,
    /// Each write creates a new version.
    On,
    /// Existing versions are kept, and writes replace the version `null`.
    Suspended,
}

impl Versioning {
    /// Reads the versioning state from a bucket's metadata.
    pub fn of(info: &BucketInfo) -> Self {
        match property(info, VERSIONING) {
            Some(VERSIONS_ON) => Self::On,
            Some(VERSIONS_SUSPENDED) => Self::Suspended,
            _ => Self::Off,
        }
    }
}

pub(crate) fn property<'a>(info: &'a BucketInfo, name: &str) -> Option<&'a str> {
    info.metadata.iter().find(|pair| pair.key == name).and_then(|pair| pair.value.as_deref())
}
