//! Ends a read that waits at the former addresses of a block's datanodes.
//!
//! Open files and block volumes keep locations for a long time. Nothing responds at an address that was given up, so the read would fail
//! only by a timeout. A datanode that merely hangs is worth waiting for, and only a lookup at the Ozone Manager tells the two cases apart.

use std::pin::Pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use hdds_client::{BlockLocation, Node};
use tokio::time::{sleep, timeout};

use super::{Key, KeySummary};
use crate::OzoneClient;

/// The delay before the first lookup. Within it, another replica serves a read that has met only one
/// silent datanode. Each further lookup waits twice as long.
const LOOKUP_DELAY: Duration = Duration::from_millis(450);

pub(super) fn replicas(location: &BlockLocation) -> &[Node] {
    location.pipeline.as_ref().map_or(&[], |it| &it.nodes)
}

pub(super) fn has_new_address(known: &[Node], found: &[Node]) -> bool {
    found.iter().any(|node| known.iter().all(|it| (&it.uuid, &it.ip) != (&node.uuid, &node.ip)))
}

/// Awaits a read of a key's block. If the block's datanodes have moved, returns the key with the new location as the error.
pub(super) async fn unless_moved<F: Future>(
    client: &OzoneClient,
    key: &Key,
    block: usize,
    mut read: Pin<&mut F>,
) -> Result<F::Output, Box<Key>> {
    let known = &key.locations[block];
    if !replicas(known).iter().all(|node| client.blocks.is_silent(node))
        && let Ok(done) = timeout(LOOKUP_DELAY, &mut read).await
    {
        return Ok(done);
    }
    match select(read, Box::pin(until_moved(client, &key.summary, known))).await {
        Either::Left((done, _)) => Ok(done),
        Either::Right((found, _)) => Err(found),
    }
}

async fn until_moved(client: &OzoneClient, key: &KeySummary, known: &BlockLocation) -> Box<Key> {
    let has_moved = |found: &BlockLocation| {
        (found.block.container, found.block.local) == (known.block.container, known.block.local)
            && has_new_address(replicas(known), replicas(found))
    };
    let mut pause = LOOKUP_DELAY;
    loop {
        if replicas(known).iter().any(|node| client.blocks.is_silent(node))
            && let Ok(found) = client.stored_key(&key.volume, &key.bucket, &key.name, true).await
            && found.locations.iter().any(has_moved)
        {
            return Box::new(found);
        }
        sleep(pause).await;
        pause *= 2;
    }
}
