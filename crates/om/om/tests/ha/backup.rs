//! A member that is restored from a backup.

use ozone_daemon::properties;
use ozone_daemon::recovery::{Backup, Repair};
use ozone_http::{PageClient, checkpoint};

use super::*;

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
    let address = cluster.nodes[leader].om.as_ref().unwrap().http_address().unwrap().to_string();
    let pages = PageClient::read(&cluster.conf(leader), None).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let files = checkpoint::fetch(&pages, &address, folder.path(), true).await.unwrap().file_map;
    for node in 0..3 {
        cluster.stop(node).await;
    }

    let version = properties::read(&files["om/current/VERSION"]).unwrap().unwrap();
    let cluster_id = version["clusterID"].clone();
    let backup = Backup { cluster_id, taken_ms: 0, om_service: None, files };
    cluster.nodes[0].directory = tempfile::tempdir().unwrap();
    om::recovery::restore(&cluster.conf(0), &backup, false, &mut Repair::new(false, &mut |_| ()))
        .unwrap();
    cluster.start(0).await;
    cluster.await_level(0, held).await;
    cluster.stop(0).await;
}
