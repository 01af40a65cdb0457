//! `RenameKey`: renames a key or, in an FSO bucket, a directory with its contents.

use om_proto::{KeyArgs, KeyInfo, RenameKeyRequest, RenameKeyResponse, Status, open_file};

use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::layout::{Bucket, Leaf, Versioning, key_as_folder};
use crate::namespace::{At, Namespace, status};
use crate::rows::{names, tables};
use crate::rules::key_table::{move_entry, move_key};
use crate::rules::snapshots::checkpoints;
use crate::rules::{inheritance, lease, versions};

impl Write for RenameKeyRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if caller.rules.key_characters_checked {
            names::check_key_characters(&self.to_key_name)?;
        }
        let bucket = super::prepare_existing(&mut self.key_args, ns, caller)?;
        self.to_key_name = bucket.key_name(&self.to_key_name);
        if bucket.layout.normalizes() && !self.to_key_name.is_empty() {
            self.to_key_name = names::normalize_new(&self.to_key_name)?;
        }
        names::check_not_snapshot(&self.to_key_name, "create")?;
        let from = &self.key_args.key_name;
        crate::command::snapshot::inside::check_writable(ns, &bucket, from, "rename")?;
        if bucket.layout.is_tree() {
            if from.is_empty() {
                let message = "Invalid KeyPath, empty keyName";
                return Err(Failure::new(Status::InvalidKeyName, message));
            }
            if node(ns, &bucket, from)?.is_none() {
                return Err(status::not_in_tree(&bucket, from));
            }
            if self.to_key_name.is_empty() {
                names::check_not_snapshot(names::leaf(from), "create")?;
                // Java Ozone and earlier releases would replace the name when they apply the entry.
                check_free_in_root(ns, &bucket, from)?;
            }
        } else if caller.rules.hsync {
            lease::check_renamable(ns, &bucket, from)?;
        }
        // Apply checks the lock by the date of the request, which may be too late.
        if caller.doubt_ms > 0
            && bucket.versioning != Versioning::Off
            && let Some(key) = ns.get(&tables::KEY, &bucket.flat_row(from))?
        {
            versions::check_unlocked(&key, false, caller.earliest())?;
        }
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = &self.key_args;
        let mut bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        if bucket.layout.is_tree() {
            in_tree(tx.ns, &mut bucket, args, &self.to_key_name, tx.at)?;
        } else {
            flat(tx.ns, &bucket, args, &self.to_key_name, tx.at)?;
        }
        tx.reply.rename_key_response = Some(Box::new(RenameKeyResponse::default()));
        Ok(())
    }
}

fn flat(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    args: &KeyArgs,
    to: &str,
    at: At,
) -> Result<(), Failure> {
    let from = &args.key_name;
    if from.is_empty() || to.is_empty() {
        return Err(Failure::new(Status::InvalidKeyName, "Key name is empty"));
    }
    let (from_row, to_row) = (bucket.flat_row(from), bucket.flat_row(to));
    if ns.has(&tables::KEY, &to_row)? {
        let message = format!("Key already exists {to}");
        return Err(Failure::new(Status::KeyAlreadyExists, message));
    }
    let Some(mut key) = ns.get(&tables::KEY, &from_row)? else {
        let message = format!("Key not found {}", String::from_utf8_lossy(&from_row));
        return Err(Failure::new(Status::KeyNotFound, message));
    };

    key.modification_time = args.modification_time.unwrap_or(key.modification_time);
    let when = (key.modification_time, at);
    move_key(ns, bucket, key, (from, to), when)
}

/// A file or directory of an FSO bucket.
struct Node {
    info: KeyInfo,
    is_folder: bool,
}

fn node(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Option<Node>, Failure> {
    Ok(match bucket.walk(ns, name, true)?.leaf {
        Leaf::File(info) => Some(Node { info, is_folder: false }),
        Leaf::Folder(info) => Some(Node { info, is_folder: true }),
        Leaf::Free | Leaf::BelowFile(_) => None,
    })
}

fn in_tree(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    args: &KeyArgs,
    to: &str,
    at: At,
) -> Result<(), Failure> {
    let from = args.key_name.as_str();
    if from.is_empty() {
        return Err(Failure::new(Status::InvalidKeyName, "Source key name is empty"));
    }
    let Some(source) = node(ns, bucket, from)? else {
        return Err(Failure::new(Status::KeyNotFound, format!("Key not found {from}")));
    };
    if open_file::writer(&source.info).is_some() && !lease::follows_renames(ns, &source.info) {
        return Err(lease::rename_rejected(bucket, from));
    }
    if source.is_folder && to.strip_prefix(from).is_some_and(|rest| rest.starts_with('/')) {
        let message = "Cannot rename a directory to its own subdirectory";
        return Err(Failure::new(Status::KeyRenameError, message));
    }
    // An empty target is the bucket root: the source moves there and keeps its name.
    let target = if to.is_empty() { None } else { node(ns, bucket, to)? };
    let exists = |message: String| Err(OmError::new(Status::KeyAlreadyExists, message).into());
    let (parent, name) = match target {
        Some(target) if target.info.key_name == source.info.key_name => {
            if target.is_folder {
                return exists(format!("Key already exists {to}"));
            }
            return Ok(());
        }
        Some(target) if target.is_folder => {
            let name = names::leaf(from).to_owned();
            check_free(ns, bucket, from, &format!("{to}/{name}"))?;
            (Some(target.info), name)
        }
        Some(_) => return exists(format!("Failed to rename, key already exists {to}")),
        None if to.is_empty() => {
            if ns.has_level(FeatureLevel::INTEGRITY) {
                check_free_in_root(ns, bucket, from)?;
            }
            (None, names::leaf(from).to_owned())
        }
        None => (parent_of(ns, bucket, to)?, names::leaf(to).to_owned()),
    };
    let old_parent = parent_of(ns, bucket, from)?;
    checkpoints::note_rename(ns, bucket, &source.info, &bucket.row_of(&source.info))?;
    let trash = inheritance::trash_to_close(ns, bucket, from, to)?;
    move_node(ns, bucket, source, parent, old_parent, &name, args, at)?;
    trash.map_or(Ok(()), |user| inheritance::close_trash(ns, bucket, user))
}

/// Rejects a move into a directory that has an entry of the source's name.
fn check_free(ns: &Namespace<'_>, bucket: &Bucket, from: &str, to: &str) -> Result<(), Failure> {
    if node(ns, bucket, to)?.is_none() {
        return Ok(());
    }
    let message = format!("Failed to rename {from} to {to}, file already exists or not empty!");
    Err(Failure::new(Status::KeyAlreadyExists, message))
}

/// [`check_free`] for the bucket's root. A source that is there already stays.
fn check_free_in_root(ns: &Namespace<'_>, bucket: &Bucket, from: &str) -> Result<(), Failure> {
    let name = names::leaf(from);
    if name == from { Ok(()) } else { check_free(ns, bucket, from, name) }
}

/// The folder that holds `name`; `None` for the bucket itself.
fn parent_of(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Option<KeyInfo>, Failure> {
    let Some(parent) = names::parent(name) else { return Ok(None) };
    match node(ns, bucket, parent)? {
        Some(Node { info, is_folder: true }) => Ok(Some(info)),
        Some(_) => Err(Failure::new(
            Status::KeyRenameError,
            format!("Failed to get parent dir {name}, {parent} is a file"),
        )),
        None => Err(Failure::new(
            Status::KeyRenameError,
            format!("Failed to get parent dir {name}, {parent} doesn't exist"),
        )),
    }
}

fn move_node(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    mut source: Node,
    new_parent: Option<KeyInfo>,
    old_parent: Option<KeyInfo>,
    name: &str,
    args: &KeyArgs,
    at: At,
) -> Result<(), Failure> {
    let old_row = bucket.row_of(&source.info);
    let bucket_id = bucket.id();
    let parent_id =
        new_parent.as_ref().map_or(bucket_id, |parent| parent.object_id.unwrap_or(bucket_id));
    let path =
        new_parent.as_ref().map_or_else(|| name.to_owned(), |it| format!("{}/{name}", it.key_name));
    lease::move_open_half(ns, bucket, &source.info, (parent_id, path))?;
    source.info.parent_id = Some(parent_id);
    source.info.update_id = Some(at.index);
    name.clone_into(&mut source.info.key_name);
    move_entry(ns, bucket, old_row, &source.info, source.is_folder)?;
    let now = args.modification_time.unwrap_or(0);
    for parent in [new_parent, old_parent] {
        match parent {
            Some(mut folder) => {
                folder.modification_time = now;
                folder.update_id = Some(at.index);
                ns.put(&tables::DIRECTORY, bucket.row_of(&folder), &key_as_folder(&folder));
            }
            None => {
                bucket.info_mut().modification_time = Some(now);
                ns.keep_bucket(&bucket.info);
            }
        }
    }
    Ok(())
}
