//! How the block layer recognizes the containers and blocks in which an OM service archives its namespace.

/// Follows the id of the service in the owner of its archive's containers. Alone, it is the user in their block tokens.
pub const OWNER_SUFFIX: &str = "#archive";
/// The key of the service's id in the metadata of a block. Each chunk has it too, without the id.
pub const SERVICE_KEY: &str = "archive";
/// The key of the block's label in its metadata. Only the OM interprets it.
pub const LABEL_KEY: &str = "label";
/// The value of [`SERVICE_KEY`] in a chunk that deletions wait for.
pub const URGENT: &str = "urgent";

/// The owner of the containers of a service's archive.
pub fn owner(service: &str) -> String {
    format!("{service}{OWNER_SUFFIX}")
}

/// The service whose archive is this owner of containers.
pub fn service_of(owner: &str) -> Option<&str> {
    owner.strip_suffix(OWNER_SUFFIX)
}
