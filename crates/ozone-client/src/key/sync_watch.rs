//! Notices when the Ozone Manager (OM) no longer has what an hsync has reported, as after a restore.
//!
//! Further hsyncs in that block go only to datanodes, and must not wait for an OM that is down. So the key is looked up in the
//! background. Gateways need no lookups: their heartbeats return the OM's epoch, which other clients may not ask for.

use std::time::Duration;

use om_proto::gateways::HEARTBEAT_INTERVAL;
use om_proto::{KeyArgs, Status};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::Extent;
use crate::OzoneClient;

/// The interval between two lookups, and the timeout of each.
const INTERVAL: Duration = HEARTBEAT_INTERVAL;

/// Looks up an hsynced key until it is dropped, or the OM does not confirm the key.
pub(super) struct SyncWatch(AbortOnDropHandle<()>);

impl SyncWatch {
    /// Starts to watch a key that the writer `session` has just reported with `length` bytes.
    pub fn start(client: &OzoneClient, args: &KeyArgs, session: u64, length: u64) -> Self {
        let client = client.for_extent(Extent::Nothing);
        let [volume, bucket, name] =
            [&args.volume_name, &args.bucket_name, &args.key_name].map(String::clone);
        let mut next = Instant::now() + INTERVAL;
        Self(AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                sleep_until(next).await;
                next = Instant::now() + INTERVAL;
                let lookup = Box::pin(client.stored_key(&volume, &bucket, &name, false));
                let is_in_doubt = match timeout(INTERVAL, lookup).await {
                    // A key that lacks the last reported block is shorter.
                    Ok(Ok(key)) => key.writer() != Some(session) || key.summary.data_size < length,
                    Ok(Err(error)) => error
                        .status()
                        .is_some_and(|it| !matches!(it, Status::InternalError | Status::Timeout)),
                    Err(_) => false,
                };
                if is_in_doubt {
                    return;
                }
            }
        })))
    }

    /// Whether the next hsync must report again. The OM then accepts the key's blocks, or rejects the hsync.
    pub fn is_in_doubt(&self) -> bool {
        self.0.is_finished()
    }
}
