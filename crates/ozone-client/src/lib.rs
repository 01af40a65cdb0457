//! Volumes, buckets and keys for clients.
//!
//! ```text
//!  fs: files and directories, on top of all of it
//!  OzoneClient ──► om: OmClient ──► failover ──► hadoop-rpc ──► Ozone Manager
//!      │ volume, bucket, acl, key: one file per noun
//!      └─► key::writer, key::reader ──► hdds-client: blocks ──► datanodes
//!               └─► key::encryption ──► hadoop-kms: data keys, in encrypted buckets
//! ```
//! * The identity of a call (client id, call id) is kept over every retry and failover, so that a
//!   write resent after a change of leader is answered from the retry cache.
//! * Failures the Ozone Manager reports carry its own status name and message ([`OmError`]).
//! * Nothing here prints; long waits are told to an observer ([`OmClient::observe`]).
//!
//! Start reading at [`OzoneClient`], then [`om::failover`].

pub mod acl;
pub mod admin;
pub mod bucket;
pub mod delegation;
mod directories;
mod error;
pub mod fs;
pub mod key;
mod links;
pub mod names;
pub mod om;
mod paging;
pub mod replication;
pub mod s3_secret;
pub mod settings;
pub mod snapshot;
pub mod tenant;
mod trust;
pub mod usage;
pub mod user;
pub mod volume;

use std::sync::Arc;

use hadoop_auth::NameRules;
use hadoop_kms::KmsClient;
use ozone_config::Configuration;
use ozone_transport::Dialer;
use tokio::sync::OnceCell;
use tokio_util::task::TaskTracker;

pub use acl::{Acl, AclVerdict};
pub use bucket::Bucket;
pub use error::{ClientError, OmError};
pub use hadoop_rpc::trace;
pub use om::{OmAddress, OmClient};
pub use settings::ClientSettings;
pub use volume::Volume;

/// Quota value for "no limit".
pub const QUOTA_RESET: i64 = -1;
/// Quota value of volumes and buckets that are older than quotas.
pub const QUOTA_OLD: i64 = -2;

/// Entry point: one cluster, one user. Clones share connections.
#[derive(Clone)]
pub struct OzoneClient {
    pub(crate) om: OmClient,
    pub(crate) blocks: hdds_client::Datanodes,
    pub(crate) settings: Arc<ClientSettings>,
    pub(crate) user: Arc<str>,
    /// Who owns what is written, if that is somebody else.
    pub(crate) writer: Option<Arc<str>>,
    /// What access ids are called as users, where those are proven.
    names: Option<Arc<NameRules>>,
    /// Who keeps the keys of encrypted buckets; found on first use.
    pub(crate) key_provider: Arc<OnceCell<KmsClient>>,
    /// For the login and the trust store of `key_provider`.
    pub(crate) conf: Arc<Configuration>,
    /// For small keys.
    pub(crate) ahead: key::BlocksAhead,
    /// Aborts of open keys that are under way.
    pub(crate) aborts: TaskTracker,
    /// The blocks that lookups of keys ask for.
    pub(crate) extent: key::Extent,
}

impl OzoneClient {
    /// A client of the Ozone Manager(s) at `address`, acting as the current user
    /// (`HADOOP_USER_NAME`, else the user of the process). Connects on first use.
    ///
    /// # Errors
    /// The configuration names no such Ozone Manager, or holds a malformed value.
    pub fn new(conf: &Configuration, address: &OmAddress) -> Result<Self, ClientError> {
        let user = user::of(conf)?;
        let settings = Arc::new(ClientSettings::load(conf)?);
        let om = OmClient::new(conf, address, &user, &settings.failover)?;
        let dialer = match trust::is_needed(conf)? {
            true => Dialer::trusting(Arc::new(trust::OmTrust(om.clone())))
                .map_err(|error| ClientError::Invalid(error.to_string()))?,
            false => Dialer::default(),
        };
        let blocks = hdds_client::Datanodes::dialled_by(settings.blocks.clone(), dialer);
        let names = match hadoop_auth::is_proven(conf)? {
            true => Some(Arc::new(NameRules::read(conf)?)),
            false => None,
        };
        let (user, key_provider) = (user.into(), Arc::default());
        let (ahead, aborts) = (key::BlocksAhead::default(), TaskTracker::new());
        let (writer, extent) = (None, key::Extent::Whole);
        let conf = Arc::new(conf.clone());
        Ok(Self {
            om,
            blocks,
            settings,
            user,
            writer,
            names,
            key_provider,
            conf,
            ahead,
            aborts,
            extent,
        })
    }

    /// A client that acts for another user with all of that user's ACLs and policies, as a Hadoop proxy user. The Ozone
    /// Manager must allow it with `hadoop.proxyuser.*`. It has its own connections to the Ozone Managers.
    #[must_use]
    pub fn for_proxy_user(&self, user: &str) -> Self {
        self.for_s3_user(user, self.om.with_rpc(|rpc| rpc.for_proxy_user(user)))
    }

    /// A client that claims another user name, as `HADOOP_USER_NAME` does. Only a cluster without security accepts that. It has
    /// its own connections to the Ozone Managers.
    #[must_use]
    pub fn for_simple_user(&self, user: &str) -> Self {
        self.for_s3_user(user, self.om.with_rpc(|rpc| rpc.for_simple_user(user)))
    }

    /// The same connections, in the name of an S3 access id: it owns what is made, and its ACLs count. The Ozone Manager
    /// assumes that the caller has evaluated the S3 policies, so other servers must use [`Self::for_proxy_user`].
    #[must_use]
    pub fn for_access_id(&self, id: &str) -> Self {
        self.for_s3_user(id, self.om.for_access_id(id))
    }

    /// The same, where the Ozone Manager checks itself that this is the signature of the text.
    #[must_use]
    pub fn for_signed_text(&self, id: &str, text: &str, signature: &str) -> Self {
        self.for_s3_user(id, self.om.for_signed_text(id, text, signature))
    }

    /// The same access id, which stands for this user: one of a tenant is not named like its user.
    #[must_use]
    pub fn standing_for(&self, user: &str) -> Self {
        self.for_s3_user(user, self.om.clone())
    }

    fn for_s3_user(&self, id: &str, om: OmClient) -> Self {
        let user = self.names.as_ref().and_then(|names| names.short(id).ok());
        let user = user.map_or_else(|| id.into(), Arc::from);
        Self { om, user, ..self.clone() }
    }

    /// The same, but keys that are written belong to somebody else.
    #[must_use]
    pub fn writing_for(&self, owner: &str) -> Self {
        Self { writer: Some(owner.into()), ..self.clone() }
    }

    /// The same, for reading data that will be stored again: see [`hdds_client::Datanodes::verifying`].
    #[must_use]
    pub fn verifying(&self) -> Self {
        Self { blocks: self.blocks.verifying(), ..self.clone() }
    }

    /// Who owns what is written.
    pub fn writer(&self) -> String {
        self.writer.as_deref().unwrap_or(&self.user).to_owned()
    }

    /// The Ozone Manager, for requests that have no method here.
    pub fn om(&self) -> &OmClient {
        &self.om
    }

    /// The datanodes, for what has no method here.
    pub fn datanodes(&self) -> &hdds_client::Datanodes {
        &self.blocks
    }

    /// Who this client acts as.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Settings in force.
    pub fn settings(&self) -> &ClientSettings {
        &self.settings
    }
}
