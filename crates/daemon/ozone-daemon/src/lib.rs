//! What every daemon shares: logging, signals, directories and `VERSION` files.
//!
//! - [`logging`]: structured logs on standard error; levels by `OZONE_LOG` and at run time.
//! - [`audit`]: audit logs in Ozone's format.
//! - [`stop`]: waits for the signal that ends a daemon.
//! - [`directories`]: metadata directories (`ozone.metadata.dirs` and related settings).
//! - [`limits`]: the open file limit, and errors from resource exhaustion.
//! - [`location`]: entries of disk lists: paths, URIs and storage types.
//! - [`durable`]: small files and new directories that survive a power cut.
//! - [`discard`]: the one checked way to remove a database or a checkpoint.
//! - [`archive`], [`exchange`], [`install`]: transfer a database between members of a Raft group, and install
//!   it.
//! - [`diverged`]: keeps a member whose database has diverged from starting.
//! - [`recovery`]: the steps of `ozone repair restore`.
//! - [`release`]: the version and commit that this process runs.
//! - [`permissions`]: restricts directories to their owner.
//! - [`properties`]: Java properties text, the format of `VERSION` and `raft-meta` files.

pub mod archive;
pub mod audit;
mod clock;
pub mod directories;
pub mod discard;
pub mod diverged;
pub mod durable;
pub mod exchange;
mod host;
pub mod install;
pub mod limits;
pub mod location;
pub mod logging;
pub mod master_keys;
pub mod memory;
pub mod pace;
pub mod permissions;
pub mod properties;
pub mod racks;
pub mod recovery;
pub mod release;
pub mod removed;
pub mod stop;
pub mod tasks;
pub mod topology_schema;

pub use clock::now_ms;
pub use host::host_name;
