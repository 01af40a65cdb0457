//! Bucket snapshots as replicated state.

use super::*;

pub(super) fn create_snapshot(name: &str) -> OmRequest {
    let body = CreateSnapshotRequest {
        volume_name: Some("vol".to_owned()),
        bucket_name: Some("buck".to_owned()),
        snapshot_name: Some(name.to_owned()),
        ..Default::default()
    };
    OmRequest { create_snapshot_request: Some(Box::new(body)), ..kind(Type::CreateSnapshot) }
}

/// The block of a key, as one member has it.
async fn block(cluster: &HaCluster, node: usize, key: &str) -> Option<u64> {
    let reply = cluster.ask(node, &HaCluster::look(key)).await.unwrap();
    let key = reply.get_key_info_response?.key_info?;
    Some(
        key.key_location_list[0].key_locations[0]
            .block_id
            .container_block_id
            .local_id
            .cast_unsigned(),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_installs_a_raft_snapshot_serves_the_bucket_snapshots_it_has_missed() {
    let settings = [
        ("ozone.om.ratis.snapshot.auto.trigger.threshold", "20"),
        ("ozone.om.ratis.log.purge.gap", "1"),
        ("ozone.om.ratis.segment.size", "4KB"),
        ("ozone.om.ratis.segment.preallocated.size", "4KB"),
    ];
    let mut cluster = HaCluster::of(3, &settings).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    for node in 0..3 {
        cluster.await_level(node, FeatureLevel::CURRENT).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let leader = cluster.put("key").await;
    let stale = (leader + 1) % 3;
    let mut blocks = vec![block(&cluster, leader, "key").await];
    cluster.ok(create_snapshot("snap-0")).await;
    cluster.stop(stale).await;
    for round in 1..3 {
        for _ in 0..50 {
            cluster.put("key").await;
        }
        blocks.push(block(&cluster, leader, "key").await);
        cluster.ok(create_snapshot(&format!("snap-{round}"))).await;
    }
    cluster.put("key").await;
    cluster.put("last").await;

    cluster.start(stale).await;
    cluster.await_key(stale, "last").await;
    assert!(
        cluster.nodes[stale].directory.path().join("om.db.origin").exists(),
        "nothing was installed"
    );
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.stop(stale).await;
            cluster.start(stale).await;
            cluster.await_key(stale, "last").await;
        }
        for (round, expected) in blocks.iter().enumerate() {
            assert!(expected.is_some());
            assert_eq!(
                block(&cluster, stale, &format!(".snapshot/snap-{round}/key")).await,
                *expected
            );
            assert_eq!(block(&cluster, stale, &format!(".snapshot/snap-{round}/last")).await, None);
        }
    }
    cluster.assert_same_digests(stale, leader).await;
}
