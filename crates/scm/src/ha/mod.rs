//! The SCMs of a service, as one replicated service.
//!
//! ```text
//!  member      who belongs to it, by the configuration and by the Raft group
//!  checkpoint  the tables of this one, for others: InterSCMProtocolService, port 9895
//!  install     fetches those of the leader, and puts them in the place of its own while everything runs
//!  agreement   whether all hold the same rows
//!  change      taking members in, letting them go, handing leadership over
//! ```

pub mod agreement;
pub mod change;
pub mod checkpoint;
pub mod install;
mod member;
#[cfg(test)]
mod tests;

pub use member::{HaManager, Member};
