//! Records the containers created on this datanode, in `witnessed_container.db` in the metadata
//! directory.
//!
//! A container that is listed but on no volume is missing, for example after a disk failure. A
//! recreated replica would lack acknowledged blocks, so writes to it are rejected.

use std::ops::ControlFlow;
use std::sync::Arc;

use hdds_proto::datanode::ContainerCreateInfo;
use hdds_proto::datanode::container_data_proto::State;
use hdds_types::ContainerId;
use ozone_db::{Batch, DbError, Durability, Range, Store};
use parking_lot::RwLock;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::tables::{self, CONTAINER_CREATE_INFO};
use crate::{ReplicaState, StoreError};

/// Containers ever created here, up to layout version 8.
const CONTAINER_IDS: &str = "containerIds";

/// The persistent list of containers created on this datanode, and the set of those that are
/// missing.
pub(crate) struct Witness {
    database: Arc<dyn Store>,
    missing: RwLock<FxHashSet<ContainerId>>,
}

impl Witness {
    pub(crate) fn new(database: Arc<dyn Store>) -> Self {
        Self { database, missing: RwLock::default() }
    }

    /// Every listed container, with the replica index it was created with if that is known.
    pub(crate) fn listed(&self) -> Result<FxHashMap<ContainerId, Option<u32>>, DbError> {
        let mut listed = FxHashMap::default();
        // Datanodes whose upgrade is not finalized list theirs elsewhere.
        let before = self.database.visit(CONTAINER_IDS, Range::ALL, &mut |key, _| {
            listed.extend(tables::container_of(key).map(|id| (id, None)));
            ControlFlow::Continue(())
        });
        if !matches!(before, Err(DbError::NoTable(_))) {
            before?;
        }
        let rows = CONTAINER_CREATE_INFO.rows(self.database.as_ref(), Range::ALL)?;
        let index = |info: &ContainerCreateInfo| u32::try_from(info.replica_index()).ok();
        listed.extend(rows.iter().map(|(id, info)| (ContainerId(*id), index(info))));
        Ok(listed)
    }

    /// Records a new container. The record must be durable before its first write is acknowledged.
    pub(crate) fn created(
        &self,
        id: ContainerId,
        state: ReplicaState,
        replica_index: u32,
        durability: Durability,
    ) -> Result<(), StoreError> {
        let info = ContainerCreateInfo {
            state: State::from(state).into(),
            replica_index: i32::try_from(replica_index).ok(),
        };
        let mut batch = Batch::default();
        CONTAINER_CREATE_INFO.put(&mut batch, &id.0, &info);
        self.database.write(batch, durability)?;
        self.missing.write().remove(&id);
        Ok(())
    }

    pub(crate) fn removed(
        &self,
        id: ContainerId,
        durability: Durability,
    ) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        CONTAINER_CREATE_INFO.delete(&mut batch, &id.0);
        self.database.write(batch, durability)?;
        self.missing.write().remove(&id);
        Ok(())
    }

    pub(crate) fn is_missing(&self, id: ContainerId) -> bool {
        self.missing.read().contains(&id)
    }

    pub(crate) fn add_missing(&self, ids: impl IntoIterator<Item = ContainerId>) {
        self.missing.write().extend(ids);
    }

    pub(crate) fn missing_count(&self) -> usize {
        self.missing.read().len()
    }

    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        self.database.flush().map_err(StoreError::from)
    }
}
