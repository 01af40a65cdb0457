//! The Ozone Manager server: RPC in front of `om-core`, Raft and RocksDB behind it.
//!
//! ```text
//!  rpc ─► read?  ─► om_core::read over the table cache ─► locations (pipelines) ─► reply
//!    └──► submit: om_core::prepare (leader) ─► data key (encrypted buckets: KMS)
//!                                           ─► blocks (pool, refilled from SCM) ─► multiraft
//!                                                                                     │ log synced
//!         reply ◄─ state_machine: om_core::apply ─► table cache ◄─────────────────────┘
//!                                        double_buffer ─► one RocksDB batch + transaction info
//! ```
//! Invariants: a write is answered once the log holds it and it is applied; RocksDB follows behind,
//! and the row `#TRANSACTIONINFO` in each batch says how far, so that a restart replays the rest.
//! Apply reads no clock and makes no call. Several Ozone Managers are one Raft group (`ha/`): a follower that the
//! log does not reach any more takes over the state of the leader. Start reading at `server.rs` and `parts.rs`.

mod abort;
mod admin;
mod admission;
mod allocator;
mod archive;
mod audit;
mod authorizer;
mod balance;
mod blocks;
mod clock;
mod cluster;
mod compaction;
mod current;
mod database;
mod directory_quotas;
mod double_buffer;
mod encryption;
mod gateways;
mod grpc;
mod ha;
mod history;
mod http;
mod identity;
mod ids;
mod init;
mod inodes;
mod kept_replies;
mod locations;
mod metrics;
mod new_blocks;
mod outstanding;
mod parts;
mod prefetch;
mod prepare;
mod protection_record;
mod provisional_guard;
mod queries;
mod quota_repair;
mod raft_handle;
mod reconfig;
pub mod recovery;
mod reference_scan;
mod reserved_blocks;
mod rpc;
mod security;
mod server;
mod service;
mod service_list;
mod settings;
mod small_keys;
mod snapshots;
mod state_machine;
mod storage;
mod submit;
mod synced_lengths;
mod tables;
mod takeover;
mod updates;
mod upgrade;
mod usage;
mod user_names;
mod users;
mod vault;
mod write_metrics;

pub use authorizer::AuthorizerClass;
pub use ha::empty::choose_start;
pub use init::{Initialized, init};
pub use om_core::FeatureLevel;
pub use server::{Om, Start};
pub use settings::Settings;
pub use upgrade::cancel_prepare;
