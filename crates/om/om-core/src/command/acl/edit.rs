//! `AddAcl`, `RemoveAcl` and `SetAcl`. An edit without effect returns `response` false and
//! `success` false, with the status OK.

use std::ops::ControlFlow;

use om_proto::{
    AddAclRequest, AddAclResponse, KeyInfo, OzoneAclInfo, OzoneObj, RemoveAclRequest,
    RemoveAclResponse, SetAclRequest, SetAclResponse, Status,
};

use super::{For, Owner};
use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::layout::Bucket;
use crate::namespace::{At, Namespace, each_row};
use crate::rows::{acl, tables};
use crate::rules::{limits, object_model};

/// The result of an ACL edit.
struct Edited {
    /// Whether the ACLs changed.
    changed: bool,
    /// The value of `OMResponse.success`. An edit without effect succeeds only on a volume.
    success: bool,
}

/// Gives a key's new ACL to the open keys that have copied the old one, `before`, since their commits would bring that back.
fn update_open_keys(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    key: &KeyInfo,
    before: &[OzoneAclInfo],
) -> Result<(), Failure> {
    let (table, mut copies) = (bucket.layout.open_keys(), Vec::new());
    each_row(ns, table, &tables::with_text(&bucket.row_of(key), ""), b"", |row, open| {
        let is_copy = (open.object_id, open.creation_time) == (key.object_id, key.creation_time)
            || object_model::have_same_origin(bucket, &open, key);
        if is_copy && open.acls == before {
            copies.push((row, KeyInfo { acls: key.acls.clone(), ..open }));
        }
        ControlFlow::Continue(())
    })?;
    for (row, open) in copies {
        ns.put(table, row, &open);
    }
    Ok(())
}

/// Changes the ACLs of an object.
fn edit(
    ns: &mut Namespace<'_>,
    object: &OzoneObj,
    at: At,
    now: Option<u64>,
    change: impl FnOnce(&mut Vec<OzoneAclInfo>),
) -> Result<Edited, Failure> {
    let mut owner = Owner::find(ns, object, For::Editing)?;
    let before = owner.acls().to_vec();
    change(owner.acls_mut());
    let changed = owner.acls() != before;
    let success = changed || owner.is_volume();
    if changed {
        if let Owner::Key { bucket, key, is_folder: false } = &owner
            && ns.has_level(FeatureLevel::INTEGRITY)
        {
            update_open_keys(ns, bucket, key, &before)?;
        }
        owner.put(ns, at.index, now);
    }
    Ok(Edited { changed, success })
}

impl Write for AddAclRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let owner = Owner::find(ns, &self.obj, For::Editing)?;
        limits::check_acl_count(owner.acls().len() + 1)?;
        self.modification_time = Some(caller.now);
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let Self { obj, acl, modification_time } = self;
        let edited = edit(tx.ns, &obj, tx.at, modification_time, |acls| acl::add(acls, acl))?;
        tx.reply.success = Some(edited.success);
        let response = edited.changed;
        tx.reply.add_acl_response = Some(Box::new(AddAclResponse { response }));
        Ok(())
    }
}

impl Write for RemoveAclRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Owner::find(ns, &self.obj, For::Editing)?;
        self.modification_time = Some(caller.now);
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let Self { obj, acl, modification_time } = self;
        if let Some(prefix) = Owner::find(tx.ns, &obj, For::Editing)?.new_prefix() {
            let message = format!("No prefix info for the prefix path: {prefix}");
            return Err(Failure::new(Status::PrefixNotFound, message));
        }
        let edited = edit(tx.ns, &obj, tx.at, modification_time, |acls| acl::remove(acls, &acl))?;
        tx.reply.success = Some(edited.success);
        let response = edited.changed;
        tx.reply.remove_acl_response = Some(Box::new(RemoveAclResponse { response }));
        Ok(())
    }
}

impl Write for SetAclRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Owner::find(ns, &self.obj, For::Editing)?;
        self.modification_time = Some(caller.now);
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let Self { obj, acl, modification_time } = self;
        let is_new = Owner::find(tx.ns, &obj, For::Editing)?.new_prefix().is_some();
        let edited = edit(tx.ns, &obj, tx.at, modification_time, |acls| {
            let inherited = std::mem::replace(acls, acl);
            if is_new {
                inherited.into_iter().for_each(|acl| acl::add(acls, acl));
            }
        })?;
        // A new prefix is a change, even without any ACL.
        tx.reply.success = Some(edited.success || is_new);
        let response = edited.changed || is_new;
        tx.reply.set_acl_response = Some(Box::new(SetAclResponse { response }));
        Ok(())
    }
}
