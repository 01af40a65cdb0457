//! Messages with which SCM says where the archives of OM services may be. Java Ozone has none of them.

use prost::Message;

use crate::hdds::DatanodeDetailsProto;

/// The method of `StorageContainerLocationProtocol`.
pub const METHOD: &str = "locateArchives";

/// Asks for a page of containers.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Request {
    /// The lowest container id.
    #[prost(uint64, tag = "1")]
    pub start: u64,
}

/// A page of containers.
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    /// Those of archives, and the replicated ones whose owner SCM does not know.
    #[prost(message, repeated, tag = "1")]
    pub containers: Vec<Container>,
    /// The start of the next page.
    #[prost(uint64, optional, tag = "2")]
    pub next: Option<u64>,
    /// All that have registered; only in the first page.
    #[prost(message, repeated, tag = "3")]
    pub datanodes: Vec<Datanode>,
    /// See [`crate::recovery::State::window_dropped_ms`].
    #[prost(uint64, tag = "4")]
    pub window_dropped_ms: u64,
}

/// A container that may have blocks of an archive.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Container {
    /// Its id.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The service whose archive owns it, if SCM knows the owner.
    #[prost(string, optional, tag = "2")]
    pub service: Option<String>,
    /// The UUIDs of the datanodes that have a replica, or will have one with the first write.
    #[prost(string, repeated, tag = "3")]
    pub datanodes: Vec<String>,
}

/// A registered datanode.
#[derive(Clone, PartialEq, Message)]
pub struct Datanode {
    /// Its id and addresses.
    #[prost(message, required, tag = "1")]
    pub details: DatanodeDetailsProto,
    /// Whether it sends heartbeats.
    #[prost(bool, tag = "2")]
    pub is_alive: bool,
    /// Whether its replicas have been moved to other datanodes for good.
    #[prost(bool, tag = "3")]
    pub is_decommissioned: bool,
}
