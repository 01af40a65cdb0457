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
//! * Nothing here prints; long waits are reported to an observer ([`OmClient::observe`]).
//!
//! Start reading at [`OzoneClient`], then [`om::failover`].

pub mod acl;
pub mod admin;
pub mod bucket;
pub mod delegation;
mod directories;
mod error;
pub mod fs;
pub mod guards;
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
/// The quota value of volumes and buckets that were created before Ozone supported quotas.
pub const QUOTA_OLD: i64 = -2;

/// Entry point: one cluster, one user. Clones share connections.
#[derive(Clone)]
pub struct OzoneClient {
    pub(crate) om: OmClient,
    pub(crate) blocks: hdds_client::Datanodes,
    pub(crate) settings: Arc<ClientSettings>,
    pub(crate) user: Arc<str>,
    /// The owner of newly written keys, if different from `user`.
    pub(crate) writer: Option<Arc<str>>,
    /// The rules that map access ids to short user names, if the cluster authenticates users.
    names: Option<Arc<NameRules>>,
    /// The KMS client for encrypted buckets, created on first use.
    pub(crate) key_provider: Arc<OnceCell<KmsClient>>,
    /// The configuration from which `key_provider` gets its login and trust store.
    pub(crate) conf: Arc<Configuration>,
    /// The blocks reserved for future small keys.
    pub(crate) ahead: key::BlocksAhead,
    /// Aborts of open keys that are under way.
    pub(crate) aborts: TaskTracker,
    /// The part of a key's data for which lookups request block locations.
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

    /// Makes a new client call the Ozone Manager over `om` instead of the network, and use `datanodes`. For simulations
    /// and tests.
    #[must_use]
    pub fn over(
        self,
        om: Arc<dyn hdds_client::RpcTransport>,
        datanodes: hdds_client::Datanodes,
    ) -> Self {
        self.om.set_transport(om);
        Self { blocks: datanodes, ..self }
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

    /// Returns a client that shares these connections and acts as an S3 access id, for ownership
    /// and ACL checks. The Ozone Manager assumes that the caller has evaluated the S3 policies, so
    /// other servers must use [`Self::for_proxy_user`].
    #[must_use]
    pub fn for_access_id(&self, id: &str) -> Self {
        self.for_s3_user(id, self.om.for_access_id(id))
    }

    /// Returns a client that acts as the S3 access id `id`, whose `signature` of `text` the Ozone
    /// Manager verifies itself.
    #[must_use]
    pub fn for_signed_text(&self, id: &str, text: &str, signature: &str) -> Self {
        self.for_s3_user(id, self.om.for_signed_text(id, text, signature))
    }

    /// Returns a client that keeps its access id but uses `user` as its user name. A tenant's
    /// access id differs from the name of its user.
    #[must_use]
    pub fn standing_for(&self, user: &str) -> Self {
        self.for_s3_user(user, self.om.clone())
    }

    fn for_s3_user(&self, id: &str, om: OmClient) -> Self {
        let user = self.names.as_ref().and_then(|names| names.short(id).ok());
        let user = user.map_or_else(|| id.into(), Arc::from);
        Self { om, user, ..self.clone() }
    }

    /// Returns a client that may change the keys of block volumes, which the Ozone Manager protects from all others.
    #[must_use]
    pub fn for_disks(&self, kind: om_proto::disks::DiskRequest) -> Self {
        let mut client = self.clone();
        client.om.disk_request = Some(kind);
        client
    }

    /// As [`Self::for_disks`], for writes that lead to free space. They may exceed a quota, and go to full datanodes.
    #[must_use]
    pub fn for_disks_with_reserve(&self, reserve: hdds_client::reserve::Reserve) -> Self {
        let client = self.for_disks(om_proto::disks::DiskRequest::WithReserve);
        Self { blocks: self.blocks.with_reserve(reserve), ..client }
    }

    /// Returns a gateway's client for the requests that come from `address`, which policies may restrict.
    #[must_use]
    pub fn for_client_at(mut self, address: Option<std::net::IpAddr>) -> Self {
        self.om.client_address = address;
        self
    }

    /// Returns a client whose newly written keys are owned by `owner`.
    #[must_use]
    pub fn writing_for(&self, owner: &str) -> Self {
        Self { writer: Some(owner.into()), ..self.clone() }
    }

    /// Returns a client that always verifies checksums, for reading data that will be stored again;
    /// see [`hdds_client::Datanodes::verifying`].
    #[must_use]
    pub fn verifying(&self) -> Self {
        Self { blocks: self.blocks.verifying(), ..self.clone() }
    }

    /// Returns the user who owns the keys that this client writes.
    pub fn writer(&self) -> String {
        self.writer.as_deref().unwrap_or(&self.user).to_owned()
    }

    /// Returns the OM client, for requests that `OzoneClient` has no method for.
    pub fn om(&self) -> &OmClient {
        &self.om
    }

    /// Returns the datanode connections, for block operations that `OzoneClient` has no method for.
    pub fn datanodes(&self) -> &hdds_client::Datanodes {
        &self.blocks
    }

    /// Returns the name of the user that this client acts as.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the settings that this client read from the configuration.
    pub fn settings(&self) -> &ClientSettings {
        &self.settings
    }
}
