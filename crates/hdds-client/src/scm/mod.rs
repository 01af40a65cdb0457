//! Clients of SCM, one per port.
//!
//! ```text
//!  ScmBlockClient (9863) ──┐                        ┌─ next node, suggested leader, or same again
//!  ScmClient      (9860) ──┴─► Channel ─► RpcClient ┤
//!  ScmDatanodeClient (9861) ───────────► RpcClient  └─ rejected: ScmError for the caller
//! ```
//! Block and location clients know all SCMs and find the leader (`SCMFailoverProxyProviderBase`). A
//! datanode reports to every SCM, so its client knows one and never goes elsewhere.

use std::sync::Arc;

mod allocated;
pub mod block;
mod channel;
pub mod cluster;
pub mod datanode;
mod error;
pub mod location;
mod settings;

pub use block::ScmBlockClient;
pub(crate) use channel::Channel;
pub use datanode::ScmDatanodeClient;
pub use error::{Advice, ScmError};
pub use location::ScmClient;
pub use settings::ScmClientSettings;

/// A callback that receives the reason when calls begin to wait for an available SCM.
pub type Observer = Arc<dyn Fn(&str) + Send + Sync>;

/// `version` of every request: `ClientVersion.BUCKET_LAYOUT_SUPPORT`.
pub(crate) const CLIENT_VERSION: u32 = 3;

#[cfg(test)]
mod tests;
