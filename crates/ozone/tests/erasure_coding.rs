//! Erasure-coded keys against a whole cluster in one process.

#![cfg(feature = "daemons")]

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdds_client::block::any::data_chunks;
use hdds_types::ReplicationConfig;
use ozone_client::bucket::NewBucket;
use ozone_client::key::{Combine, Key, KeySummary, KeyWriter, NewKey};
use ozone_client::volume::NewVolume;
use ozone_client::{ClientError, OmAddress, OzoneClient};
use ozone_config::{Configuration, Sources};
use tempfile::TempDir;
use test_support::Daemon;

const OZONE: &str = env!("CARGO_BIN_EXE_ozone");
const DEADLINE: Duration = Duration::from_secs(180);
const CELL: usize = 1 << 20;
const STRIPE: usize = 3 * CELL;
/// Of the file in Java Ozone's recorded layout: a stripe, a cell and 100,000 bytes.
const GOLDEN: usize = 4_294_304;
/// With blocks of 8 MB, a group holds 24 MB.
const SIZES: [usize; 10] =
    [0, 5, CELL - 1, CELL, CELL + 1, STRIPE - 1, STRIPE, STRIPE + 1, GOLDEN, 25 * CELL + 7];

fn ec(text: &str) -> Option<ReplicationConfig> {
    ReplicationConfig::parse("EC", text).ok()
}

fn content(size: usize) -> Bytes {
    let period: Vec<u8> = (0..251).collect();
    Bytes::from(period.repeat(size / 251 + 1)).slice(..size)
}

/// With the bucket `/vol/coded` of rs-3-2-1024k.
struct Cluster {
    _daemon: Daemon,
    home: TempDir,
    client: OzoneClient,
}

impl Cluster {
    async fn start(datanodes: u8, settings: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut command = Command::new(OZONE);
        command.args(["local", "run", "--scm-port", "0", "--om-port", "0", "--data-dir"]);
        command.arg(home.path()).args(["--datanodes", &datanodes.to_string()]);
        command.arg(format!("-Dhdds.scm.safemode.min.datanode={datanodes}"));
        let usual = [
            "ozone.scm.block.size=8MB",
            "ozone.scm.container.size=128MB",
            "ozone.scm.close.container.wait.duration=1s",
            "ozone.client.read.max.retries=1",
        ];
        command.args(usual.iter().chain(settings).map(|setting| format!("-D{setting}")));
        let _daemon = Daemon::start_cluster(&mut command);
        let sources = Sources { directory: Some(home.path().join("conf")), ..Sources::default() };
        let conf = Configuration::load(&sources).unwrap();
        let client = OzoneClient::new(&conf, &OmAddress::Configured).unwrap();
        let cluster = Self { _daemon, home, client };
        cluster.client.create_volume("vol", NewVolume::default()).await.unwrap();
        let new = NewBucket { replication: ec("rs-3-2-1024k"), ..NewBucket::default() };
        cluster.client.create_bucket("vol", "coded", new).await.unwrap();
        cluster
    }

    fn run(&self, words: &str) -> String {
        let mut command = Command::new(OZONE);
        command.env("OZONE_CONF_DIR", self.home.path().join("conf")).args(words.split(' '));
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn switch(&self, verb: &str, datanode: u8) {
        let mut command = Command::new(OZONE);
        command.args(["local", verb, &format!("dn{datanode}"), "--data-dir"]).arg(self.home.path());
        assert!(command.output().unwrap().status.success(), "{verb} dn{datanode}");
    }

    async fn create(&self, name: &str, replication: Option<ReplicationConfig>) -> KeyWriter {
        let new = NewKey { replication, ..NewKey::default() };
        self.client.create_key("vol", "coded", name, new).await.unwrap()
    }

    /// A key that is named after its size.
    async fn put(&self, size: usize) {
        let mut writer = self.create(&size.to_string(), None).await;
        let data = content(size);
        for piece in data.chunks(700_001) {
            writer.write(data.slice_ref(piece)).await.unwrap();
        }
        writer.close().await.unwrap();
    }

    async fn key(&self, name: impl ToString) -> Key {
        self.client.key("vol", "coded", &name.to_string(), false).await.unwrap()
    }

    async fn read(&self, key: Key, offset: usize, length: usize) -> Result<Bytes, ClientError> {
        let mut reader = self.client.read(key, offset as u64, length as u64).await?;
        let mut whole = Vec::new();
        while let Some(piece) = reader.next().await? {
            whole.extend_from_slice(&piece);
        }
        Ok(whole.into())
    }

    /// The whole key, and ranges within a cell and across the borders of cells, stripes and groups.
    async fn check(&self, size: usize) {
        let (key, data) = (self.key(size).await, content(size));
        for (offset, length) in
            [(0, size), (3, 1), (CELL - 9, 20), (STRIPE - 9, CELL), (24 * CELL - 1, 2)]
        {
            let expected = &data[offset.min(size)..(offset + length).min(size)];
            let read = self.read(key.clone(), offset, length).await.unwrap();
            assert!(read == expected, "{length} bytes at {offset} of {size}");
        }
    }

    /// The files of a key's first block group, each with its datanode and its replica index, in the order of that.
    fn files(&self, key: &Key) -> Vec<(u32, u8, PathBuf)> {
        let name = format!("{}.block", key.locations[0].block.local);
        let of = |datanode: u8| {
            let file = find(&self.home.path().join(format!("dn{datanode}")), &name)?;
            let id = key.locations[0].block.container;
            let text = std::fs::read_to_string(find(
                file.parent()?.parent()?,
                &format!("{id}.container"),
            )?)
            .ok()?;
            let index = text.lines().find_map(|line| line.strip_prefix("replicaIndex: "))?;
            (!text.contains("state: RECOVERING")).then_some((index.parse().ok()?, datanode, file))
        };
        let mut files: Vec<_> = (1..=14).filter_map(of).collect();
        files.sort();
        files
    }

    async fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let begun = Instant::now();
        while !holds() {
            assert!(begun.elapsed() < DEADLINE, "{what}\n{}", self.run("admin fsck"));
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

fn find(directory: &Path, name: &str) -> Option<PathBuf> {
    std::fs::read_dir(directory).ok()?.flatten().find_map(|entry| match entry.file_name() == name {
        true => Some(entry.path()),
        false => find(&entry.path(), name),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_stored_as_java_ozone_stores_them_and_survive_any_two_datanodes() {
    let cluster = Cluster::start(5, &[]).await;
    for size in SIZES {
        cluster.put(size).await;
        cluster.check(size).await;
    }
    let golden = cluster.key(GOLDEN).await;
    assert_eq!(golden.summary.replication, ec("rs-3-2-1024k"));
    let digest = |(.., file): &(u32, u8, PathBuf)| {
        let output = Command::new("sha256sum").arg(file).output().unwrap().stdout;
        String::from_utf8_lossy(&output[..16]).into_owned()
    };
    assert_eq!(
        cluster.files(&golden).iter().map(digest).collect::<Vec<_>>().join(" "),
        "ff7953ca9e4c08aa 3f777ec6a9050d49 c85ef98b88946506 4db148231555e979 3e8dc4bb218d8bb7"
    );

    let mut writer = cluster.create("replicated", Some(ReplicationConfig::DEFAULT)).await;
    writer.write(content(GOLDEN)).await.unwrap();
    writer.close().await.unwrap();
    let checksum = async |name: &str| {
        cluster.client.key_checksum("vol", "coded", name, Combine::CompositeCrc).await.unwrap()
    };
    let expected = checksum("replicated").await;

    for first in 1..5 {
        cluster.switch("stop", first);
        for second in first + 1..=5 {
            cluster.switch("stop", second);
            for size in SIZES {
                cluster.check(size).await;
            }
            assert_eq!(checksum(&GOLDEN.to_string()).await, expected);
            cluster.switch("start", second);
        }
        cluster.switch("start", first);
    }

    (1..=3).for_each(|datanode| cluster.switch("stop", datanode));
    let error = cluster.read(golden, 0, GOLDEN).await.unwrap_err().to_string();
    assert!(error.contains("rs-3-2-1024k requires 3 replicas, 2 are readable"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wide_configs_survive_as_many_lost_datanodes_as_they_have_parity_and_no_more() {
    for (data, parity) in [(6, 3), (10, 4)] {
        let cluster = Cluster::start(data + parity, &[]).await;
        let config = format!("rs-{data}-{parity}-1024k");
        cluster.run(&format!("sh bucket set-replication-config /vol/coded -t EC -r {config}"));
        let stripe = usize::from(data) * CELL;
        let sizes = [CELL - 1, stripe - 1, stripe, 2 * stripe + CELL + 1];
        for size in sizes {
            cluster.put(size).await;
        }
        let largest = cluster.key(sizes[3]).await;
        assert_eq!(largest.summary.replication, ec(&config));
        let files = cluster.files(&largest);
        for (_, datanode, _) in &files[..parity.into()] {
            cluster.switch("stop", *datanode);
            for size in sizes {
                cluster.check(size).await;
            }
        }
        cluster.switch("stop", files[usize::from(parity)].1);
        let error = cluster.read(largest, 0, stripe).await.unwrap_err().to_string();
        assert!(error.contains(&format!("requires {data} replicas")), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_and_corrupt_replicas_are_reconstructed_byte_for_byte() {
    let timings = [
        "ozone.scm.stale.node.interval=8s",
        "ozone.scm.dead.node.interval=16s",
        "ozone.scm.heartbeat.thread.interval=1s",
    ];
    let cluster = Cluster::start(7, &timings).await;
    for size in SIZES {
        cluster.put(size).await;
    }
    let golden = cluster.key(GOLDEN).await;
    let contents = |files: &[(u32, u8, PathBuf)]| -> Vec<Vec<u8>> {
        files.iter().filter_map(|(.., file)| std::fs::read(file).ok()).collect()
    };
    let before = cluster.files(&golden);
    let expected = contents(&before);

    // A writer that loses a datanode goes on in another group.
    let size = 20 * CELL + 1;
    let mut writer = cluster.create(&size.to_string(), None).await;
    writer.write(content(size).slice(..18 * CELL + 5)).await.unwrap();
    let lost = [before[1].1, before[3].1];
    lost.iter().for_each(|datanode| cluster.switch("stop", *datanode));
    writer.write(content(size).slice(18 * CELL + 5..)).await.unwrap();
    writer.close().await.unwrap();
    cluster.check(size).await;

    let left = || {
        let mut files = cluster.files(&golden);
        files.retain(|(_, datanode, _)| !lost.contains(datanode));
        files
    };
    cluster.until("reconstruction", || contents(&left()) == expected).await;

    // No datanode is free, so corrupt replicas are repaired in place: after a read, a requested scan, and a truncation.
    let (_, _, file) = &left()[0];
    let mut corrupt = expected[0].clone();
    corrupt[100] ^= 1;
    std::fs::write(file, corrupt).unwrap();
    cluster.check(GOLDEN).await;
    cluster.until("the repair of what a reader found", || contents(&left()) == expected).await;
    let mut parity = expected[4].clone();
    parity[CELL] ^= 1;
    std::fs::write(&left()[4].2, parity).unwrap();
    let id = golden.locations[0].block.container;
    let report = cluster.run(&format!("admin container scan --wait {id}"));
    let is_found = |line: &str| line.contains(" index 5 ") && line.contains(": CORRUPT: ");
    assert!(report.lines().any(is_found) && report.contains(": HEALTHY;"), "{report}");
    cluster.until("the repair of what a scan found", || contents(&left()) == expected).await;
    cluster.switch("stop", left()[0].1);
    std::fs::write(file, b"truncated").unwrap();
    cluster.switch("start", left()[0].1);
    cluster.check(GOLDEN).await;
    cluster.until("repair", || contents(&left()) == expected).await;

    let is_clean = || {
        let report = cluster.run("admin fsck");
        let is_finding = |line: &str| line.contains(" /vol/coded/");
        report.contains("UNREACHABLE") && !report.lines().any(is_finding)
    };
    cluster.until("all keys are fully replicated", is_clean).await;
    // The new replicas are needed now.
    left()[2..4].iter().for_each(|(_, datanode, _)| cluster.switch("stop", *datanode));
    for size in SIZES.into_iter().chain([size]) {
        cluster.check(size).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn small_keys_are_replicated_and_what_cannot_be_written_is_rejected_with_its_cause() {
    let cluster = Cluster::start(3, &[]).await;
    let put = async |name: &str, size: usize, replication| {
        let new = NewKey { size: size as u64, replication, ..NewKey::default() };
        let mut writer = cluster.client.create_key("vol", "coded", name, new).await?;
        writer.write(content(size)).await?;
        writer.close().await
    };
    // The later ones take the path with one request.
    for size in 10_000..10_006 {
        put(&size.to_string(), size, None).await.unwrap();
        assert_eq!(cluster.key(size).await.summary.replication, Some(ReplicationConfig::DEFAULT));
        cluster.check(size).await;
    }
    for (size, replication, cause) in [
        (CELL, None, "5 required, 3 of 3 available"),
        (10_000, ec("rs-6-3-1024k"), "9 required, 3 of 3 available"),
        (CELL, ec("xor-3-2-1024k"), "only one parity cell"),
    ] {
        let error = put("rejected", size, replication).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conversion_keeps_the_key_yields_to_an_overwrite_and_lets_readers_go_on() {
    let quick = [
        "ozonide.om.conversion.grace.period=1s",
        "ozone.block.deleting.service.interval=1s",
        "hdds.scm.block.deleting.service.interval=1s",
        "hdds.datanode.block.deleting.service.interval=1s",
    ];
    let cluster = Cluster::start(5, &quick).await;
    cluster.run("sh bucket set-replication-config /vol/coded -t RATIS -r THREE");
    for size in SIZES {
        cluster.put(size).await;
    }
    let largest = SIZES[9];
    let before = cluster.key(largest).await;
    let mut reader = cluster.client.read(before.clone(), 0, u64::MAX).await.unwrap();
    let mut read = reader.next().await.unwrap().unwrap().to_vec();

    let convert = |options: &str| cluster.run(&format!("sh bucket convert /vol/coded {options}"));
    convert("-t EC -r rs-6-3-1024k");
    let waits = || convert("--status").contains("9 required, 5 of 5 available");
    cluster.until("too few datanodes are reported", waits).await;
    let is_a_problem =
        || cluster.run("admin status").contains("conversion of /vol/coded is waiting");
    cluster.until("the status names the job", is_a_problem).await;
    assert!(convert("-t EC -r rs-3-2-1024k").contains("Another conversion"));
    assert!(convert("--cancel").contains("after 0 keys"));
    cluster.until("the status drops the job", || !is_a_problem()).await;
    let nothing = convert("-t RATIS -r ONE --prefix /5 --wait");
    assert!(nothing.contains("no leading slash") && nothing.contains("one replica"), "{nothing}");

    convert(&format!("-t EC -r rs-3-2-1024k --bandwidth 1MB --prefix {GOLDEN}"));
    cluster.until("the job runs", || !convert("--status").starts_with("COUNTING")).await;
    let mut writer = cluster.create(&GOLDEN.to_string(), None).await;
    writer.write(content(5)).await.unwrap();
    writer.close().await.unwrap();
    assert!(convert("--status --wait").contains("FINISHED"));
    assert_eq!(cluster.read(cluster.key(GOLDEN).await, 0, GOLDEN).await.unwrap(), content(5));
    cluster.put(GOLDEN).await;

    let report = convert("-t EC -r rs-3-2-1024k --wait");
    assert!(report.lines().last().unwrap().contains("converted 8 keys"), "{report}");
    let after = cluster.key(largest).await;
    let summary = KeySummary { replication: ec("rs-3-2-1024k"), ..before.summary.clone() };
    assert_eq!((after.summary, after.generation), (summary, before.generation));
    assert_eq!(cluster.key(5).await.summary.replication, Some(ReplicationConfig::DEFAULT));

    for block in before.locations.iter().map(|location| location.block) {
        cluster.run(&format!("admin container close {}", block.container));
        let is_deleted = || find(cluster.home.path(), &format!("{}.block", block.local)).is_none();
        cluster.until("the old blocks are deleted", is_deleted).await;
    }
    while let Some(piece) = reader.next().await.unwrap() {
        read.extend_from_slice(&piece);
    }
    assert!(read == content(largest));

    assert!(
        convert(&format!("--prefix {STRIPE} --wait")).contains("to RATIS/THREE: converted 1 keys")
    );
    (1..=2).for_each(|datanode| cluster.switch("stop", datanode));
    for size in SIZES {
        cluster.check(size).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_verified_keep_their_checksum_type_and_pass_a_paced_job() {
    let cluster = Cluster::start(5, &["ozone.client.verify.checksum=false"]).await;
    let source = cluster.home.path().join("source");
    std::fs::write(&source, content(STRIPE + 1)).unwrap();
    let put = |path: &str| {
        let checksums = "-Dozone.client.checksum.type=CRC32C -Dozone.client.bytes.per.checksum=1MB";
        assert_eq!(cluster.run(&format!("fs {checksums} -put {} {path}", source.display())), "");
    };
    let convert = |options: &str| cluster.run(&format!("sh bucket convert {options}"));
    let to_ec = "-t EC -r rs-3-2-1024k";

    cluster.run("sh bucket create /vol/paced -t RATIS -r THREE");
    (0..5).for_each(|key| put(&format!("/vol/paced/{key}")));
    convert(&format!("/vol/paced {to_ec} --bandwidth 1KB"));
    cluster
        .until("the paced job runs", || convert("/vol/paced --status").contains("RUNNING"))
        .await;

    cluster.run("sh bucket set-replication-config /vol/coded -t RATIS -r THREE");
    ["converted", "rewritten", "corrupt"].iter().for_each(|key| put(&format!("/vol/coded/{key}")));
    let name = format!("{}.block", cluster.key("corrupt").await.locations[0].block.local);
    for file in (1..=5).filter_map(|n| find(&cluster.home.path().join(format!("dn{n}")), &name)) {
        File::options().write(true).open(file).unwrap().write_all(b"corrupt").unwrap();
    }
    for command in [format!("rewrite {to_ec} /vol/coded/corrupt"), "cp /vol/coded corrupt c".into()]
    {
        let output = cluster.run(&format!("sh key {command}"));
        assert!(output.to_lowercase().contains("checksum"), "{command}: {output}");
    }

    let check = async |name: &str, replication| {
        let key = cluster.key(name).await;
        assert_eq!(key.summary.replication, replication, "{name}");
        let chunks = data_chunks(cluster.client.datanodes(), &key.locations[0], replication).await;
        let sums = chunks.unwrap().remove(0).checksum_data;
        assert_eq!((sums.r#type().as_str_name(), sums.bytes_per_checksum), ("CRC32C", 1 << 20));
        assert!(cluster.read(key, 0, 2 * STRIPE).await.unwrap() == content(STRIPE + 1));
    };
    cluster.run(&format!("sh key rewrite {to_ec} /vol/coded/rewritten"));
    check("rewritten", ec("rs-3-2-1024k")).await;
    convert(&format!("/vol/coded {to_ec}"));
    let has_ended = || convert("/vol/coded --status").contains("INCOMPLETE");
    cluster.until("the job ends without the corrupt key", has_ended).await;
    check("converted", ec("rs-3-2-1024k")).await;
    assert_eq!(cluster.key("corrupt").await.summary.replication, Some(ReplicationConfig::DEFAULT));

    cluster.run("sh key rewrite -t RATIS -r THREE /vol/coded/rewritten");
    convert("/vol/coded -t RATIS -r THREE --bandwidth 2MB --wait");
    for name in ["converted", "rewritten"] {
        check(name, Some(ReplicationConfig::DEFAULT)).await;
    }
    assert!(convert("/vol/paced --status").contains("converted 0 keys"));
}
