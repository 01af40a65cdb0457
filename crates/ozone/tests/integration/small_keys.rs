//! Small keys, whose blocks a client gets ahead.

#![cfg(feature = "daemons")]

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use om_proto::Status;
use ozone_client::OzoneClient;
use ozone_client::bucket::NewBucket;
use ozone_client::key::{Condition, NewKey};
use ozone_client::volume::NewVolume;

use crate::harness::cluster::Cluster;
use crate::harness::contents;

fn content(of: u64) -> Bytes {
    (0..3000 + of).map(|at| (at * 7 + of) as u8).collect()
}

async fn put(
    client: &OzoneClient,
    key: &str,
    data: Bytes,
) -> Result<(), ozone_client::ClientError> {
    let new = NewKey { size: data.len() as u64, ..NewKey::default() };
    let mut writer = client.create_key("vol", "buck", key, new).await?;
    writer.write(data).await?;
    writer.close().await
}

async fn read(client: &OzoneClient, key: &str) -> Bytes {
    let mut reader = client.read_key("vol", "buck", key).await.unwrap();
    let mut whole = Vec::new();
    while let Some(piece) = reader.next().await.unwrap() {
        whole.extend_from_slice(&piece);
    }
    whole.into()
}

#[tokio::test]
async fn single_request_writes_honor_sizes_and_conditions_and_survive_a_restart() {
    let mut cluster = Cluster::start();
    let client = cluster.client().clone();
    client.create_volume("vol", NewVolume::default()).await.unwrap();
    client.create_bucket("vol", "buck", NewBucket::default()).await.unwrap();
    for key in 0..40 {
        put(&client, &format!("some/folder/k{key}"), content(key)).await.unwrap();
    }
    for key in 0..40 {
        assert_eq!(read(&client, &format!("some/folder/k{key}")).await, content(key), "{key}");
    }
    // One that turns out larger, or empty, than it was said to be.
    for size in [0, 100_000] {
        let new = NewKey { size: 10, ..NewKey::default() };
        let mut writer = client.create_key("vol", "buck", "other", new).await.unwrap();
        let data = Bytes::from(vec![7; size]);
        writer.write(data.clone()).await.unwrap();
        writer.close().await.unwrap();
        assert_eq!(read(&client, "other").await, data);
        put(&client, "again", content(1)).await.unwrap();
    }
    // What is expected of the key that is there holds, and is told.
    let new = NewKey { size: 5, ..NewKey::default() };
    let absent = |key: &'static str| {
        let (client, new) = (client.clone(), new.clone());
        async move {
            let opened =
                client.create_key_if("vol", "buck", key, new, BTreeMap::new(), Condition::Absent);
            let mut writer = opened.await?;
            writer.write(Bytes::from_static(b"first")).await?;
            writer.close().await
        }
    };
    absent("once").await.unwrap();
    let rejected = absent("once").await.unwrap_err();
    assert_eq!(rejected.status(), Some(Status::KeyAlreadyExists), "{rejected}");
    assert_eq!(read(&client, "once").await, "first");

    // The Ozone Manager that comes back knows nothing of the blocks that are out.
    cluster.restart();
    let client = cluster.client().clone();
    for key in 40..60 {
        put(&client, &format!("k{key}"), content(key)).await.unwrap();
    }
    for key in 0..60 {
        let name = if key < 40 { format!("some/folder/k{key}") } else { format!("k{key}") };
        assert_eq!(read(&client, &name).await, content(key), "{key}");
    }
}

/// Runs a command that must succeed without a complaint.
#[track_caller]
fn run_quietly(cluster: &Cluster, words: &str) {
    let outcome = cluster.run(words);
    assert!(outcome.is_ok() && outcome.err.is_empty(), "{outcome:#?}");
}

#[test]
fn a_tree_of_many_files_is_uploaded_and_downloaded_unchanged() {
    let cluster = Cluster::start();
    let (home, done) = (cluster.home(), |words| run_quietly(&cluster, words));
    // Files stand before and behind a folder with files of its own.
    std::fs::create_dir_all(home.join("tree/m/deep")).unwrap();
    for (number, front) in (0..1200).zip(["a ", "m/é", "m/deep/", "z"].iter().cycle()) {
        std::fs::write(home.join(format!("tree/{front}{number}")), content(number)).unwrap();
    }
    for (name, size) in
        [("empty", 0), ("m/one", 70_000), ("m/two", 80_000), ("x", 90_000), ("y", 99_000)]
    {
        std::fs::write(home.join("tree").join(name), vec![5; size]).unwrap();
    }
    let wanted = contents(&home.join("tree"));
    done("fs -mkdir -p /vol/files");
    done("sh bucket create -l OBJECT_STORE /vol/objects");
    done("fs -put tree /vol/files/up");
    done("fs -cp /vol/files/up /vol/files/copy");
    done("fs -get /vol/files/copy by-fs");
    done("sh key get -R /vol/files/up by-sh");
    done("sh key put -R /vol/objects/up tree");
    done("sh key put /vol/objects/upper tree/x");
    done("sh key get -R /vol/objects/up flat");
    for copy in ["by-fs", "by-sh", "flat"] {
        assert!(contents(&home.join(copy)) == wanted, "{copy}");
    }

    // What is there stays and is named, what is missing comes.
    std::fs::write(home.join("flat/z3"), "mine").unwrap();
    std::fs::remove_file(home.join("flat/z7")).unwrap();
    let stderr = cluster.run("sh key get -R /vol/objects/up flat").error();
    assert!(stderr.contains("File already exists: flat/z3\n"), "{stderr}");
    assert_eq!(std::fs::read(home.join("flat/z3")).unwrap(), b"mine");
    assert_eq!(std::fs::read(home.join("flat/z7")).unwrap(), content(7));
    let stderr = cluster.run("fs -put tree/m /vol/files/up").error();
    assert!(stderr.contains("up/m/é1': File exists"), "{stderr}");
    done("fs -put -f tree/m /vol/files/up");

    done("sh key put /vol/objects/odd/../../outside tree/x");
    let stderr = cluster.run("sh key get -R /vol/objects/odd flat/m").error();
    assert!(stderr.contains("would be written outside"), "{stderr}");
    assert!(
        cluster.run("sh key get -R /vol/objects/none none").err.contains("No key has the prefix")
    );
}

#[test]
fn move_from_local_moves_a_tree_and_keeps_the_files_that_fail() {
    let cluster = Cluster::start();
    let (home, done) = (cluster.home(), |words| run_quietly(&cluster, words));
    for number in 0..150 {
        std::fs::create_dir_all(home.join(format!("tree/{number}/empty"))).unwrap();
        std::fs::write(home.join(format!("tree/{number}/same")), content(number)).unwrap();
        std::fs::write(home.join(format!("tree/f{number}")), content(number)).unwrap();
    }
    std::fs::write(home.join("tree/f5"), vec![5; 5 << 20]).unwrap();
    let wanted = contents(&home.join("tree"));
    done("fs -mkdir -p /vol/files/flat /vol/files/moved/tree");
    done("fs -put tree /vol/files/up");
    std::fs::create_dir(home.join("back")).unwrap();
    done("fs -get /vol/files/up/* back");
    assert!(contents(&home.join("back")) == wanted);
    assert!(home.join("back/149/empty").is_dir());

    // Of arguments with one name the first counts.
    let stderr = cluster.run("fs -cp /vol/files/up/1?/same /vol/files/flat").err;
    assert_eq!(stderr, "cp: `/vol/files/flat/same': File exists\n".repeat(9));

    done("fs -put tree/f4 tree/f5 tree/f6 /vol/files/moved/tree");
    let stderr = cluster.run("fs -moveFromLocal tree /vol/files/moved").error();
    let exists = |name| format!("moveFromLocal: `/vol/files/moved/tree/{name}': File exists\n");
    let left = ["f4", "f5", "f6"];
    assert!(stderr.starts_with(&left.map(exists).concat()), "{stderr}");
    assert!(contents(&home.join("tree")).keys().eq(left.map(Path::new)));
    done("fs -get /vol/files/moved/tree moved");
    assert!(contents(&home.join("moved")) == wanted);
}
