//! An offline tool that moves packed blocks back to their own files, so that a Java datanode can
//! take over the volumes.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use container_store::{ChunkLayout, ContainerStore, StoreSettings};
use hdds_types::ContainerId;
use ozone_config::Configuration;
use ozone_daemon::properties;

use crate::known_volumes::KnownVolumes;
use crate::layout::{self, LayoutHints};
use crate::node::rocks;
use crate::settings::DatanodeSettings;

/// A container whose small blocks were in packs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unpacked {
    /// The id of the unpacked container.
    pub id: ContainerId,
    /// The number of blocks that were moved to their own files.
    pub blocks: u64,
}

/// Unpacks all containers of the configured datanode. Blocks on the disks.
///
/// # Errors
/// The datanode is running, the volumes hold no datanode data, or I/O failed. A retry resumes the
/// work.
pub fn unpack(conf: &Configuration, mut report: impl FnMut(Unpacked)) -> anyhow::Result<()> {
    let settings = DatanodeSettings::load(conf)?;
    let disks = settings.disks();
    let (cluster, datanode) = owner(&disks)?;
    let around = LayoutHints {
        datanode: &datanode,
        disks: &disks,
        databases: &settings.store.database_dirs,
        cluster_layout: None,
    };
    let layout = layout::open(&settings.metadata, &cluster, &around)?;
    let absent_dirs = KnownVolumes::check(&settings)?.absent().to_vec();
    let store = ContainerStore::open(
        StoreSettings { layout, absent_dirs, ..settings.store.clone() },
        &cluster,
        &datanode,
        &rocks(settings.database_cache_bytes),
        Arc::new(|_| ()),
    )
    .context("failed to open the volumes; stop the datanode if it is running")?;
    let mut packed = store.containers();
    packed.retain(|container| container.layout() == ChunkLayout::Packed);
    packed.sort_by_key(|container| container.id());
    for container in packed {
        let blocks = store.unpack(&container)?;
        report(Unpacked { id: container.id(), blocks });
    }
    store.close()?;
    layout::set_has_packs(&settings.metadata, false)
}

/// The cluster and the datanode that disks belong to.
fn owner(disks: &[PathBuf]) -> anyhow::Result<(String, String)> {
    let of_disk = |disk: &PathBuf| {
        let version = properties::read(&disk.join("hdds/VERSION")).ok()??;
        Some((version.get("clusterID")?.clone(), version.get("datanodeUuid")?.clone()))
    };
    disks.iter().find_map(of_disk).with_context(|| {
        format!("{disks:?} (hdds.datanode.dir) contain no datanode data: check the configuration")
    })
}
