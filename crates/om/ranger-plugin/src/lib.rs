//! What Ranger's plugin does in a Java OM: it follows the policies of a Ranger Admin, and writes Ranger's audit records.
//!
//! ```text
//!  Ranger Admin ─► admin ─► refresh ─► Plugin::engine() ─► the OM's decisions ─► Plugin::record ─► audit ─► a file, the log, Solr
//!                              ▲ ▼
//!                       the cache directory
//! ```
//! A download that fails or cannot be parsed changes nothing, so the last good one stays in force. Before the first, only the
//! superusers are allowed anything. Start reading at `refresh.rs`.

mod admin;
mod audit;
mod endpoint;
mod plugin;
mod refresh;
mod settings;

pub use admin::Document;
pub use plugin::{Plugin, Running};
pub use settings::{Review, Settings};
