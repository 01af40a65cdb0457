//! Connections to datanodes, and commands sent directly to one datanode on port 9859.

pub mod command;
mod health;
mod hedging;
mod line;
mod stream;
mod transport;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use compile_once::compile_once;
use futures_util::future::BoxFuture;
use hdds_proto::datanode::{
    ContainerCommandRequestProto, ContainerCommandResponseProto, Result as Code,
};
use ozone_transport::{Addressee, Channel, Dialer, FRAME_BYTES_MAX};
use parking_lot::Mutex;
use tonic::transport::Endpoint;

use self::health::Health;
pub(crate) use self::health::{PROBE_AFTER, TICK};
use self::hedging::Hedging;
use self::line::Line;
pub use self::stream::CommandStream;
pub use self::transport::Transport;
use crate::block::ChunkLists;
use crate::raft_group::RaftGroup;
use crate::reserve::Reserve;
use crate::{BlockError, BlockSettings, Node, Pipeline};

/// The HTTP/2 flow-control window of a stream, in bytes. A chunk of the default size fits without
/// waiting for the reader.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The HTTP/2 flow-control window of a connection, in bytes.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// Closes a connection whose data is not acknowledged. The idle streams of other pipelines keep it open even if the pool has
/// dropped it, and after the datanode's return their next writes would wait for TCP's backoff.
const USER_TIMEOUT: Duration = Duration::from_secs(5);

/// The error message for a datanode that a task no longer waits for.
const LOST: &str = "timed out: the datanode does not respond to probes";

/// The datanodes of a cluster: connections are made on first use and kept. Clones share them.
#[derive(Clone)]
pub struct Datanodes {
    settings: Arc<BlockSettings>,
    inner: Arc<Inner>,
    pub(crate) reserve: Option<Reserve>,
}

struct Inner {
    /// The open connections, by datanode UUID and address.
    channels: Mutex<HashMap<(String, String), Arc<Line>>>,
    raft_groups: Mutex<HashMap<hdds_types::PipelineId, Arc<dyn RaftGroup>>>,
    /// Raft groups set by `install_raft_group`. They take precedence over network clients and are
    /// never evicted.
    installed: Mutex<HashMap<hdds_types::PipelineId, Arc<dyn RaftGroup>>>,
    ratis: ratis::Channels,
    dialer: Dialer,
    chunk_lists: ChunkLists,
    /// If set, commands use this transport instead of gRPC connections.
    transport: OnceLock<Arc<dyn Transport>>,
    /// The UUID of the datanode in this process, and the transport for reads from it.
    local: OnceLock<(String, Arc<dyn Transport>)>,
    health: Health,
    hedging: Hedging,
    /// For a pool of [`Datanodes::for_task`], the pool whose `health` counts.
    parent: Option<Arc<Inner>>,
}

impl Inner {
    fn new(dialer: Dialer, parent: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self {
            channels: Mutex::default(),
            raft_groups: Mutex::default(),
            installed: Mutex::default(),
            ratis: ratis::Channels::new(dialer.clone()),
            dialer,
            chunk_lists: ChunkLists::default(),
            transport: parent.as_ref().map(|it| it.transport.clone()).unwrap_or_default(),
            local: OnceLock::new(),
            health: Health::default(),
            hedging: Hedging::default(),
            parent,
        })
    }
}

impl Datanodes {
    /// Creates an empty connection pool. Connections are opened on first use.
    pub fn new(settings: BlockSettings) -> Self {
        Self::dialled_by(settings, Dialer::default())
    }

    /// Creates a pool that opens its connections with `dialer`, which adds TLS in a secure cluster.
    pub fn dialled_by(settings: BlockSettings, dialer: Dialer) -> Self {
        let dialer = dialer.with_user_timeout(USER_TIMEOUT);
        Self { settings: Arc::new(settings), inner: Inner::new(dialer, None), reserve: None }
    }

    /// Returns a pool for a task that can skip a datanode or be repeated, such as a repair. It has its own connections, and shares
    /// what is known about silent datanodes. Its commands fail as soon as their datanode is [lost](Self::until_lost).
    #[must_use]
    pub fn for_task(&self) -> Self {
        let parent = self.inner.parent.as_ref().unwrap_or(&self.inner).clone();
        Self {
            settings: self.settings.clone(),
            inner: Inner::new(parent.dialer.clone(), Some(parent)),
            reserve: self.reserve,
        }
    }

    /// Returns a handle with shared connections that always verifies checksums. Use it to read data
    /// that will be stored again, because new checksums would hide a corruption permanently.
    #[must_use]
    pub fn verifying(&self) -> Self {
        self.with_settings(BlockSettings { verify_checksum: true, ..self.settings().clone() })
    }

    /// Returns a handle with shared connections and other settings.
    #[must_use]
    pub fn with_settings(&self, settings: BlockSettings) -> Self {
        Self { settings: Arc::new(settings), ..self.clone() }
    }

    /// Returns a handle with shared connections whose replicated blocks may be written to full volumes.
    #[must_use]
    pub fn with_reserve(&self, reserve: Reserve) -> Self {
        Self { reserve: Some(reserve), ..self.clone() }
    }

    pub(crate) fn chunk_lists(&self) -> &ChunkLists {
        &self.inner.chunk_lists
    }

    /// As [`Self::new`], but commands go over `transport`.
    pub fn over(settings: BlockSettings, transport: Arc<dyn Transport>) -> Self {
        let datanodes = Self::new(settings);
        datanodes.inner.transport.get_or_init(|| transport);
        datanodes
    }

    /// Makes this pool prefer the replicas of the datanode `uuid`, which runs in this process, and read them over `transport`.
    #[doc(hidden)]
    pub fn set_local(&self, uuid: String, transport: Arc<dyn Transport>) {
        self.inner.local.get_or_init(|| (uuid, transport));
    }

    pub(crate) fn local(&self, node: &Node) -> Option<&dyn Transport> {
        self.inner.local.get().filter(|(uuid, _)| *uuid == node.uuid).map(|(_, it)| &**it)
    }

    /// Returns the block read and write settings of this handle.
    pub fn settings(&self) -> &BlockSettings {
        &self.settings
    }

    /// Host and port of a node's command service.
    pub fn address(&self, node: &Node) -> String {
        let settings = &self.settings;
        let host = if settings.use_hostname { &node.host } else { &node.ip };
        join(host, node.standalone_port.unwrap_or(settings.standalone_port))
    }

    /// Host and port of a node's Raft client service.
    pub fn ratis_address(&self, node: &Node) -> String {
        let settings = &self.settings;
        let host = if settings.use_hostname { &node.host } else { &node.ip };
        join(host, node.ratis_port.unwrap_or(settings.ratis_port))
    }

    /// Sends one command and waits for its answer, whatever the result code.
    ///
    /// # Errors
    /// [`BlockError::Unreachable`].
    #[compile_once]
    pub async fn exchange(
        &self,
        node: &Node,
        request: ContainerCommandRequestProto,
    ) -> Result<ContainerCommandResponseProto, BlockError> {
        self.exchange_boxed(node, request).await
    }

    /// Boxes the future so that it is compiled once here, not in every crate that awaits it.
    fn exchange_boxed<'a>(
        &'a self,
        node: &'a Node,
        request: ContainerCommandRequestProto,
    ) -> BoxFuture<'a, Result<ContainerCommandResponseProto, BlockError>> {
        if self.inner.parent.is_some() {
            return Box::pin(self.ask_until_lost(node, request));
        }
        Box::pin(self.ask(node, request))
    }

    async fn ask_until_lost(
        &self,
        node: &Node,
        request: ContainerCommandRequestProto,
    ) -> Result<ContainerCommandResponseProto, BlockError> {
        tokio::select! {
            biased;
            response = self.ask(node, request) => response,
            () = self.until_lost(node) => {
                Err(BlockError::Unreachable { node: self.address(node), message: LOST.to_owned() })
            }
        }
    }

    async fn ask(
        &self,
        node: &Node,
        mut request: ContainerCommandRequestProto,
    ) -> Result<ContainerCommandResponseProto, BlockError> {
        request.description_checksum = chunk_checksum::description_checksum(&request);
        let address = self.address(node);
        let unreachable =
            |message: String| BlockError::Unreachable { node: address.clone(), message };
        if let Some(transport) = self.inner.transport.get() {
            let response = transport.exchange(node, request).await;
            return response.inspect(|_| self.heard_from(node)).map_err(unreachable);
        }
        let timeout = self.settings.read_timeout;
        let answer = if let Some(local) = self.local(node).filter(|_| line::is_read(&request)) {
            tokio::time::timeout(timeout, local.exchange(node, request)).await
        } else {
            let line = self.line(node, &address)?;
            let _slot = line.slots.acquire().await.map_err(|it| unreachable(it.to_string()))?;
            let answer = tokio::time::timeout(timeout, line.exchange(request)).await;
            answer.map(|result| result.map_err(|status| status_text(&status)))
        };
        let answer = answer.unwrap_or_else(|_| Err(format!("timed out after {timeout:?}")));
        answer.inspect(|_| self.heard_from(node)).map_err(unreachable)
    }

    /// Sends one command, and treats any result code other than SUCCESS as an error.
    ///
    /// # Errors
    /// [`BlockError::Unreachable`] or [`BlockError::Refused`].
    #[compile_once]
    pub async fn send(
        &self,
        node: &Node,
        request: ContainerCommandRequestProto,
    ) -> Result<ContainerCommandResponseProto, BlockError> {
        succeeded(self.exchange(node, request).await?, || self.address(node))
    }

    /// The Raft group of a pipeline.
    pub fn raft_group(&self, pipeline: &Pipeline) -> Arc<dyn RaftGroup> {
        if let Some(raft_group) = self.inner.installed.lock().get(&pipeline.id) {
            return Arc::clone(raft_group);
        }
        let mut raft_groups = self.inner.raft_groups.lock();
        let raft_group = raft_groups
            .entry(pipeline.id)
            .or_insert_with(|| crate::raft_group::connect(self, pipeline, &self.inner.ratis));
        Arc::clone(raft_group)
    }

    /// Drops the cached Raft client of a pipeline after a failure, so that the next write
    /// reconnects.
    pub fn forget_raft_group(&self, pipeline: &Pipeline) {
        self.inner.raft_groups.lock().remove(&pipeline.id);
    }

    /// Permanently replaces the Raft client of a pipeline with another implementation.
    pub fn install_raft_group(
        &self,
        pipeline: hdds_types::PipelineId,
        raft_group: Arc<dyn RaftGroup>,
    ) {
        self.inner.installed.lock().insert(pipeline, raft_group);
    }

    fn line(&self, node: &Node, address: &str) -> Result<Arc<Line>, BlockError> {
        let key = (node.uuid.clone(), address.to_owned());
        let mut channels = self.inner.channels.lock();
        if let Some(line) = channels.get(&key) {
            return Ok(line.clone());
        }
        let line =
            Arc::new(Line::new(self.channel(node, address)?, self.settings.requests_per_node_max));
        channels.insert(key, line.clone());
        Ok(line)
    }

    /// A new channel, which connects on first use.
    fn channel(&self, node: &Node, address: &str) -> Result<Channel, BlockError> {
        let settings = &self.settings;
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| BlockError::Unreachable {
                node: address.to_owned(),
                message: format!("invalid address: {error}"),
            })?
            .connect_timeout(settings.connect_timeout)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX);
        let dialer = self.inner.dialer.clone().to(Addressee::datanode(&node.uuid));
        Ok(dialer.bulk_channel(&endpoint))
    }
}

/// The response, if its result is SUCCESS.
fn succeeded(
    answer: ContainerCommandResponseProto,
    address: impl FnOnce() -> String,
) -> Result<ContainerCommandResponseProto, BlockError> {
    let code = Code::try_from(answer.result).unwrap_or(Code::ContainerInternalError);
    if code == Code::Success {
        return Ok(answer);
    }
    Err(BlockError::Refused { node: address(), code, message: answer.message.unwrap_or_default() })
}

/// `host:port`, with brackets around an IPv6 address.
fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Formats a gRPC status as its root cause, such as "connection refused", which is the part that
/// helps an operator.
fn status_text(status: &tonic::Status) -> String {
    let mut text = format!("{}: {}", status.code(), status.message());
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        text = error.to_string();
        cause = error.source();
    }
    text
}
