//! Runs the async code of clients and datanodes, on tokio's paused clock, and carries its commands over the simulated network.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, poll_fn};
use hdds_client::{BlockSettings, Datanodes, Node, Transport};
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    Result as Code, Type,
};
use hdds_types::ContainerId;
use parking_lot::Mutex;
use ratis_core::Millis;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use crate::world::{Event, World};

/// Until a command to a datanode that is cut off fails.
const TIMEOUT_MS: Millis = 2_000;
/// Between two turns of the tasks when nothing else wakes them.
const TICK_MS: Millis = 100;

/// What the world does with the result of a task.
pub type Continuation = Box<dyn FnOnce(&mut World)>;
/// Async code. That of a datanode ends with its process.
pub type Task = Pin<Box<dyn Future<Output = Continuation>>>;
/// Takes the response to a command.
pub type Caller = oneshot::Sender<Result<Response, String>>;

/// A command on its way to a port 9859.
pub struct DatanodeRequest {
    /// The datanode that sends it; `None` for a client.
    from: Option<usize>,
    address: usize,
    request: Request,
    caller: Caller,
}

struct Wire {
    from: Option<usize>,
    calls: Arc<Mutex<Vec<DatanodeRequest>>>,
}

impl Transport for Wire {
    fn exchange(
        &self,
        to: &Node,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, String>> {
        let address = to.ip.rsplit('.').next().and_then(|last| last.parse().ok());
        let address = address.expect("datanodes have IPv4 addresses");
        let (caller, response) = oneshot::channel();
        self.calls.lock().push(DatanodeRequest { from: self.from, address, request, caller });
        Box::pin(
            response
                .map(|received| received.unwrap_or_else(|_| Err("the run has ended".to_owned()))),
        )
    }
}

/// The tasks of clients, and the runtime of all.
pub struct Tasks {
    /// Those of clients.
    pub of_clients: Vec<Task>,
    calls: Arc<Mutex<Vec<DatanodeRequest>>>,
    /// When they last had a turn.
    turn_at: Millis,
    is_tick_queued: bool,
    runtime: Runtime,
}

impl Default for Tasks {
    fn default() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let (of_clients, calls, turn_at, is_tick_queued) = Default::default();
        let runtime = runtime.expect("a runtime without I/O needs nothing of the system");
        Self { of_clients, calls, turn_at, is_tick_queued, runtime }
    }
}

impl World {
    /// The datanodes as a datanode or a client reaches them. A writer commits after every stripe.
    pub fn datanodes(&self, from: Option<usize>) -> Datanodes {
        let mut settings = BlockSettings::default();
        (settings.bytes_per_checksum, settings.flush_bytes) = (128, 1);
        Datanodes::over(settings, Arc::new(Wire { from, calls: self.tasks.calls.clone() }))
    }

    /// Starts a task of a datanode, or of a client.
    pub fn spawn(&mut self, on: Option<usize>, task: impl Future<Output = Continuation> + 'static) {
        match on {
            Some(node) => self.process(node).tasks.push(Box::pin(task)),
            None => self.tasks.of_clients.push(Box::pin(task)),
        }
        self.after(0, Event::Tasks { is_tick: false });
    }

    /// Runs all tasks until they wait.
    pub fn run_tasks(&mut self, is_tick: bool) {
        self.tasks.is_tick_queued &= !is_tick;
        let processes = self.nodes.iter_mut().filter_map(|node| node.process.as_mut());
        let mut lists: Vec<_> = processes.map(|it| &mut it.tasks).collect();
        lists.push(&mut self.tasks.of_clients);
        if lists.iter().all(|list| list.is_empty()) {
            return;
        }
        let elapsed = self.now - std::mem::replace(&mut self.tasks.turn_at, self.now);
        let mut ended = Vec::new();
        let poll_all = poll_fn(|context| {
            for list in &mut lists {
                list.retain_mut(|task| match task.as_mut().poll(context) {
                    Poll::Ready(continuation) => {
                        ended.push(continuation);
                        false
                    }
                    Poll::Pending => true,
                });
            }
            Poll::<()>::Pending
        });
        // A paused clock moves only when every task waits.
        let turn = Duration::from_millis(elapsed.clamp(1, TICK_MS));
        let _ = self.tasks.runtime.block_on(async { tokio::time::timeout(turn, poll_all).await });
        let calls = std::mem::take(&mut *self.tasks.calls.lock());
        for call in calls {
            let delay = self.latency();
            self.after(delay, Event::Call(Box::new(call)));
        }
        ended.into_iter().for_each(|continuation| continuation(self));
        for node in 0..self.nodes.len() {
            if self.nodes[node].process.is_some() && self.nodes[node].machine.has_jobs() {
                self.follow_up(node);
            }
        }
        if !std::mem::replace(&mut self.tasks.is_tick_queued, true) {
            self.after(TICK_MS, Event::Tasks { is_tick: true });
        }
    }

    /// A command arrives at the datanode that has its address now.
    pub fn serve_call(
        &mut self,
        DatanodeRequest { from, address, request, caller }: DatanodeRequest,
    ) {
        let node = self.nodes.iter().rposition(|node| node.address == address);
        let node = node.expect("SCM names only datanodes that exist");
        let (delay, response) = if self.nodes[node].process.is_none() {
            (self.latency(), Err("connection refused".to_owned()))
        } else if from != Some(node) && !self.are_connected(from.unwrap_or(node), node) {
            (TIMEOUT_MS, Err("timed out".to_owned()))
        } else {
            let _span = tracing::info_span!("dn", node).entered();
            (self.latency(), self.serve(node, from.is_none(), request))
        };
        self.after(delay, Event::Response(caller, Box::new(response)));
    }

    fn serve(
        &mut self,
        node: usize,
        is_client: bool,
        request: Request,
    ) -> Result<Response, String> {
        let (kind, id) = (request.cmd_type(), ContainerId(request.container_id.cast_unsigned()));
        let committed = request.put_block.as_ref().map(|put| put.block_data.block_id);
        let dispatcher = self.process(node).dispatcher.clone();
        let machine = self.nodes[node].machine.clone();
        if kind == Type::CreateContainer {
            self.missed.replica_is_imported(id, node);
        }
        let mut served = Box::pin(dispatcher.serve(request));
        let response = loop {
            match served.as_mut().now_or_never() {
                Some(response) => break response,
                None if machine.has_jobs() => machine.run_jobs(),
                None => panic!("a request waits for nothing"),
            }
        };
        drop(served);
        drop(dispatcher);
        let is_stopped = machine.hardware().is_stopped;
        if response.result() != Code::Success {
            tracing::info!(?kind, container = %id, error = response.message(), "a request failed");
        } else if let Some(block) = committed.filter(|_| is_client && !is_stopped) {
            let index = block.replica_index().cast_unsigned();
            self.oracle.unit_is_committed((id, block.local_id), node, index);
        }
        self.follow_up(node);
        if is_stopped { Err("connection reset".to_owned()) } else { Ok(response) }
    }
}
