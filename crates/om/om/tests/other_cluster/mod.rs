//! An OM does not work with the SCM of another cluster.

use test_support::reserve_port;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_om_rejects_the_scm_of_another_cluster_at_its_start_and_later() {
    let (directory, ports) = (tempfile::tempdir().unwrap(), [reserve_port(), reserve_port()]);
    let scm = FakeScm::of_cluster("CID-own", ports).await;
    let conf = conf(directory.path(), &scm);
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    client.put("key", 5).await;
    om.shutdown().await.unwrap();
    scm.stop().await;

    // It starts while SCM is down, and then the address leads to another cluster.
    let om = Om::start(&conf).await.unwrap();
    let client = Client::new(om.rpc_address());
    assert_eq!(client.list("", 10).await, ["key"]);
    let _other = FakeScm::of_cluster("CID-other", ports).await;
    for reply in [client.info("key").await, client.send(create_key("new", 5)).await] {
        assert!(reply.message().contains("cluster id mismatch"), "{reply:?}");
    }
    om.shutdown().await.unwrap();

    let error = format!("{:#}", Om::start(&conf).await.map(drop).unwrap_err());
    assert!(error.contains("CID-other, not to CID-own"), "{error}");
}
