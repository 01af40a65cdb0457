//! The layout of this datanode's metadata and disks (`dnlayoutversion/VERSION`, `HDDSLayoutFeature`).
//!
//! A cluster that comes from an older version keeps its layout until SCM finalizes the upgrade: up to then the
//! version before can be started again, so nothing is written that it does not know.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use container_store::ReplicaState;
pub use container_store::settings::LAYOUT_VERSION;
use ozone_daemon::properties;
use ozone_daemon::tasks;

use crate::node::{Node, Services};

/// Layout of datanodes that wrote no `VERSION` yet.
const LAYOUT_FIRST: u32 = 0;
/// `DATANODE_SCHEMA_V3`: disks have a database.
const LAYOUT_SHARED_DATABASE: u32 = 4;

const NODE_TYPE: &str = "DATANODE";
/// The node type of a datanode that may have packs. Java Ozone does not start with it, and shows it in its error. A higher layout version
/// would also stop the release that an upgrade may be rolled back to.
const NODE_TYPE_WITH_PACKS: &str = "DATANODE_WITH_PACKS_RUN_ozone_repair_datanode_unpack";

/// Evidence from which the layout version is inferred if the `VERSION` file is missing or corrupt.
#[derive(Debug)]
pub struct LayoutHints<'a> {
    /// The datanode's UUID, which Java Ozone writes as the cluster id until it has reached an SCM.
    pub datanode: &'a str,
    /// Directories of `hdds.datanode.dir`.
    pub disks: &'a [PathBuf],
    /// Directories of `hdds.datanode.container.db.dir`.
    pub databases: &'a [PathBuf],
    /// The cluster's layout version; a Java SCM does not report it.
    pub cluster_layout: Option<u32>,
}

/// Reads the layout in use, or writes the file: on a first start, or where a crash left none of it.
///
/// # Errors
/// The directory belongs to another cluster or to a newer datanode, or cannot be read or written.
pub fn open(metadata: &Path, cluster_id: &str, around: &LayoutHints<'_>) -> anyhow::Result<u32> {
    let path = file(metadata);
    let shown = path.display();
    let text = match fs::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(error).with_context(|| format!("failed to read {shown}")),
    };
    let mut stored = properties::parse(&text);
    // The last line may have been cut anywhere.
    let is_cut = !text.ends_with('\n');
    let cluster = stored.get("clusterID").cloned().unwrap_or_default();
    let is_known = cluster == cluster_id;
    anyhow::ensure!(
        is_known
            || cluster.is_empty()
            || cluster == around.datanode
            || (is_cut && cluster_id.starts_with(&cluster)),
        "{shown} belongs to cluster {cluster}, but SCM's is {cluster_id}"
    );
    if !is_known {
        check_disks(cluster_id, around.disks)?;
    }
    let written: Option<u32> = stored.get("layoutVersion").and_then(|text| text.parse().ok());
    // A truncated file may show version 10 as 1, so a single digit is not trusted.
    let layout = written.filter(|layout| !is_cut || *layout > 9);
    let found = layout.unwrap_or_else(|| evidence(around));
    anyhow::ensure!(
        found <= LAYOUT_VERSION,
        "{shown} has layout {found}, newer than {LAYOUT_VERSION}: start the newer datanode"
    );
    if layout.is_none() || !is_known {
        if layout.is_none() && !text.is_empty() {
            tracing::warn!(path = %shown, layout = found, "rebuilt a corrupt VERSION file");
        } else if layout.is_none() && found < around.cluster_layout.unwrap_or(LAYOUT_VERSION) {
            tracing::warn!(path = %shown, layout = found, "the VERSION file is missing; inferred the layout from the volumes. If the cluster's is newer, the datanode is read-only until its containers are closed and SCM has finalized it");
        }
        stored.retain(|key, _| key == "cTime");
        write(&path, stored, cluster_id, found)?;
    }
    Ok(found)
}

/// A datanode that has lost its metadata belongs to the cluster of its disks, not to that of the first SCM that responds.
fn check_disks(cluster_id: &str, disks: &[PathBuf]) -> anyhow::Result<()> {
    let cluster_of =
        |disk: &PathBuf| properties::read(&disk.join("hdds/VERSION")).ok()??.remove("clusterID");
    let clusters: Vec<String> = disks.iter().filter_map(cluster_of).collect();
    // A torn file has the beginning of the id.
    anyhow::ensure!(
        clusters.is_empty() || clusters.iter().any(|it| cluster_id.starts_with(it.as_str())),
        "cluster id mismatch: the volumes belong to {}, but SCM to {cluster_id}; check the SCM addresses",
        clusters.join(", ")
    );
    Ok(())
}

/// Writes a finalized layout version to the `VERSION` file.
///
/// # Errors
/// I/O failed.
fn store(metadata: &Path, cluster_id: &str, layout: u32) -> anyhow::Result<()> {
    let path = file(metadata);
    let stored =
        properties::read(&path).with_context(|| format!("failed to read {}", path.display()));
    write(&path, stored?.unwrap_or_default(), cluster_id, layout)
}

/// Records whether the volumes may have packs, which a Java datanode would take for missing blocks.
///
/// # Errors
/// I/O failed.
pub fn set_has_packs(metadata: &Path, has_packs: bool) -> anyhow::Result<()> {
    let (path, kind) = (file(metadata), if has_packs { NODE_TYPE_WITH_PACKS } else { NODE_TYPE });
    let mut pairs =
        properties::read(&path)?.with_context(|| format!("{} is missing", path.display()))?;
    if pairs.insert("nodeType".to_owned(), kind.to_owned()).as_deref() != Some(kind) {
        properties::write(&path, &pairs)
            .with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

fn file(metadata: &Path) -> PathBuf {
    metadata.join("dnlayoutversion/VERSION")
}

fn write(
    path: &Path,
    mut pairs: BTreeMap<String, String>,
    cluster_id: &str,
    layout: u32,
) -> anyhow::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    pairs.entry("cTime".to_owned()).or_insert_with(|| now.to_string());
    pairs.entry("nodeType".to_owned()).or_insert_with(|| NODE_TYPE.to_owned());
    pairs.insert("clusterID".to_owned(), cluster_id.to_owned());
    pairs.insert("layoutVersion".to_owned(), layout.to_string());
    properties::write(path, &pairs).with_context(|| format!("failed to write {}", path.display()))
}

/// Infers the layout version from the volumes, erring on the old side because SCM finalizes an old
/// layout. Unformatted volumes mean a first start (`DatanodeLayoutStorage`).
fn evidence(around: &LayoutHints<'_>) -> u32 {
    let folders = |dir: &Path| -> Vec<PathBuf> {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
    };
    let homes = around.disks.iter().map(|disk| disk.join("hdds"));
    let homes = homes.chain(around.databases.iter().map(|disk| disk.join("db")));
    let (mut is_new, mut has_database) = (true, false);
    for home in homes {
        is_new &= !home.join("VERSION").exists();
        let mut storages = folders(&home).into_iter().flat_map(|cluster| folders(&cluster));
        has_database |= storages.any(|storage| storage.join("container.db").exists());
    }
    match (is_new, has_database) {
        (true, _) => LAYOUT_VERSION,
        // Later layouts need no change on the volumes, so the cluster's can be adopted without a finalization.
        (false, true) => {
            around.cluster_layout.unwrap_or(0).clamp(LAYOUT_SHARED_DATABASE, LAYOUT_VERSION)
        }
        (false, false) => LAYOUT_FIRST,
    }
}

/// Finalizes an upgrade on SCM's command, unless a container is still open
/// (`FinalizeNewLayoutVersionCommandHandler`). SCM closes all pipelines first and repeats the
/// command until it succeeds.
pub async fn finalize(node: &Arc<Node>, services: &Arc<Services>) {
    if services.layout() >= LAYOUT_VERSION {
        return;
    }
    let open = |state| matches!(state, ReplicaState::Open | ReplicaState::Closing);
    let containers = services.store.containers();
    if let Some(container) = containers.iter().find(|container| open(container.state())) {
        tracing::info!(container = %container.id(), "upgrade finalization is waiting for open containers to close");
        return;
    }
    let (metadata, held) = (node.settings.metadata.clone(), services.clone());
    let done = tasks::spawn_blocking(move || {
        held.store.finalize(&held.cluster_id, LAYOUT_VERSION)?;
        store(&metadata, &held.cluster_id, LAYOUT_VERSION)
    });
    match done.await {
        Ok(Ok(())) => {
            tracing::info!(from = services.layout(), to = LAYOUT_VERSION, "upgrade finalized");
            services.set_layout(LAYOUT_VERSION);
            node.outbox.report_node_now();
        }
        Ok(Err(error)) => tracing::error!("failed to finalize the upgrade: {error:#}"),
        Err(error) => tracing::error!(%error, "finalizing the upgrade panicked"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct TestDir(tempfile::TempDir);

    impl TestDir {
        fn open(&self, cluster_id: &str) -> anyhow::Result<u32> {
            self.open_in(cluster_id, None)
        }

        fn open_in(&self, cluster_id: &str, cluster_layout: Option<u32>) -> anyhow::Result<u32> {
            let disks = [self.0.path().join("d1")];
            let databases = [self.0.path().join("ssd")];
            let around = LayoutHints {
                datanode: "dn-1",
                disks: &disks,
                databases: &databases,
                cluster_layout,
            };
            open(self.0.path(), cluster_id, &around)
        }

        fn write(&self, path: &str, text: &str) {
            let path = self.0.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    const VERSION: &str = "dnlayoutversion/VERSION";

    #[test]
    fn a_directory_of_another_cluster_or_a_newer_datanode_is_rejected() {
        let dir = TestDir(tempfile::tempdir().unwrap());
        assert_eq!(dir.open("CID-1").unwrap(), LAYOUT_VERSION);
        assert_eq!(dir.open("CID-1").unwrap(), LAYOUT_VERSION);
        assert!(dir.open("CID-2").is_err());
        dir.write(VERSION, "clusterID=CID-1\nlayoutVersion=11\n");
        assert!(dir.open("CID-1").is_err());
    }

    #[test]
    fn the_layout_of_an_older_version_stays_until_it_is_finalized() {
        let dir = TestDir(tempfile::tempdir().unwrap());
        dir.write(VERSION, "cTime=7\nclusterID=CID-1\nnodeType=DATANODE\nlayoutVersion=0\n");
        assert_eq!(dir.open("CID-1").unwrap(), 0);
        store(dir.0.path(), "CID-1", LAYOUT_VERSION).unwrap();
        assert_eq!(dir.open("CID-1").unwrap(), LAYOUT_VERSION);
        let text = fs::read_to_string(dir.0.path().join(VERSION)).unwrap();
        assert!(text.contains("cTime=7"), "{text}");
    }

    #[test]
    fn a_java_datanode_that_never_reached_its_scm_has_its_own_id_for_the_clusters() {
        let dir = TestDir(tempfile::tempdir().unwrap());
        dir.write(VERSION, "clusterID=dn-1\nlayoutVersion=10\n");
        assert_eq!(dir.open("CID-1").unwrap(), 10);
        assert!(dir.open("CID-2").is_err(), "now it has a cluster");
    }

    #[test]
    fn a_missing_or_torn_file_follows_from_the_disks() {
        let dir = TestDir(tempfile::tempdir().unwrap());
        dir.write("d1/hdds/VERSION", "clusterID=CID-1\n");
        assert_eq!(dir.open("CID-1").unwrap(), 0, "datanodes before the first layout wrote none");
        for torn in ["", "#date\nclusterID=CI", "clusterID=CID-1\nlayoutVersion=1", "\0\0\0"] {
            dir.write(VERSION, torn);
            assert_eq!(dir.open("CID-1").unwrap(), 0, "{torn:?}");
        }
        dir.write("ssd/db/CID-1/DS-1/container.db/CURRENT", "");
        dir.write(VERSION, "");
        assert_eq!(dir.open("CID-1").unwrap(), LAYOUT_SHARED_DATABASE);
        dir.write(VERSION, "clusterID=CID-1\nlayoutVersion=10");
        assert_eq!(dir.open("CID-1").unwrap(), 10, "an editor left out the last line break");
    }

    #[test]
    fn a_datanode_that_lost_its_metadata_adopts_the_layout_of_the_cluster() {
        for (has_database, cluster, expected) in
            [(true, 10, 10), (true, 7, 7), (true, 2, 4), (true, 99, 10), (false, 10, 0)]
        {
            let dir = TestDir(tempfile::tempdir().unwrap());
            dir.write("d1/hdds/VERSION", "clusterID=CID-1\n");
            if has_database {
                dir.write("d1/hdds/CID-1/DS-1/container.db/CURRENT", "");
            }
            assert_eq!(dir.open_in("CID-1", Some(cluster)).unwrap(), expected);
            assert_eq!(dir.open_in("CID-1", Some(10)).unwrap(), expected, "a stored layout wins");
        }
    }

    #[test]
    fn a_datanode_that_lost_its_metadata_stays_in_the_cluster_of_its_disks() {
        let dir = TestDir(tempfile::tempdir().unwrap());
        dir.write("d1/hdds/VERSION", "clusterID=CID-1\n");
        assert!(dir.open("CID-2").is_err());
        dir.open("CID-1").unwrap();
    }
}
