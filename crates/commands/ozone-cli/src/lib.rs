//! What all commands of `ozone` share: global options, addresses, clients, output and exit codes.
//!
//! Streams and exit codes follow the Java commands; see [`failure`]. Start reading at [`Session`].

pub mod address;
pub mod failure;
mod global;
pub mod infile;
pub mod json;
pub mod model;
pub mod outfile;
pub mod output;
pub mod progress;
pub mod s3_secret;
pub mod service;
mod session;
pub mod signals;
pub mod time;

pub use failure::Failure;
pub use global::GlobalArgs;
pub use session::{Session, transfer_threads};
