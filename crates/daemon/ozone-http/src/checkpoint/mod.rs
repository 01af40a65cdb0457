//! The database of an Ozone Manager or SCM as a tar archive over HTTP (`OMDBCheckpointServlet`): for members that are
//! behind, for Recon and for backups.
//!
//! `/v2/dbCheckpoint` names a file by its inode and modification time, so that a client can list those that it has already.
//! `/dbCheckpoint` gives the files their own names. Only the leader responds.

mod fetch;
mod serve;

pub use fetch::{Fetched, FileMap, SOURCE, fetch, fetch_throttled};
pub use serve::{Source, routes};

/// The entry of an archive that says where its files belong: lines of `place\tname`.
const HARD_LINK_FILE: &str = "hardLinkFile";
