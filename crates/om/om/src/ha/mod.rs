//! High availability: the OMs of a service as one Raft group.
//!
//! ```text
//!  member         the configured members
//!  checkpoint     serves om.db at GET /v2/dbCheckpoint
//!  install        replaces om.db with the leader's checkpoint
//!  empty          starts a member that has no state
//!  agreement      detects divergence between members
//!  feature_level  the rules that all members apply
//!  change         adds and removes members
//!  tuning         settings of the log and of elections
//! ```

pub(crate) mod agreement;
pub(crate) mod change;
pub(crate) mod checkpoint;
pub(crate) mod empty;
pub(crate) mod feature_level;
pub(crate) mod install;
mod member;
pub(crate) mod rival;
mod tuning;

pub(crate) use member::{Member, RATIS_PORT, members};
pub(crate) use tuning::Tuning;
