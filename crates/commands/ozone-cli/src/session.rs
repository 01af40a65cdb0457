//! The settings, clients and runtime of one command.

use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use ozone_client::{OmAddress, OzoneClient, trace};
use ozone_config::Configuration;
use serde_json::Value;

use crate::address::{Address, Kind};
use crate::failure::Failure;
use crate::output::stderr_line;
use crate::{json, output};

/// The configuration, trace id and clients of one command invocation.
pub struct Session {
    /// The configuration of this invocation.
    pub conf: Configuration,
    /// Whether `--verbose` was given.
    pub verbose: bool,
    /// The trace id attached to every request of this command.
    trace: String,
    /// The clients that this session created, kept for cleanup after a transfer.
    clients: parking_lot::Mutex<Vec<OzoneClient>>,
}

/// Environment variable that supplies a trace id instead of a generated one.
const TRACE_VARIABLE: &str = "OZONE_TRACE_ID";

impl Session {
    /// Creates a session with its own trace id. With `verbose`, the trace id is printed on stderr.
    pub fn new(conf: Configuration, verbose: bool) -> Self {
        let trace = match std::env::var(TRACE_VARIABLE) {
            Ok(given) if !given.is_empty() => given,
            _ => trace::new(),
        };
        if verbose {
            stderr_line!("trace {}", trace::id_of(&trace).unwrap_or_default());
        }
        Self { conf, verbose, trace, clients: parking_lot::Mutex::default() }
    }

    /// Parses the positional parameter at `index` as an Ozone address.
    ///
    /// # Errors
    /// The text is not an address of the given `kind`.
    pub fn address(&self, text: &str, kind: Kind, index: usize) -> Result<Address, Failure> {
        Address::parse(text).and_then(|address| address.require(kind)).map_err(|reason| {
            Failure::usage(format!(
                "Invalid value for positional parameter at index {index} (<value>): cannot \
                 convert '{text}' to OzoneAddress \
                 (org.apache.hadoop.ozone.client.OzoneClientException: {reason})"
            ))
        })
    }

    /// Creates a client for the cluster that the address names.
    ///
    /// # Errors
    /// The scheme is not `o3`, or the configuration has no address for the cluster's OMs.
    pub fn client(&self, address: &Address) -> Result<OzoneClient, Failure> {
        address.require_scheme().map_err(Failure::new)?;
        self.client_of(&address.om)
    }

    /// Creates a client for the given Ozone Managers. It prints the reason for a retry on stderr
    /// whenever the reason changes. A command is one job, so it changes nothing after a restore.
    ///
    /// # Errors
    /// The configuration has no address for the OMs.
    pub fn client_of(&self, om: &OmAddress) -> Result<OzoneClient, Failure> {
        let client = OzoneClient::new(&self.conf, om)?.for_job();
        let last_reason = parking_lot::Mutex::new(String::new());
        client.om().observe(Arc::new(move |reason| {
            let mut last_reason = last_reason.lock();
            if *last_reason != reason {
                stderr_line!("{reason}; retrying");
                reason.clone_into(&mut last_reason);
            }
        }));
        self.clients.lock().push(client.clone());
        Ok(client)
    }

    /// Runs a command that only talks to the Ozone Manager, on this thread.
    ///
    /// # Errors
    /// Those of the command.
    pub fn block_on<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let outcome = runtime.block_on(self.traced(work));
        // DNS lookups can hang, so shut down without waiting for them.
        runtime.shutdown_background();
        outcome
    }

    /// Runs a command that transfers data, with separate worker threads for network I/O.
    ///
    /// # Errors
    /// The error of the command.
    pub fn block_on_transfer<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(transfer_threads())
            .enable_all()
            .build()?;
        let outcome = runtime.block_on(self.traced(work));
        let clients = self.clients.lock().clone();
        clients.iter().for_each(|client| runtime.block_on(client.clean_up()));
        runtime.shutdown_background();
        outcome
    }

    /// Runs `work` under the session's trace id. The future is boxed so that the runtime code is
    /// compiled once per result type, not per command.
    fn traced<'a, T: 'a>(
        &'a self,
        work: impl Future<Output = Result<T, Failure>> + 'a,
    ) -> LocalBoxFuture<'a, Result<T, Failure>> {
        Box::pin(trace::scope(&self.trace, "sh", work))
    }

    /// Prints one line on stdout.
    ///
    /// # Errors
    /// Stdout cannot be written.
    pub fn print(&self, line: &str) -> Result<(), Failure> {
        output::line(line)
    }

    /// Pretty-prints JSON on stdout.
    ///
    /// # Errors
    /// Stdout cannot be written.
    pub fn print_json(&self, value: &Value) -> Result<(), Failure> {
        self.print(&json::pretty(value))
    }
}

/// Returns the number of network threads for a data transfer. Two are enough for one client, and
/// one core is left for the command's own thread.
pub fn transfer_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).clamp(1, 2))
}
