//! `ozone debug` beside the daemons of a running cluster.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::Daemon;

use crate::{OZONE, Outcome, contents, files, keys, ozone};

const DEADLINE: Duration = Duration::from_secs(180);
/// Larger than a block that is packed.
const LARGE_BYTES: usize = 100_000;
const ALL_CHECKS: &str = "debug replicas verify --checksums --block-existence --container-state";
const CONTAINERS: &str = "debug -Dhdds.datanode.dir=cluster/dn1/data datanode container";

/// Three datanodes, with `/vol/fso/dir/sub/large` and `/vol/obs/small`.
struct Cluster {
    daemon: Daemon,
    home: TempDir,
}

impl Cluster {
    fn start(options: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut command = Command::new(OZONE);
        command.args(["local", "run", "--scm-port", "0", "--om-port", "0"]);
        command.arg("-Dozone.scm.close.container.wait.duration=1s");
        command.arg("-Dozone.scm.ha.dbtransactionbuffer.flush.interval=1s");
        command.args(options).env("OZONE_LOG_DIR", home.path().join("logs"));
        command.arg("--data-dir").arg(home.path().join("cluster"));
        let daemon = Daemon::start_cluster(&mut command);
        let cluster = Self { daemon, home };
        fs::write(cluster.home.path().join("large"), vec![7; LARGE_BYTES]).unwrap();
        fs::write(cluster.home.path().join("small"), "confidential").unwrap();
        for words in [
            "volume create /vol",
            "bucket create /vol/fso --layout FILE_SYSTEM_OPTIMIZED",
            "bucket create /vol/obs --layout OBJECT_STORE",
            "bucket link /vol/absent /vol/dangling",
            "key put /vol/fso/dir/sub/large large",
            "key put /vol/obs/small small",
        ] {
            cluster.run(&format!("sh {words}")).ok();
        }
        cluster
    }

    fn run(&self, words: &str) -> Outcome {
        ozone(self.home.path(), &format!("--config cluster/conf {words}"))
    }

    /// Followers, reports and the OM's double buffer lag behind a write.
    fn until(&self, words: &str, is_done: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let value = self.run(words).json();
            if is_done(&value) {
                return value;
            }
            assert!(begun.elapsed() < DEADLINE, "{words}: {value:#}");
        }
    }

    fn first_block(&self, key: &str) -> Vec<Value> {
        let info = self.run(&format!("debug replicas chunk-info {key}")).json();
        info["keyLocations"][0].as_array().unwrap().clone()
    }

    fn log(&self, role: &str, below: &str) -> String {
        let segments = files(&self.home.path().join("cluster").join(below));
        let segments = segments
            .iter()
            .filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("log_"));
        segments
            .map(|path| {
                self.run(&format!("debug ratis parse --role {role} -s {}", path.display())).out
            })
            .collect()
    }
}

#[test]
fn a_running_cluster_is_inspected_and_its_corrupt_replicas_are_named() {
    let cluster = Cluster::start(&[]);
    let all = cluster.until(&format!("{ALL_CHECKS} --all-results /"), |all| all["pass"] == true);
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
    corrupt_replicas_are_named(&cluster);
}

#[test]
fn a_dry_run_of_unpack_writes_nothing_and_counts_as_the_real_run() {
    let mut cluster = Cluster::start(&["--datanodes", "1"]);
    // A container with a block in a pack and a block in a file.
    let container =
        |key| cluster.first_block(key)[0]["blockData"]["blockID"]["containerID"].clone();
    let id = container("/vol/obs/small");
    assert!((0..100).any(|_| {
        cluster.run("sh key put /vol/obs/large large").ok();
        container("/vol/obs/large") == id
    }));
    cluster.run(&format!("admin container close {id}")).ok();
    cluster.until(&format!("{CONTAINERS} info --container {id}"), |info| info["closed"] == true);
    let unpack = "repair -Dhdds.datanode.dir=cluster/dn1/data -Dozone.metadata.dirs=cluster/dn1/metadata datanode unpack";
    let dry_run = format!("{unpack} --dry-run");
    let expected = format!("container {id} [dry run] has 1 blocks\n1 containers had packs\n");
    assert_eq!(cluster.run(&dry_run).ok(), expected);

    cluster.daemon.kill();
    let datanode = cluster.home.path().join("cluster/dn1");
    let before = contents(&datanode);
    assert_eq!(cluster.run(&dry_run).ok(), expected);
    assert!(contents(&datanode) == before, "the dry run changed files");
    assert_eq!(cluster.run(unpack).ok(), expected.replace("[dry run] has", "unpacked:"));
    assert_eq!(cluster.run(&dry_run).ok(), "0 containers had packs\n");
}

fn databases_and_logs_are_read(cluster: &Cluster) {
    let om = "--db cluster/om/om.db";
    cluster.until(&format!("debug ldb {om} scan --cf keyTable"), |rows| {
        keys(rows) == ["/vol/obs/small"]
    });
    let id =
        cluster.first_block("/vol/fso/dir/sub/large")[0]["blockData"]["blockID"]["containerID"]
            .to_string();
    let mapping =
        cluster.run(&format!("debug om {om} ckm --in-progress --containers {id},999")).json();
    assert_eq!(mapping["containers"][&id]["keys"][0], "/vol/fso/dir/sub/large");
    assert_eq!(mapping["containers"]["999"], json!({"keys": [], "openKeys": [], "totalKeys": 0}));
    let rows =
        cluster.run(&format!("debug om {om} prefix --volume vol --bucket fso --path dir/sub")).ok();
    assert!(rows.contains("Type:FILE\nPath: /dir/sub/large\n"), "{rows}");
    cluster.until("debug ldb --db cluster/scm/scm.db scan --cf containers", |rows| {
        rows[&id].is_object()
    });

    cluster.run("admin user add anna").ok();
    let secrets = cluster
        .until(&format!("debug ldb {om} scan --cf s3SecretTable"), |rows| rows["anna"].is_object());
    let log = cluster.log("om", "om");
    assert!(log.contains("cmdType: CommitKey") && log.contains("<redacted>"), "{log}");
    assert!(!log.contains(secrets["anna"]["awsSecret"].as_str().unwrap()));
    let log = cluster.log("datanode", "dn1/ratis");
    assert!(log.contains("containerID: ") && !log.contains("confidential"), "{log}");
    assert!(!log.contains("failed to decode"), "{log}");
}

fn packed_blocks_are_exported_as_files(cluster: &Cluster) {
    let block = cluster.first_block("/vol/obs/small")[0]["blockData"]["blockID"].clone();
    let (id, local_id) = (&block["containerID"], &block["localID"]);
    cluster.run(&format!("admin container close {id}")).ok();
    let info = cluster
        .until(&format!("{CONTAINERS} info --container {id}"), |info| info["closed"] == true);
    let rows = format!(
        "debug ldb --db {} scan --cf block_data --cid {id}",
        info["dbFile"].as_str().unwrap()
    );
    assert!(cluster.run(&rows).json()[format!("{id}|{local_id}")]["pack"].is_object());
    let inspected = cluster.run(&format!("{CONTAINERS} inspect")).documents();
    assert!(inspected.iter().all(|one| one["correct"] == true), "{inspected:#?}");

    cluster.run(&format!("{CONTAINERS} export --container {id} --dest .")).ok();
    let archive = fs::File::open(cluster.home.path().join(format!("container-{id}.tar"))).unwrap();
    let unpacked = cluster.home.path().join("unpacked");
    tar::Archive::new(archive).unpack(&unpacked).unwrap();
    let read = |name: &str| fs::read(unpacked.join(name)).unwrap();
    assert_eq!(read(&format!("chunks/{local_id}.block")), b"confidential");
    assert!(String::from_utf8(read("container.yaml")).unwrap().contains("layOutVersion: 2\n"));
    assert!(!read("db/block_data.data").is_empty());
}

fn corrupt_replicas_are_named(cluster: &Cluster) {
    let replicas = cluster.first_block("/vol/fso/dir/sub/large");
    assert_eq!((replicas.len(), &replicas[0]["blockData"]["size"]), (3, &json!(LARGE_BYTES)));
    let file = replicas[1]["file"].as_str().unwrap();
    assert_eq!(fs::read(file).unwrap()[..LARGE_BYTES], vec![7; LARGE_BYTES]);
    fs::write(file, vec![8; LARGE_BYTES]).unwrap();

    let outcome = cluster.run("debug replicas verify --checksums /vol");
    assert!(outcome.err.contains("Keys failed checksum verification: 1\n"), "{}", outcome.err);
    let report = outcome.json();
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
