//! Creates directories in every layout.

use hdds_proto::hdds::KeyValue;
use om_proto::inode::{Umask, property};
use om_proto::{DirectoryInfo, KeyArgs, KeyInfo, OzoneAclInfo};

use crate::error::Failure;
use crate::namespace::layout::{Bucket, Walk};
use crate::namespace::{At, Namespace};
use crate::rows::agreed::Agreed;
use crate::rows::{acl, attributes, names, replication, tables};
use crate::rules::inheritance::{self, NewEntry};
use crate::rules::key_table;

impl Walk {
    /// Returns the metadata of a new folder, with its inherited mode. Also updates the modification time of the last existing parent.
    fn with_mode(
        &self,
        ns: &mut Namespace<'_>,
        bucket: &Bucket,
        user: &str,
        args: &KeyArgs,
        metadata: &[KeyValue],
    ) -> Result<Vec<KeyValue>, Failure> {
        let (mut metadata, owner) =
            (metadata.to_vec(), inheritance::creator(bucket, user, args.owner_name()));
        let entry = if names::trash_user(&self.name).is_some() {
            NewEntry::Trash
        } else {
            NewEntry::Directory
        };
        let umask = attributes::get(&args.metadata, property::UMASK).and_then(Umask::parse);
        inheritance::inherit(ns, bucket, (self.known_parent, owner), &mut metadata, entry, umask)?;
        inheritance::touch(ns, bucket, self.known_parent, &metadata, args.modification_time())?;
        Ok(metadata)
    }

    /// Writes the missing folders, each with this metadata.
    ///
    /// # Errors
    /// The store failed.
    pub fn put_missing(
        &self,
        ns: &mut Namespace<'_>,
        bucket: &Bucket,
        user: &str,
        args: &KeyArgs,
        metadata: &[KeyValue],
        at: At,
    ) -> Result<(), Failure> {
        let acls = acl::of_folder(user, args, self.parent_acls(bucket));
        let mut parent = self.known_parent;
        let metadata = &self.with_mode(ns, bucket, user, args, metadata)?;
        for (position, name) in self.missing.iter().enumerate() {
            if bucket.layout.is_tree() {
                let folder = DirectoryInfo {
                    name: name.clone(),
                    object_id: at.object_id(position as u64 + 1),
                    parent_id: parent,
                    metadata: metadata.clone(),
                    ..new_folder(args, acls.clone(), at)
                };
                let row = tables::path_key(bucket.volume_id, bucket.id(), parent, name);
                parent = folder.object_id;
                ns.put(&tables::DIRECTORY, row, &folder);
            } else {
                // Object ids are numbered upwards from the deepest missing parent, which gets 1.
                let n = (self.missing.len() - position) as u64;
                let marker =
                    marker(bucket, name, args, acls.clone(), at.object_id(n), at, ns.agreed);
                let marker = KeyInfo { metadata: metadata.clone(), ..marker };
                key_table::put_directory_key(ns, bucket, marker, at)?;
            }
        }
        Ok(())
    }

    /// Writes the leaf as a folder.
    ///
    /// # Errors
    /// The store failed.
    pub fn put_folder(
        &self,
        ns: &mut Namespace<'_>,
        bucket: &Bucket,
        user: &str,
        args: &KeyArgs,
        metadata: &[KeyValue],
        at: At,
    ) -> Result<(), Failure> {
        let acls = acl::of_folder(user, args, self.parent_acls(bucket));
        let id = self.object_id(bucket, at);
        if bucket.layout.is_tree() {
            let folder = DirectoryInfo {
                name: names::leaf(&self.name).to_owned(),
                object_id: id,
                parent_id: self.parent_id(at),
                metadata: self.with_mode(ns, bucket, user, args, metadata)?,
                ..new_folder(args, acls, at)
            };
            ns.put(&tables::DIRECTORY, self.row(bucket, at), &folder);
        } else {
            let name = format!("{}/", self.name.trim_end_matches('/'));
            let marker = marker(bucket, &name, args, acls, id, at, ns.agreed);
            key_table::put_directory_key(ns, bucket, marker, at)?;
        }
        Ok(())
    }
}

/// Builds an FSO directory row, with one ACL entry per grantee. The request's metadata belongs to
/// the key and is not copied.
fn new_folder(args: &KeyArgs, listed: Vec<OzoneAclInfo>, at: At) -> DirectoryInfo {
    let now = args.modification_time.unwrap_or(0);
    let mut acls = Vec::with_capacity(listed.len());
    listed.into_iter().for_each(|acl| acl::add(&mut acls, acl));
    DirectoryInfo {
        creation_time: now,
        modification_time: now,
        acls,
        update_id: at.index,
        owner_name: args.owner_name.clone(),
        ..DirectoryInfo::default()
    }
}

/// A folder of a flat layout: an empty key whose name ends in `/`.
fn marker(
    bucket: &Bucket,
    name: &str,
    args: &KeyArgs,
    acls: Vec<OzoneAclInfo>,
    id: u64,
    at: At,
    agreed: &Agreed,
) -> KeyInfo {
    let now = args.modification_time.unwrap_or(0);
    let mut key = KeyInfo {
        volume_name: bucket.info.volume_name.clone(),
        bucket_name: bucket.info.bucket_name.clone(),
        key_name: name.to_owned(),
        key_location_list: vec![crate::rows::key::location_list(0, Vec::new())],
        creation_time: now,
        modification_time: now,
        latest_version: Some(0),
        acls,
        object_id: Some(id),
        update_id: Some(at.index),
        parent_id: Some(0),
        is_file: Some(false),
        owner_name: args.owner_name.clone(),
        ..KeyInfo::default()
    };
    let wish =
        replication::from_proto(args.r#type, args.factor, args.ec_replication_config.as_ref());
    let replication = wish.ok().flatten().unwrap_or(agreed.default_replication);
    replication::write_to(replication, &mut key);
    key
}
