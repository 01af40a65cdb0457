//! What gateways and clients get from a member that was recovered, while its hold lasts.

use hdds_proto::recovery::Sender;
use om_proto::snapshot::{Restore, Restored};
use ozone_daemon::recovery::Repair;

use super::snapshots::create_snapshot;
use super::*;

/// A single member with the key `key` and the snapshot `snap`.
async fn with_snapshot() -> HaCluster {
    let mut cluster = HaCluster::of(1, &[]).await;
    cluster.start(0).await;
    cluster.await_level(0, FeatureLevel::CURRENT).await;
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    cluster.put("key").await;
    cluster.ok(create_snapshot("snap")).await;
    cluster
}

/// Starts the stopped member in a new epoch.
async fn recover(cluster: &mut HaCluster) {
    om::recovery::recover(&cluster.conf(0), None, &mut Repair::new(false, &mut |_| ())).unwrap();
    cluster.start(0).await;
    cluster.ok(HaCluster::look("key")).await;
}

async fn call(cluster: &HaCluster, method: &'static str, request: &impl Message) -> Bytes {
    let address = cluster.nodes[0].om.as_ref().unwrap().rpc_address();
    let (id, request) = (cluster.rpc.next_call(), request.encode_to_vec().into());
    cluster.rpc.call(address, PROTOCOL, method, id, request).await.unwrap()
}

async fn eventually(what: &str, mut is_reached: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !is_reached().await {
        assert!(Instant::now() < end, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_response_to_a_gateway_heartbeat_has_the_epoch() {
    let epoch = async |cluster: &HaCluster| {
        let response = call(cluster, gateways::HEARTBEAT, &gateways::Gateway::default()).await;
        gateways::Gateways::decode(response.clone()).unwrap();
        Sender::decode(response).unwrap().epoch.unwrap().number
    };
    let mut cluster = with_snapshot().await;
    assert_eq!(epoch(&cluster).await, 0);
    cluster.stop(0).await;
    recover(&mut cluster).await;
    assert_ne!(epoch(&cluster).await, 0);
    cluster.stop(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_from_a_snapshot_in_javas_format_begins_during_a_hold() {
    let mut cluster = with_snapshot().await;
    cluster.stop(0).await;
    om::recovery::export_snapshots(&cluster.conf(0), false, &mut Repair::new(false, &mut |_| ()))
        .unwrap();
    recover(&mut cluster).await;
    let mut restore = Restore::new("vol", "buck", "snap");
    eventually("the snapshots are migrated", async || {
        restore.begins = restore.session == 0;
        let agreed = restore.clone().into_request().agreed;
        let request = OmRequest { agreed, ..kind(Type::UnknownCommand) };
        let response =
            OmResponse::decode(call(&cluster, extended::METHOD, &request).await).unwrap();
        assert_eq!(response.status(), Status::Ok, "{:?}", response.message);
        let begun = Restored::from_response(&response).unwrap();
        restore.session = begun.session;
        !begun.is_migrating
    })
    .await;
    cluster.ok(HaCluster::look(".snapshot/snap/key")).await;
    cluster.stop(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_name_of_a_deleted_snapshot_becomes_free_during_a_hold() {
    let mut cluster = with_snapshot().await;
    cluster.stop(0).await;
    recover(&mut cluster).await;
    let body = DeleteSnapshotRequest {
        volume_name: Some("vol".to_owned()),
        bucket_name: Some("buck".to_owned()),
        snapshot_name: Some("snap".to_owned()),
        ..Default::default()
    };
    let delete_snapshot_request = Some(Box::new(body));
    cluster.ok(OmRequest { delete_snapshot_request, ..kind(Type::DeleteSnapshot) }).await;
    eventually("the snapshot is purged", async || {
        cluster.ask(0, &create_snapshot("snap")).await.unwrap().status() == Status::Ok
    })
    .await;
    cluster.stop(0).await;
}
