//! The connection to one datanode.
//!
//! Opening and ending a call costs both sides more than a small read. So the call of a read stays open for the next one.

use std::error::Error;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response, Type,
};
use ozone_transport::Channel;
use parking_lot::Mutex;
use ratis::frames::BulkPath;
use tokio::sync::Semaphore;
use tonic::Status;

/// The gRPC method that carries all datanode commands.
const SEND_PATH: &str = "/hadoop.hdds.datanode.XceiverClientProtocolService/send";
/// The largest gRPC message in either direction, in bytes: a 32 MB chunk plus 1 MB of overhead.
const MESSAGE_BYTES_MAX: usize = (32 << 20) + (1 << 20);
/// The protobuf field numbers that lead to the chunk data:
/// `ContainerCommandResponseProto.readChunk.dataBuffers.buffers`.
const BULK_PATH: BulkPath = &[16, 4, 1];
/// How long an idle gRPC call is kept for the next read. It is short because a Java datanode waits
/// for all open calls when it stops.
const IDLE_MAX: Duration = Duration::from_secs(1);
/// A connection error that takes longer than this is not left over from an earlier request.
const STALE_ERROR_DELAY_MAX: Duration = Duration::from_secs(1);

pub(super) type CommandCall = ratis::call::StreamingCall<Request, Response>;

/// A connection to one datanode, and the bound on what is in flight there.
pub(super) struct Line {
    channel: Channel,
    pub slots: Semaphore,
    /// Idle gRPC calls that reads can reuse; `None` while no task is scheduled to close them.
    idle: Mutex<Option<Vec<CommandCall>>>,
}

impl Line {
    pub fn new(channel: Channel, requests_max: usize) -> Self {
        Self { channel, slots: Semaphore::new(requests_max), idle: Mutex::default() }
    }

    /// Sends one command and waits for its answer.
    pub async fn exchange(self: &Arc<Self>, request: Request) -> Result<Response, Status> {
        let is_read = is_read(&request);
        let idle = self.idle.lock().as_mut().filter(|_| is_read).and_then(Vec::pop);
        if let Some(mut call) = idle {
            call.send(request.clone());
            // The datanode may have ended the call meanwhile, and a read can be repeated.
            if let Ok(answer) = call.reply().await {
                self.keep(call);
                return Ok(answer);
            }
        }
        let mut call = self.open(request).await?;
        let answer = call.reply().await?;
        if is_read {
            self.keep(call);
        }
        Ok(answer)
    }

    /// Opens a call with its first command.
    pub async fn open(&self, first: Request) -> Result<CommandCall, Status> {
        let open = |first| {
            Box::pin(CommandCall::open(
                self.channel.clone(),
                SEND_PATH,
                first,
                MESSAGE_BYTES_MAX,
                BULK_PATH,
            ))
        };
        let began = Instant::now();
        match open(first.clone()).await {
            // The channel reports the failed connection attempt of a cancelled request to the next one, however much later.
            Err(status) if is_unsent(&status) && began.elapsed() < STALE_ERROR_DELAY_MAX => {
                open(first).await
            }
            opened => opened,
        }
    }

    fn keep(self: &Arc<Self>, call: CommandCall) {
        let first = || {
            tokio::spawn(end_idle(Arc::downgrade(self)));
            Vec::new()
        };
        self.idle.lock().get_or_insert_with(first).push(call);
    }
}

/// Whether a command reads a block.
pub(super) fn is_read(request: &Request) -> bool {
    matches!(request.cmd_type(), Type::GetBlock | Type::GetSmallFile | Type::ReadChunk)
}

fn is_unsent(status: &Status) -> bool {
    std::iter::successors(status.source(), |&cause| cause.source())
        .any(|cause| cause.is::<tonic::ConnectError>())
}

async fn end_idle(line: Weak<Line>) {
    tokio::time::sleep(IDLE_MAX).await;
    drop(line.upgrade().and_then(|line| line.idle.lock().take()));
}
