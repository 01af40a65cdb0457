//! Blocks that were handed out and never became part of a key.

use std::collections::BTreeSet;

use om_proto::abort::{Abort, OpenKeyId};

use super::*;

pub fn local_id(block: &KeyLocation) -> i64 {
    block.block_id.container_block_id.local_id
}

pub fn deleted(scm: &FakeScm) -> BTreeSet<i64> {
    scm.deleted_blocks().iter().map(|block| block.container_block_id.local_id).collect()
}

/// Commits an open key, or creates one with a reserved block, and asks for the next block.
pub fn small_commit(key: &str, client_id: Option<u64>, block: &KeyLocation) -> OmRequest {
    let key_args = KeyArgs {
        data_size: Some(5),
        key_locations: vec![KeyLocation { length: 5, pipeline: None, ..block.clone() }],
        r#type: Some(hdds_proto::hdds::ReplicationType::Ratis.into()),
        factor: Some(hdds_proto::hdds::ReplicationFactor::Three.into()),
        ..args(key)
    };
    let commit = CommitKeyRequest {
        key_args,
        client_id: client_id.unwrap_or(0),
        create_key: Some(client_id.is_none()),
        reserve_block: Some(true),
        ..Default::default()
    };
    OmRequest { commit_key_request: Some(Box::new(commit)), ..kind(Type::CommitKey) }
}

pub fn reserving_commit(key: &str, opened: OmResponse) -> OmRequest {
    let open = opened.create_key_response.unwrap();
    let block = &open.key_info.as_ref().unwrap().key_location_list[0].key_locations[0];
    small_commit(key, open.id, block)
}

pub fn reserved(reply: OmResponse) -> KeyLocation {
    reply.commit_key_response.unwrap().reserved_block.unwrap()
}

impl Client {
    /// Puts a key, and returns the block for the next.
    async fn reserve(&self, key: &str) -> KeyLocation {
        let opened = self.ok(create_key(key, 5)).await;
        reserved(self.ok(reserving_commit(key, opened)).await)
    }

    async fn abort(&self, abort: Abort) -> Status {
        let request = abort.into_request();
        self.send(OmRequest { client_id: "client-test".into(), ..request }).await.status()
    }
}

async fn start_with_expiry(directory: &Path, scm: &FakeScm, expiry: &str) -> (Om, Client) {
    let mut conf = conf(directory, scm);
    conf.set("ozone.om.open.key.expire.threshold", expiry);
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    (om, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reserved_block_expires_also_when_its_bucket_is_gone() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("vol")).await;
    let mut unused = BTreeSet::new();
    for layout in [BucketLayoutProto::FileSystemOptimized, BucketLayoutProto::ObjectStore] {
        client.ok(create_bucket(layout)).await;
        unused.insert(local_id(&client.reserve("key").await));
        let body = Some(Box::new(DeleteKeyRequest { key_args: args("key") }));
        client.ok(OmRequest { delete_key_request: body, ..kind(Type::DeleteKey) }).await;
        let body = DeleteBucketRequest { volume_name: "vol".into(), bucket_name: "buck".into() };
        let body = Some(Box::new(body));
        client.ok(OmRequest { delete_bucket_request: body, ..kind(Type::DeleteBucket) }).await;
    }
    wait_until("the deletion of unused blocks", || deleted(&scm).is_superset(&unused)).await;
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_and_forgotten_blocks_are_deleted_and_no_others() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let (om, client) = start_with_expiry(directory.path(), &scm, "1d").await;
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::FileSystemOptimized)).await;
    let mut block = client.reserve("first").await;
    // The service that deletes runs every 50 ms meanwhile.
    for number in 0..200 {
        block = reserved(client.ok(small_commit(&format!("k{number}"), None, &block)).await);
    }
    let rejected = client.send(small_commit("first/below", None, &block)).await;
    assert_eq!(rejected.status(), Status::NotAFile);
    let unused = BTreeSet::from([local_id(&block)]);
    wait_until("the deletion of the rejected block", || deleted(&scm) == unused).await;

    let local_ids = vec![local_id(&client.reserve("returns").await)];
    let returned = Abort::UnusedBlocks { volume: "vol".into(), bucket: "buck".into(), local_ids };
    assert_eq!(client.abort(returned).await, Status::Ok);
    let held = client.reserve("holds").await;
    om.shutdown().await.unwrap();
    let (om, client) = start_with_expiry(directory.path(), &scm, "1d").await;
    assert_eq!(client.send(small_commit("late", None, &held)).await.status(), Status::KeyNotFound);
    wait_until("the deletion of the held block", || deleted(&scm).contains(&local_id(&held))).await;
    for name in (0..200).map(|number| format!("k{number}")).chain(["first".to_owned()]) {
        let key = client.info(&name).await.get_key_info_response.unwrap().key_info.unwrap();
        assert!(!deleted(&scm).contains(&local_id(&key.key_location_list[0].key_locations[0])));
    }
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_writer_aborts_a_key_and_another_user_does_not() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let (om, client) = start_with_expiry(directory.path(), &scm, "1d").await;
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let open = client.ok(create_key("a:b", 5)).await.create_key_response.unwrap();
    let key = open.key_info.as_ref().unwrap();
    let abort = Abort::Key(OpenKeyId::new(key, open.id()));
    let rpc = RpcClient::new(ClientSettings::default(), "eve");
    let eve = Client { rpc, ..Client::new(client.om) };
    assert_eq!(eve.abort(abort.clone()).await, Status::PermissionDenied);
    for _ in 0..2 {
        assert_eq!(client.abort(abort.clone()).await, Status::Ok);
    }
    let block = local_id(&key.key_location_list[0].key_locations[0]);
    wait_until("the deletion of the block", || deleted(&scm) == [block].into()).await;
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_key_whose_creation_is_rejected_in_the_log_gets_that_error() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let (om, client) = start(directory.path(), &scm).await;
    client.ok(create_volume("vol")).await;
    let mut bucket = create_bucket(BucketLayoutProto::ObjectStore);
    bucket.create_bucket_request.as_mut().unwrap().bucket_info.quota_in_namespace = Some(1);
    client.ok(bucket).await;
    let block = client.reserve("first").await;
    let rejected = client.send(small_commit("second", None, &block)).await;
    assert_eq!(rejected.status(), Status::QuotaExceeded);
    om.shutdown().await.unwrap();
}
