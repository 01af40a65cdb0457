//! What every server shares: logging, signals, directories and `VERSION` files.
//!
//! - [`logging`]: structured logs on standard error; levels by `OZONE_LOG` and at run time.
//! - [`audit`]: who did what, in the form of Ozone's audit logs.
//! - [`stop`]: waits for the signal that ends a daemon.
//! - [`directories`]: where a daemon keeps its metadata (`ozone.metadata.dirs` and its kin).
//! - [`limits`]: open files; what only this process lacks.
//! - [`location`]: entries of lists of disks: paths, URIs, the kind of disk.
//! - [`durable`]: small files and new directories that survive a power cut.
//! - [`discard`]: the one checked way to remove a database or a checkpoint.
//! - [`archive`], [`exchange`]: a database handed from one member of a ring to another, and put in the place of its own.
//! - [`diverged`]: keeps a member whose rows differ from those of the others from starting.
//! - [`recovery`]: the steps of `ozone repair restore`, `recover` and `reset`.
//! - [`permissions`]: directories for their owner only.
//! - [`properties`]: Java properties text, the form of `VERSION` and `raft-meta` files.

pub mod archive;
pub mod audit;
mod clock;
pub mod directories;
pub mod discard;
pub mod diverged;
pub mod durable;
pub mod exchange;
mod host;
pub mod limits;
pub mod location;
pub mod logging;
pub mod master_keys;
pub mod pace;
pub mod permissions;
pub mod properties;
pub mod racks;
pub mod recovery;
pub mod removed;
pub mod stop;
pub mod topology_schema;

pub use clock::now_ms;
pub use host::host_name;
