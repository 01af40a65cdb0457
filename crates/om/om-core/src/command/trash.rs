//! Plans the work of the trash emptier: finds each user's trash and its expired checkpoints, and
//! builds the requests (`TrashPolicyOzone`, `TrashOzoneFileSystem`).
//!
//! A deleted path lies in `.Trash/USER/Current/…` of its bucket. Each run deletes the expired
//! checkpoints, then renames `Current` to a checkpoint that is named after the time. The caller
//! supplies the time, and the mapping between names and times.

use std::ops::ControlFlow;

use om_proto::{
    BucketInfo, DeleteKeyArgs, DeleteKeyRequest, DeleteKeysRequest, KeyArgs, ListStatusRequest,
    OmRequest, RenameKeyRequest, RenameKeysArgs, RenameKeysMap, RenameKeysRequest, Status, Type,
};

use crate::command::file::list;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Layout, Leaf};
use crate::rows::names::HOMES;
pub use crate::rows::names::TRASH;
use crate::rows::{attributes, tables};

/// The trash directory that holds what was deleted since the last checkpoint.
pub const CURRENT: &str = "Current";
/// Keys of a flat bucket that one request deletes or renames.
const KEYS_PER_REQUEST_MAX: usize = 1_000;
/// The number of entries requested per page when listing a trash directory.
const PAGE_ROWS: u64 = 1_000;
/// The most names tried for a new checkpoint if its name is taken.
const NAMES_MAX: u32 = 1_000;

/// The trash of a user in a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Root {
    /// The name of the volume.
    pub volume: String,
    /// The name of the bucket, which is never a link.
    pub bucket: String,
    /// The path of the trash in the bucket: `.Trash/USER`.
    pub path: String,
}

/// The times and checkpoint names for one run of the trash emptier.
#[derive(Clone, Copy)]
pub struct Times<'a> {
    /// Checkpoints older than this time are deleted, in milliseconds since 1970.
    pub oldest_ms: u64,
    /// Parses a checkpoint's name into its time, in milliseconds since 1970.
    pub time_of: &'a dyn Fn(&str) -> Option<u64>,
    /// The name of a checkpoint made now.
    pub checkpoint: &'a str,
}

/// What is to be done with one path of a trash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Delete the expired checkpoint at this path.
    Delete(String),
    /// `Current` becomes a checkpoint.
    Rename {
        /// The source path, `.Trash/USER/Current`.
        from: String,
        /// The path of the new checkpoint, `.Trash/USER/<time>`.
        to: String,
    },
}

/// One page of the buckets that can have a trash, and the row at which the next page begins.
///
/// # Errors
/// The store failed.
pub fn buckets(
    ns: &Namespace<'_>,
    start: &[u8],
    limit: usize,
) -> Result<(Vec<(String, String)>, Option<Vec<u8>>), Failure> {
    let mut found = Vec::new();
    let mut seen = 0;
    let mut next = None;
    ns.scan_prefix(tables::BUCKET.slot, b"/", Some(start), &mut |row, value| {
        if seen == limit {
            next = Some(row.to_vec());
            return ControlFlow::Break(());
        }
        seen += 1;
        // Links are skipped, since their source has its own row. OBJECT_STORE buckets have no
        // directories, and so no trash.
        if let Ok(info) = tables::BUCKET.decode(row, value.to_vec().into())
            && info.source_volume.is_none()
            && Layout::of(&info, ns.agreed) != Layout::ObjectStore
        {
            let BucketInfo { volume_name, bucket_name, .. } = info;
            found.push((volume_name, bucket_name));
        }
        ControlFlow::Continue(())
    })?;
    Ok((found, next))
}

/// The trash roots of all users in a bucket.
///
/// # Errors
/// The store failed.
pub fn roots(ns: &Namespace<'_>, volume: &str, bucket: &str) -> Result<Vec<Root>, Failure> {
    let found = ns.resolve(volume, bucket)?;
    let mut users = folders(ns, volume, bucket, TRASH)?;
    if found.layout == (Layout::Legacy { normalize: false }) {
        // This layout mixes objects and files. Only file systems create directory markers, so a
        // real trash has one.
        let is_folder =
            |user: &String| ns.has(&tables::KEY, &found.flat_row(&format!("{TRASH}/{user}/")));
        let mut made = Vec::new();
        for user in users {
            if is_folder(&user)? {
                made.push(user);
            }
        }
        users = made;
    }
    let mut paths: Vec<String> = users.into_iter().map(|user| format!("{TRASH}/{user}")).collect();
    // HDFS has the trash in the home directory. One without a mode was not made by an HDFS client, and may be a backup.
    for user in
        if found.layout.is_tree() { folders(ns, volume, bucket, HOMES)? } else { Vec::new() }
    {
        let path = format!("{HOMES}/{user}/{TRASH}");
        if matches!(found.leaf(ns, &path)?, Leaf::Folder(it) if attributes::has_any(&it.metadata)) {
            paths.push(path);
        }
    }
    Ok(paths
        .into_iter()
        .map(|path| Root { volume: volume.to_owned(), bucket: bucket.to_owned(), path })
        .collect())
}

/// The steps for one trash in execution order, and the directory names in it that are not
/// checkpoints.
///
/// # Errors
/// The store failed.
pub fn steps(
    ns: &Namespace<'_>,
    root: &Root,
    times: Times<'_>,
) -> Result<(Vec<Step>, Vec<String>), Failure> {
    let names = folders(ns, &root.volume, &root.bucket, &root.path)?;
    let path = |name: &str| format!("{}/{name}", root.path);
    let mut steps = Vec::new();
    let mut unknown = Vec::new();
    for name in names.iter().filter(|name| *name != CURRENT) {
        match (times.time_of)(name) {
            Some(time) if time < times.oldest_ms => steps.push(Step::Delete(path(name))),
            Some(_) => {}
            None => unknown.push(name.clone()),
        }
    }
    if names.iter().any(|name| name == CURRENT) {
        let free = (0..NAMES_MAX)
            .map(|attempt| match attempt {
                0 => times.checkpoint.to_owned(),
                _ => format!("{}-{attempt}", times.checkpoint),
            })
            .find(|name| !names.contains(name));
        if let Some(name) = free {
            steps.push(Step::Rename { from: path(CURRENT), to: path(&name) });
        }
    }
    Ok((steps, unknown))
}

/// The next request of a step; `None` when the step is done. An FSO directory takes one request,
/// and a flat bucket one for every [`KEYS_PER_REQUEST_MAX`] keys.
///
/// # Errors
/// The store failed.
pub fn next_request(
    ns: &Namespace<'_>,
    root: &Root,
    step: &Step,
) -> Result<Option<OmRequest>, Failure> {
    let bucket = ns.resolve(&root.volume, &root.bucket)?;
    let (Step::Delete(path) | Step::Rename { from: path, .. }) = step;
    if bucket.layout.is_tree() {
        let there = !matches!(bucket.walk(ns, path, true)?.leaf, Leaf::Free | Leaf::BelowFile(_));
        return Ok(there.then(|| of_tree(root, step)));
    }
    let keys = keys_below(ns, &bucket, path)?;
    Ok((!keys.is_empty()).then(|| of_keys(root, step, path, keys)))
}

fn of_tree(root: &Root, step: &Step) -> OmRequest {
    let args = |name: &str| KeyArgs {
        volume_name: root.volume.clone(),
        bucket_name: root.bucket.clone(),
        key_name: name.to_owned(),
        recursive: Some(true),
        ..KeyArgs::default()
    };
    match step {
        Step::Delete(path) => OmRequest {
            cmd_type: Type::DeleteKey.into(),
            delete_key_request: Some(Box::new(DeleteKeyRequest { key_args: args(path) })),
            ..OmRequest::default()
        },
        Step::Rename { from, to } => OmRequest {
            cmd_type: Type::RenameKey.into(),
            rename_key_request: Some(Box::new(RenameKeyRequest {
                key_args: args(from),
                to_key_name: to.clone(),
            })),
            ..OmRequest::default()
        },
    }
}

fn of_keys(root: &Root, step: &Step, path: &str, keys: Vec<String>) -> OmRequest {
    let (volume_name, bucket_name) = (root.volume.clone(), root.bucket.clone());
    match step {
        Step::Delete(_) => OmRequest {
            cmd_type: Type::DeleteKeys.into(),
            delete_keys_request: Some(Box::new(DeleteKeysRequest {
                delete_keys: Some(DeleteKeyArgs { volume_name, bucket_name, keys }),
                ..DeleteKeysRequest::default()
            })),
            ..OmRequest::default()
        },
        Step::Rename { to, .. } => {
            let renamed = |key: String| RenameKeysMap {
                to_key_name: format!("{to}{}", &key[path.len()..]),
                from_key_name: key,
            };
            let rename_keys_map = keys.into_iter().map(renamed).collect();
            OmRequest {
                cmd_type: Type::RenameKeys.into(),
                rename_keys_request: Some(Box::new(RenameKeysRequest {
                    rename_keys_args: RenameKeysArgs { volume_name, bucket_name, rename_keys_map },
                    ..RenameKeysRequest::default()
                })),
                ..OmRequest::default()
            }
        }
    }
}

/// One request's worth of the keys below a directory of a flat bucket, including the directory's
/// marker.
fn keys_below(ns: &Namespace<'_>, bucket: &Bucket, path: &str) -> Result<Vec<String>, Failure> {
    let name = bucket.flat_row("").len();
    let prefix = bucket.flat_row(&format!("{path}/"));
    let mut keys = Vec::new();
    ns.scan_prefix(tables::KEY.slot, &prefix, None, &mut |row, _| {
        if let Some(Ok(key)) = row.get(name..).map(std::str::from_utf8) {
            keys.push(key.to_owned());
        }
        if keys.len() < KEYS_PER_REQUEST_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    Ok(keys)
}

/// The sorted names of a directory's subdirectories; empty if the directory does not exist.
fn folders(
    ns: &Namespace<'_>,
    volume: &str,
    bucket: &str,
    path: &str,
) -> Result<Vec<String>, Failure> {
    let mut found: Vec<String> = Vec::new();
    let mut start_key = String::new();
    loop {
        let request = ListStatusRequest {
            key_args: KeyArgs {
                volume_name: volume.to_owned(),
                bucket_name: bucket.to_owned(),
                key_name: path.to_owned(),
                ..KeyArgs::default()
            },
            start_key: start_key.clone(),
            num_entries: PAGE_ROWS,
            ..ListStatusRequest::default()
        };
        let page = match list::children(&request, ns) {
            Ok(page) => page,
            Err(Failure::Rejected(error)) if error.status == Status::FileNotFound => break,
            Err(error) => return Err(error),
        };
        let Some((last, _)) = page.last() else { break };
        // Each page repeats the start key, so a page that ends with it is the last.
        if last.key_name.trim_end_matches('/') == start_key {
            break;
        }
        last.key_name.trim_end_matches('/').clone_into(&mut start_key);
        for (key, is_folder) in page {
            let name = key.key_name.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
            let is_new = found.last().is_none_or(|last| last != name);
            if is_folder && is_new && key.key_name.starts_with(&format!("{path}/")) {
                found.push(name.to_owned());
            }
        }
    }
    Ok(found)
}
