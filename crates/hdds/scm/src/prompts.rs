//! Asks the datanodes that the core waits for to send an early heartbeat.
//!
//! A prompt is only a hint: Java datanodes lack the route, and a firewall may block it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use hdds_proto::hdds::DatanodeDetailsProto;
use ozone_http::PageClient;
use ozone_http::health::HEARTBEAT_PROMPT_PATH;

use crate::shared::Shared;

/// The delay before a prompt. A heartbeat that is already waiting for its response takes the command within this time, and needs no prompt.
const DELAY: Duration = Duration::from_millis(30);
/// The timeout of a prompt. A silent datanode holds up later prompts for this long.
const TIMEOUT: Duration = Duration::from_millis(500);
const PROMPTS_AT_ONCE: usize = 256;
const RESPONSE_BYTES_MAX: usize = 1024;

/// Prompts datanodes for as long as it is polled.
pub async fn send(shared: Arc<Shared>, pages: PageClient) {
    loop {
        shared.prompts.notified().await;
        tokio::time::sleep(DELAY).await;
        let datanodes = stream::iter(shared.with(|core, _| core.take_datanodes_to_prompt()));
        datanodes.for_each_concurrent(PROMPTS_AT_ONCE, |it| prompt(&pages, it)).await;
    }
}

/// The address at which `pages` reaches a datanode, if it has such a port.
pub fn http_address(pages: &PageClient, datanode: &DatanodeDetailsProto) -> Option<String> {
    let port = datanode.ports.iter().find(|port| port.name.eq_ignore_ascii_case(pages.scheme()))?;
    // Use the host name, not the IP address, since certificates name the host.
    Some(format!("{}:{}", datanode.host_name, port.value))
}

async fn prompt(pages: &PageClient, datanode: Arc<DatanodeDetailsProto>) {
    let Some(address) = http_address(pages, &datanode) else { return };
    let sent = pages.get(&address, HEARTBEAT_PROMPT_PATH, RESPONSE_BYTES_MAX);
    let result = tokio::time::timeout(TIMEOUT, sent).await;
    if !matches!(result, Ok(Ok(_))) {
        tracing::debug!(address, ?result, "failed to prompt a heartbeat");
    }
}
