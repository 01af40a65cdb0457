//! Directories that another Ozone Manager left, and clients that were set for it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use hdds_proto::hdds::BlockId;
use multiraft::{
    ClientRequest, Committed, GroupId, MultiRaft, PeerId, RaftSettings, Role, StateMachine,
    StateMachineError, StateMachines, TermIndex,
};
use om_core::{Agreed, Applied, tables};
use ozone_db::digest::Digests;
use ozone_db::{Batch, Durability, Range, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};
use tonic_prost::ProstCodec;

use super::*;

/// An Ozone Manager whose tables are behind its log.
struct Killed(TermIndex);

impl StateMachine for Killed {
    fn durable(&self) -> Option<TermIndex> {
        Some(self.0)
    }

    fn apply(&self, entries: Vec<Committed>) -> Vec<Result<Bytes, StateMachineError>> {
        entries.iter().map(|_| Ok(Bytes::new())).collect()
    }

    fn take_snapshot(&self) -> Result<Option<TermIndex>, StateMachineError> {
        Ok(Some(self.0))
    }
}

struct One(Arc<Killed>);

impl StateMachines for One {
    fn open(&self, _: GroupId, _: &Path) -> Result<Arc<dyn StateMachine>, StateMachineError> {
        Ok(self.0.clone())
    }
}

fn flushed(directory: &Path) -> Applied {
    let path = directory.join("om.db");
    let store = RocksStore::open_read_only(&path, &tables::ALL, &RocksSettings::default()).unwrap();
    Applied::in_store(&store).unwrap().unwrap()
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.append(&mut self::files(&path));
        } else {
            files.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    files
}

/// Logs a request as an Ozone Manager does that is killed before it writes its tables.
async fn log(directory: &Path, request: OmRequest) {
    let ratis = directory.join("om.ratis");
    let group = std::fs::read_dir(&ratis).unwrap().find_map(|entry| {
        entry.unwrap().file_name().to_str().and_then(|name| name.parse::<GroupId>().ok())
    });
    let group = group.unwrap();
    let settings = RaftSettings {
        server_address: SocketAddr::from(([127, 0, 0, 1], 0)),
        ..RaftSettings::new(PeerId::from("om1"), vec![ratis])
    };
    let at = flushed(directory);
    let machine = Arc::new(Killed(TermIndex { term: at.term, index: at.index }));
    let raft = MultiRaft::start(settings, Arc::new(One(machine))).await.unwrap();
    let mut leadership = raft.leadership(group).unwrap();
    leadership.wait_for(|now| now.role == Role::Leader { ready: true }).await.unwrap();
    let message = request.encode_to_vec().into();
    let request = ClientRequest { client: [7; 16], call: 1, message, context: None };
    raft.write(group, request).await.unwrap();
    raft.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_entry_that_is_not_served_rejects_the_start_and_leaves_the_directory_as_it_was() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("vol")).await;
    om.shutdown().await.unwrap();
    log(directory.path(), create_volume("served")).await;
    let (om, client) = start(directory.path(), &scm).await;
    assert_eq!(client.send(create_volume("served")).await.status(), Status::VolumeAlreadyExists);
    om.shutdown().await.unwrap();

    log(directory.path(), kind(Type::SnapshotMoveDeletedKeys)).await;
    let before = files(directory.path());
    let rejection = Om::start(&conf(directory.path(), &scm)).await.err().unwrap().to_string();
    assert!(
        rejection.contains("SnapshotMoveDeletedKeys") && rejection.contains("Java Ozone Manager"),
        "{rejection}"
    );
    assert!(before == files(directory.path()), "files changed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_entry_is_carried_out_under_the_settings_of_who_logged_it() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("one")).await;
    om.shutdown().await.unwrap();

    let narrow = Agreed { volumes_per_user_max: 1, ..Agreed::default() };
    let request = OmRequest { agreed: Some(narrow.stamp()), ..create_volume("two") };
    log(directory.path(), request).await;
    let (om, client) = start(directory.path(), &scm).await;
    assert_eq!(client.send(create_volume("two")).await.status(), Status::Ok, "it was made");
    om.shutdown().await.unwrap();
}

fn writable(directory: &Path) -> RocksStore {
    let names = [&tables::ALL[..], &om_core::usage::TABLES].concat();
    RocksStore::open(&directory.join("om.db"), &names, &RocksSettings::default()).unwrap()
}

/// Leaves `om.db` as a Java Ozone Manager does whose Raft snapshot has overwritten the position of its last batch.
fn forget_entries_after(directory: &Path, index: u64) {
    let (mut batch, earlier) = (Batch::default(), Applied { index, ..flushed(directory) });
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, earlier.to_row());
    batch.delete(tables::ALL[tables::META_SLOT], tables::DIGESTS_KEY);
    writable(directory).write(batch, Durability::Synced).unwrap();
}

/// Starts an Ozone Manager that has a bucket and reclaims nothing.
async fn start_without_cleanup(directory: &Path, scm: &FakeScm) -> (Configuration, Om, Client) {
    let mut conf = conf(directory, scm);
    conf.set("ozone.block.deleting.service.interval", "1h");
    conf.set("ozone.om.open.key.expire.threshold", "1h");
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    (conf, om, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_the_last_batch_of_java_has_opened_is_not_opened_again() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (conf, om, client) = start_without_cleanup(directory.path(), &scm).await;
    client.ok(create_key("key", 0)).await;
    om.shutdown().await.unwrap();
    let open_keys = || tables::OPEN_KEY.def.rows(&writable(directory.path()), Range::ALL).unwrap();
    let (row, mut key) = open_keys().remove(0);
    // A replay would restore the time.
    key.modification_time += 1;
    let mut batch = Batch::default();
    tables::OPEN_KEY.def.put(&mut batch, &row, &key);
    writable(directory.path()).write(batch, Durability::Synced).unwrap();
    forget_entries_after(directory.path(), key.update_id() - 1);

    Om::start(&conf).await.unwrap().shutdown().await.unwrap();
    assert_eq!(open_keys(), [(row, key)]);
}

/// Java's last batch deletes a key and writes it again. `edit` gets the database and the position before that batch.
async fn assert_deletion_is_not_replayed(edit: impl FnOnce(&RocksStore, u64, &mut Batch)) {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (conf, om, client) = start_without_cleanup(directory.path(), &scm).await;
    client.put("key", 10).await;
    let first = client.info("key").await.get_key_info_response.unwrap().key_info.unwrap();
    let delete = Some(Box::new(DeleteKeyRequest { key_args: args("key") }));
    client.ok(OmRequest { delete_key_request: delete, ..kind(Type::DeleteKey) }).await;
    client.put("key", 20).await;
    assert_eq!(client.send(create_volume("vol")).await.status(), Status::VolumeAlreadyExists);
    om.shutdown().await.unwrap();
    let deleted = || tables::DELETED.def.rows(&writable(directory.path()), Range::ALL).unwrap();
    let before = deleted();
    assert_eq!(before.len(), 1);
    forget_entries_after(directory.path(), first.update_id());
    let (store, mut batch) = (writable(directory.path()), Batch::default());
    edit(&store, first.update_id(), &mut batch);
    store.write(batch, Durability::Synced).unwrap();
    drop(store);

    let om = Om::start(&conf).await.unwrap();
    assert_eq!(Client::new(om.rpc_address()).list("", 10).await, ["key"]);
    om.shutdown().await.unwrap();
    assert_eq!(deleted(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_in_the_last_batch_of_java_frees_no_blocks_of_the_next_key_with_that_name() {
    assert_deletion_is_not_replayed(|_, _, _| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_batch_of_java_is_found_if_it_directly_follows_our_own() {
    assert_deletion_is_not_replayed(|_, index, batch| {
        let digests = Digests::starting_after(index).to_text();
        batch.put(tables::ALL[tables::META_SLOT], tables::DIGESTS_KEY, digests);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_batch_of_java_is_found_in_a_volume_without_an_update_id_like_that_of_s3() {
    assert_deletion_is_not_replayed(|store, _, batch| {
        for (row, mut volume) in tables::VOLUME.def.rows(store, Range::ALL).unwrap() {
            volume.update_id = Some(u64::MAX);
            tables::VOLUME.def.put(batch, &row, &volume);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_file_that_a_power_cut_tore_is_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("vol")).await;
    om.shutdown().await.unwrap();
    let path = directory.path().join("om/current/VERSION");
    let whole = std::fs::read_to_string(&path).unwrap();
    // Keys stand in the order of their names: half of the file ends before the kind of node.
    for torn in [&[][..], &whole.as_bytes()[..whole.len() / 2], &[0; 100]] {
        std::fs::write(&path, torn).unwrap();
        let om = Om::start(&conf(directory.path(), &scm)).await.unwrap();
        let client = Client::new(om.rpc_address());
        assert_eq!(client.send(create_volume("vol")).await.status(), Status::VolumeAlreadyExists);
        om.shutdown().await.unwrap();
        let known = |text: &str| -> Vec<String> {
            let is_known = |line: &&str| !line.starts_with("cTime") && !line.starts_with("omUuid");
            text.lines().filter(is_known).map(str::to_owned).collect()
        };
        assert_eq!(known(&std::fs::read_to_string(&path).unwrap()), known(&whole));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_log_beside_old_tables_goes_on_where_they_stand() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    for volume in ["one", "two", "three"] {
        // Each start begins a term.
        let (om, client) = start(directory.path(), &scm).await;
        client.ok(create_volume(volume)).await;
        om.shutdown().await.unwrap();
    }
    let before = flushed(directory.path());
    assert!(before.term >= 3);
    std::fs::remove_dir_all(directory.path().join("om.ratis")).unwrap();
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("four")).await;
    om.shutdown().await.unwrap();
    let after = flushed(directory.path());
    assert!(after.term > before.term && after.index > before.index, "{before:?} {after:?}");
}

/// Whether a Raft group under `storage` still has the segment that starts at index 0.
fn has_first_segment(storage: &Path) -> bool {
    let entries = |path: &Path| std::fs::read_dir(path).into_iter().flatten().flatten();
    entries(storage).flat_map(|group| entries(&group.path().join("current"))).any(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.starts_with("log_0-") || name == "log_inprogress_0"
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_tables_come_back_from_a_whole_log_and_are_not_made_up_from_a_part_of_it() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("vol")).await;
    om.shutdown().await.unwrap();
    std::fs::remove_dir_all(directory.path().join("om.db")).unwrap();
    let mut conf = conf(directory.path(), &scm);
    // Short segments, each of which goes as soon as the tables have what is in it.
    conf.set("ozone.om.ratis.segment.size", "1KB");
    conf.set("ozone.om.ratis.segment.preallocated.size", "1KB");
    conf.set("ozone.om.ratis.snapshot.auto.trigger.threshold", "1");
    conf.set("ozone.om.ratis.log.purge.gap", "1");
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    assert_eq!(client.send(create_volume("vol")).await.status(), Status::VolumeAlreadyExists);
    // The snapshot and the purge run in the background.
    let mut numbers = 0..10_000;
    while has_first_segment(&directory.path().join("om.ratis")) {
        let number = numbers.next().expect("the log is purged");
        client.ok(create_volume(&format!("vol{number}"))).await;
    }
    om.shutdown().await.unwrap();

    std::fs::remove_dir_all(directory.path().join("om.db")).unwrap();
    let rejection = format!("{:#}", Om::start(&conf).await.err().unwrap());
    assert!(rejection.contains("om.db") && rejection.contains("repair restore"), "{rejection}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocks_that_scm_rejects_in_its_safe_mode_are_handed_over_after_it() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    client.put("key", 10).await;
    scm.set_safe_mode(true);
    let delete = DeleteKeyRequest { key_args: args("key") };
    client
        .ok(OmRequest { delete_key_request: Some(Box::new(delete)), ..kind(Type::DeleteKey) })
        .await;
    wait_until("a second refusal", || scm.rejected_deletions() >= 2).await;
    assert_eq!(scm.deleted_blocks(), Vec::<BlockId>::new());
    scm.set_safe_mode(false);
    wait_until("the deletion", || scm.deleted_blocks().len() == 1).await;
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateways_are_answered_over_grpc_as_clients_are_over_rpc() {
    let directory = tempfile::tempdir().unwrap();
    let scm = FakeScm::start().await;
    let mut conf = conf(directory.path(), &scm);
    conf.set("ozone.om.grpc.port", "0");
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let port = om.grpc_address().unwrap().port();
    let endpoint = format!("http://127.0.0.1:{port}");
    let channel = tonic::transport::Endpoint::new(endpoint).unwrap().connect().await.unwrap();
    let mut grpc = tonic::client::Grpc::new(channel);
    let mut send = async |request: OmRequest| {
        grpc.ready().await.unwrap();
        let path = "/hadoop.ozone.OzoneManagerService/submitRequest".parse().unwrap();
        let codec = ProstCodec::<OmRequest, OmResponse>::default();
        grpc.unary(tonic::Request::new(request), path, codec).await
    };
    let user_info = UserInfo { user_name: Some("alice".into()), ..Default::default() };
    let mut create = create_volume("vol");
    create.user_info = Some(Box::new(user_info));
    assert_eq!(send(create).await.unwrap().into_inner().status(), Status::Ok);
    let client = Client::new(om.rpc_address());
    assert_eq!(client.send(create_volume("vol")).await.status(), Status::VolumeAlreadyExists);
    let rejected = send(kind(Type::CheckVolumeAccess)).await.unwrap_err();
    assert_eq!(rejected.code(), tonic::Code::Internal);
    assert!(
        rejected.message().starts_with("java.lang.UnsupportedOperationException: "),
        "{rejected}"
    );

    // The port of another Ozone Manager on this machine.
    let other = tempfile::tempdir().unwrap();
    let mut taken = super::conf(other.path(), &scm);
    taken.set("ozone.om.grpc.port", port.to_string());
    om::init(&taken).await.unwrap();
    let rejection = format!("{:#}", Om::start(&taken).await.err().unwrap());
    assert!(
        rejection.contains("ozone.om.grpc.port") && rejection.contains(&port.to_string()),
        "{rejection}"
    );
    om.shutdown().await.unwrap();
}
