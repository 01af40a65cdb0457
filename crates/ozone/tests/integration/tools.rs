//! `ozone freon` and `ozone repair`.

#![cfg(feature = "daemons")]

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::harness::cluster::{Cluster, HSYNC};
use crate::harness::{Outcome, paths, wait_until};

/// Runs a command with S3 credentials, and with `input` as the answers to its questions.
fn answer(cluster: &Cluster, words: &str, input: &str) -> Outcome {
    let mut command = cluster.command(words);
    command.env("AWS_ACCESS_KEY_ID", "test").env("AWS_SECRET_ACCESS_KEY", "test");
    Outcome::with_input(command.env_remove("AWS_SESSION_TOKEN"), input)
}

fn ok(cluster: &Cluster, words: &str) -> String {
    let outcome = answer(cluster, words, "y\ny\n");
    assert!(outcome.is_ok(), "{outcome:#?}");
    outcome.text()
}

fn fails(cluster: &Cluster, words: &str, reason: &str) {
    let outcome = answer(cluster, words, "y\ny\n");
    assert!(!outcome.is_ok() && outcome.text().contains(reason), "{outcome:#?}");
}

/// Runs a load, and checks the count of its timer.
fn freon(cluster: &Cluster, words: &str, timer: &str, count: u64) -> String {
    let output = ok(cluster, &format!("freon {words}"));
    assert!(output.contains(&format!("name={timer}, count={count},")), "{words}: {output}");
    output
}

/// The names and sizes of the files that begin with `prefix`.
fn files(cluster: &Cluster, bucket: &str, prefix: &str) -> Vec<(String, u64)> {
    let keys = keys(cluster, bucket, prefix).into_iter();
    keys.filter(|(name, _)| !name.ends_with('/')).collect()
}

/// The names and sizes of the files and directories that begin with `prefix`.
fn keys(cluster: &Cluster, bucket: &str, prefix: &str) -> Vec<(String, u64)> {
    let keys: Vec<Value> =
        serde_json::from_str(&ok(cluster, &format!("sh key list --all {bucket}"))).unwrap();
    let entry =
        |key: &Value| (key["name"].as_str().unwrap().to_owned(), key["dataSize"].as_u64().unwrap());
    keys.iter().map(entry).filter(|(name, _)| name.starts_with(prefix)).collect()
}

fn numbered(prefix: &str, count: u64, size: u64) -> Vec<(String, u64)> {
    (0..count).map(|number| (format!("{prefix}/{number}"), size)).collect()
}

fn file_system_loads(cluster: &Cluster) {
    let bucket = "/vol1/bucket1";
    freon(cluster, "dfsg -n 3 -p files -s 5KB", "file-create", 3);
    assert_eq!(files(cluster, bucket, "files/"), numbered("files", 3, 5120));
    freon(cluster, "dfsv -n 3 -p files", "file-read", 3);
    // The same bytes, with an hsync after each piece.
    freon(cluster, "dfsg -n 1 -p files -s 5KB --sync HSYNC --copy-buffer 2000", "file-create", 1);
    freon(cluster, "dfsv -n 3 -p files", "file-read", 3);
    freon(cluster, "dfsg -n 1 -p files -s 5KB --buffer 7", "file-create", 1);
    fails(cluster, "freon dfsv -n 3 -p files", "doesn't match");

    ok(cluster, "freon ddsg -n 2 -d 3 -s 2 --path o3fs://bucket1.vol1/nested");
    assert_eq!(keys(cluster, bucket, "nested/").len(), 1 + 2 * (3 + 2));
    freon(cluster, "dtsg -n 1 -d 3 -s 2 -c 1 -g 1KB -r o3fs://bucket1.vol1/tree", "file-create", 7);
    assert_eq!(
        (keys(cluster, bucket, "tree/").len(), files(cluster, bucket, "tree/").len()),
        (15, 7)
    );

    freon(cluster, "hg -n 9 -t 3 -p log", "hsync-generator", 9);
    assert_eq!(files(cluster, bucket, "log/"), numbered("log", 1, 9 * 8 * 32));
    assert_eq!(ok(cluster, "sh key cat /vol1/bucket1/log/0").len(), 9 * 8 * 32);
}

/// What an hsync has acknowledged is readable while the file is open, and after its writer has died.
fn hsync_without_close(cluster: &Cluster) {
    let mut command = cluster.command("freon hg -p open -t 1 --rate 20 --duration 120s");
    let mut writer = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let length = || {
        let cat = cluster.run("fs -cat o3fs://bucket1.vol1/open/0");
        if cat.is_ok() { cat.out.len() } else { 0 }
    };
    let mut seen = 0;
    while seen < 3 * 256 && writer.try_wait().unwrap().is_none() {
        seen = length();
    }
    writer.kill().unwrap();
    assert_eq!(writer.wait().unwrap().code(), None, "it ended with {seen} bytes visible");
    assert!(length() >= seen);
}

fn om_loads(cluster: &Cluster) {
    let (bucket, mix) = ("/vol1/bucket1", "-n 1 -c 4 -T 50 -R 2 -W 2 -w 2");
    for (words, kind, root) in [("obrwk -k 3", "Keys", ""), ("obrwf -r 3", "Files", "dir1/dir2/")] {
        let output = freon(cluster, &format!("{words} {mix}"), "om-bucket-read-write-ops", 11);
        let totals = format!("Total {kind} Read: 12\nTotal {kind} Written: 8\n");
        assert!(output.contains(&totals), "{output}");
        assert_eq!(files(cluster, bucket, &format!("{root}readPath/")).len(), 3);
        assert_eq!(files(cluster, bucket, &format!("{root}writePath/")).len(), 8);
    }
    freon(cluster, "ork -n 2 -r 2 -k pureIndex -p index", "key-read-write", 2);
    assert_eq!(files(cluster, "/ockrwvolume/ockrwbucket", "index/"), numbered("index", 5, 1));
    freon(cluster, "ork -n 1 -r 3 -p hashed", "key-read-write", 1);
    freon(
        cluster,
        "ockrw -n 4 -r 4 --linear --percentage-read 100 -p hashed",
        "key-read-write-list",
        4,
    );
    freon(cluster, "fr -n 4 -t 2 -k files/0", "follower-read", 4);
    fails(cluster, "freon fr -n 1 -k absent", "KEY_NOT_FOUND");
    freon(cluster, "occ -n 3", "client-create", 3);
}

fn s3_loads(cluster: &Cluster) {
    let s3 = format!("http://{}/", cluster.address("S3"));
    freon(cluster, &format!("s3bg -n 2 -p bucket -e {s3}"), "bucket-create", 2);
    freon(cluster, &format!("s3kg -n 3 -p small -e {s3}"), "key-create", 3);
    assert_eq!(files(cluster, "/s3v/bucket1", ""), numbered("small", 3, 10240));
    let parts = "--multi-part-upload --parts 2 -s 5242880";
    freon(cluster, &format!("s3kg -n 1 -p large -b bucket0 {parts} -e {s3}"), "key-create", 1);
    assert_eq!(files(cluster, "/s3v/bucket0", ""), numbered("large", 1, 10 << 20));
    fails(cluster, &format!("freon s3kg -n 1 -b absent -e {s3}"), "NoSuchBucket");
}

#[test]
fn freon_loads_on_file_systems_the_om_and_s3_write_what_they_report() {
    let cluster = Cluster::builder().settings(&HSYNC).start();
    ok(&cluster, "sh volume create /vol1");
    ok(&cluster, "sh bucket create /vol1/bucket1");
    file_system_loads(&cluster);
    hsync_without_close(&cluster);
    om_loads(&cluster);
    s3_loads(&cluster);
}

fn contains(path: &Path, text: &str) -> bool {
    let bytes = std::fs::read(path).unwrap_or_default();
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
fn repairs_reject_a_running_om_and_a_skipped_raft_entry_is_not_applied() {
    let mut cluster = Cluster::builder().settings(&HSYNC).start();
    ok(&cluster, "sh volume create /first");
    let db_path = cluster.data.join("om/om.db");
    let is_segment = |path: &Path| path.ends_with("log_inprogress_0") && contains(path, "first");
    let (db, segment) =
        (db_path.display(), paths(&cluster.data).find(|it| is_segment(it)).unwrap());

    let is_table_file = |path: &Path| path.extension() == Some("sst".as_ref());
    wait_until("a compaction writes the row to a table file", || {
        assert!(
            ok(&cluster, "repair om compact --cf volumeTable")
                .contains("Compaction request issued")
        );
        paths(&db_path).any(|path| is_table_file(&path) && contains(&path, "first"))
    });
    fails(&cluster, "repair om compact --cf absent", "no column family absent");

    let skip = format!("repair om srt -s {} -b backup --index", segment.display());
    let update = format!("repair om update-transaction --db {db} --term 1 --index");
    let (compact, trees) = (
        format!("repair ldb compact --db {db} --cf keyTable"),
        format!("repair om fso-tree --db {db}"),
    );
    for words in [&format!("{skip} 1"), &format!("{update} 1"), &compact, &trees] {
        fails(&cluster, &format!("{words} --force"), "is currently running");
    }

    // A copy of the database is saved here, as the state from before the log entry that the repair will skip.
    cluster.daemon().kill();
    let output = ok(&cluster, &format!("{update} 1 --dry-run"));
    assert!(output.lines().all(|line| line.starts_with("[dry run] ")), "{output}");
    assert!(answer(&cluster, &compact, "n\n").text().contains("Aborting command."));
    assert!(ok(&cluster, &compact).contains("Compaction completed"));
    assert!(ok(&cluster, &trees).contains("Processing volume: /first"));
    let before = cluster.home().join("before");
    assert!(Command::new("cp").arg("-r").args([&db_path, &before]).status().unwrap().success());
    cluster.restart();
    ok(&cluster, "sh volume create /skipped");
    ok(&cluster, "sh bucket create /first/applied");
    cluster.daemon().kill();
    std::fs::remove_dir_all(&db_path).unwrap();
    std::fs::rename(before, &db_path).unwrap();

    let log = segment.parent().unwrap().display();
    let skip = |index: u64| format!("repair om srt -d {log} -b backup --index {index}");
    let creates = |index: &u64| {
        answer(&cluster, &format!("{} --dry-run", skip(*index)), "").text().contains("CreateVolume")
    };
    ok(&cluster, &skip((1..20).rfind(creates).unwrap()));
    cluster.restart();
    ok(&cluster, "sh bucket info /first/applied");
    fails(&cluster, "sh volume info /skipped", "VOLUME_NOT_FOUND");
}
