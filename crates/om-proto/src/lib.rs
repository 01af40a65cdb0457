//! Messages of the Ozone Manager and the records of `om.db`, generated from `proto/` at build time.
#![allow(clippy::all, clippy::pedantic, missing_docs, non_camel_case_types)]

pub mod abort;
pub mod archive;
pub mod blocks;
mod codec;
pub mod conversion;
pub mod disks;
pub mod extended;
pub mod feature_level;
pub mod fields;
pub mod fsck;
pub mod gateways;
pub mod guards;
pub mod identity;
pub mod limits;
pub mod listing;
pub mod metadata;
pub mod object;
pub mod object_lock;
pub mod open_file;
pub mod partial;
pub mod recovery;
pub mod rejections;
pub mod s3;
pub mod snapshot;
pub mod usage;

mod schemas {
    include!(concat!(env!("OUT_DIR"), "/schemas.rs"));
}

mod messages {
    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}

pub use messages::hadoop::ozone::*;
pub use om_inode as inode;
pub use schemas::hdfs_peers;

/// Records that only live in `om.db`: user volumes, prefixes and their ACLs.
pub mod storage {
    mod messages {
        include!(concat!(env!("OUT_DIR"), "/storage/messages.rs"));
    }
    pub use messages::hadoop::ozone::*;
}
