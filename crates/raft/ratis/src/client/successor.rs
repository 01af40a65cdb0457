//! Finds the successor of a leader that has stopped responding without closing its connections.
//!
//! The other members get a watch for index 0, which only a leader serves. The client keeps waiting for the old leader meanwhile, so
//! one that is only busy gets no request twice.

use std::time::Duration;

use bytes::Bytes;
use ratis_proto::common::raft_client_request_proto::Type;
use ratis_proto::common::{RaftClientRequestProto, RaftPeerProto, RaftRpcRequestProto};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::channel::{Channels, Lane};
use crate::client::liveness_probe::address;
use crate::client::stream::{Stream, StreamEvent};

/// The pause between two requests is the time spent searching divided by this, within the bounds below.
const PAUSE_DIVISOR: u32 = 16;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// Returns the id of `peer` once it leads.
pub(super) async fn until_leads(
    channels: Channels,
    peer: RaftPeerProto,
    header: RaftRpcRequestProto,
) -> Bytes {
    let request = RaftClientRequestProto {
        rpc_request: Some(RaftRpcRequestProto { reply_id: peer.id.clone(), ..header }),
        message: None,
        r#type: Some(Type::Watch(Default::default())),
    };
    let began = Instant::now();
    loop {
        match timeout(REPLY_TIMEOUT, serves(&channels, &peer, request.clone())).await {
            Ok(true) => return peer.id,
            Ok(false) => {}
            Err(_) => channels.forget(address(&peer)),
        }
        sleep((began.elapsed() / PAUSE_DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

async fn serves(
    channels: &Channels,
    peer: &RaftPeerProto,
    request: RaftClientRequestProto,
) -> bool {
    let Ok(channel) = channels.get(address(peer), Lane::Data) else { return false };
    let (sender, mut events) = mpsc::unbounded_channel();
    let stream = Stream::open(channel, false, REPLY_BYTES_MAX, 0, sender);
    stream.send(request);
    let Some((_, StreamEvent::Reply(reply))) = events.recv().await else { return false };
    stream.close().await;
    reply.rpc_reply.is_some_and(|header| header.success)
}
