//! A member that is restored from a backup.

use hdds_proto::hdds::KeyValue;
use hdds_types::ReplicationConfig;
use om_proto::conversion::Job;
use ozone_daemon::properties;
use ozone_daemon::recovery::{Backup, Repair};
use ozone_http::{PageClient, checkpoint};

use super::*;

/// Takes a backup, stops all members, and starts the first from that backup.
pub(super) async fn restore_alone(cluster: &mut HaCluster, leader: usize) {
    let address = cluster.nodes[leader].om.as_ref().unwrap().http_address().unwrap().to_string();
    let pages = PageClient::read(&cluster.conf(leader), None).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let files = checkpoint::fetch(&pages, &address, folder.path(), true).await.unwrap().file_map;
    for node in 0..cluster.nodes.len() {
        cluster.stop(node).await;
    }

    let version = properties::read(&files["om/current/VERSION"]).unwrap().unwrap();
    let cluster_id = version["clusterID"].clone();
    let backup = Backup { cluster_id, taken_ms: 0, om_service: None, files };
    cluster.nodes[0].directory = tempfile::tempdir().unwrap();
    om::recovery::restore(
        &cluster.conf(0),
        &backup,
        false,
        None,
        &mut Repair::new(false, &mut |_| ()),
    )
    .unwrap();
    cluster.start(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_restored_alone_on_an_empty_disk_has_the_level_of_its_unfinalized_upgrade() {
    let (mut cluster, held) = (HaCluster::of(3, &[]).await, FeatureLevel::SNAPSHOTS);
    for node in 0..3 {
        om::init(&cluster.conf(node)).await.unwrap();
        let marker = cluster.nodes[node].directory.path().join(format!("om.not-finalized.{held}"));
        std::fs::write(marker, "held").unwrap();
        cluster.start(node).await;
    }
    let (leader, _) = cluster.ok(create_volume("vol")).await;
    restore_alone(&mut cluster, leader).await;
    cluster.await_level(0, held).await;
    cluster.stop(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversion_reports_the_hold_after_a_restore_and_finishes_after_the_release() {
    let mut cluster = HaCluster::of(1, &[]).await;
    cluster.start(0).await;
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    restore_alone(&mut cluster, 0).await;

    let (volume_name, bucket_name) = ("vol".to_owned(), "buck".to_owned());
    let body =
        InfoBucketRequest { volume_name: volume_name.clone(), bucket_name: bucket_name.clone() };
    let info = OmRequest { info_bucket_request: Some(Box::new(body)), ..kind(Type::InfoBucket) };
    let await_job = async |is_reached: fn(&Job) -> bool| {
        let end = Instant::now() + DEADLINE;
        loop {
            let bucket = cluster.ok(info.clone()).await.1.info_bucket_response.unwrap().bucket_info;
            let job = om_core::conversion::job_of(&bucket.unwrap()).unwrap();
            if is_reached(&job) {
                return job;
            }
            assert!(Instant::now() < end, "{job:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let job = Job::new(ReplicationConfig::DEFAULT, String::new(), 0);
    let metadata = vec![KeyValue { key: conversion::PROPERTY.into(), value: Some(job.to_text()) }];
    let bucket_args = Some(BucketArgs { volume_name, bucket_name, metadata, ..Default::default() });
    let body = Some(Box::new(SetBucketPropertyRequest { bucket_args, ..Default::default() }));
    cluster
        .ok(OmRequest { set_bucket_property_request: body, ..kind(Type::SetBucketProperty) })
        .await;
    let waiting = await_job(|job| job.error.is_some()).await;
    assert!(waiting.error.unwrap().contains("ozone admin recovery release"));

    let release = recovery::EpochRequest { releases: true };
    let address = cluster.nodes[0].om.as_ref().unwrap().rpc_address();
    let (id, release) = (cluster.rpc.next_call(), release.encode_to_vec().into());
    let protocol = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
    cluster.rpc.call(address, protocol, recovery::METHOD, id, release).await.unwrap();
    assert_eq!(await_job(|job| job.finished.is_some()).await.error, None);
    cluster.stop(0).await;
}
