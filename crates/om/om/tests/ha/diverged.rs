//! Members whose rows differ while no majority agrees.

use ozone_daemon::recovery::Repair;
use ozone_db::{Batch, Durability};

use super::*;

impl HaCluster {
    /// Changes the bucket of a stopped node outside the log.
    fn set_used_bytes(&self, node: usize, bytes: u64) {
        let path = self.nodes[node].directory.path().join("om.db");
        let store = RocksStore::open(&path, &tables::ALL, &RocksSettings::default()).unwrap();
        let (row, mut batch) = (tables::bucket_key("vol", "buck"), Batch::default());
        let info = tables::BUCKET.def.get(&store, &row).unwrap().unwrap();
        tables::BUCKET.def.put(&mut batch, &row, &BucketInfo { used_bytes: Some(bytes), ..info });
        store.write(batch, Durability::Synced).unwrap();
    }

    /// The first `count` nodes run, each with other rows, and serve nothing. The rows of the first one are unchanged.
    async fn diverged(count: usize) -> Self {
        let mut cluster = Self::of(3, &[("ozone.om.open.key.expire.threshold", "1h")]).await;
        for node in 0..3 {
            cluster.start(node).await;
        }
        cluster.ok(create_volume("vol")).await;
        cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
        cluster.put("before").await;
        for node in 0..3 {
            cluster.await_key(node, "before").await;
        }
        for node in 0..3 {
            cluster.stop(node).await;
        }
        (1..count).for_each(|node| cluster.set_used_bytes(node, 1_000 * node as u64));
        for node in 0..count {
            cluster.start(node).await;
        }
        cluster.put("after").await;
        let end = Instant::now() + DEADLINE;
        for node in 0..count {
            while !cluster.page(node, "/health/ready").await.contains("rows of bucketTable differ")
            {
                assert!(Instant::now() < end, "node {node} is not suspended");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            for request in [Self::look("before"), create_volume("other")] {
                let error = cluster.ask(node, &request).await.unwrap_err().to_string();
                assert!(error.contains("no majority agrees"), "{error}");
            }
            assert!(cluster.page(node, "/dbCheckpoint").await.contains("suspended"));
        }
        cluster
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_that_differ_serve_nothing_until_the_third_confirms_one() {
    let mut cluster = HaCluster::diverged(2).await;
    // It would be outvoted, which aborts the process.
    cluster.stop(1).await;
    cluster.start(2).await;
    cluster.await_key(0, "after").await;
    cluster.put("resumed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_that_all_differ_serve_nothing_until_one_is_chosen() {
    let mut cluster = HaCluster::diverged(3).await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
    om::recovery::recover(&cluster.conf(0), None, &mut Repair::new(false, &mut |_| ())).unwrap();
    cluster.start(0).await;
    for node in 1..3 {
        om::recovery::member(&cluster.conf(node))
            .unwrap()
            .reset(&mut Repair::new(false, &mut |_| ()))
            .unwrap();
        let joined = Om::start_as(&cluster.conf(node), Start::Bootstrap { force: false }).await;
        cluster.nodes[node].om = Some(joined.unwrap());
    }
    cluster.put("recovered").await;
    for node in 0..3 {
        cluster.await_key(node, "recovered").await;
    }
    for node in 0..3 {
        cluster.stop(node).await;
    }
    assert!((1..3).all(|node| cluster.rows(node) == cluster.rows(0)));
}
