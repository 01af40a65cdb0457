//! Messages with which administrators examine the archive of an OM service. Java Ozone has none of them.

use prost::{Enumeration, Message};

/// The RPC method of `OMAdminProtocol`.
pub const METHOD: &str = "archive";

/// A request to the leader.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Request {
    /// What to do.
    #[prost(enumeration = "Action", tag = "1")]
    pub action: i32,
    /// Whose archive to delete.
    #[prost(string, tag = "2")]
    pub service: String,
}

/// What a [`Request`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum Action {
    /// Checks that each stream has all its blocks.
    Check = 0,
    /// Frees the blocks of deleted keys without waiting for the archive, until it has caught up.
    Suspend = 1,
    /// Frees all blocks of an archive that is no longer written.
    Delete = 2,
    /// Waits until the archive has all that is applied.
    Flush = 3,
}

/// The leader's response.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Response {
    /// Why the request failed.
    #[prost(string, optional, tag = "1")]
    pub error: Option<String>,
    /// The id of the service.
    #[prost(string, tag = "2")]
    pub service: String,
    /// Whether the leader archives its database.
    #[prost(bool, tag = "3")]
    pub is_enabled: bool,
    /// `ozonide.om.archive.window`.
    #[prost(uint64, tag = "4")]
    pub window_ms: u64,
    /// After [`Action::Check`], the furthest first.
    #[prost(message, repeated, tag = "5")]
    pub streams: Vec<Stream>,
    /// The other services that have an archive in the cluster.
    #[prost(string, repeated, tag = "6")]
    pub other_services: Vec<String>,
    /// After [`Action::Delete`].
    #[prost(uint64, tag = "7")]
    pub deleted_blocks: u64,
}

/// An uninterrupted part of one member's archive. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Stream {
    /// Its id.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The member.
    #[prost(string, tag = "2")]
    pub node: String,
    /// The history of the service.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// Whether it is the newest stream of a present member.
    #[prost(bool, tag = "4")]
    pub is_live: bool,
    /// Whether it has ever had a complete checkpoint.
    #[prost(bool, tag = "5")]
    pub has_checkpoint: bool,
    /// The time of its oldest checkpoint.
    #[prost(uint64, optional, tag = "6")]
    pub since_ms: Option<u64>,
    /// The time of its last change.
    #[prost(uint64, tag = "7")]
    pub until_ms: u64,
    /// The log index of that change.
    #[prost(uint64, tag = "8")]
    pub index: u64,
    /// The size of all blocks of its member in this epoch, on one replica.
    #[prost(uint64, tag = "9")]
    pub bytes: u64,
    /// Why that change cannot be restored.
    #[prost(string, optional, tag = "10")]
    pub problem: Option<String>,
}
