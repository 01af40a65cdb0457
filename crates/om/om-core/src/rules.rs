//! The rules that apply to every request that changes the namespace: permissions, versions, leases, quotas, snapshots and the reclaiming of
//! blocks. The plans of the background services are here too.

pub(crate) mod caller;
pub mod conversion;
pub mod deleted_keys;
pub mod deletion;
pub(crate) mod directories;
pub(crate) mod disks;
pub mod encryption;
pub mod epoch;
pub(crate) mod extension;
pub(crate) mod identities;
pub(crate) mod implicit_directories;
pub(crate) mod inheritance;
pub(crate) mod key_table;
pub mod lease;
pub(crate) mod lease_recovery;
pub mod lifecycle;
pub mod limits;
pub(crate) mod object_model;
pub(crate) mod operation;
#[expect(deprecated, reason = "the field of the parts is where 2.2.0 keeps them")]
pub mod parts;
pub(crate) mod permissions;
pub(crate) mod protected_directories;
pub mod quota;
pub(crate) mod reclaim;
pub mod references;
pub mod request_type;
pub mod reserved;
pub mod rights;
pub(crate) mod server_side_encryption;
mod settings;
pub(crate) mod settlement;
pub mod snapshots;
pub mod tenants;
pub(crate) mod transaction;
pub mod usage;
pub mod versions;

pub use protected_directories::ProtectedDirectories;
pub use settings::{Admins, Authorizer, Rules, SEALED, StoredUsers, Vault};
