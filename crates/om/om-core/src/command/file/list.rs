//! `ListStatus` and `ListStatusLight`: list the children of one directory, in byte order.
//!
//! The entry `startKey` is returned too if it exists; clients drop the duplicate. In flat layouts
//! the children are derived from the key names: all keys below a subdirectory are reported as that
//! subdirectory.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::{
    KeyInfo, ListStatusLightResponse, ListStatusRequest, ListStatusResponse, OmRequest, OmResponse,
    OzoneFileStatusProto, OzoneFileStatusProtoLight, Status,
};
use ozone_db::DbError;
use prost::Message;

use super::page::{self, Form, StatusPage};
use super::{light, subtree};
use crate::command::key::lookup;
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::Inode;
use crate::namespace::layout::{Bucket, Leaf, folder_as_key};
use crate::namespace::status;
use crate::rows::tables::{self, Table};
use crate::rows::{attributes, names};
use crate::rules::implicit_directories;
use crate::rules::limits::{Admission, Page};
use crate::rules::rights::{self, needs};

/// The smallest page holds the repeated start entry and one more; otherwise clients that request
/// one entry at a time would make no progress (`OzoneConfigUtil.limitValue`).
const PAGE_ROWS_MIN: usize = 2;

/// The most directory rows that an S3 listing copies per scan before it checks which are hidden.
const FOLDERS_AT_ONCE: usize = 128;

/// Receives a row and its value, and returns whether it wants more.
type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool, DbError>;

/// A child of a directory, and whether it is a directory itself.
pub(crate) type Child = (KeyInfo, bool);

/// The entries that a listing request resolves to.
enum Found {
    /// A directory of an FSO bucket, whose rows are copied into the reply without decoding.
    Level(Box<Level>),
    /// Decoded entries: a single file, an empty result, or a listing of a flat bucket.
    Children(Vec<Child>),
}

pub(crate) fn read(
    request: &ListStatusRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
    is_old: bool,
) -> Result<Read, Failure> {
    let block_bytes = ns.agreed.block_bytes;
    let locate = lookup::locate(&request.key_args);
    let form = Form::Full { locate: matches!(locate, Read::Locate) };
    let children = match find_for(request, ns, caller, form)? {
        Found::Level(level) if !is_old && !hides_xattrs(&level.bucket, ns, caller)? => {
            return Ok(Read::Stored(level.page(ns, reply, form)?));
        }
        Found::Level(level) => level.children(ns, form)?,
        Found::Children(children) => children,
    };
    let statuses = children
        .into_iter()
        .map(|(mut key, is_folder)| {
            attributes::hide_xattrs(&mut key);
            OzoneFileStatusProto {
                block_size: Some(block_size(&key, is_folder, block_bytes)),
                key_info: Some(key),
                is_directory: Some(is_folder),
            }
        })
        .collect();
    reply.list_status_response = Some(Box::new(ListStatusResponse { statuses }));
    Ok(locate)
}

/// Whether the stored rows may have extended attributes that the modes keep from the caller.
fn hides_xattrs(bucket: &Bucket, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<bool, Failure> {
    Ok(attributes::is_enforced(&bucket.info)
        || caller.rules.checks_modes(bucket) && !rights::is_superuser(bucket, ns, caller)?)
}

pub(crate) fn read_light(
    request: &ListStatusRequest,
    whole: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let block_bytes = ns.agreed.block_bytes;
    let children = match find_for(request, ns, caller, Form::Light)? {
        Found::Level(level) => {
            return Ok(Read::Stored(match om_proto::listing::delimiter(whole) {
                Some(delimiter) => {
                    subtree::page(&level, delimiter.is_empty(), whole, (ns, caller), reply)?
                }
                None => level.page(ns, reply, Form::Light)?,
            }));
        }
        Found::Children(children) => children,
    };
    let statuses = children
        .into_iter()
        .map(|(mut key, is_folder)| OzoneFileStatusProtoLight {
            volume_name: Some(std::mem::take(&mut key.volume_name)),
            bucket_name: Some(std::mem::take(&mut key.bucket_name)),
            block_size: Some(block_size(&key, is_folder, block_bytes)),
            basic_key_info: Some(light::of_key(key)),
            is_directory: Some(is_folder),
        })
        .collect();
    reply.list_status_light_response = Some(Box::new(ListStatusLightResponse { statuses }));
    Ok(Read::Reply)
}

/// The block size to report for an entry: 0 for a directory marker of a flat layout.
fn block_size(key: &KeyInfo, is_folder: bool, block_bytes: u64) -> u64 {
    let is_marker = is_folder && key.key_name.ends_with('/') && key.is_file == Some(false);
    if is_marker { 0 } else { block_bytes }
}

/// The rows that a request asks for, decoded.
pub(crate) fn children(
    request: &ListStatusRequest,
    ns: &Namespace<'_>,
) -> Result<Vec<Child>, Failure> {
    let form = Form::Full { locate: false };
    match find(request, ns, usize::MAX, form)? {
        Found::Level(level) => level.children(ns, form),
        Found::Children(children) => Ok(children),
    }
}

/// Visits a page of the entries of a directory that follow the name `after`. Returns whether it was the last.
pub(crate) fn visit_inodes(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    (directory, after): (u64, &str),
    max: usize,
    mut visit: impl FnMut(String, Inode),
) -> Result<bool, DbError> {
    let below = bucket.rows_below(directory);
    let (prefix, from) = (below.clone(), [&below, after.as_bytes(), &[0]].concat());
    let level = Level {
        bucket: bucket.clone(),
        folder: String::new(),
        below,
        prefix,
        from,
        max,
        hides_implicit: false,
    };
    level.visit(ns, Form::Light, &mut |Row { key, value, is_folder }| {
        let inode = match is_folder {
            true => Inode::Directory(tables::DIRECTORY.decode_from(key, value)?.into()),
            false => Inode::File(tables::FILE.decode_from(key, value)?.into()),
        };
        visit(level.name_of(key), inode);
        Ok(())
    })
}

/// [`find`] for a client. A start key or a partial prefix leads to another directory than the one that was authorized.
fn find_for(
    request: &ListStatusRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    form: Form,
) -> Result<Found, Failure> {
    let args = &request.key_args;
    let check = |bucket: &Bucket, listed: &str| {
        if !caller.rules.checks_modes(bucket) || listed == args.key_name.trim_end_matches('/') {
            return Ok(());
        }
        if !attributes::is_enforced(&bucket.info) {
            return rights::check_listable([listed].into(), bucket, ns, caller);
        }
        rights::require(
            &[needs::to_list_directory(&args.volume_name, &args.bucket_name, listed)],
            ns,
            caller,
        )
    };
    if !request.start_key.is_empty() && caller.rules.checks_any_modes(ns.cache()) {
        let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
        if bucket.key_name(&args.key_name).is_empty() {
            check(
                &bucket,
                names::parent(&bucket.key_name(&request.start_key)).unwrap_or_default(),
            )?;
        }
    }
    let found = find(request, ns, caller.rules.list_status_rows_max, form)?;
    if let Found::Level(level) = &found {
        check(&level.bucket, level.folder.trim_end_matches('/'))?;
    }
    Ok(found)
}

/// Resolves a listing request. The page has at most `rows_max` rows, even if the request asks for
/// more.
fn find(
    request: &ListStatusRequest,
    ns: &Namespace<'_>,
    rows_max: usize,
    form: Form,
) -> Result<Found, Failure> {
    let args = &request.key_args;
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    let wanted = usize::try_from(request.num_entries).unwrap_or(usize::MAX);
    let max = wanted.min(rows_max).max(PAGE_ROWS_MIN);
    if request.recursive && bucket.layout.is_tree() {
        let message = "Recursive listing is not supported on FILE_SYSTEM_OPTIMIZED buckets";
        return Err(Failure::new(Status::NotSupportedOperation, message));
    }
    let name = bucket.key_name(&args.key_name);
    let partial = request.allow_partial_prefix.unwrap_or(false);
    if bucket.layout.is_tree() {
        let start = bucket.key_name(&request.start_key);
        // As in a lookup, only the S3 gateway sets `version_id`, so the field marks an S3 listing.
        let hides = args.version_id.is_some() && implicit_directories::apply_to(ns, &bucket);
        let mut found = in_tree(ns, bucket, &name, &start, max, partial)?;
        if let Found::Level(level) = &mut found {
            level.hides_implicit = hides;
        }
        Ok(found)
    } else {
        // The start key is not normalized: its trailing slash distinguishes a directory from a file
        // of the same name.
        let page = Page::new(max);
        in_flat(ns, &bucket, &name, &request.start_key, (page, form), request.recursive)
            .map(Found::Children)
    }
}

fn in_tree(
    ns: &Namespace<'_>,
    bucket: Bucket,
    name: &str,
    start: &str,
    max: usize,
    partial: bool,
) -> Result<Found, Failure> {
    // If the request names the bucket root, the start key's parent is listed
    // (`OzoneListStatusHelper.listStatusFSO`).
    let name = if name.is_empty() { names::parent(start).unwrap_or("") } else { name };
    if !start.is_empty() && !name.is_empty() && !is_near(name, start) {
        return Ok(Found::Children(Vec::new()));
    }
    let leaf = if name.is_empty() { None } else { Some(bucket.walk(ns, name, true)?.leaf) };
    let (folder, id, prefix) = match leaf {
        None => ("", bucket.id(), ""),
        Some(Leaf::Folder(info)) => (name, info.object_id.unwrap_or(0), ""),
        Some(Leaf::File(file)) if !partial => return Ok(Found::Children(vec![(file, false)])),
        Some(Leaf::Free | Leaf::BelowFile(_)) if !partial => {
            return Err(super::not_found(&bucket, name));
        }
        // With a partial prefix, even the name of a file is treated as a prefix of its siblings'
        // names.
        Some(Leaf::Free | Leaf::BelowFile(_) | Leaf::File(_)) => {
            let parent = names::parent(name).unwrap_or("");
            let id = if parent.is_empty() {
                Some(bucket.id())
            } else {
                match bucket.walk(ns, parent, true)?.leaf {
                    Leaf::Folder(info) => info.object_id,
                    Leaf::Free | Leaf::File(_) | Leaf::BelowFile(_) => None,
                }
            };
            let Some(id) = id else { return Ok(Found::Children(Vec::new())) };
            (parent, id, names::leaf(name))
        }
    };
    let first = first_child(folder, start);
    let below = bucket.rows_below(id);
    let row = |name: &str| [below.as_slice(), name.as_bytes()].concat();
    let (prefix, from) = (row(prefix), row(first));
    let folder = if folder.is_empty() { String::new() } else { format!("{folder}/") };
    Ok(Found::Level(Box::new(Level {
        bucket,
        folder,
        below,
        prefix,
        from,
        max,
        hides_implicit: false,
    })))
}

/// Whether `start` is a child or a sibling of the directory `name`.
fn is_near(name: &str, start: &str) -> bool {
    let parent = names::parent(start);
    parent == Some(name) || parent == names::parent(name)
}

/// The child of `folder` that is or contains `start`. It is empty, and sorts first, if `start` is
/// outside the directory.
fn first_child<'a>(folder: &str, start: &'a str) -> &'a str {
    let rest = match folder {
        "" => Some(start),
        folder => start.strip_prefix(folder).and_then(|rest| rest.strip_prefix('/')),
    };
    rest.and_then(|rest| rest.split('/').next()).unwrap_or("")
}

/// The range of children to list in one directory of an FSO bucket.
pub(super) struct Level {
    bucket: Bucket,
    /// The prefix of the children's full names: the directory with a trailing `/`, or empty at the
    /// root.
    pub folder: String,
    /// The row prefix of all children.
    below: Vec<u8>,
    /// The row prefix of the requested children.
    prefix: Vec<u8>,
    /// The row at which the listing starts.
    from: Vec<u8>,
    /// The most children to return.
    pub max: usize,
    /// Whether implicit directories without files are left out.
    hides_implicit: bool,
}

/// The encoded row of a file or subdirectory in a listed directory.
pub(super) struct Row<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub is_folder: bool,
}

impl Level {
    /// The listing of a subdirectory, from its first child on.
    pub fn inside(&self, folder: &Row<'_>, max: usize) -> Result<Self, DbError> {
        let info = tables::DIRECTORY.decode(folder.key, Bytes::copy_from_slice(folder.value))?;
        let below = self.bucket.rows_below(info.object_id);
        let (prefix, from) = (below.clone(), below.clone());
        let folder = self.name_of(folder.key) + "/";
        Ok(Self { bucket: self.bucket.clone(), folder, below, prefix, from, max, ..*self })
    }

    /// Visits one page of files and subdirectories, merged in key order. Returns true only if no
    /// further children exist.
    pub fn visit(
        &self,
        ns: &Namespace<'_>,
        form: Form,
        take: &mut dyn FnMut(Row<'_>) -> Result<(), DbError>,
    ) -> Result<bool, DbError> {
        let bytes_of =
            |key: &[u8], value: &[u8]| key.len() + self.folder.len() + page::bytes_of(value, form);
        let mut folders = VecDeque::new();
        // One page of directories is enough, since the merged page cannot hold more.
        let mut page = Page::new(self.max);
        self.scan_folders(ns, &mut |key, value| {
            let admission = page.offer(key == self.from, bytes_of(key, value));
            if admission != Admission::Skip {
                folders.push_back((key.to_vec(), value.to_vec()));
            }
            Ok(admission != Admission::Full && !page.is_full())
        })?;
        let mut page = Page::new(self.max);
        let mut offer = |row: Row<'_>, take: &mut dyn FnMut(Row<'_>) -> Result<(), DbError>| {
            let admission = page.offer(row.key == self.from, bytes_of(row.key, row.value));
            if admission == Admission::Take {
                take(row)?;
            }
            Ok::<bool, DbError>(admission != Admission::Full && !page.is_full())
        };
        let mut goes_on = true;
        self.scan(ns, &tables::FILE, &self.from, &mut |key, value| {
            while goes_on && let Some((folder, value)) = folders.pop_front_if(|(f, _)| **f < *key) {
                goes_on = offer(Row { key: &folder, value: &value, is_folder: true }, take)?;
            }
            goes_on = goes_on && offer(Row { key, value, is_folder: false }, take)?;
            Ok(goes_on)
        })?;
        while goes_on && let Some((folder, value)) = folders.pop_front() {
            goes_on = offer(Row { key: &folder, value: &value, is_folder: true }, take)?;
        }
        Ok(goes_on)
    }

    /// Visits the subdirectories that are not hidden, until `visit` returns false.
    fn scan_folders(&self, ns: &Namespace<'_>, visit: Visitor<'_>) -> Result<(), DbError> {
        if !self.hides_implicit {
            return self.scan(ns, &tables::DIRECTORY, &self.from, visit);
        }
        let mut from = self.from.clone();
        loop {
            // The rows are copied out of the scan, because `is_hidden` runs scans of its own.
            let mut rows = Vec::new();
            self.scan(ns, &tables::DIRECTORY, &from, &mut |key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                Ok(rows.len() < self.max.min(FOLDERS_AT_ONCE))
            })?;
            for (key, value) in &rows {
                if !implicit_directories::is_hidden(ns, &self.bucket, key, value)?
                    && !visit(key, value)?
                {
                    return Ok(());
                }
            }
            match rows.last().filter(|_| rows.len() >= self.max.min(FOLDERS_AT_ONCE)) {
                Some((last, _)) => from = [&last[..], &[0]].concat(),
                None => return Ok(()),
            }
        }
    }

    /// Visits the children in one table until `visit` returns false.
    fn scan(
        &self,
        ns: &Namespace<'_>,
        table: &Table<impl Message + Default>,
        from: &[u8],
        visit: Visitor<'_>,
    ) -> Result<(), DbError> {
        let mut broken = None;
        let from = Some(from);
        ns.scan_prefix(
            table.slot,
            &self.prefix,
            from,
            &mut |key, value| match visit(key, value) {
                Ok(true) => ControlFlow::Continue(()),
                Ok(false) => ControlFlow::Break(()),
                Err(error) => {
                    broken = Some(error);
                    ControlFlow::Break(())
                }
            },
        )?;
        broken.map_or(Ok(()), Err)
    }

    /// The full key name of the child in this row.
    fn name_of(&self, key: &[u8]) -> String {
        format!("{}{}", self.folder, String::from_utf8_lossy(self.leaf_of(key)))
    }

    fn leaf_of<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        key.get(self.below.len()..).unwrap_or_default()
    }

    fn folder(&self, ns: &Namespace<'_>, row: &Row<'_>) -> Result<KeyInfo, DbError> {
        let folder = tables::DIRECTORY.decode(row.key, Bytes::copy_from_slice(row.value))?;
        let mut folder =
            folder_as_key(self.bucket.names(), folder, &self.name_of(row.key), ns.agreed);
        self.bucket.show_folder(&mut folder);
        Ok(folder)
    }

    fn children(&self, ns: &Namespace<'_>, form: Form) -> Result<Vec<Child>, Failure> {
        let mut children = Vec::new();
        self.visit(ns, form, &mut |row| {
            let child = if row.is_folder {
                self.folder(ns, &row)?
            } else {
                let file = tables::FILE.decode(row.key, Bytes::copy_from_slice(row.value))?;
                KeyInfo { key_name: self.name_of(row.key), ..file }
            };
            children.push((child, row.is_folder));
            Ok(())
        })?;
        Ok(children)
    }

    fn page(
        &self,
        ns: &Namespace<'_>,
        reply: &OmResponse,
        form: Form,
    ) -> Result<Box<StatusPage>, Failure> {
        let mut page = StatusPage::new(reply, form, ns.agreed.block_bytes);
        self.visit(ns, form, &mut |row| self.push(ns, &mut page, &row))?;
        Ok(Box::new(page))
    }

    pub fn push(
        &self,
        ns: &Namespace<'_>,
        page: &mut StatusPage,
        row: &Row<'_>,
    ) -> Result<(), DbError> {
        if row.is_folder {
            page.push_folder(&self.folder(ns, row)?);
            return Ok(());
        }
        let pushed = page.push_file(&self.folder, self.leaf_of(row.key), row.value);
        pushed.map_err(|source| DbError::Codec {
            table: tables::FILE.def.name,
            key: row.key.escape_ascii().to_string(),
            source,
        })
    }
}

fn in_flat(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    start: &str,
    (mut page, form): (Page, Form),
    recursive: bool,
) -> Result<Vec<Child>, Failure> {
    // With a start key, the directory itself is not looked up (`KeyManagerImpl.listStatus`).
    if !name.is_empty() && start.is_empty() {
        match status::find(ns, bucket, name)? {
            Some((file, false)) => return Ok(vec![(file, false)]),
            Some((_, true)) => {}
            None => return Err(super::not_found(bucket, name)),
        }
    }
    let prefix = match name {
        "" => String::new(),
        name if name.ends_with('/') => name.to_owned(),
        name => format!("{name}/"),
    };
    let rows = bucket.flat_row(&prefix);
    let root = bucket.flat_row("").len();
    let start_row = bucket.flat_row(start.trim_end_matches('/'));
    let mut from = bucket.flat_row(start).max(rows.clone());
    let mut children: Vec<Child> = Vec::new();
    // Each iteration scans up to the first row of a new subdirectory, then seeks past that
    // subdirectory.
    while !page.is_full() {
        let mut next = None;
        let mut broken = None;
        ns.scan_prefix(tables::KEY.slot, &rows, Some(&from), &mut |key, value| {
            if key.len() == rows.len() {
                return ControlFlow::Continue(()); // the listed directory's own marker
            }
            let rest = &key[rows.len()..];
            let border = rest.iter().position(|byte| *byte == b'/');
            // The end of the name of the subdirectory that this row marks or lies in.
            let folder = border.filter(|border| border + 1 == rest.len() || !recursive);
            let folder = folder.map(|border| &key[..=rows.len() + border]);
            let row = folder.unwrap_or(key);
            let is_start = row.strip_suffix(b"/").unwrap_or(row) == start_row;
            let admission = page.offer(is_start, key.len() + page::bytes_of(value, form));
            if admission == Admission::Full {
                return ControlFlow::Break(());
            }
            next = folder.filter(|_| !recursive).map(<[u8]>::to_vec);
            if admission == Admission::Take {
                match tables::KEY.decode(key, value.to_vec().into()) {
                    Ok(child) if folder.is_some_and(|folder| folder.len() < key.len()) => {
                        let folder = String::from_utf8_lossy(&row[root..]).into_owned();
                        children.push((status::implied_folder(child, folder), true));
                    }
                    Ok(child) => children.push((child, folder.is_some())),
                    Err(error) => broken = Some(error),
                }
            }
            if broken.is_some() || next.is_some() || page.is_full() {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        if let Some(error) = broken {
            return Err(error.into());
        }
        match next.and_then(|folder| ozone_db::prefix_end(&folder)) {
            Some(behind) => from = behind,
            None => break,
        }
    }
    Ok(children)
}
