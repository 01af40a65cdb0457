//! Block locations, and the writers and readers of blocks.

pub mod any;
mod chunk;
mod chunk_lists;
mod durable;
pub mod exclude;
mod failover;
mod finalize;
mod length;
pub mod location;
mod memory;
mod reader;
mod source;
mod striped;
pub mod token;
mod writer;

pub use chunk::Chunk;
pub(crate) use chunk_lists::ChunkLists;
pub use durable::sync_block;
pub use exclude::{Exclude, ExcludeList};
pub use finalize::{finalize_block, finalize_in_pipeline};
pub use length::{BlockLength, Replicas, longest_replica};
pub use location::{BlockLocation, Node, Pipeline};
pub use reader::{BlockReader, SHORT_BYTES_MAX, block_chunks};
pub use striped::{BlockGroup, StripeReader, StripeWriter, group_length};
pub use writer::{BlockWriter, Written};
