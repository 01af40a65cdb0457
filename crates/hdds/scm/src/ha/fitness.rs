//! Transfers leadership away from an SCM that would reject requests which another could serve.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use ozone_http::PageClient;
use tokio::time::{sleep, timeout};

use super::HaManager;
use crate::machine::Machine;
use crate::shared::Shared;

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// SCMs that start together leave safe mode at nearly the same time, which is no reason for a transfer.
const PROBES_BEHIND_MIN: u32 = 2;

/// A leader gives way while `scm.db` cannot be written, or while it is in safe mode and one of the `others`, which are web
/// addresses, is ready. The latter happens when an SCM wins an election just after its restart.
pub async fn give_way_while_unfit(
    ha: HaManager,
    machine: Arc<Machine>,
    shared: Arc<Shared>,
    pages: PageClient,
    others: Vec<String>,
) {
    let (raft, group) = (ha.raft(), ha.group());
    let probes_behind = AtomicU32::new(0);
    let is_in_safe_mode = || shared.read(|core| core.safe_mode.is_active());
    let probing = async {
        while !others.is_empty() && is_in_safe_mode() {
            let is_behind = raft.led_group(group).is_some() && is_any_ready(&pages, &others).await;
            probes_behind
                .store(if is_behind { probes_behind.load(Relaxed) + 1 } else { 0 }, Relaxed);
            sleep(PROBE_INTERVAL).await;
        }
        probes_behind.store(0, Relaxed);
    };
    let is_unfit = || {
        machine.is_in_trouble()
            || probes_behind.load(Relaxed) >= PROBES_BEHIND_MIN && is_in_safe_mode()
    };
    tokio::join!(probing, raft.give_way_while(group, is_unfit));
}

async fn is_any_ready(pages: &PageClient, addresses: &[String]) -> bool {
    let mut probes = Vec::new();
    for address in addresses {
        probes
            .push(timeout(PROBE_TIMEOUT, pages.get(address, "/health/ready", RESPONSE_BYTES_MAX)));
    }
    join_all(probes).await.iter().any(|response| matches!(response, Ok(Ok(_))))
}
