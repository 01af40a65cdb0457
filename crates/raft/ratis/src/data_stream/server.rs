//! The port for streams: a task for each connection, and one for each stream.

use std::collections::{HashMap, HashSet};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bulk_buffers::Buffers;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Dialer, Duplex, Listener, connections, protect};
use parking_lot::Mutex;
use prost::Message;
use ratis_proto::common::data_stream_packet_header_proto::{Option as WriteOption, Type};
use ratis_proto::common::{DataStreamPacketHeaderProto as Header, RaftClientRequestProto};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::packet::{self, DATA_BYTES_MAX, Packet};
use super::relay::{self, Relay};
use super::{StreamHandler, StreamSink};
use crate::{Exception, ids};

/// Connections at once; further ones wait.
const CONNECTIONS_MAX: usize = 4096;
/// The limit on concurrent streams; further ones are rejected.
const STREAMS_MAX: usize = 4096;
/// Answers that wait for successors, or for a client that does not take them.
const ANSWERS_MAX: usize = 256;
/// Packets below this many bytes are charged this size against the memory limit, and use no
/// page-aligned buffer.
const SMALL_BYTES: u32 = 64 << 10;
/// How long the data of a packet may take behind its header.
const DATA_TIMEOUT: Duration = Duration::from_secs(60);

/// Identifies a data stream by client id and stream id.
type StreamId = (Bytes, u64);
/// A packet with its share of the connection's memory.
type Queued = (Packet, OwnedSemaphorePermit);

struct Server {
    handler: Arc<dyn StreamHandler>,
    dialer: Dialer,
    buffers: Buffers,
    /// The open streams of all connections. A routing cycle is detected as a duplicate id.
    open: Mutex<HashSet<StreamId>>,
}

/// Registers a stream as open until dropped.
struct Claim(Arc<Server>, StreamId);

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.open.lock().remove(&self.1);
    }
}

/// Serves until `stop`. Successors are called with `dialer`.
pub async fn serve(
    listener: Listener,
    tls: Option<Arc<ServerConfig>>,
    dialer: Dialer,
    handler: Arc<dyn StreamHandler>,
    stop: CancellationToken,
) {
    let buffers = Buffers::shared().clone();
    let server = Arc::new(Server { handler, dialer, buffers, open: Mutex::default() });
    let mut incoming = pin!(protect(Box::pin(connections(listener)), tls));
    let mut served = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return served.shutdown().await,
            Some(_) = served.join_next() => {}
            Some(Ok(socket)) = incoming.next(), if served.len() < CONNECTIONS_MAX => {
                served.spawn(converse(server.clone(), socket));
            }
        }
    }
}

async fn converse(server: Arc<Server>, socket: impl Duplex) {
    let (from, mut to) = tokio::io::split(socket);
    let (answers, mut outbox) = mpsc::channel::<Vec<u8>>(ANSWERS_MAX);
    let send = async move {
        while let Some(answer) = outbox.recv().await {
            to.write_all(&answer).await?;
            to.flush().await?;
        }
        io::Result::Ok(())
    };
    let (received, _) =
        tokio::join!(Connection { server, answers }.receive(BufReader::new(from)), send);
    if let Err(error) = received
        && error.kind() == io::ErrorKind::InvalidData
    {
        tracing::info!(%error, "data stream connection closed");
    }
}

#[derive(Clone)]
struct Connection {
    server: Arc<Server>,
    answers: mpsc::Sender<Vec<u8>>,
}

impl Connection {
    /// Hands packets to their streams, which end with the connection.
    async fn receive(self, mut from: impl AsyncRead + Unpin) -> io::Result<()> {
        let memory = Arc::new(Semaphore::new(DATA_BYTES_MAX as usize));
        let mut streams: HashMap<StreamId, mpsc::UnboundedSender<Queued>> = HashMap::new();
        let mut tasks = JoinSet::new();
        loop {
            let queued = self.read(&mut from, &memory).await?;
            let header = queued.0.header.clone();
            let id = (header.client_id.clone(), header.stream_id);
            if header.r#type() == Type::StreamData {
                if streams.get(&id).is_none_or(|stream| stream.send(queued).is_err()) {
                    self.answer(&header, Err(not_open())).await;
                }
                continue;
            }
            while tasks.try_join_next().is_some() {}
            streams.retain(|_, stream| !stream.is_closed());
            match self.claim(&id) {
                Ok(claim) => {
                    let (stream, packets) = mpsc::unbounded_channel();
                    streams.insert(id, stream);
                    tasks.spawn(self.clone().run(claim, queued, packets));
                }
                Err(rejection) => self.answer(&header, Err(rejection)).await,
            }
        }
    }

    async fn read(
        &self,
        from: &mut (impl AsyncRead + Unpin),
        memory: &Arc<Semaphore>,
    ) -> io::Result<Queued> {
        let header = packet::read_header(from).await?;
        let Some(bytes) =
            u32::try_from(header.data_length).ok().filter(|bytes| *bytes <= DATA_BYTES_MAX)
        else {
            let text = format!(
                "the packet exceeds {DATA_BYTES_MAX} bytes: lower ozone.client.datastream.min.packet.size"
            );
            self.answer(&header, Err(Exception::io(&text))).await;
            return Err(packet::malformed(text));
        };
        let share = memory
            .clone()
            .acquire_many_owned(bytes.max(SMALL_BYTES))
            .await
            .map_err(io::Error::other)?;
        let data = async {
            if bytes < SMALL_BYTES {
                let mut data = vec![0; bytes as usize];
                return from.read_exact(&mut data).await.map(|_| data.into());
            }
            let mut data = self.server.buffers.take(bytes as usize)?;
            from.read_exact(&mut data).await.map(|_| data.freeze())
        };
        let data = tokio::time::timeout(DATA_TIMEOUT, data).await??;
        Ok((Packet { header, data }, share))
    }

    fn claim(&self, id: &StreamId) -> Result<Claim, Exception> {
        let mut open = self.server.open.lock();
        if open.len() >= STREAMS_MAX {
            return Err(Exception::io(format!(
                "the limit of {STREAMS_MAX} open streams is reached: retry later"
            )));
        }
        if !open.insert(id.clone()) {
            return Err(Exception::io("this stream is already open"));
        }
        Ok(Claim(self.server.clone(), id.clone()))
    }

    async fn answer(&self, packet: &Header, outcome: Result<u64, Exception>) {
        if let Err(error) = &outcome {
            tracing::debug!(stream = packet.stream_id, %error, "rejected a data stream packet");
        }
        // A disconnected client needs no reply.
        let _ = self
            .answers
            .send(packet::answer(packet, &self.server.handler.server_id(), outcome))
            .await;
    }

    async fn run(self, _claim: Claim, first: Queued, mut packets: mpsc::UnboundedReceiver<Queued>) {
        let opened = self.open(&first.0).await;
        self.answer(&first.0.header, opened.as_ref().map(|_| 0).map_err(Clone::clone)).await;
        drop(first);
        if let Ok((sink, relays)) = opened {
            self.pass_on(sink, relays, &mut packets).await;
        }
        packets.close();
        while let Some((packet, _)) = packets.recv().await {
            self.answer(&packet.header, Err(not_open())).await;
        }
    }

    async fn open(&self, first: &Packet) -> Result<(Box<dyn StreamSink>, Vec<Relay>), Exception> {
        let Server { handler, dialer, .. } = &*self.server;
        let request = RaftClientRequestProto::decode(first.data.clone()).map_err(|error| {
            Exception::illegal_argument(format!("invalid stream header: {error}"))
        })?;
        let call = request.rpc_request.unwrap_or_default();
        let group = ids::group_of(Some(&call)).unwrap_or_default();
        let members = handler
            .members(group)
            .ok_or_else(|| Exception::GroupMismatch(format!("group {group} not found")))?;
        let successors = relay::successors(&call, &handler.server_id(), &members)?;
        let sink = handler.open(group, request.message.unwrap_or_default().content).await?;
        let relays = successors.into_iter().map(|member| async {
            let mut relay = Relay::connect(dialer, &member.data_stream_address).await?;
            relay.exchange(first).await.map(|()| relay)
        });
        Ok((sink, try_join_all(relays).await?))
    }

    /// Writes and relays packets up to the last, while the answers to earlier ones come in.
    async fn pass_on(
        &self,
        mut sink: Box<dyn StreamSink>,
        relays: Vec<Relay>,
        packets: &mut mpsc::UnboundedReceiver<Queued>,
    ) {
        let (mut onward, mut answers): (Vec<_>, Vec<_>) =
            relays.into_iter().map(|relay| (relay.packets, relay.answers)).unzip();
        let (written, mut unanswered) =
            mpsc::channel::<(Header, Result<(), Exception>)>(ANSWERS_MAX);
        let write = async move {
            let mut offset = 0;
            while let Some((packet, _share)) = packets.recv().await {
                let relayed = try_join_all(onward.iter_mut().map(|next| next.send(&packet)));
                let outcome =
                    tokio::try_join!(store(&mut *sink, &packet, offset), relayed).map(drop);
                offset += packet.header.data_length;
                let is_last = outcome.is_err() || packet.has(WriteOption::Close);
                if written.send((packet.header, outcome)).await.is_err() || is_last {
                    break;
                }
            }
            Ok(())
        };
        let confirm = async {
            while let Some((header, mut outcome)) = unanswered.recv().await {
                if outcome.is_ok() {
                    outcome = try_join_all(answers.iter_mut().map(|next| next.expect(&header)))
                        .await
                        .map(drop);
                }
                self.answer(&header, outcome.clone().map(|()| header.data_length)).await;
                outcome?;
            }
            Ok::<_, Exception>(())
        };
        if let Err(error) = tokio::try_join!(write, confirm) {
            tracing::info!(%error, "data stream aborted");
        }
    }
}

async fn store(sink: &mut dyn StreamSink, packet: &Packet, offset: u64) -> Result<(), Exception> {
    let named = packet.header.stream_offset;
    if named != offset {
        return Err(Exception::illegal_argument(format!(
            "a packet begins at {named}, but the stream has {offset} bytes"
        )));
    }
    sink.write(packet.data.clone(), packet.has(WriteOption::Sync)).await?;
    if packet.has(WriteOption::Close) { sink.close().await } else { Ok(()) }
}

fn not_open() -> Exception {
    Exception::io("this stream is not open: start a new one")
}
