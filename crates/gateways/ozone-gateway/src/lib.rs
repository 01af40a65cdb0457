//! What the S3, HDFS and NBD gateways and the console share.
//!
//! ```text
//!  client ─► Upload ───► KeyWriter        each holds a Share of one MemoryBudget, which grows while its
//!  client ◄─ Download ◄─ KeyReader        client is fast and memory is free, and shrinks otherwise
//!  Heartbeats ─► every Ozone Manager ─► ozone admin status
//!  GuardWatch ◄─ the leader: access control and the single account
//! ```
//! Invariant: a transfer never waits for memory while it holds some, so transfers cannot deadlock.

mod budget;
mod download;
mod guards;
mod heartbeats;
mod refresher;
pub mod relay;
mod sizing;
mod upload;

pub use budget::{MemoryBudget, Share};
pub use download::Download;
pub use guards::{GuardKeeper, GuardWatch};
pub use heartbeats::Heartbeats;
pub use om_proto::gateways::Kind;
pub use refresher::Refresher;
pub use sizing::{BudgetSetting, process_budget_bytes};
pub use upload::{CHECK_INTERVAL, Sink, Upload};
