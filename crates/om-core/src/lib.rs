//! The deterministic core of the Ozone Manager: which rows each request changes, and what it
//! returns.
//!
//! ```text
//!  request ─► command::prepare  (leader: names, links, layout; what must be brought from outside)
//!             command::apply    (every replica, in log order) ─► Namespace: reads + edits
//!                                                                  │ edits on success only
//!  query   ─► command::read  ◄─── TableCache: unflushed rows over a Store ◄─┘
//! ```
//! Invariants: no clock, no random numbers, no threads, no I/O beyond [`ozone_db::Store`]. `apply`
//! reads only the namespace and its request, so that every OM writes the same rows. Validation
//! precedes the first edit, and a rejected request changes nothing but the applied index.
//!
//! Start reading at [`command`], then [`layout`] (how a path becomes a row) and [`cache`].

pub mod acl;
mod amount;
pub mod cache;
pub mod command;
pub mod conversion;
pub mod deleted_keys;
pub mod deletion;
pub mod encryption;
pub mod error;
mod extension;
pub mod feature_level;
mod implicit_directories;
mod journal;
pub mod key;
mod key_table;
pub mod layout;
pub mod lease;
pub mod lifecycle;
pub mod limits;
pub mod names;
pub mod namespace;
mod object_model;
mod operation;
#[expect(deprecated, reason = "the field of the parts is where 2.2.0 keeps them")]
pub mod parts;
pub mod quota;
mod reclaim;
pub mod references;
pub mod replication;
pub mod request_type;
pub mod reserved;
pub mod rights;
pub mod rules;
mod settlement;
pub mod snapshots;
mod summary;
pub mod tables;
pub mod tenants;
mod tracking;
pub mod trash;
pub mod usage;
pub mod versions;

pub use cache::{Applied, TableCache};
pub use error::{Failure, OmError};
pub use feature_level::FeatureLevel;
pub use namespace::{At, Namespace};
pub use operation::Operation;
pub use rules::{Agreed, Rules};
