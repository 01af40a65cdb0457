//! The check at the start that SCM belongs to this Ozone Manager's cluster.
//!
//! This check only makes a wrong address obvious. The data is protected by the check of each connection, whenever one is opened.

use anyhow::bail;
use hdds_client::scm::ScmBlockClient;
use hdds_client::scm::cluster::{ScmStatus, mismatch};
use ozone_config::Configuration;

use crate::users;

/// Fails if most SCMs belong to another cluster and none leads this one. SCMs that are down do not prevent a start.
pub(crate) async fn check_scms(conf: &Configuration, cluster_id: &str) -> anyhow::Result<()> {
    let scms = ScmBlockClient::from_conf(conf, &users::process_user())?.probe().await;
    let (mut foreign, mut led) = (None, 0);
    for (scm, status) in &scms {
        match status {
            ScmStatus::Leader(found) if found == cluster_id => return Ok(()),
            ScmStatus::Leader(found) => foreign = Some(mismatch(scm, found, cluster_id)),
            ScmStatus::Follower => {}
            _ => continue,
        }
        led += 1;
    }
    match foreign {
        Some(message) if 2 * led > scms.len() => bail!("{message} and ozone.om.db.dirs"),
        _ => Ok(()),
    }
}
