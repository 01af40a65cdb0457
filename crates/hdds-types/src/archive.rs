//! How the block layer recognizes the containers and blocks in which an OM service archives its namespace.

/// The suffix that turns a service id into the owner of its archive's containers. By itself, it is the user in the archive's block tokens.
pub const OWNER_SUFFIX: &str = "#archive";
/// The metadata key under which a block stores the service id. Each chunk has this key too, but not the id.
pub const SERVICE_KEY: &str = "archive";
/// The key of the block's label in its metadata. Only the OM interprets it.
pub const LABEL_KEY: &str = "label";
/// The value of [`SERVICE_KEY`] in a chunk that deletions wait for.
pub const URGENT: &str = "urgent";

/// The owner of the containers of a service's archive.
pub fn owner(service: &str) -> String {
    format!("{service}{OWNER_SUFFIX}")
}

/// Returns the service id if `owner` is the owner of an archive's containers.
pub fn service_of(owner: &str) -> Option<&str> {
    owner.strip_suffix(OWNER_SUFFIX)
}
