//! A datanode knows its volumes, and serves only requests that are meant for it.

use std::fs;
use std::path::Path;

use hdds_client::{BlockSettings, Datanodes};
use ozone_config::Configuration;

use crate::cluster::{Cluster, eventually};
use crate::support::*;

/// Starts and stops the datanode. Returns the data and Raft log volumes that it reported as failed.
async fn failed_volumes(conf: &Configuration) -> Vec<String> {
    let datanode = datanode::Datanode::start(conf).await.unwrap();
    let node = datanode.node().clone();
    eventually("the volumes are open", || node.services().is_some()).await;
    let report = datanode::heartbeat::reports::node_report(&node, &node.services().unwrap());
    drop(node);
    datanode.shutdown().await.unwrap();
    let data = report.storage_report.iter().filter(|it| it.failed()).map(|it| &it.storage_location);
    let logs = report.metadata_storage_report.iter().filter(|it| it.failed());
    data.chain(logs.map(|it| &it.storage_location)).cloned().collect()
}

fn unmount(disk: &Path) {
    fs::remove_dir_all(disk).unwrap();
    fs::create_dir(disk).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_directory_where_a_volume_was_is_formatted_only_as_a_replacement() {
    for (key, failed) in [
        ("hdds.datanode.dir", 2),
        ("hdds.container.ratis.datanode.storage.dir", 1),
        ("hdds.datanode.container.db.dir", 0),
    ] {
        let cluster = Cluster::new().await;
        let mut conf = cluster.conf(0);
        let [first, second] = ["1", "2"].map(|name| cluster.dir.path().join(name));
        conf.set(key, format!("{},{}", first.display(), second.display()));
        assert_eq!(failed_volumes(&conf).await, [""; 0]);

        for _ in 0..2 {
            unmount(&second);
            let found = failed_volumes(&conf).await;
            assert_eq!(found.len(), failed, "{key}: {found:?}");
            assert_eq!(fs::read_dir(&second).unwrap().count(), 0, "{key}");
        }

        fs::write(second.join("replacement"), "").unwrap();
        assert_eq!(failed_volumes(&conf).await, [""; 0]);
        assert!(!second.join("replacement").exists() && fs::read_dir(&second).unwrap().count() > 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_for_another_datanode_at_this_address_is_rejected() {
    let mut cluster = Cluster::new().await;
    cluster.add(&cluster.conf(0)).await;
    let node = cluster.datanodes[0].node();
    let details = datanode::heartbeat::reports::details(node, node.services().as_deref());
    let own = hdds_client::Node::from_wire(&details).unwrap();
    let other =
        hdds_client::Node { uuid: hdds_types::DatanodeId::random().to_string(), ..own.clone() };
    let datanodes = Datanodes::new(BlockSettings::default());
    datanodes.send(&own, put_small_file(1, b"data")).await.unwrap();
    let error = datanodes.send(&other, put_small_file(2, b"data")).await.unwrap_err().to_string();
    assert!(error.contains("datanode id mismatch"), "{error}");
}
