//! A member whose database fails reads.

use std::os::unix::fs::FileExt;

use super::*;

impl HaCluster {
    /// Overwrites the first block of the files of `keyTable`.
    fn corrupt_keys(&self, node: usize) {
        for entry in std::fs::read_dir(self.nodes[node].directory.path().join("om.db")).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|it| it == "sst")
                && std::fs::read(&path).unwrap().windows(8).any(|it| it == b"keyTable")
            {
                let file = std::fs::File::options().write(true).open(path).unwrap();
                file.write_all_at(&[0xff; 16], 0).unwrap();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_fail_over_from_a_leader_that_cannot_read_its_database() {
    let mut cluster = HaCluster::of(3, &[]).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    cluster.put("key").await;
    for node in 0..3 {
        cluster.await_key(node, "key").await;
        cluster.stop(node).await;
        cluster.start(node).await;
    }
    let (leader, _) = cluster.ok(create_volume("other")).await;
    cluster.corrupt_keys(leader);

    let look = OmRequest { read_consistency_hint: None, ..HaCluster::look("key") };
    assert_ne!(cluster.ok(look).await.0, leader);
    let as_follower = cluster.ask(leader, &HaCluster::look("key")).await.unwrap_err();
    assert!(as_follower.to_string().contains("is not the leader"), "{as_follower}");
    for node in 0..3 {
        cluster.stop(node).await;
    }
}
