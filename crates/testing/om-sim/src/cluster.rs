//! The servers: real `scm-core` and `om-core` with its write path, and models of Raft, RocksDB and the datanodes.

mod datanodes;
mod export;
mod leader;
mod members;
mod om;
mod outages;
mod scm;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use hadoop_auth::keys::{KEY_FILE, Keys};
use hdds_client::scm::{ScmClient, ScmClientSettings};
use hdds_client::{BlockSettings, Datanodes};
use hdds_proto::recovery::{Cause, Command, Epoch, Response, Standing};
use hdds_types::ReplicationConfig;
use om_core::command::{Caller, Groups};
use om_core::leader::RetryKey;
use om_core::rights::UserNames;
use om_core::{Namespace, Rules};
use om_proto::{KeyLocation, OmRequest};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use parking_lot::{Mutex, MutexGuard};
use scm_core::rng::Rng;
use tokio::time::Instant;

pub use self::datanodes::{config_of, located};
pub use self::members::Database;
use crate::step::{BLOCK_UNITS, Layout, Setup};

pub const ADMIN: &str = "admin";
pub const SERVICE: &str = "om";
const CLUSTER_ID: &str = "CID-simulated";
const START_MS: u64 = 1_800_000_000_000;

// The generator is a thread-local, because `Caller::random` is a plain function and cannot capture one.
thread_local!(static RANDOM: RefCell<Rng> = RefCell::new(Rng::new(0)));

fn random_bytes() -> [u8; 32] {
    RANDOM.with_borrow_mut(|random| std::array::from_fn(|_| random.next_u64() as u8))
}

struct NoGroups;

impl Groups for NoGroups {
    fn primary(&self, _: &str) -> Option<Arc<str>> {
        None
    }
}

#[derive(Debug)]
struct Realm;

impl UserNames for Realm {
    fn short(&self, principal: &str) -> String {
        principal.strip_suffix("@KEYS").unwrap_or(principal).to_owned()
    }
}

/// The state of all servers.
pub struct Servers {
    pub om: members::Members,
    pub scm: scm::Scm,
    pub blocks: datanodes::BlockStore,
    /// The time that has passed in addition to tokio's paused clock.
    pub skipped_ms: u64,
    pub outages: outages::Outages,
    pub loses_reply: bool,
    pub fails_user_listing: bool,
    /// The successful requests that ended a write, with their users.
    pub repeatable: Vec<(&'static str, OmRequest)>,
    /// The messages of the `INTERNAL_ERROR` responses.
    pub internal_errors: Vec<String>,
    pub rules: Rules,
    epoch: Epoch,
    retry_cache: BTreeMap<RetryKey, Bytes>,
    /// The calls that are about to be retried.
    lost_replies: BTreeSet<RetryKey>,
    clients: u128,
    started: Instant,
}

impl Servers {
    pub fn now(&self) -> u64 {
        START_MS + self.skipped_ms + self.started.elapsed().as_millis() as u64
    }

    /// The leader's namespace.
    pub fn ns(&self) -> Namespace<'_> {
        Namespace::new(&self.om.leader, &self.rules.agreed)
    }

    fn caller<'a>(&'a self, user: &'a str) -> Caller<'a> {
        let now = self.now();
        Caller {
            user,
            principal: user,
            address: None,
            intent: om_core::command::Intent::Request,
            policies_evaluated: false,
            issued: None,
            rules: &self.rules,
            groups: &NoGroups,
            now,
            doubt_ms: 0,
            unique_id: now << 16,
            random: random_bytes,
        }
    }

    /// Tells the table of lease renewals the current term. A new leader counts all leases from this moment.
    pub fn lead_leases(&self) {
        self.om.leader.renewals.lead(self.om.last.term, self.now());
    }

    pub fn allocate(&mut self, replication: ReplicationConfig) -> KeyLocation {
        let local_id = self.scm.next_local_id(self.now());
        self.blocks.allocate(local_id, replication, self.rules.agreed.block_bytes)
    }

    pub fn recovery(&mut self, command: Command) -> Result<Response, scm_core::ScmError> {
        self.scm.recovery(&command, self.now())
    }

    /// The leader announces its epoch to SCM.
    pub fn announce(&mut self) -> Response {
        self.recovery(Command::Announce(self.epoch.clone())).expect("SCM accepts announcements")
    }

    pub fn is_on_hold(&mut self) -> bool {
        self.announce().standing() != Standing::Current
    }

    /// Replaces SCM by one without a deletion queue, protections or epochs.
    pub fn rebuild_scm(&mut self) {
        // Block ids derive from the time, so time must pass, as it does in a real rebuild.
        self.skipped_ms += 1_000;
        self.scm = scm::Scm::rebuilt(self.now());
    }

    /// Replaces the OMs by ones that were restored from a backup.
    pub fn restore(&mut self, backup: &Database) {
        // SCM orders the announcements of two epochs by their times, so time must pass, as it does in a real restore.
        self.skipped_ms += 1_000;
        self.om.restore(backup);
        (self.epoch.number, self.epoch.cause) = (self.om.last.index, Cause::Restore.into());
        self.retry_cache.clear();
        self.repeatable.clear();
        self.announce();
    }
}

/// A handle of the servers.
#[derive(Clone)]
pub struct Cluster(Arc<Mutex<Servers>>);

impl Cluster {
    pub fn new(setup: Setup) -> Self {
        RANDOM.set(Rng::new(0));
        let mut rules = Rules {
            hsync: true,
            acls_enforced: true,
            authorizer: om_core::rules::Authorizer::Native,
            ..Rules::default()
        };
        rules.admins.users = vec![ADMIN.to_owned()];
        rules.s3_admins.users = vec![ADMIN.to_owned()];
        rules.names = Some(Arc::new(Realm));
        rules.agreed.block_bytes = BLOCK_UNITS * setup.unit_bytes;
        rules.agreed.filesystem_paths = setup.layout == Layout::LegacyPaths;
        (rules.agreed.versions, rules.agreed.level) = (true, om_core::FeatureLevel::CURRENT);
        Self(Arc::new(Mutex::new(Servers {
            om: members::Members::new(rules.agreed),
            scm: scm::Scm::new(START_MS),
            blocks: datanodes::BlockStore::default(),
            skipped_ms: 0,
            outages: outages::Outages::default(),
            loses_reply: false,
            fails_user_listing: false,
            repeatable: Vec::new(),
            internal_errors: Vec::new(),
            rules,
            epoch: Epoch { service: SERVICE.to_owned(), number: 0, cause: Cause::Creation.into() },
            retry_cache: BTreeMap::new(),
            lost_replies: BTreeSet::new(),
            clients: 0,
            started: Instant::now(),
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, Servers> {
        self.0.try_lock().expect("the servers are not locked across a pause point")
    }

    /// Reads the leader's namespace.
    pub fn with_ns<T>(&self, read: impl FnOnce(&Namespace<'_>) -> T) -> T {
        read(&self.lock().ns())
    }

    pub fn now(&self) -> u64 {
        self.lock().now()
    }

    /// A client of the datanodes, whose chunks are smaller than a block.
    pub fn datanodes(&self) -> Datanodes {
        let settings = BlockSettings::load(&self.configuration()).expect("the settings are valid");
        datanodes::client(self, settings)
    }

    /// Creates the client of a user. Each user has only one.
    pub fn client(&self, user: &'static str) -> OzoneClient {
        self.connect(&self.configuration(), user)
    }

    /// An administrator's client that maps principals to short names.
    pub fn user_admin(&self) -> OzoneClient {
        let mut conf = self.configuration();
        // Only a client with a login maps principals to short names, so it needs a key file, although it never uses the key.
        let key_file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
        std::fs::write(&key_file, Keys::new_cluster()).expect("a temporary file can be written");
        conf.set(KEY_FILE, key_file.path().to_string_lossy());
        self.connect(&conf, ADMIN)
    }

    fn connect(&self, conf: &Configuration, user: &'static str) -> OzoneClient {
        let client = OzoneClient::new(conf, &OmAddress::Configured);
        let id = self.lock().new_client();
        let connection = Arc::new(om::Connection { cluster: self.clone(), user, client: id });
        client
            .expect("the settings are valid")
            .for_simple_user(user)
            .over(connection, self.datanodes())
    }

    pub fn scm_client(&self) -> ScmClient {
        let unused = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        ScmClient::new(vec![unused.into()], ScmClientSettings::default(), ADMIN)
            .over(Arc::new(scm::Connection(self.clone())))
    }

    fn configuration(&self) -> Configuration {
        let block_bytes = self.lock().rules.agreed.block_bytes;
        let mut conf = Configuration::default();
        conf.set("ozone.om.address", "om.invalid");
        conf.set("ozone.client.stream.buffer.size", format!("{}B", block_bytes / 2));
        conf.set("ozone.client.stream.buffer.flush.size", format!("{}B", block_bytes / 2));
        conf.set("ozone.client.read.max.retries", "0");
        conf
    }
}
