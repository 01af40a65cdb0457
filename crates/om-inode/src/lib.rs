//! HDFS's model of files and directories, as the Ozone Manager and the HDFS gateways share it.
//!
//! `proto/ozonide/inode.proto` has the requests. What they store is metadata of keys, directories and buckets ([`property`]), so the rows keep
//! Java Ozone's format, and snapshots and backups need no special case. [`Permission`] and [`acl`] are the rules of the HDFS
//! Permissions Guide for one inode; paths are the Ozone Manager's matter.

pub mod acl;
mod permission;
pub mod property;
mod requests;
mod umask;

mod schemas {
    include!(concat!(env!("OUT_DIR"), "/schemas.rs"));
}

pub use permission::{Access, Permission, STICKY, SUPERUSER};
pub use requests::CallOrigin;
pub use schemas::inode::change::Action;
pub use schemas::inode::query::Question;
pub use schemas::inode::*;
pub use umask::Umask;
