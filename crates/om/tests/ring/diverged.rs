//! Members whose rows differ while no majority agrees.

use ozone_daemon::recovery::Repair;
use ozone_db::{Batch, Durability};

use super::*;

impl Ring {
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
        let mut ring = Self::of(3, &[("ozone.om.open.key.expire.threshold", "1h")]).await;
        for node in 0..3 {
            ring.start(node).await;
        }
        ring.ok(create_volume("vol")).await;
        ring.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
        ring.put("before").await;
        for node in 0..3 {
            ring.await_key(node, "before").await;
        }
        for node in 0..3 {
            ring.stop(node).await;
        }
        (1..count).for_each(|node| ring.set_used_bytes(node, 1_000 * node as u64));
        for node in 0..count {
            ring.start(node).await;
        }
        ring.put("after").await;
        let end = Instant::now() + DEADLINE;
        for node in 0..count {
            while !ring.page(node, "/health/ready").await.contains("rows of bucketTable differ") {
                assert!(Instant::now() < end, "node {node} is not suspended");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            for request in [Self::look("before"), create_volume("other")] {
                let error = ring.ask(node, &request).await.unwrap_err().to_string();
                assert!(error.contains("no majority agrees"), "{error}");
            }
            assert!(ring.page(node, "/dbCheckpoint").await.contains("suspended"));
        }
        ring
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_that_differ_serve_nothing_until_the_third_confirms_one() {
    let mut ring = Ring::diverged(2).await;
    // It would be outvoted, which aborts the process.
    ring.stop(1).await;
    ring.start(2).await;
    ring.await_key(0, "after").await;
    ring.put("resumed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_that_all_differ_serve_nothing_until_one_is_chosen() {
    let mut ring = Ring::diverged(3).await;
    for node in 0..3 {
        ring.stop(node).await;
    }
    om::recovery::recover(&ring.conf(0), &mut Repair::new(false, &mut |_| ())).unwrap();
    ring.start(0).await;
    for node in 1..3 {
        om::recovery::reset(&ring.conf(node), &mut Repair::new(false, &mut |_| ())).unwrap();
        let joined = Om::start_as(&ring.conf(node), Start::Newcomer { force: false }).await;
        ring.nodes[node].om = Some(joined.unwrap());
    }
    ring.put("recovered").await;
    for node in 0..3 {
        ring.await_key(node, "recovered").await;
    }
    for node in 0..3 {
        ring.stop(node).await;
    }
    assert!((1..3).all(|node| ring.rows(node) == ring.rows(0)));
}
