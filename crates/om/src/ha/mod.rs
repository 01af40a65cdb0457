//! The Ozone Managers of a service, as one replicated service.
//!
//! ```text
//!  members     who belongs to it, by the configuration
//!  checkpoint  the state of this one, for others: GET /v2/dbCheckpoint
//!  install     downloads the state of the leader, and puts it in the place of om.db while everything runs
//!  empty       the start of a member without a state
//!  agreement   whether all hold the same rows
//!  feature_level  what all can apply
//!  change      taking members in, and letting them go
//!  tuning      settings of the log and of elections
//! ```

pub(crate) mod agreement;
pub(crate) mod change;
pub(crate) mod checkpoint;
pub(crate) mod empty;
pub(crate) mod feature_level;
pub(crate) mod install;
mod member;
mod tuning;

pub(crate) use member::{Member, RATIS_PORT, members};
pub(crate) use tuning::Tuning;
