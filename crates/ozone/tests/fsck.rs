//! `ozone admin fsck` against a whole cluster in one process.

#![cfg(feature = "daemons")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use serde_json::Value;
use test_support::Daemon;
use walkdir::WalkDir;

const OZONE: &str = env!("CARGO_BIN_EXE_ozone");
/// Larger than a block that is packed.
const LARGE_BYTES: usize = 100_000;
const DEADLINE: Duration = Duration::from_secs(180);
const QUICK_DELETION: [&str; 5] = [
    "-Dozone.scm.close.container.wait.duration=1s",
    "-Dozone.block.deleting.service.interval=1s",
    "-Dozone.directory.deleting.service.interval=1s",
    "-Dhdds.scm.block.deleting.service.interval=1s",
    "-Dhdds.datanode.block.deleting.service.interval=1s",
];

/// A cluster under test.
struct Cluster {
    _daemon: Daemon,
    home: PathBuf,
}

impl Cluster {
    fn start(home: &Path, options: &[&str]) -> Self {
        let mut command = Command::new(OZONE);
        command.args(["local", "run", "--scm-port", "0", "--om-port", "0"]).args(options);
        command.arg("--data-dir").arg(home.join("cluster"));
        let _daemon = Daemon::start_cluster(&mut command);
        Self { _daemon, home: home.to_owned() }
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(OZONE);
        command.current_dir(&self.home).args(["--config", "cluster/conf"]).args(words.split(' '));
        command
    }

    fn ok(&self, words: &str) {
        let Output { status, stderr, .. } = self.command(words).output().unwrap();
        assert!(status.success(), "{words}: {}", String::from_utf8_lossy(&stderr));
    }

    fn create_bucket(&self) {
        self.ok("sh volume create /vol");
        self.ok("sh bucket create /vol/buck");
    }

    fn put(&self, key: &str, bytes: usize) {
        fs::write(self.home.join("data"), vec![7; bytes]).unwrap();
        self.ok(&format!("sh key put /vol/buck/{key} data"));
    }

    /// Exit code and report.
    fn fsck(&self, words: &str) -> (i32, Value) {
        let output = self.command(format!("admin fsck --json {words}").trim()).output().unwrap();
        let report = serde_json::from_slice(&output.stdout);
        let stderr = || String::from_utf8_lossy(&output.stderr).into();
        (output.status.code().unwrap(), report.unwrap_or_else(|_| Value::String(stderr())))
    }

    fn await_report(&self, words: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let (_, report) = self.fsck(words);
            if is_wanted(&report) {
                return report;
            }
            assert!(begun.elapsed() < DEADLINE, "{report:#}");
        }
    }

    fn files(&self, extension: &str) -> Vec<PathBuf> {
        let all = WalkDir::new(self.home.join("cluster")).into_iter().flatten();
        let paths = all.map(walkdir::DirEntry::into_path);
        paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
    }
}

fn is_healthy(report: &Value) -> bool {
    report["status"] == "HEALTHY"
}

#[test]
fn keys_whose_data_files_are_lost_are_named() {
    let home = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(home.path(), &[]);
    cluster.create_bucket();
    cluster.ok("sh bucket link /vol/buck /vol/link");
    cluster.put("dir/large", LARGE_BYTES);
    cluster.put("small", 100);
    let report = cluster.await_report("", is_healthy);
    assert_eq!(report["summary"]["keys"], 2);
    assert_eq!(report["summary"]["bytes"], LARGE_BYTES + 100);

    let replicas = cluster.files("block");
    fs::remove_file(&replicas[0]).unwrap();
    let (code, report) = cluster.fsck("/vol/link/dir");
    assert_eq!((code, &report["keys"][0]["status"]), (0, &"UNDER_REPLICATED".into()), "{report:#}");
    assert_eq!(report["keys"][0]["blocks"][0]["faults"][0]["fault"], "DATA_FILE_SHORT");

    replicas[1..].iter().for_each(|path| fs::write(path, "short").unwrap());
    assert_eq!(cluster.fsck("/vol/buck/small").0, 0);
    cluster.files("pack").iter().for_each(|path| fs::write(path, "").unwrap());
    let output = cluster.command("admin fsck").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("MISSING /vol/buck/dir/large\n"), "{text}");
    assert!(text.contains("MISSING /vol/buck/small\n"), "{text}");

    assert_eq!(cluster.fsck("/vol/buck/none").0, 255);
    assert_eq!(cluster.fsck("--reclaim /vol").0, 2);
}

#[test]
fn blocks_that_the_namespace_has_lost_are_reclaimed_once_they_are_old() {
    let home = tempfile::tempdir().unwrap();
    let (om, backup) = (home.path().join("cluster/om"), home.path().join("backup"));
    let cluster = Cluster::start(home.path(), &[]);
    cluster.create_bucket();
    cluster.put("kept", LARGE_BYTES);
    drop(cluster);
    assert!(Command::new("cp").arg("-a").args([&om, &backup]).status().unwrap().success());
    let cluster = Cluster::start(home.path(), &[]);
    cluster.put("lost-large", LARGE_BYTES);
    cluster.put("lost-small", 100);
    drop(cluster);
    fs::remove_dir_all(&om).unwrap();
    fs::rename(&backup, &om).unwrap();

    let cluster = Cluster::start(home.path(), &[]);
    let report = cluster.await_report("--reclaim", |report| report["status"] == "DEGRADED");
    assert_eq!(report["summary"]["unreferencedBytes"], LARGE_BYTES + 100, "{report:#}");
    assert_eq!(report["summary"]["reclaimedBlocks"], 0);
    // Chunks that no PutBlock followed.
    let chunks = cluster.files("block")[0].with_file_name("42.block");
    fs::write(&chunks, "never committed").unwrap();
    drop(cluster);

    let options = [&QUICK_DELETION[..], &["-Dozone.om.open.key.expire.threshold=1s"]].concat();
    let cluster = Cluster::start(home.path(), &options);
    let report = cluster.await_report("--reclaim", |report| report["complete"] == true);
    assert_eq!(report["summary"]["reclaimedBlocks"], 3, "{report:#}");
    assert!(is_healthy(&cluster.fsck("").1));
    for block in report["unreferencedBlocks"].as_array().unwrap() {
        // It may be closed already.
        let close = format!("admin container close {}", block["containerId"]);
        cluster.command(&close).output().unwrap();
    }
    let is_done = |report: &Value| {
        assert!(is_healthy(report), "{report:#}");
        report["summary"]["pendingDeletionBlocks"] == 0
    };
    cluster.await_report("", is_done);
    assert_eq!(cluster.files("block").len(), 3);
    cluster.ok("sh key get /vol/buck/kept back");
}

#[test]
fn concurrent_writes_overwrites_renames_and_deletions_cause_no_finding() {
    let home = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(home.path(), &QUICK_DELETION);
    cluster.create_bucket();
    fs::create_dir(home.path().join("files")).unwrap();
    for n in 0..20 {
        let bytes = if n % 5 == 0 { LARGE_BYTES } else { 100 };
        fs::write(home.path().join(format!("files/{n}")), vec![7; bytes]).unwrap();
    }
    std::thread::scope(|threads| {
        let writer = threads.spawn(|| {
            for _ in 0..8 {
                cluster.ok("fs -mkdir /vol/buck/z");
                cluster.ok("fs -put files /vol/buck/z");
                cluster.ok("fs -put -f files /vol/buck/z");
                cluster.ok("fs -mv /vol/buck/z /vol/buck/a");
                cluster.ok("fs -rm -r -skipTrash /vol/buck/a");
            }
        });
        while !writer.is_finished() {
            let (code, report) = cluster.fsck("--reclaim");
            assert!(code == 0 && is_healthy(&report), "{report:#}");
        }
    });
}

#[test]
fn a_secure_cluster_with_three_oms_and_scms_is_checked() {
    let home = tempfile::tempdir().unwrap();
    let options = ["--secure", "--om", "3", "--scm", "3", "--startup-timeout", "180"];
    let cluster = Cluster::start(home.path(), &options);
    cluster.create_bucket();
    cluster.put("key", LARGE_BYTES);
    assert_eq!(cluster.await_report("", is_healthy)["summary"]["blocks"], 1);
}

#[test]
fn a_user_who_is_no_administrator_is_denied() {
    let home = tempfile::tempdir().unwrap();
    let options = ["-Dozone.acl.enabled=true", "-Dozone.test.authorization.enabled=true"];
    let cluster = Cluster::start(home.path(), &options);
    assert_eq!(cluster.fsck("").0, 0);
    let output = cluster.command("admin fsck").env("HADOOP_USER_NAME", "eve").output().unwrap();
    assert_eq!(output.status.code(), Some(255));
    assert!(String::from_utf8_lossy(&output.stderr).starts_with("PERMISSION_DENIED"));
}
