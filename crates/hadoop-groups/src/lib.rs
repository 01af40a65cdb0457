//! The groups of users (Hadoop's group mapping), and who is an administrator.
//!
//! Start reading at [`Groups`], then [`Administrators`].

mod administrators;
mod cache;
mod ldap;
mod system;

pub use administrators::Administrators;
pub use cache::{Groups, Names};
