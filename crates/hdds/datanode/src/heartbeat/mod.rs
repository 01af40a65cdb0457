//! Heartbeats to SCM, and the execution of its commands.
//!
//! ```text
//!  containers, pipelines ─► Outbox ─┬─► endpoint of SCM 1 ─► GETVERSION ► REGISTER ► HEARTBEAT …
//!                                   └─► endpoint of SCM 2, Recon           │ commands
//!                                                  Executor ◄──────────────┘
//! ```
//! Changes, actions and command statuses are queued in every endpoint's mailbox. A heartbeat
//! empties the mailbox, and requeues what was not delivered. Node, container and pipeline reports
//! are built when they are sent.

pub mod capacity;
pub(crate) mod claims;
pub mod commands;
pub mod endpoint;
mod leadership;
mod new_pipelines;
mod om_services;
mod outbox;
mod pipeline_close;
mod queue;
pub mod reports;

pub use leadership::Leadership;
pub(crate) use om_services::OmServices;
pub use outbox::{Mail, Mailbox, Outbox};
pub use queue::{Commands, Executor, QueuedCommand};
