//! Keys whose writers fail or go away, against a whole cluster in one process.

#![cfg(feature = "daemons")]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdds_client::{BlockLocation, BlockWriter};
use om_proto::{CommitKeyRequest, CreateKeyRequest, KeyArgs, KeyLocation, OmRequest, Type};
use ozone_client::key::{Condition, NewKey};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::{Configuration, Sources};
use tempfile::TempDir;
use test_support::Daemon;

/// Nothing that is waited for takes as long, on the slowest machine.
const LIMIT: Duration = Duration::from_secs(120);

/// A cluster under test.
struct Cluster {
    _daemon: Daemon,
    home: TempDir,
    /// Host and port of its S3 gateway.
    s3: String,
}

impl Cluster {
    fn start(settings: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_ozone"));
        command.args("local run --scm-port 0 --om-port 0 --data-dir".split(' '));
        command.arg(home.path().join("data"));
        command.args(settings.iter().flat_map(|setting| ["-D", setting]));
        let mut daemon = Daemon::spawn(&mut command);
        let said = daemon.banner();
        let mut cluster = Self { _daemon: daemon, home, s3: String::new() };
        let s3 = said.iter().filter(|line| line.contains("S3"));
        let s3 = s3.filter_map(|line| line.split_once("http://")).next();
        let (_, s3) = s3.unwrap_or_else(|| panic!("no S3 endpoint in {said:#?}"));
        s3.split([' ', '/']).next().unwrap().clone_into(&mut cluster.s3);
        cluster
    }

    fn conf(&self) -> PathBuf {
        self.home.path().join("data/conf")
    }

    fn client(&self) -> OzoneClient {
        let sources = Sources { directory: Some(self.conf()), ..Sources::default() };
        OzoneClient::new(&Configuration::load(&sources).unwrap(), &OmAddress::Configured).unwrap()
    }

    fn run(&self, words: &str) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ozone"));
        command.current_dir(&self.home).env("OZONE_CONF_DIR", self.conf());
        command.args(words.split(' ')).output().unwrap()
    }

    fn ozone(&self, words: &str) -> String {
        let output = self.run(words);
        assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Sends a request with further header lines to the gateway.
    fn send(&self, request: &str, headers: &str, body: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(&self.s3).unwrap();
        let common = "Authorization: AWS alice:any\r\nConnection: close";
        write!(stream, "{request} HTTP/1.1\r\nHost: {}\r\n{common}\r\n{headers}\r\n", self.s3)
            .unwrap();
        stream.write_all(body).unwrap();
        stream
    }

    fn s3(&self, request: &str, headers: &str, body: &[u8]) -> String {
        let headers = format!("{headers}Content-Length: {}\r\n", body.len());
        let mut answer = String::new();
        self.send(request, &headers, body).read_to_string(&mut answer).unwrap();
        answer
    }

    fn has_open_keys(&self, bucket: &str) -> bool {
        !self.ozone(&format!("admin om list-open-files -p {bucket}")).starts_with("0 total")
    }

    fn block_files(&self) -> usize {
        let entries = walkdir::WalkDir::new(&self.home).into_iter().filter_map(Result::ok);
        entries.filter(|entry| entry.path().extension().is_some_and(|end| end == "block")).count()
    }
}

fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let end = Instant::now() + LIMIT;
    while !done() {
        assert!(Instant::now() < end, "{what} did not happen in {LIMIT:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// As a Java writer that dies: the Ozone Manager knows of 3 bytes, the datanodes have 10.
async fn hsync_and_die(client: &OzoneClient, bucket: &str, key: &str) -> u64 {
    let args = KeyArgs {
        volume_name: "s3v".to_owned(),
        bucket_name: bucket.to_owned(),
        key_name: key.to_owned(),
        data_size: Some(10),
        ..KeyArgs::default()
    };
    let create = CreateKeyRequest { key_args: args.clone(), client_id: None };
    let request = OmRequest {
        cmd_type: Type::CreateKey.into(),
        create_key_request: Some(Box::new(create)),
        ..OmRequest::default()
    };
    let created = client.om().submit(request).await.unwrap().create_key_response.unwrap();
    let block = created.key_info.unwrap().key_location_list[0].key_locations[0].clone();
    let location =
        BlockLocation::from_wire(&block.block_id, 0, block.length, None, block.pipeline.as_ref());
    let mut writer = BlockWriter::new(client.datanodes(), &location).unwrap();
    writer.write(Bytes::from_static(b"0123456789"), false).await.unwrap();
    writer.finish().await.unwrap();
    let reported = KeyLocation { length: 3, pipeline: None, ..block };
    let commit = CommitKeyRequest {
        key_args: KeyArgs { data_size: Some(3), key_locations: vec![reported], ..args },
        client_id: created.id.unwrap(),
        hsync: Some(true),
        ..Default::default()
    };
    let request = OmRequest {
        cmd_type: Type::CommitKey.into(),
        commit_key_request: Some(Box::new(commit)),
        ..OmRequest::default()
    };
    client.om().submit(request).await.unwrap();
    location.block.container.0
}

const HSYNC: [&str; 2] = ["ozone.fs.hsync.enabled=true", "ozone.hbase.enhancements.allowed=true"];

#[tokio::test(flavor = "multi_thread")]
async fn all_synced_data_of_an_open_file_is_read_and_copied() {
    let waits = ["ozone.om.lease.soft.limit=0s", "ozone.scm.close.container.wait.duration=1s"];
    let cluster = Cluster::start(&[HSYNC, waits].concat());
    cluster.ozone("sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    let container = hsync_and_die(&cluster.client(), "tree", "log").await;
    cluster.ozone("fs -cp /s3v/tree/log /s3v/tree/by-fs");
    cluster.ozone("sh key cp /s3v/tree log by-sh");
    cluster.s3("PUT /tree/by-s3", "x-amz-copy-source: /tree/log\r\n", b"");
    for name in ["log", "by-fs", "by-sh", "by-s3"] {
        assert_eq!(cluster.ozone(&format!("fs -cat /s3v/tree/{name}")), "0123456789", "{name}");
    }
    assert_eq!(cluster.ozone("fs -tail /s3v/tree/log"), "0123456789");
    assert!(cluster.s3("GET /tree/log", "", b"").ends_with("\r\n0123456789"));
    assert!(cluster.s3("GET /tree/log", "Range: bytes=-4\r\n", b"").ends_with("\r\n6789"));
    assert!(cluster.s3("HEAD /tree/log", "", b"").contains("content-length: 10\r\n"));
    let to_itself = "x-amz-copy-source: /tree/log\r\nx-amz-metadata-directive: REPLACE\r\n";
    assert!(cluster.s3("PUT /tree/log", to_itself, b"").contains("open for writing"));
    let rewrite = cluster.run("sh key rewrite -t RATIS -r ONE /s3v/tree/log");
    assert!(String::from_utf8_lossy(&rewrite.stderr).contains("open for writing"));

    cluster.ozone(&format!("admin container close {container}"));
    let state = || cluster.ozone(&format!("admin container info {container}"));
    wait_until("the closing of the container", || state().contains("Container State: CLOSED"));
    cluster.ozone("admin om lease recover --path /s3v/tree/log");
    assert_eq!(cluster.ozone("fs -stat %b /s3v/tree/log").trim(), "10");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hard_limit_closes_a_file_with_all_synced_data() {
    let limits = ["ozone.om.lease.hard.limit=1s", "ozone.om.open.key.cleanup.service.interval=1s"];
    let cluster = Cluster::start(&[HSYNC, limits].concat());
    let client = cluster.client();
    for (bucket, layout) in [("tree", "FILE_SYSTEM_OPTIMIZED"), ("flat", "LEGACY")] {
        cluster.ozone(&format!("sh bucket create -l {layout} /s3v/{bucket}"));
        hsync_and_die(&client, bucket, "d/log").await;
        wait_until("the closing of the file", || !cluster.has_open_keys(&format!("/s3v/{bucket}")));
        assert_eq!(cluster.ozone(&format!("fs -cat /s3v/{bucket}/d/log")), "0123456789");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_an_open_file_reads_and_restores_what_was_synced_before_it() {
    let cluster = Cluster::start(&HSYNC);
    let client = cluster.client();
    let cat = |name: &str| cluster.ozone(&format!("fs -cat /s3v/tree/{name}"));
    cluster.ozone("sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    let mut writer = client.create_key("s3v", "tree", "log", NewKey::default()).await.unwrap();
    for record in ["one;", "two;"] {
        writer.write(record.into()).await.unwrap();
        writer.hsync().await.unwrap();
    }
    cluster.ozone("sh snapshot create /s3v/tree early");
    writer.write("BAD;".into()).await.unwrap();
    writer.close().await.unwrap();
    assert_eq!(cat(".snapshot/early/log"), "one;two;");
    cluster.ozone("sh snapshot restore /s3v/tree early --delete");
    cluster.ozone("sh snapshot delete /s3v/tree early");
    assert_eq!(cat("log"), "one;two;");

    let _abandoned = client.append_file("s3v", "tree", "log").await.unwrap();
    assert_eq!(cat("log"), "one;two;");
    assert!(client.recover_lease("s3v", "tree", "log", true).await.unwrap());
    let (mut writer, _) = client.append_file("s3v", "tree", "log").await.unwrap();
    for record in ["three;", "four;"] {
        writer.write(record.into()).await.unwrap();
        writer.hsync().await.unwrap();
    }
    assert_eq!(cat("log"), "one;two;three;four;");
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_fail_leave_neither_open_keys_nor_blocks() {
    let cluster = Cluster::start(&[
        "ozone.block.deleting.service.interval=1s",
        "hdds.scm.block.deleting.service.interval=1s",
        "hdds.datanode.block.deleting.service.interval=1s",
        "ozone.scm.close.container.wait.duration=1s",
    ]);
    let data = vec![7; 5 << 20];
    cluster.s3("PUT /flat", "", b"");
    let wrong = "Content-MD5: 1B2M2Y8AsgTpgAmY7PhCfg==\r\n";
    assert!(cluster.s3("PUT /flat/digest", wrong, &data).contains("BadDigest"));
    let mut hung_up = cluster.send("PUT /flat/cut", "Content-Length: 99000000\r\n", &data);
    hung_up.shutdown(Shutdown::Write).unwrap();
    let _ = hung_up.read_to_end(&mut Vec::new());
    wait_until("the abort of failed uploads", || !cluster.has_open_keys("/s3v/flat"));

    // A condition that fails at the commit.
    let client = cluster.client();
    let (new, tags) = (NewKey::default(), Default::default());
    let opened = client.create_key_if("s3v", "flat", "once", new, tags, Condition::Absent);
    let mut writer = opened.await.unwrap();
    writer.write(data.clone().into()).await.unwrap();
    cluster.s3("PUT /flat/once", "", b"");
    writer.close().await.unwrap_err();
    client.clean_up().await;
    assert!(!cluster.has_open_keys("/s3v/flat"));

    // A pipe has no size that the quota could reject early.
    cluster.ozone("sh bucket create --space-quota 1MB -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    for words in ["fs -put - /s3v/tree/file", "sh key put /s3v/tree/key /dev/stdin"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ozone"));
        command.env("OZONE_CONF_DIR", cluster.conf()).args(words.split(' '));
        let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(&data).unwrap();
        assert!(!child.wait().unwrap().success());
        assert!(!cluster.has_open_keys("/s3v/tree"), "{words}");
    }
    // Datanodes delete only in closed containers. Five writes have used five at most.
    (1..=5).for_each(|container| drop(cluster.run(&format!("admin container close {container}"))));
    wait_until("the deletion of all blocks", || cluster.block_files() == 0);
}
