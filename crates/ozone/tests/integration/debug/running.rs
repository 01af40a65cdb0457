//! `ozone debug` beside the daemons of a running cluster.

use std::fs;

use serde_json::{Value, json};

use super::keys;
use crate::harness::cluster::{CORRUPTION_ERRORS, Cluster, QUICK_CLOSE};
use crate::harness::{contents, files, retry};

/// A size above the limit for blocks that are stored in packs.
const LARGE_BYTES: usize = 100_000;
const ALL_CHECKS: &str = "debug replicas verify --checksums --block-existence --container-state";
const CONTAINERS: &str = "debug -Dhdds.datanode.dir=cluster/dn1/data datanode container";

/// A cluster with `/vol/fso/dir/sub/large` and `/vol/obs/small`.
fn start(datanodes: u8) -> Cluster {
    let settings = [QUICK_CLOSE, "ozone.scm.ha.dbtransactionbuffer.flush.interval=1s"];
    let cluster = Cluster::builder().datanodes(datanodes).settings(&settings).start();
    fs::write(cluster.home().join("large"), vec![7; LARGE_BYTES]).unwrap();
    fs::write(cluster.home().join("small"), "confidential").unwrap();
    for words in [
        "volume create /vol",
        "bucket create /vol/fso --layout FILE_SYSTEM_OPTIMIZED",
        "bucket create /vol/obs --layout OBJECT_STORE",
        "bucket link /vol/absent /vol/dangling",
        "key put /vol/fso/dir/sub/large large",
        "key put /vol/obs/small small",
    ] {
        cluster.ok(&format!("sh {words}"));
    }
    cluster
}

/// Repeats a command until its JSON output `is_done`, because followers, reports and the OM's double buffer lag behind a write.
fn until(cluster: &Cluster, words: &str, is_done: impl Fn(&Value) -> bool) -> Value {
    retry(|| match cluster.run(words).json() {
        value if is_done(&value) => Ok(value),
        value => Err(format!("{words}: {value:#}")),
    })
}

fn first_block(cluster: &Cluster, key: &str) -> Vec<Value> {
    let info = cluster.run(&format!("debug replicas chunk-info {key}")).json();
    info["keyLocations"][0].as_array().unwrap().clone()
}

fn raft_log(cluster: &Cluster, role: &str, below: &str) -> String {
    let segments = files(&cluster.data.join(below));
    let segments = segments
        .iter()
        .filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("log_"));
    segments
        .map(|path| {
            cluster.run(&format!("debug ratis parse --role {role} -s {}", path.display())).out
        })
        .collect()
}

#[test]
fn a_running_cluster_is_inspected_and_its_corrupt_replicas_are_reported() {
    let mut cluster = start(3);
    let all = until(&cluster, &format!("{ALL_CHECKS} --all-results /"), |all| all["pass"] == true);
    assert_eq!(all["keys"].as_array().unwrap().len(), 2);
    assert_eq!(all["keys"][0]["blocks"][0]["replicas"][2]["checks"][2]["type"], "containerState");
    assert_eq!(
        cluster.run(&format!("{ALL_CHECKS} /vol")).json(),
        json!({"keys": [], "pass": true})
    );
    let other = cluster.run(&format!("{ALL_CHECKS} --all-results -t RATIS -r ONE /vol/fso"));
    assert_eq!(other.json()["keys"], json!([]));
    cluster.run(&format!("{ALL_CHECKS} /vol/fso/absent")).fails(255, "Status: Failed");
    cluster.run("debug replicas verify /vol").fails(2, "Missing required argument(s)");

    databases_and_logs_are_read(&cluster);
    packed_blocks_are_exported_as_files(&cluster);
    cluster.skip_fsck("the test corrupts a replica");
    cluster.expect_errors(&CORRUPTION_ERRORS);
    corrupt_replicas_are_reported(&cluster);
}

#[test]
fn a_dry_run_of_unpack_writes_nothing_and_counts_as_the_real_run() {
    let mut cluster = start(1);
    // A container with a block in a pack and a block in a file.
    let container =
        |key| first_block(&cluster, key)[0]["blockData"]["blockID"]["containerID"].clone();
    let id = container("/vol/obs/small");
    assert!((0..100).any(|_| {
        cluster.ok("sh key put /vol/obs/large large");
        container("/vol/obs/large") == id
    }));
    cluster.ok(&format!("admin container close {id}"));
    until(&cluster, &format!("{CONTAINERS} info --container {id}"), |info| info["closed"] == true);
    let unpack = "repair -Dhdds.datanode.dir=cluster/dn1/data -Dozone.metadata.dirs=cluster/dn1/metadata datanode unpack";
    let dry_run = format!("{unpack} --dry-run");
    let expected = format!("container {id} [dry run] has 1 blocks\n1 containers had packs\n");
    assert_eq!(cluster.ok(&dry_run), expected);

    cluster.skip_fsck("unpack needs a stopped datanode");
    cluster.daemon().kill();
    let datanode = cluster.data.join("dn1");
    let before = contents(&datanode);
    assert_eq!(cluster.ok(&dry_run), expected);
    assert!(contents(&datanode) == before, "the dry run changed files");
    assert_eq!(cluster.ok(unpack), expected.replace("[dry run] has", "unpacked:"));
    assert_eq!(cluster.ok(&dry_run), "0 containers had packs\n");
}

fn databases_and_logs_are_read(cluster: &Cluster) {
    let om = "--db cluster/om/om.db";
    until(cluster, &format!("debug ldb {om} scan --cf keyTable"), |rows| {
        keys(rows) == ["/vol/obs/small"]
    });
    let id =
        first_block(cluster, "/vol/fso/dir/sub/large")[0]["blockData"]["blockID"]["containerID"]
            .to_string();
    let mapping =
        cluster.run(&format!("debug om {om} ckm --in-progress --containers {id},999")).json();
    assert_eq!(mapping["containers"][&id]["keys"][0], "/vol/fso/dir/sub/large");
    assert_eq!(mapping["containers"]["999"], json!({"keys": [], "openKeys": [], "totalKeys": 0}));
    let rows =
        cluster.ok(&format!("debug om {om} prefix --volume vol --bucket fso --path dir/sub"));
    assert!(rows.contains("Type:FILE\nPath: /dir/sub/large\n"), "{rows}");
    until(cluster, "debug ldb --db cluster/scm/scm.db scan --cf containers", |rows| {
        rows[&id].is_object()
    });

    cluster.ok("admin user add anna");
    let secrets = until(cluster, &format!("debug ldb {om} scan --cf s3SecretTable"), |rows| {
        rows["anna"].is_object()
    });
    let log = raft_log(cluster, "om", "om");
    assert!(log.contains("cmdType: CommitKey") && log.contains("<redacted>"), "{log}");
    assert!(!log.contains(secrets["anna"]["awsSecret"].as_str().unwrap()));
    let log = raft_log(cluster, "datanode", "dn1/ratis");
    assert!(log.contains("containerID: ") && !log.contains("confidential"), "{log}");
    assert!(!log.contains("failed to decode"), "{log}");
}

fn packed_blocks_are_exported_as_files(cluster: &Cluster) {
    let block = first_block(cluster, "/vol/obs/small")[0]["blockData"]["blockID"].clone();
    let (id, local_id) = (&block["containerID"], &block["localID"]);
    cluster.ok(&format!("admin container close {id}"));
    let info = until(cluster, &format!("{CONTAINERS} info --container {id}"), |info| {
        info["closed"] == true
    });
    let rows = format!(
        "debug ldb --db {} scan --cf block_data --cid {id}",
        info["dbFile"].as_str().unwrap()
    );
    assert!(cluster.run(&rows).json()[format!("{id}|{local_id}")]["pack"].is_object());
    let inspected = cluster.run(&format!("{CONTAINERS} inspect")).documents();
    assert!(inspected.iter().all(|one| one["correct"] == true), "{inspected:#?}");

    cluster.ok(&format!("{CONTAINERS} export --container {id} --dest ."));
    let archive = fs::File::open(cluster.home().join(format!("container-{id}.tar"))).unwrap();
    let unpacked = cluster.home().join("unpacked");
    tar::Archive::new(archive).unpack(&unpacked).unwrap();
    let read = |name: &str| fs::read(unpacked.join(name)).unwrap();
    assert_eq!(read(&format!("chunks/{local_id}.block")), b"confidential");
    assert!(String::from_utf8(read("container.yaml")).unwrap().contains("layOutVersion: 2\n"));
    assert!(!read("db/block_data.data").is_empty());
}

fn corrupt_replicas_are_reported(cluster: &Cluster) {
    let replicas = first_block(cluster, "/vol/fso/dir/sub/large");
    assert_eq!((replicas.len(), &replicas[0]["blockData"]["size"]), (3, &json!(LARGE_BYTES)));
    let file = replicas[1]["file"].as_str().unwrap();
    assert_eq!(fs::read(file).unwrap()[..LARGE_BYTES], vec![7; LARGE_BYTES]);
    fs::write(file, vec![8; LARGE_BYTES]).unwrap();

    let outcome = cluster.run("debug replicas verify --checksums /vol");
    outcome.fails(255, "Keys failed checksum verification: 1\n");
    let report = &outcome.documents()[0];
    assert_eq!(
        (&report["pass"], &report["keys"][0]["name"]),
        (&json!(false), &json!("dir/sub/large"))
    );
    for replica in report["keys"][0]["blocks"][0]["replicas"].as_array().unwrap() {
        let is_intact = replica["datanode"]["uuid"] != replicas[1]["datanode"]["uuid"];
        let check = &replica["checks"][0];
        assert_eq!(
            (&check["pass"], &check["completed"]),
            (&json!(is_intact), &json!(true)),
            "{check}"
        );
    }
}
