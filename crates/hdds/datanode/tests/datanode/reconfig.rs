//! Reconfiguration of a running datanode.

use std::net::SocketAddr;
use std::path::PathBuf;

use container_store::Code;
use datanode::node::Node;
use hdds_proto::datanode::{CloseContainerRequestProto, Type};
use hdds_proto::hdds::scm_command_proto::Type as Command;
use hdds_proto::hdds::{
    DatanodeDetailsProto, DeleteBlocksCommandProto, DeletedBlocksTransaction, Port,
    ReplicateContainerCommandProto, ScmCommandProto,
};
use hdds_types::ContainerId;
use ozone_config::{Configuration, Sources};
use ozone_reconfig::Client;
use tokio::net::TcpListener;

use crate::cluster::{Cluster, eventually, send};
use crate::support::*;

const STREAMS: &str = "hdds.datanode.replication.streams.limit";

/// One datanode with a site file.
struct Fixture {
    cluster: Cluster,
    directory: tempfile::TempDir,
}

impl Fixture {
    async fn start(site: &[(&str, &str)]) -> Self {
        let mut this =
            Self { cluster: Cluster::new().await, directory: tempfile::tempdir().unwrap() };
        let files = vec![this.write(site)];
        let mut conf = Configuration::load(&Sources { files, ..Sources::default() }).unwrap();
        for (key, value) in this.cluster.conf(0).written() {
            conf.set(key, value);
        }
        conf.set("hdds.datanode.block.deleting.service.interval", "1h");
        conf.set("hdds.datanode.client.port", "0");
        // The port is open without it too.
        conf.set("hdds.datanode.disk.balancer.enabled", "false");
        this.cluster.add(&conf).await;
        this
    }

    fn node(&self) -> &Node {
        self.cluster.datanodes[0].node()
    }

    fn write(&self, site: &[(&str, &str)]) -> PathBuf {
        let property = |(key, value): &(&str, &str)| {
            format!("<property><name>{key}</name><value>{value}</value></property>")
        };
        let properties: String = site.iter().map(property).collect();
        let path = self.directory.path().join("ozone-site.xml");
        std::fs::write(&path, format!("<configuration>{properties}</configuration>")).unwrap();
        path
    }

    async fn reconfigure(&self, site: &[(&str, &str)]) {
        self.write(site);
        let port = self.node().services().unwrap().operators.get().unwrap().address().port();
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let client = Client::new(address, &Configuration::default(), "admin").unwrap();
        client.start().await.unwrap();
        let changes = client.status().await.unwrap().changes;
        assert_eq!(changes.len(), site.len());
        assert!(changes.iter().all(|change| change.error_message.is_none()), "{changes:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_number_of_concurrent_replications_follows_the_streams_limit_up_and_down() {
    let fixture = Fixture::start(&[(STREAMS, "1")]).await;
    // A source that never responds: a replication lasts until its connection is dropped.
    let source = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port =
        Port { name: "REPLICATION".into(), value: source.local_addr().unwrap().port().into() };
    let details = DatanodeDetailsProto {
        ip_address: "127.0.0.1".into(),
        host_name: "127.0.0.1".into(),
        ports: vec![port],
        ..DatanodeDetailsProto::default()
    };
    for id in 1..=6 {
        fixture.cluster.scm.send_command(&ScmCommandProto {
            command_type: Command::ReplicateContainerCommand.into(),
            replicate_container_command_proto: Some(Box::new(ReplicateContainerCommandProto {
                container_id: id,
                cmd_id: id,
                sources: vec![details.clone()],
                ..ReplicateContainerCommandProto::default()
            })),
            ..ScmCommandProto::default()
        });
    }
    let supervisor = &fixture.node().replication;
    eventually("one of six runs", || supervisor.count() == 6 && supervisor.queued() == 5).await;

    fixture.reconfigure(&[(STREAMS, "3")]).await;
    eventually("three of six run", || supervisor.queued() == 3).await;

    fixture.reconfigure(&[(STREAMS, "1")]).await;
    let mut connections = Vec::new();
    for _ in 0..3 {
        connections.push(source.accept().await.unwrap());
    }
    drop(connections);
    eventually("one of three runs", || supervisor.count() == 3 && supervisor.queued() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_deletion_follows_a_new_interval_and_limit() {
    let fixture = Fixture::start(&[]).await;
    let datanode = &fixture.cluster.datanodes[0];
    let mut close = request(Type::CloseContainer);
    close.close_container = Some(Box::new(CloseContainerRequestProto {}));
    for request in (1..=3).map(|id| put_small_file(id, b"data")).chain([close]) {
        assert_eq!(send(datanode, request).await[0].result(), Code::Success);
    }
    let transaction = |id| DeletedBlocksTransaction {
        tx_id: id,
        container_id: CONTAINER,
        local_id: vec![id],
        ..DeletedBlocksTransaction::default()
    };
    fixture.cluster.scm.send_command(&ScmCommandProto {
        command_type: Command::DeleteBlocksCommand.into(),
        delete_blocks_command_proto: Some(Box::new(DeleteBlocksCommandProto {
            deleted_blocks_transactions: (1..=3).map(transaction).collect(),
            cmd_id: 1,
        })),
        ..ScmCommandProto::default()
    });
    let scm = &fixture.cluster.scm;
    eventually("the deletions are recorded", || scm.all(|heard| heard.deletions.len() == 3)).await;
    let store = fixture.node().services().unwrap().store.clone();
    let used = || store.get(ContainerId(CONTAINER as u64)).unwrap().bytes_used();
    assert_eq!(used(), 12);

    let limit = ("hdds.datanode.block.deleting.limit.per.interval", "1");
    fixture.reconfigure(&[limit, ("ozone.block.deleting.service.interval", "500ms")]).await;
    for left in [8, 4, 0] {
        eventually("one more block is deleted", || used() == left).await;
    }
}
