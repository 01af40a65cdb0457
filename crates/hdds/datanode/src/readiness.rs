//! Whether this datanode is ready.

use crate::node::Node;

/// Checks that the datanode has a working volume and a recent heartbeat to any SCM, and returns a
/// status text.
///
/// # Errors
/// The reason why the datanode is not ready.
pub fn of(node: &Node) -> Result<String, String> {
    let services = node.services().ok_or_else(|| {
        node.claim
            .rejection()
            .unwrap_or_else(|| "waiting for SCM or for a usable volume".to_owned())
    })?;
    let reports = services.store.storage_reports();
    let (all, working) = (reports.len(), reports.iter().filter(|volume| !volume.failed()).count());
    if working == 0 {
        return Err("every volume has failed".to_owned());
    }
    let settings = &node.settings;
    match node.heartbeats.since_success() {
        None => Err("not registered with SCM yet".to_owned()),
        Some(silence)
            if silence
                > 2 * settings.heartbeat_interval + settings.scm_client.heartbeat_timeout =>
        {
            Err(format!("no heartbeat has reached an SCM for {} s", silence.as_secs()))
        }
        Some(_) => Ok(format!("registered, with {working} of {all} volumes")),
    }
}
