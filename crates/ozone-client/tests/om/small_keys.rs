//! Small keys that are written to a reserved block, and those that have to be opened after all.

use om_proto::CommitKeyResponse;
use ozone_client::key::{KeyWriter, SMALL_BYTES_MAX};

use super::*;

/// A client that holds a reserved block. Its OM rejects opening the key `rejected`, and reserves a block with every commit.
async fn with_reserved_block(cluster: &FakeCluster) -> (Arc<FakeOm>, RpcServer, OzoneClient) {
    let pipeline = wire(cluster);
    let (om, server) = om(move |request, nth| {
        let block = block(i64::try_from(nth).unwrap(), pipeline.clone());
        let Some(create) = &request.create_key_request else {
            let committed = CommitKeyResponse { version_id: None, reserved_block: Some(block) };
            let commit_key_response = Some(Box::new(committed));
            return Ok(OmResponse { commit_key_response, ..ok(Type::CommitKey) });
        };
        if create.key_args.key_name == "rejected" {
            return Ok(OmResponse { status: Status::QuotaExceeded.into(), ..ok(Type::CreateKey) });
        }
        let blocks = KeyLocationList { key_locations: vec![block], ..Default::default() };
        let key_info = Some(KeyInfo {
            r#type: hdds::ReplicationType::Ratis.into(),
            factor: Some(hdds::ReplicationFactor::Three.into()),
            key_location_list: vec![blocks],
            ..Default::default()
        });
        let created = CreateKeyResponse { key_info, id: Some(SESSION), ..Default::default() };
        Ok(OmResponse { create_key_response: Some(Box::new(created)), ..ok(Type::CreateKey) })
    })
    .await;
    let client = client(&[&server]);
    client.datanodes().install_raft_group(cluster.pipeline.id, cluster.raft_group.clone());
    begin(&client, "first").await.close().await.unwrap();
    (om, server, client)
}

/// A key that is said to have five bytes, and has them.
async fn begin(client: &OzoneClient, key: &str) -> KeyWriter {
    let new = NewKey { size: 5, ..NewKey::default() };
    let mut writer = client.create_key("vol1", "buck1", key, new).await.unwrap();
    writer.write(Bytes::from_static(b"hello")).await.unwrap();
    writer
}

/// The requests since those of the first key.
fn sent(om: &FakeOm) -> Vec<Type> {
    om.calls.lock().iter().skip(2).map(|(_, request)| request.cmd_type()).collect()
}

#[tokio::test]
async fn a_small_key_takes_one_request_unless_it_outgrows_its_size() {
    for (more, requests) in
        [(0, &[Type::CommitKey][..]), (SMALL_BYTES_MAX, &[Type::CreateKey, Type::CommitKey])]
    {
        let cluster = FakeCluster::start(3).await;
        let (om, _server, client) = with_reserved_block(&cluster).await;
        let mut writer = begin(&client, "second").await;
        writer.set_property("color", "red".to_owned());
        writer.write(vec![7; more].into()).await.unwrap();
        writer.close().await.unwrap();
        assert_eq!(sent(&om), requests);
        let commit = om.calls.lock().pop().unwrap().1.commit_key_request.unwrap();
        assert_eq!(commit.create_key(), more == 0);
        assert_eq!(commit.key_args.data_size, Some(5 + more as u64));
        assert_eq!(commit.key_args.metadata[0].value(), "red");
    }
}

#[tokio::test]
async fn a_larger_key_takes_one_request_too_but_never_the_block_of_a_small_one() {
    let cluster = FakeCluster::start(3).await;
    let (om, _server, client) = with_reserved_block(&cluster).await;
    for key in ["second", "third"] {
        let new = NewKey { size: SMALL_BYTES_MAX as u64 + 1, ..NewKey::default() };
        let mut writer = client.create_key("vol1", "buck1", key, new).await.unwrap();
        writer.write(vec![7; SMALL_BYTES_MAX + 1].into()).await.unwrap();
        writer.close().await.unwrap();
    }
    assert_eq!(sent(&om), [Type::CreateKey, Type::CommitKey, Type::CommitKey]);
}

#[tokio::test]
async fn a_small_key_that_failed_to_open_is_not_committed_with_part_of_its_data() {
    let cluster = FakeCluster::start(3).await;
    let (om, _server, client) = with_reserved_block(&cluster).await;
    let mut writer = begin(&client, "rejected").await;
    let error = writer.write(vec![7; SMALL_BYTES_MAX].into()).await.unwrap_err();
    assert_eq!(error.status(), Some(Status::QuotaExceeded));
    writer.write(Bytes::from_static(b"more")).await.unwrap_err();
    writer.close().await.unwrap_err();
    assert_eq!(sent(&om), [Type::CreateKey]);
}
