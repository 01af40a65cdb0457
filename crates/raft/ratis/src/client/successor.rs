//! Finds the successor of a leader that has stopped responding without closing its connections.
//!
//! The other members get a watch for index 0, which only a leader serves. The client keeps waiting for the old leader
//! meanwhile, so a leader that is only busy gets no request twice. The replies also show whether the leader is silent
//! because the group has failed on the other members.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use ratis_proto::common::raft_client_request_proto::Type;
use ratis_proto::common::{RaftClientRequestProto, RaftPeerProto, RaftRpcRequestProto};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::channel::{Channels, Lane};
use crate::client::liveness_probe::address;
use crate::client::stream::{Stream, StreamEvent};
use crate::exception::Exception;

/// The pause between two requests is the time spent searching divided by this, within the bounds below.
const PAUSE_DIVISOR: u32 = 16;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// The id of the member that leads, or the error with which the group has failed.
pub(super) type Found = Result<Bytes, String>;

/// Asks the other members until one of them leads, or too few are left for a majority.
pub(super) async fn find(
    channels: Channels,
    others: Vec<RaftPeerProto>,
    header: RaftRpcRequestProto,
) -> Found {
    let (members, mut failed) = (others.len() + 1, 0);
    let mut asked: FuturesUnordered<_> =
        others.into_iter().map(|peer| until_known(&channels, peer, header.clone())).collect();
    while let Some(found) = asked.next().await {
        failed += usize::from(found.is_err());
        if found.is_ok() || 2 * failed >= members {
            return found;
        }
    }
    std::future::pending().await
}

async fn until_known(
    channels: &Channels,
    peer: RaftPeerProto,
    header: RaftRpcRequestProto,
) -> Found {
    let request = RaftClientRequestProto {
        rpc_request: Some(RaftRpcRequestProto { reply_id: peer.id.clone(), ..header }),
        message: None,
        r#type: Some(Type::Watch(Default::default())),
    };
    let began = Instant::now();
    loop {
        match timeout(REPLY_TIMEOUT, ask(channels, &peer, request.clone())).await {
            Ok(Some(found)) => return found,
            Ok(None) => {}
            Err(_) => channels.forget(address(&peer)),
        }
        sleep((began.elapsed() / PAUSE_DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

async fn ask(
    channels: &Channels,
    peer: &RaftPeerProto,
    request: RaftClientRequestProto,
) -> Option<Found> {
    let channel = channels.get(address(peer), Lane::Data).ok()?;
    let (sender, mut events) = mpsc::unbounded_channel();
    let stream = Stream::open(channel, false, REPLY_BYTES_MAX, 0, sender);
    stream.send(request);
    match events.recv().await?.1 {
        StreamEvent::Reply(reply) => {
            stream.close().await;
            reply.rpc_reply?.success.then(|| Ok(peer.id.clone()))
        }
        StreamEvent::Ended(status) => match Exception::from_status(&status)? {
            failure @ Exception::Other { .. } => Some(Err(failure.to_string())),
            _ => None,
        },
    }
}
