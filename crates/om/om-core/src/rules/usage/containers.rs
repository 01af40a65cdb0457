//! Lists the keys of a container.

use std::ops::ControlFlow;

use om_proto::Status;
use om_proto::usage::{CONTAINER_KEYS_MAX, ContainerKey, ContainerKeys, ContainerQuery};
use ozone_db::{DbError, Range, Store};

use super::CONTAINER_TABLE;
use super::query::PAGE_BYTES_MAX;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::derived::rows::{self, Node};
use crate::rows::{key, tables};
use crate::rules::caller::Caller;
use crate::rules::{rights, versions};

pub(super) fn keys(
    query: &ContainerQuery,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<ContainerKeys, Failure> {
    if rights::lacks_admin_rights(ns, caller)? {
        let message = "Only Ozone admins are allowed to list the keys of a container";
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    // Blacklists hold for administrators too.
    rights::check_list_all(ns, caller)?;
    let start = query.start_after.as_deref().unwrap_or_default();
    let after = hex::decode(start).map_err(|_| {
        Failure::new(Status::InvalidRequest, "start_after must be the marker of a previous page")
    })?;
    let (container, mut page) = (query.container.to_be_bytes(), ContainerKeys::default());
    let limit = query.limit.clamp(1, CONTAINER_KEYS_MAX) as usize;
    let (from, mut entries) = ([&container[..], &after].concat(), Vec::new());
    let mut bytes = 0;
    ns.cache().store().visit(CONTAINER_TABLE, Range::after(&from), &mut |row, _| {
        let Some(entry) = row.strip_prefix(&container) else { return ControlFlow::Break(()) };
        if entries.len() == limit || bytes > PAGE_BYTES_MAX {
            page.next = entries.last().map(hex::encode::<&Vec<u8>>);
            return ControlFlow::Break(());
        }
        bytes += entry.len();
        entries.push(entry.to_vec());
        ControlFlow::Continue(())
    })?;
    for (slot, row) in entries.iter().filter_map(|entry| entry.split_first()) {
        page.keys.extend(describe(ns, query.container, usize::from(*slot), row)?);
    }
    Ok(page)
}

/// Describes the key that a container index row points to; `None` if the key has been deleted or
/// replaced.
fn describe(
    ns: &Namespace<'_>,
    container: i64,
    slot: usize,
    row: &[u8],
) -> Result<Option<ContainerKey>, DbError> {
    let table =
        [&tables::KEY, &tables::FILE, &tables::VERSION].into_iter().find(|it| it.slot == slot);
    let Some(info) = table.map(|table| ns.get(table, row)).transpose()?.flatten() else {
        return Ok(None);
    };
    let name = if slot == tables::FILE.slot {
        full_name(&**ns.cache().store(), row)?
    } else {
        Some(info.key_name.clone())
    };
    let ids = key::blocks(&info).map(|block| &block.block_id.container_block_id);
    let mut key = ContainerKey::default();
    key.blocks = ids.filter(|id| id.container_id == container).map(|id| id.local_id).collect();
    let Some(name) = name.filter(|_| !key.blocks.is_empty()) else { return Ok(None) };
    key.noncurrent_version = (slot == tables::VERSION.slot).then(|| versions::id(&info).to_owned());
    (key.creation_time, key.modification_time) = (info.creation_time, info.modification_time);
    (key.volume, key.bucket) = (info.volume_name, info.bucket_name);
    (key.key, key.size) = (name, info.data_size);
    Ok(Some(key))
}

/// The name of a file in its bucket; `None` in a deleted tree.
fn full_name(store: &dyn Store, row: &[u8]) -> Result<Option<String>, DbError> {
    let Some((bucket, mut directory, name)) = rows::split_path_key(row) else { return Ok(None) };
    let mut parts = vec![name.to_vec()];
    while directory != bucket {
        let node = Node::read(store, &rows::tree_key(bucket, directory))?;
        let Some(parent) = node.parent else { return Ok(None) };
        parts.push(node.name);
        directory = parent;
    }
    parts.reverse();
    Ok(Some(String::from_utf8_lossy(&parts.join(&b'/')).into_owned()))
}
