//! `ozone freon` and `ozone repair` against a whole cluster in one process.

#![cfg(feature = "daemons")]

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use test_support::Daemon;
use walkdir::WalkDir;

const OZONE: &str = env!("CARGO_BIN_EXE_ozone");
const DEADLINE: Duration = Duration::from_secs(120);
const HSYNC: [&str; 2] =
    ["-Dozone.fs.hsync.enabled=true", "-Dozone.hbase.enhancements.allowed=true"];

/// A cluster under test; it is killed when it is dropped.
struct Cluster {
    _daemon: Daemon,
    home: PathBuf,
    s3: String,
}

/// Whether a command succeeded, and all its output. It gets `input`.
fn ozone(home: &Path, words: &str, input: &str) -> (bool, String) {
    let mut command = Command::new(OZONE);
    command.current_dir(home).args(["--config", "cluster/conf"]).args(words.split(' '));
    command.env("AWS_ACCESS_KEY_ID", "test").env("AWS_SECRET_ACCESS_KEY", "test");
    command.env_remove("AWS_SESSION_TOKEN");
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // It may end without reading.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}

fn ok(home: &Path, words: &str) -> String {
    let (succeeded, output) = ozone(home, words, "y\ny\n");
    assert!(succeeded, "{words}: {output}");
    output
}

fn fails(home: &Path, words: &str, reason: &str) {
    let (succeeded, output) = ozone(home, words, "y\ny\n");
    assert!(!succeeded && output.contains(reason), "{words}: {output}");
}

impl Cluster {
    fn start(home: &Path) -> Self {
        let mut command = Command::new(OZONE);
        command.args(["local", "run", "--scm-port", "0", "--om-port", "0"]).args(HSYNC);
        command.arg("--data-dir").arg(home.join("cluster"));
        let mut daemon = Daemon::spawn(&mut command);
        let s3 = daemon.banner().into_iter().find(|line| line.starts_with("  S3 ")).unwrap();
        let s3 = s3.split_whitespace().nth(1).unwrap().to_owned();
        Self { _daemon: daemon, home: home.to_owned(), s3 }
    }

    /// Runs a load, and checks the count of its timer.
    fn freon(&self, words: &str, timer: &str, count: u64) -> String {
        let output = ok(&self.home, &format!("freon {words}"));
        assert!(output.contains(&format!("name={timer}, count={count},")), "{words}: {output}");
        output
    }

    /// The names and sizes of the files that begin with `prefix`.
    fn files(&self, bucket: &str, prefix: &str) -> Vec<(String, u64)> {
        let keys = self.keys(bucket, prefix).into_iter();
        keys.filter(|(name, _)| !name.ends_with('/')).collect()
    }

    /// The same with the directories.
    fn keys(&self, bucket: &str, prefix: &str) -> Vec<(String, u64)> {
        let keys: Vec<Value> =
            serde_json::from_str(&ok(&self.home, &format!("sh key list --all {bucket}"))).unwrap();
        let entry = |key: &Value| {
            (key["name"].as_str().unwrap().to_owned(), key["dataSize"].as_u64().unwrap())
        };
        keys.iter().map(entry).filter(|(name, _)| name.starts_with(prefix)).collect()
    }
}

fn numbered(prefix: &str, count: u64, size: u64) -> Vec<(String, u64)> {
    (0..count).map(|number| (format!("{prefix}/{number}"), size)).collect()
}

fn file_system_loads(cluster: &Cluster) {
    let (home, bucket) = (&cluster.home, "/vol1/bucket1");
    cluster.freon("dfsg -n 3 -p files -s 5KB", "file-create", 3);
    assert_eq!(cluster.files(bucket, "files/"), numbered("files", 3, 5120));
    cluster.freon("dfsv -n 3 -p files", "file-read", 3);
    // The same bytes, with an hsync after each piece.
    cluster.freon("dfsg -n 1 -p files -s 5KB --sync HSYNC --copy-buffer 2000", "file-create", 1);
    cluster.freon("dfsv -n 3 -p files", "file-read", 3);
    cluster.freon("dfsg -n 1 -p files -s 5KB --buffer 7", "file-create", 1);
    fails(home, "freon dfsv -n 3 -p files", "doesn't match");

    ok(home, "freon ddsg -n 2 -d 3 -s 2 --path o3fs://bucket1.vol1/nested");
    assert_eq!(cluster.keys(bucket, "nested/").len(), 1 + 2 * (3 + 2));
    cluster.freon("dtsg -n 1 -d 3 -s 2 -c 1 -g 1KB -r o3fs://bucket1.vol1/tree", "file-create", 7);
    assert_eq!(
        (cluster.keys(bucket, "tree/").len(), cluster.files(bucket, "tree/").len()),
        (15, 7)
    );

    cluster.freon("hg -n 9 -t 3 -p log", "hsync-generator", 9);
    assert_eq!(cluster.files(bucket, "log/"), numbered("log", 1, 9 * 8 * 32));
    assert_eq!(ok(home, "sh key cat /vol1/bucket1/log/0").len(), 9 * 8 * 32);
}

/// What an hsync has acknowledged is readable while the file is open, and after its writer has died.
fn hsync_without_close(home: &Path) {
    let mut command = Command::new(OZONE);
    let words = "--config cluster/conf freon hg -p open -t 1 --rate 20 --duration 120s";
    let command = command.current_dir(home).args(words.split(' '));
    let mut writer = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let length = || {
        let (succeeded, data) = ozone(home, "fs -cat o3fs://bucket1.vol1/open/0", "");
        if succeeded { data.len() } else { 0 }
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
        let output = cluster.freon(&format!("{words} {mix}"), "om-bucket-read-write-ops", 11);
        let totals = format!("Total {kind} Read: 12\nTotal {kind} Written: 8\n");
        assert!(output.contains(&totals), "{output}");
        assert_eq!(cluster.files(bucket, &format!("{root}readPath/")).len(), 3);
        assert_eq!(cluster.files(bucket, &format!("{root}writePath/")).len(), 8);
    }
    cluster.freon("ork -n 2 -r 2 -k pureIndex -p index", "key-read-write", 2);
    assert_eq!(cluster.files("/ockrwvolume/ockrwbucket", "index/"), numbered("index", 5, 1));
    cluster.freon("ork -n 1 -r 3 -p hashed", "key-read-write", 1);
    cluster.freon(
        "ockrw -n 4 -r 4 --linear --percentage-read 100 -p hashed",
        "key-read-write-list",
        4,
    );
    cluster.freon("fr -n 4 -t 2 -k files/0", "follower-read", 4);
    fails(&cluster.home, "freon fr -n 1 -k absent", "KEY_NOT_FOUND");
    cluster.freon("occ -n 3", "client-create", 3);
}

fn s3_loads(cluster: &Cluster) {
    let s3 = &cluster.s3;
    cluster.freon(&format!("s3bg -n 2 -p bucket -e {s3}"), "bucket-create", 2);
    cluster.freon(&format!("s3kg -n 3 -p small -e {s3}"), "key-create", 3);
    assert_eq!(cluster.files("/s3v/bucket1", ""), numbered("small", 3, 10240));
    let parts = "--multi-part-upload --parts 2 -s 5242880";
    cluster.freon(&format!("s3kg -n 1 -p large -b bucket0 {parts} -e {s3}"), "key-create", 1);
    assert_eq!(cluster.files("/s3v/bucket0", ""), numbered("large", 1, 10 << 20));
    fails(&cluster.home, &format!("freon s3kg -n 1 -b absent -e {s3}"), "NoSuchBucket");
}

#[test]
fn the_loads_on_file_systems_ozone_managers_and_s3_write_what_they_report() {
    let home = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(home.path());
    ok(home.path(), "sh volume create /vol1");
    ok(home.path(), "sh bucket create /vol1/bucket1");
    file_system_loads(&cluster);
    hsync_without_close(home.path());
    om_loads(&cluster);
    s3_loads(&cluster);
}

/// The first path below `directory` with these properties.
fn find(directory: &Path, is_wanted: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let paths = WalkDir::new(directory).into_iter().flatten().map(walkdir::DirEntry::into_path);
    paths.into_iter().find(|path| is_wanted(path))
}

fn contains(path: &Path, text: &str) -> bool {
    let bytes = std::fs::read(path).unwrap_or_default();
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

#[test]
fn repairs_reject_a_running_om_and_one_that_is_repaired_starts_without_the_skipped_entry() {
    let home = tempfile::tempdir().unwrap();
    let (home, cluster) = (home.path(), Cluster::start(home.path()));
    ok(home, "sh volume create /first");
    let db_path = find(home, |path| path.ends_with("om.db")).unwrap();
    let is_segment = |path: &Path| path.ends_with("log_inprogress_0") && contains(path, "first");
    let (db, segment) = (db_path.display(), find(home, is_segment).unwrap());

    // The compaction writes the row to a table file.
    let (begun, is_table_file) =
        (Instant::now(), |path: &Path| path.extension() == Some("sst".as_ref()));
    while find(&db_path, |path| is_table_file(path) && contains(path, "first")).is_none() {
        assert!(
            ok(home, "repair om compact --cf volumeTable").contains("Compaction request issued")
        );
        assert!(begun.elapsed() < DEADLINE);
    }
    fails(home, "repair om compact --cf absent", "no column family absent");

    let skip = format!("repair om srt -s {} -b backup --index", segment.display());
    let update = format!("repair om update-transaction --db {db} --term 1 --index");
    let (compact, trees) = (
        format!("repair ldb compact --db {db} --cf keyTable"),
        format!("repair om fso-tree --db {db}"),
    );
    for words in [&format!("{skip} 1"), &format!("{update} 1"), &compact, &trees] {
        fails(home, &format!("{words} --force"), "is currently running");
    }

    // The database as it was before an entry that it cannot apply.
    drop(cluster);
    let output = ok(home, &format!("{update} 1 --dry-run"));
    assert!(output.lines().all(|line| line.starts_with("[dry run] ")), "{output}");
    assert!(ozone(home, &compact, "n\n").1.contains("Aborting command."));
    assert!(ok(home, &compact).contains("Compaction completed"));
    assert!(ok(home, &trees).contains("Processing volume: /first"));
    let before = home.join("before");
    assert!(Command::new("cp").arg("-r").args([&db_path, &before]).status().unwrap().success());
    let cluster = Cluster::start(home);
    ok(home, "sh volume create /skipped");
    ok(home, "sh bucket create /first/applied");
    drop(cluster);
    std::fs::remove_dir_all(&db_path).unwrap();
    std::fs::rename(before, &db_path).unwrap();

    let log = segment.parent().unwrap().display();
    let skip = |index: u64| format!("repair om srt -d {log} -b backup --index {index}");
    let creates = |index: &u64| {
        ozone(home, &format!("{} --dry-run", skip(*index)), "").1.contains("CreateVolume")
    };
    ok(home, &skip((1..20).rfind(creates).unwrap()));
    let _cluster = Cluster::start(home);
    ok(home, "sh bucket info /first/applied");
    fails(home, "sh volume info /skipped", "VOLUME_NOT_FOUND");
}
