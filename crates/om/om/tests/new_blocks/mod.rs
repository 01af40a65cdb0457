//! A writer gets the pipelines of its blocks, although the log and the retry cache lack them.

use super::*;

fn allocate(key: &str, client_id: u64) -> OmRequest {
    let allocate = AllocateBlockRequest { key_args: args(key), client_id, ..Default::default() };
    OmRequest { allocate_block_request: Some(allocate.into()), ..kind(Type::AllocateBlock) }
}

fn only_block(reply: &OmResponse) -> KeyLocation {
    let block = match &reply.create_key_response {
        Some(open) => open.key_info.as_ref().unwrap().key_location_list[0].key_locations[0].clone(),
        None => reply.allocate_block_response.clone().unwrap().key_location.unwrap(),
    };
    assert_eq!(block.pipeline, Some(scm::pipeline()));
    block
}

fn is_in_any_file(directory: &Path, wanted: &[u8]) -> bool {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| match path
        .is_dir()
    {
        true => is_in_any_file(&path, wanted),
        false => std::fs::read(path).unwrap().windows(wanted.len()).any(|it| it == wanted),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_gets_the_same_blocks_only_while_their_container_is_open() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let mut conf = conf(directory.path(), &scm);
    conf.set("ozone.om.open.key.expire.threshold", "1d");
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let open = client.ok(create_key("the-open-key", 5)).await.create_key_response.unwrap();
    let mut calls = Vec::new();
    for request in [create_key("other", 5), allocate("the-open-key", open.id())] {
        let id = client.rpc.next_call();
        let first = client.send_as(id, &request).await;
        assert_eq!(client.send_as(id.again(), &request).await, first);
        // A duplicate that is not marked as a retry is recognized only by the log.
        assert_eq!(client.send_as(id, &request).await, first);
        calls.push((id, request, only_block(&first)));
    }
    scm.report_containers_closed();
    let (id, request, first) = calls.pop().unwrap();
    let again = only_block(&client.send_as(id.again(), &request).await);
    assert_ne!(again.block_id, first.block_id);
    om.shutdown().await.unwrap();
    assert!(is_in_any_file(directory.path(), b"the-open-key"));
    assert!(!is_in_any_file(directory.path(), &scm::pipeline().id.encode_to_vec()));
}

/// The session and the blocks of the key that a create has opened.
fn opened(reply: OmResponse) -> (u64, Vec<KeyLocation>) {
    let (id, key) = match (reply.create_key_response, reply.create_file_response) {
        (Some(open), _) => (open.id(), open.key_info),
        (_, open) => open.map(|open| (open.id(), open.key_info)).unwrap(),
    };
    (id, key.unwrap().key_location_list.pop().unwrap().key_locations)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_create_whose_container_has_closed_keeps_its_open_key_and_loses_no_block() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let mut conf = conf(directory.path(), &scm);
    conf.set("ozone.om.open.key.expire.threshold", "1d");
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::FileSystemOptimized)).await;
    scm.report_containers_closed();
    let key_args = KeyArgs { data_size: Some(5), ..args("file") };
    let create_file_request = Some(CreateFileRequest { key_args, ..Default::default() }.into());
    let create_file = OmRequest { create_file_request, ..kind(Type::CreateFile) };
    for (name, request) in [("key", create_key("key", 5)), ("file", create_file)] {
        let id = client.rpc.next_call();
        let (client_id, closed) = opened(client.send_as(id, &request).await);
        for retry in [id.again(), id.again().again()] {
            assert_eq!(opened(client.send_as(retry, &request).await), (client_id, Vec::new()));
        }
        let block = only_block(&client.ok(allocate(name, client_id)).await);
        let key_locations = vec![KeyLocation { length: 5, pipeline: None, ..block }];
        let key_args = KeyArgs { data_size: Some(5), key_locations, ..args(name) };
        let commit = CommitKeyRequest { key_args, client_id, ..Default::default() };
        client
            .ok(OmRequest { commit_key_request: Some(commit.into()), ..kind(Type::CommitKey) })
            .await;
        let unused = unused_blocks::local_id(&closed[0]);
        wait_until("the deletion of the unused block", || {
            unused_blocks::deleted(&scm).contains(&unused)
        })
        .await;
    }
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_create_of_an_hdfs_client_gets_its_first_open_key_whatever_has_closed() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let mut conf = conf(directory.path(), &scm);
    conf.set("ozone.fs.hsync.enabled", "true");
    conf.set("ozone.hbase.enhancements.allowed", "true");
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::FileSystemOptimized)).await;
    let lease =
        inode::Lease { client: "client".into(), hard_limit_ms: 1_000_000, ..Default::default() };
    let create = inode::Action::Create(inode::Create { lease: Some(lease), ..Default::default() });
    let change = inode::Change::new("vol", "buck", "file", create);
    let (id, change) = (client.rpc.next_call(), extended::Extended::ChangeInode(change));
    let request = OmRequest { client_id: "client-test".into(), ..change.into_request() };
    let (client_id, _) = opened(client.send_as(id, &request).await);
    scm.report_containers_closed();
    assert_eq!(opened(client.send_as(id.again(), &request).await), (client_id, Vec::new()));
    om.shutdown().await.unwrap();
}
