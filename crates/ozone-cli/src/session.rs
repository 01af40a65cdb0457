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

/// What every command works with.
pub struct Session {
    /// Settings of this call.
    pub conf: Configuration,
    /// `--verbose`.
    pub verbose: bool,
    /// The id that everything caused by this command carries.
    trace: String,
    /// The clients that it has handed out.
    clients: parking_lot::Mutex<Vec<OzoneClient>>,
}

/// Environment variable with an id to use instead of a new one.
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

    /// Reads the positional parameter at `index`, an address.
    ///
    /// # Errors
    /// It does not name a `kind`.
    pub fn address(&self, text: &str, kind: Kind, index: usize) -> Result<Address, Failure> {
        Address::parse(text).and_then(|address| address.require(kind)).map_err(|reason| {
            Failure::usage(format!(
                "Invalid value for positional parameter at index {index} (<value>): cannot \
                 convert '{text}' to OzoneAddress \
                 (org.apache.hadoop.ozone.client.OzoneClientException: {reason})"
            ))
        })
    }

    /// A client of the cluster that the address names.
    ///
    /// # Errors
    /// Its scheme is not `o3`, or the configuration does not say where it is.
    pub fn client(&self, address: &Address) -> Result<OzoneClient, Failure> {
        address.require_scheme().map_err(Failure::new)?;
        self.client_of(&address.om)
    }

    /// A client of these Ozone Managers. Says on stderr, once, if it has to wait.
    ///
    /// # Errors
    /// The configuration does not say where they are.
    pub fn client_of(&self, om: &OmAddress) -> Result<OzoneClient, Failure> {
        let client = OzoneClient::new(&self.conf, om)?;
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

    /// Runs a command that moves data: the network has threads of its own.
    ///
    /// # Errors
    /// Those of the command.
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

    /// Boxed: the runtime is compiled once for all commands with one kind of result.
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

/// Threads for the network while a command moves data. Two are enough for one client, and its own thread wants a core, too.
pub fn transfer_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).clamp(1, 2))
}
