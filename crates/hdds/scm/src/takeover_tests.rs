//! What an SCM does with a directory that is not as it left it.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use hdds_client::scm::ScmClient;
use hdds_proto::hdds::upgrade_finalization_status::Status;
use multiraft::StateMachine;
use ozone_config::Configuration;
use ozone_db::{Batch, DbError, Durability, MemoryStore, Range, Store};
use scm_core::{Core, Identity, Ledger, ReplicatedCall, Rules};

use crate::clock::Clock;
use crate::machine::Machine;
use crate::security::Secrets;
use crate::shared::Shared;
use crate::tests::{address, client_settings, configuration};
use crate::{Scm, init};

fn version_file(directory: &Path) -> PathBuf {
    directory.join("scm/current/VERSION")
}

fn pairs(directory: &Path) -> std::collections::BTreeMap<String, String> {
    ozone_daemon::properties::read(&version_file(directory)).unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_file_that_a_power_cut_tore_is_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let conf = configuration(directory.path());
    let made = init(&conf).unwrap();
    Scm::start(&conf).await.unwrap().shutdown().await.unwrap();
    let whole = std::fs::read(version_file(directory.path())).unwrap();
    for torn in [Vec::new(), vec![0; whole.len()], whole[..whole.len() / 3].to_vec()] {
        std::fs::write(version_file(directory.path()), torn).unwrap();
        let scm = Scm::start(&conf).await.unwrap();
        assert_eq!((scm.cluster_id(), scm.scm_id()), (&*made.cluster_id, &*made.scm_id));
        scm.shutdown().await.unwrap();
        let pairs = pairs(directory.path());
        assert_eq!(pairs["nodeType"], "SCM");
        assert_eq!(pairs["primaryScmNodeId"], made.scm_id);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_version_file_without_a_raft_group_is_rejected_by_name() {
    let directory = tempfile::tempdir().unwrap();
    let conf = configuration(directory.path());
    init(&conf).unwrap();
    std::fs::write(version_file(directory.path()), "").unwrap();
    let error = Scm::start(&conf).await.err().unwrap().to_string();
    assert!(error.contains("scm/current/VERSION is corrupt"), "{error}");
    let left = std::fs::read(version_file(directory.path())).unwrap();
    assert!(left.is_empty(), "the file was changed");
}

/// Every file below a directory with its bytes.
fn files(directory: &Path) -> std::collections::BTreeMap<PathBuf, Vec<u8>> {
    let mut found = std::collections::BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.append(&mut files(&path));
        } else {
            let bytes = std::fs::read(&path).unwrap();
            found.insert(path, bytes);
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_it_cannot_go_on_with_keeps_every_byte() {
    let directory = tempfile::tempdir().unwrap();
    let conf = configuration(directory.path());
    init(&conf).unwrap();
    let scm = Scm::start(&conf).await.unwrap();
    let group = crate::storage::raft_group(scm.cluster_id()).unwrap();
    scm.shutdown().await.unwrap();
    // What a killed SCM of a secure cluster leaves behind its tables.
    let request = hdds_proto::scm_log::ScmRatisRequestProto {
        r#type: Some(hdds_proto::scm_log::RequestType::CertRotate.into()),
        method: Some(hdds_proto::scm_log::Method {
            name: Some("rotationPrepare".to_owned()),
            args: Vec::new(),
        }),
    };
    let body = ratis_proto::common::StateMachineLogEntryProto {
        log_data: prost::Message::encode_to_vec(&request).into(),
        ..Default::default()
    };
    let entry = ratis_proto::common::LogEntryProto {
        term: 1,
        index: 1_000,
        log_entry_body: Some(
            ratis_proto::common::log_entry_proto::LogEntryBody::StateMachineLogEntry(body),
        ),
    };
    let mut segment = ratis_log::format::MAGIC.to_vec();
    ratis_log::format::encode(&entry, &mut segment);
    let current = directory.path().join("scm.ratis").join(group.to_string()).join("current");
    std::fs::write(current.join("log_inprogress_1000"), segment).unwrap();

    let before = files(directory.path());
    let error = format!("{:#}", Scm::start(&conf).await.err().unwrap());
    assert!(error.contains("entry 1000 of the Raft log"), "{error}");
    let after = files(directory.path());
    let changed: Vec<_> = before
        .keys()
        .chain(after.keys())
        .filter(|path| before.get(*path) != after.get(*path))
        .collect();
    assert!(changed.is_empty(), "{changed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_is_finalized_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let conf = configuration(directory.path());
    init(&conf).unwrap();
    // As a cluster that is older than SCM's Raft log, too.
    let mut older = pairs(directory.path());
    older.insert("layoutVersion".to_owned(), "1".to_owned());
    older.remove("scmHA");
    older.insert("own".to_owned(), "kept".to_owned());
    ozone_daemon::properties::write(&version_file(directory.path()), &older).unwrap();
    let scm = Scm::start(&conf).await.unwrap();
    let after = pairs(directory.path());
    assert_eq!((&*after["layoutVersion"], &*after["scmHA"], &*after["own"]), ("1", "true", "kept"));

    let admin = ScmClient::new(vec![address(scm.rpc_address())], client_settings(), "admin");
    let status = async || admin.finalization("c", false, true).await.unwrap().status();
    assert_eq!(status().await, Status::FinalizationRequired);
    let begun = admin.finalize("c").await.unwrap().status();
    assert_eq!(begun, Status::StartingFinalization);
    assert_eq!(status().await, Status::AlreadyFinalized);
    assert_eq!(pairs(directory.path())["layoutVersion"], "10");
    scm.shutdown().await.unwrap();
}

/// Tables whose disk can fail.
struct Fragile {
    inner: MemoryStore,
    fails: Arc<AtomicBool>,
    /// What RocksDB says then.
    says: &'static str,
}

impl Store for Fragile {
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        self.inner.get(table, key)
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), DbError> {
        self.inner.visit(table, range, visitor)
    }

    fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
        if self.fails.load(Ordering::Relaxed) {
            let message = self.says.to_owned();
            return Err(DbError::Engine { path: "scm.db".to_owned(), message });
        }
        self.inner.write(batch, durability)
    }

    fn flush(&self) -> Result<(), DbError> {
        self.inner.flush()
    }

    fn checkpoint(&self, target: &Path) -> Result<(), DbError> {
        self.inner.checkpoint(target)
    }

    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
        self.inner.estimated_rows(table)
    }
}

/// A machine over tables that fail with these words when the flag is set.
fn fragile(says: &'static str) -> (Machine, Arc<AtomicBool>) {
    let clock = Clock::start(cluster_clock::ClusterClock::default());
    let identity = Identity { cluster_id: "CID-1".to_owned(), scm_id: "1".to_owned() };
    let core = Core::new(identity, Rules::default(), Ledger::default(), 1, clock.now());
    let (shared, _calls) = Shared::new(core, clock);
    let fails = Arc::new(AtomicBool::new(false));
    let inner = MemoryStore::default();
    let store = Arc::new(Fragile { inner, fails: Arc::clone(&fails), says });
    (
        Machine::open(shared, store, uuid::Uuid::nil(), PathBuf::new(), Secrets::default())
            .unwrap(),
        fails,
    )
}

fn apply(machine: &Machine, index: u64) -> Result<Bytes, multiraft::StateMachineError> {
    let at = multiraft::TermIndex { term: 1, index };
    let body = ratis_proto::common::StateMachineLogEntryProto {
        log_data: ReplicatedCall::AddFinalizingMark.encode(),
        ..Default::default()
    };
    machine.apply(vec![multiraft::Committed { at, entry: body, context: None }]).remove(0)
}

#[tokio::test]
async fn an_scm_whose_tables_are_corrupt_ends_and_says_what_to_do() {
    let (machine, fails) = fragile("Corruption: block checksum mismatch");
    apply(&machine, 1).unwrap();
    fails.store(true, Ordering::Relaxed);
    assert!(machine.flush().is_err());
    let reason = machine.failure().borrow().clone().unwrap();
    assert!(reason.contains("checksum mismatch") && reason.contains("restore scm.db"), "{reason}");
    // Nothing more is applied or written, whatever the disk does.
    fails.store(false, Ordering::Relaxed);
    assert!(apply(&machine, 2).is_err() && machine.flush().is_err());
}

#[tokio::test]
async fn while_the_tables_cannot_be_written_changes_are_rejected() {
    let (machine, fails) = fragile("IO error: No such device");
    let entry = ReplicatedCall::AddFinalizingMark.encode();
    apply(&machine, 1).unwrap();
    assert!(machine.prepare(entry.clone(), None).is_ok());

    fails.store(true, Ordering::Relaxed);
    assert!(machine.flush().is_err());
    let rejected = machine.prepare(entry.clone(), None).err().unwrap();
    assert!(rejected.class.ends_with("RetriableWithNoFailoverException"), "{}", rejected.class);
    assert!(rejected.message.contains("No such device"), "{rejected}");

    // The disk is back: everything that was applied meanwhile is written.
    apply(&machine, 2).unwrap();
    fails.store(false, Ordering::Relaxed);
    assert_eq!(machine.flush().unwrap().map(|at| at.index), Some(2));
    assert!(machine.prepare(entry.clone(), None).is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listener_is_named_by_any_host_of_this_machine() {
    let directory = tempfile::tempdir().unwrap();
    let mut conf: Configuration = configuration(directory.path());
    conf.set("ozone.scm.block.client.bind.host", "localhost");
    conf.set("ozone.scm.datanode.bind.host", "[::1]");
    let settings = crate::ScmSettings::read(&conf).unwrap();
    assert!(settings.block.ip().is_loopback() && settings.datanode.is_ipv6());
    conf.set("ozone.scm.block.client.bind.host", "no such host");
    let error = crate::ScmSettings::read(&conf).unwrap_err();
    assert!(format!("{error:#}").contains("ozone.scm.block.client.bind.host"), "{error:#}");
}
