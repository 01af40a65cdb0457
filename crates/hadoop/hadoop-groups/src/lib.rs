//! The groups of users (Hadoop's group mapping), and who is an administrator.
//!
//! Start reading at [`Groups`], then [`Administrators`].

mod administrators;
mod cache;
mod ldap;
mod overrides;
mod system;

pub use administrators::Administrators;
pub use cache::{Groups, Names};

/// Why a lookup failed.
#[derive(Debug)]
enum LookupError {
    /// No server accepted a connection and a bind, so the lookups of other users would fail too.
    Unavailable(anyhow::Error),
    /// The failure may concern this user alone.
    User(anyhow::Error),
}
