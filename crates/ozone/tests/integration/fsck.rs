//! `ozone admin fsck` on a running cluster.

#![cfg(feature = "daemons")]

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::harness::cluster::{Builder, Cluster, QUICK_DELETION};
use crate::harness::{Outcome, retry};

/// A size above the limit for blocks that are stored in packs.
const LARGE_BYTES: usize = 100_000;

/// A cluster with `/vol/buck`.
fn start(builder: Builder) -> Cluster {
    let cluster = builder.start();
    cluster.ok("sh volume create /vol");
    cluster.ok("sh bucket create /vol/buck");
    cluster
}

fn quick_deletion() -> Builder {
    let directories = "ozone.directory.deleting.service.interval=1s";
    Cluster::builder().settings(&QUICK_DELETION).settings(&[directories])
}

fn put(cluster: &Cluster, key: &str, bytes: usize) {
    fs::write(cluster.home().join("data"), vec![7; bytes]).unwrap();
    cluster.ok(&format!("sh key put /vol/buck/{key} data"));
}

/// Runs `ozone admin fsck --json`, and returns its exit code and report.
fn fsck(cluster: &Cluster, words: &str) -> (i32, Value) {
    let Outcome { code, out, err, .. } = cluster.run(&format!("admin fsck --json {words}"));
    (code, serde_json::from_str(&out).unwrap_or(Value::String(err)))
}

fn await_report(cluster: &Cluster, words: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    retry(|| match fsck(cluster, words).1 {
        report if is_wanted(&report) => Ok(report),
        report => Err(format!("{report:#}")),
    })
}

fn is_healthy(report: &Value) -> bool {
    report["status"] == "HEALTHY"
}

#[test]
fn keys_whose_data_files_are_lost_are_reported() {
    let mut cluster = start(Cluster::builder());
    cluster.skip_fsck("the test destroys all replicas");
    cluster.ok("sh bucket link /vol/buck /vol/link");
    put(&cluster, "dir/large", LARGE_BYTES);
    put(&cluster, "small", 100);
    let report = await_report(&cluster, "", is_healthy);
    assert_eq!(report["summary"]["keys"], 2);
    assert_eq!(report["summary"]["bytes"], LARGE_BYTES + 100);

    let replicas = cluster.files("block");
    fs::remove_file(&replicas[0]).unwrap();
    let (code, report) = fsck(&cluster, "/vol/link/dir");
    assert_eq!((code, &report["keys"][0]["status"]), (0, &"UNDER_REPLICATED".into()), "{report:#}");
    assert_eq!(report["keys"][0]["blocks"][0]["faults"][0]["fault"], "DATA_FILE_SHORT");

    replicas[1..].iter().for_each(|path| fs::write(path, "short").unwrap());
    assert_eq!(fsck(&cluster, "/vol/buck/small").0, 0);
    cluster.files("pack").iter().for_each(|path| fs::write(path, "").unwrap());
    let Outcome { code, out: text, .. } = cluster.run("admin fsck");
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("MISSING /vol/buck/dir/large\n"), "{text}");
    assert!(text.contains("MISSING /vol/buck/small\n"), "{text}");

    assert_eq!(fsck(&cluster, "/vol/buck/none").0, 255);
    assert_eq!(fsck(&cluster, "--reclaim /vol").0, 2);
}

#[test]
fn blocks_that_the_namespace_has_lost_are_reclaimed_once_they_are_old() {
    let mut cluster = start(Cluster::builder());
    let (om, backup) = (cluster.data.join("om"), cluster.home().join("backup"));
    put(&cluster, "kept", LARGE_BYTES);
    cluster.daemon().kill();
    assert!(Command::new("cp").arg("-a").args([&om, &backup]).status().unwrap().success());
    cluster.restart();
    put(&cluster, "lost-large", LARGE_BYTES);
    put(&cluster, "lost-small", 100);
    cluster.daemon().kill();
    fs::remove_dir_all(&om).unwrap();
    fs::rename(&backup, &om).unwrap();

    cluster.restart();
    let report = await_report(&cluster, "--reclaim", |report| report["status"] == "DEGRADED");
    assert_eq!(report["summary"]["unreferencedBytes"], LARGE_BYTES + 100, "{report:#}");
    assert_eq!(report["summary"]["reclaimedBlocks"], 0);
    // This file stands for chunks that no PutBlock has committed.
    let chunks = cluster.files("block")[0].with_file_name("42.block");
    fs::write(&chunks, "never committed").unwrap();

    cluster.restart_as(quick_deletion().settings(&["ozone.om.open.key.expire.threshold=1s"]));
    let report = await_report(&cluster, "--reclaim", |report| report["complete"] == true);
    assert_eq!(report["summary"]["reclaimedBlocks"], 3, "{report:#}");
    assert!(is_healthy(&fsck(&cluster, "").1));
    for block in report["unreferencedBlocks"].as_array().unwrap() {
        // The result is ignored, because the container may be closed already.
        cluster.run(&format!("admin container close {}", block["containerId"]));
    }
    let is_done = |report: &Value| {
        assert!(is_healthy(report), "{report:#}");
        report["summary"]["pendingDeletionBlocks"] == 0
    };
    await_report(&cluster, "", is_done);
    assert_eq!(cluster.files("block").len(), 3);
    cluster.ok("sh key get /vol/buck/kept back");
}

#[test]
fn concurrent_writes_overwrites_renames_and_deletions_cause_no_finding() {
    let cluster = start(quick_deletion());
    fs::create_dir(cluster.home().join("files")).unwrap();
    for n in 0..20 {
        let bytes = if n % 5 == 0 { LARGE_BYTES } else { 100 };
        fs::write(cluster.home().join(format!("files/{n}")), vec![7; bytes]).unwrap();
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
            let (code, report) = fsck(&cluster, "--reclaim");
            assert!(code == 0 && is_healthy(&report), "{report:#}");
        }
    });
}

#[test]
fn a_secure_cluster_with_three_oms_and_scms_is_reported_healthy() {
    let cluster =
        start(Cluster::builder().secure().options("--om 3 --scm 3 --startup-timeout 180"));
    put(&cluster, "key", LARGE_BYTES);
    assert_eq!(await_report(&cluster, "", is_healthy)["summary"]["blocks"], 1);
}

#[test]
fn a_user_who_is_no_administrator_is_denied() {
    let settings = ["ozone.acl.enabled=true", "ozone.test.authorization.enabled=true"];
    let cluster = Cluster::builder().settings(&settings).start();
    assert_eq!(fsck(&cluster, "").0, 0);
    let denied = Outcome::of(cluster.command("admin fsck").env("HADOOP_USER_NAME", "eve"));
    assert_eq!(denied.code, 255);
    assert!(denied.err.starts_with("PERMISSION_DENIED"));
}

#[test]
#[should_panic(expected = "DATA_FILE_SHORT")]
fn a_test_that_leaves_a_corrupt_replica_fails() {
    let cluster = start(Cluster::builder());
    put(&cluster, "key", LARGE_BYTES);
    await_report(&cluster, "", is_healthy);
    fs::write(&cluster.files("block")[0], "short").unwrap();
}

#[test]
#[should_panic(expected = "unexpected errors in the log")]
fn a_test_that_causes_an_undeclared_error_fails() {
    let mut cluster = start(Cluster::builder());
    cluster.skip_fsck("the test corrupts a replica");
    put(&cluster, "key", LARGE_BYTES);
    await_report(&cluster, "", is_healthy);
    for block in cluster.files("block") {
        fs::write(block, vec![0xff; LARGE_BYTES]).unwrap();
    }
    assert!(!cluster.run("sh key cat /vol/buck/key").is_ok());
    retry(|| cluster.daemon().log().contains(" ERROR ").then_some(()).ok_or("no error".to_owned()));
}
