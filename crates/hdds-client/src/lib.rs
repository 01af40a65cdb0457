//! Clients of SCM and datanodes; reading and writing blocks.
//!
//! ```text
//!  block::writer ─► raft_group (Raft client of a pipeline, 9858) ─► leader ─► followers
//!  block::reader ─► datanode (one gRPC call per command, 9859) ─► any replica
//!  block::striped ─► datanode ─► each replica of an erasure-coded block group
//!  scm::…        ─► hadoop-rpc ─► SCM 9860, 9861, 9863         addresses: where they are
//! ```
//! * A writer returns the data that no PutBlock has acknowledged, so that its owner can send it again to
//!   another block; it never claims more than a majority has committed.
//! * A reader verifies checksums and goes on with the next replica on any failure or silence.
//!
//! Start reading at [`Datanodes`], [`BlockWriter`] and [`BlockReader`].

pub mod addresses;
pub mod archive;
pub mod block;
mod datanode;
pub mod disk_balancer;
mod error;
pub mod inventory;
#[doc(hidden)]
pub mod leader_search;
#[doc(hidden)]
pub mod moved_server;
pub mod raft_group;
pub mod reserve;
mod rpc_transport;
pub mod scan;
pub mod scm;
pub mod security;
mod settings;

pub use block::{
    BlockGroup, BlockLength, BlockLocation, BlockReader, BlockWriter, Chunk, Exclude, ExcludeList,
    Node, Pipeline, Replicas, StripeReader, StripeWriter, block_chunks, finalize_block,
    finalize_in_pipeline, longest_replica,
};
pub use datanode::{CommandStream, Datanodes, Transport, command};
pub use error::BlockError;
pub use rpc_transport::RpcTransport;
pub use settings::{BlockSettings, WatchLevel};
