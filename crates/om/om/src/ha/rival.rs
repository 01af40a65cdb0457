//! Keeps two members that were both restored from leading side by side.

use anyhow::bail;
use hdds_proto::recovery::Cause;
use ozone_http::PageClient;

use super::empty::find_other;
use crate::history::History;
use crate::raft_handle::RaftHandle;
use crate::settings::Settings;

/// Fails if this OM is the only member of a restored group, while another configured member serves.
pub(crate) async fn reject(
    settings: &Settings,
    raft: &RaftHandle,
    history: &History,
    pages: &PageClient,
) -> anyhow::Result<()> {
    if history.epoch()?.cause() != Cause::Restore || raft.peer_ids() != [settings.node.clone()] {
        return Ok(());
    }
    match find_other(settings, pages, |it| it.ready).await {
        Some(other) => bail!(
            "a restore has made this Ozone Manager the only member of its service, but {other} serves it. Stop that one, or join it \
             with `ozone repair restore --om`"
        ),
        None => Ok(()),
    }
}
