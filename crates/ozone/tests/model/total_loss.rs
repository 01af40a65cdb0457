//! Loses the Ozone Manager and SCM with their directories, and brings them back from the datanodes.

use std::time::Duration;

use anyhow::{Context, ensure};
use om::recovery::{ArchiveQuery, Archived, restore_archived};
use ozone_daemon::recovery::Repair;

use crate::session::Testbed;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Deletes the OM and SCM, and rebuilds them. The OM archives its last changes when it stops, so no acknowledged write may be missing afterwards.
pub async fn lose_and_rebuild(cluster: &Testbed) -> anyhow::Result<()> {
    let (local, mut ignore) = (cluster.local(), |_: &str| ());
    let conf = |name| local.conf_of(name).context(name);
    for name in ["om1", "scm1"] {
        Box::pin(local.switch(name, false)).await?;
        std::fs::remove_dir_all(conf(name)?.string("ozone.metadata.dirs", "")?)?;
    }
    let mut disk = std::fs::read_dir(local.directory().join("dn1/data/hdds"))?.flatten();
    let is_id = |name: &String| name.starts_with("CID-");
    let cluster_id = disk.find_map(|it| it.file_name().into_string().ok().filter(is_id));
    let repair = &mut Repair::new(false, &mut ignore);
    scm::recovery::rebuild(conf("scm1")?, cluster_id.as_deref(), repair)?;
    Box::pin(local.switch("scm1", true)).await?;
    let mut query = ArchiveQuery::default();
    (query.patience, query.describes_containers) = (TIMEOUT, true);
    let archived = Archived::fetch(conf("om1")?, &query, &|_| ()).await?;
    restore_archived(conf("om1")?, archived, false, None, repair)?;
    Box::pin(local.switch("om1", true)).await?;
    local.ready(TIMEOUT).await?;
    let released = cluster.run("admin recovery release");
    ensure!(released.is_ok(), "failed to release the hold: {released:?}");
    Ok(())
}
