//! Keeps two members that were both restored from leading side by side.

use std::time::Duration;

use anyhow::bail;
use futures_util::future::join_all;
use hdds_proto::recovery::Cause;
use ozone_http::PageClient;
use ozone_http::health::Readiness;

use crate::history::History;
use crate::raft_handle::RaftHandle;
use crate::settings::Settings;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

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
    let others = settings.members.iter().filter(|member| member.node != settings.node);
    let serving = others.map(|member| async move {
        let readiness =
            Readiness::fetch(pages, &member.pages(pages).to_string(), PEER_TIMEOUT).await;
        readiness?.ready.then_some(&member.node)
    });
    match join_all(serving).await.into_iter().flatten().next() {
        Some(other) => bail!(
            "a restore has made this Ozone Manager the only member of its service, but {other} serves it. Stop that one, or join it \
             with `ozone repair reset --om` and `ozone om --bootstrap`"
        ),
        None => Ok(()),
    }
}
