//! Erasure-coded keys on a running cluster.

#![cfg(feature = "daemons")]

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use hdds_client::block::any::data_chunks;
use hdds_types::ReplicationConfig;
use ozone_client::ClientError;
use ozone_client::bucket::NewBucket;
use ozone_client::key::{Combine, Key, KeySummary, KeyWriter, NewKey};
use ozone_client::volume::NewVolume;

use crate::harness::cluster::{CORRUPTION_ERRORS, Cluster, QUICK_CLOSE, QUICK_DELETION};
use crate::harness::{paths, wait_until};

const CELL: usize = 1 << 20;
const STRIPE: usize = 3 * CELL;
/// The size of the file whose layout was recorded from Java Ozone: a stripe, a cell and 100,000 bytes.
const GOLDEN: usize = 4_294_304;
/// Key sizes around the borders of cells and stripes. The last needs two block groups, since with blocks of 8 MB a group holds 24 MB.
const SIZES: [usize; 10] =
    [0, 5, CELL - 1, CELL, CELL + 1, STRIPE - 1, STRIPE, STRIPE + 1, GOLDEN, 25 * CELL + 7];

fn ec(text: &str) -> Option<ReplicationConfig> {
    ReplicationConfig::parse("EC", text).ok()
}

fn content(size: usize) -> Bytes {
    let period: Vec<u8> = (0..251).collect();
    Bytes::from(period.repeat(size / 251 + 1)).slice(..size)
}

/// A cluster with the bucket `/vol/coded` of rs-3-2-1024k.
async fn start(datanodes: u8, settings: &[&str]) -> Cluster {
    let common = [
        &format!("hdds.scm.safemode.min.datanode={datanodes}"),
        "ozone.scm.block.size=8MB",
        "ozone.client.read.max.retries=1",
        QUICK_CLOSE,
    ];
    let cluster =
        Cluster::builder().datanodes(datanodes).settings(&common).settings(settings).start();
    cluster.client().create_volume("vol", NewVolume::default()).await.unwrap();
    let new = NewBucket { replication: ec("rs-3-2-1024k"), ..NewBucket::default() };
    cluster.client().create_bucket("vol", "coded", new).await.unwrap();
    cluster
}

async fn create(
    cluster: &Cluster,
    name: &str,
    replication: Option<ReplicationConfig>,
) -> KeyWriter {
    let new = NewKey { replication, ..NewKey::default() };
    cluster.client().create_key("vol", "coded", name, new).await.unwrap()
}

/// Writes a key that is named after its size.
async fn put_sized(cluster: &Cluster, size: usize) {
    let mut writer = create(cluster, &size.to_string(), None).await;
    let data = content(size);
    for piece in data.chunks(700_001) {
        writer.write(data.slice_ref(piece)).await.unwrap();
    }
    writer.close().await.unwrap();
}

async fn key_of(cluster: &Cluster, name: impl ToString) -> Key {
    cluster.client().key("vol", "coded", &name.to_string(), false).await.unwrap()
}

async fn read_range(
    cluster: &Cluster,
    key: Key,
    offset: usize,
    length: usize,
) -> Result<Bytes, ClientError> {
    let mut reader = cluster.client().read(key, offset as u64, length as u64).await?;
    let mut whole = Vec::new();
    while let Some(piece) = reader.next().await? {
        whole.extend_from_slice(&piece);
    }
    Ok(whole.into())
}

/// Reads and checks the whole key, and ranges within a cell and across the borders of cells, stripes and groups.
async fn check_reads(cluster: &Cluster, size: usize) {
    let (key, data) = (key_of(cluster, size).await, content(size));
    for (offset, length) in
        [(0, size), (3, 1), (CELL - 9, 20), (STRIPE - 9, CELL), (24 * CELL - 1, 2)]
    {
        let expected = &data[offset.min(size)..(offset + length).min(size)];
        let read = read_range(cluster, key.clone(), offset, length).await.unwrap();
        assert!(read == expected, "{length} bytes at {offset} of {size}");
    }
}

/// Returns the block files of a key's first block group, each with its replica index and its datanode, ordered by replica index.
fn group_files(cluster: &Cluster, key: &Key) -> Vec<(u32, u8, PathBuf)> {
    let name = format!("{}.block", key.locations[0].block.local);
    let of = |datanode: u8| {
        let file = find(&cluster.data.join(format!("dn{datanode}")), &name)?;
        let id = key.locations[0].block.container;
        let text =
            std::fs::read_to_string(find(file.parent()?.parent()?, &format!("{id}.container"))?)
                .ok()?;
        let index = text.lines().find_map(|line| line.strip_prefix("replicaIndex: "))?;
        (!text.contains("state: RECOVERING")).then_some((index.parse().ok()?, datanode, file))
    };
    let mut files: Vec<_> = (1..=14).filter_map(of).collect();
    files.sort();
    files
}

fn find(directory: &Path, name: &str) -> Option<PathBuf> {
    paths(directory).find(|path| path.ends_with(name))
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_stored_as_java_ozone_stores_them_and_survive_any_two_datanodes() {
    let cluster = start(5, &[]).await;
    for size in SIZES {
        put_sized(&cluster, size).await;
        check_reads(&cluster, size).await;
    }
    let golden = key_of(&cluster, GOLDEN).await;
    assert_eq!(golden.summary.replication, ec("rs-3-2-1024k"));
    let digest = |(.., file): &(u32, u8, PathBuf)| {
        let output = Command::new("sha256sum").arg(file).output().unwrap().stdout;
        String::from_utf8_lossy(&output[..16]).into_owned()
    };
    assert_eq!(
        group_files(&cluster, &golden).iter().map(digest).collect::<Vec<_>>().join(" "),
        "ff7953ca9e4c08aa 3f777ec6a9050d49 c85ef98b88946506 4db148231555e979 3e8dc4bb218d8bb7"
    );

    let mut writer = create(&cluster, "replicated", Some(ReplicationConfig::DEFAULT)).await;
    writer.write(content(GOLDEN)).await.unwrap();
    writer.close().await.unwrap();
    let checksum = async |name: &str| {
        cluster.client().key_checksum("vol", "coded", name, Combine::CompositeCrc).await.unwrap()
    };
    let expected = checksum("replicated").await;

    for first in 1..5 {
        cluster.stop_member(&format!("dn{first}"));
        for second in first + 1..=5 {
            cluster.stop_member(&format!("dn{second}"));
            for size in SIZES {
                check_reads(&cluster, size).await;
            }
            assert_eq!(checksum(&GOLDEN.to_string()).await, expected);
            cluster.start_member(&format!("dn{second}"));
        }
        cluster.start_member(&format!("dn{first}"));
    }

    (1..=3).for_each(|datanode| cluster.stop_member(&format!("dn{datanode}")));
    let error = read_range(&cluster, golden, 0, GOLDEN).await.unwrap_err().to_string();
    assert!(error.contains("rs-3-2-1024k requires 3 replicas, 2 are readable"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wide_configs_survive_as_many_lost_datanodes_as_they_have_parity_and_no_more() {
    for (data, parity) in [(6, 3), (10, 4)] {
        let cluster = start(data + parity, &[]).await;
        let config = format!("rs-{data}-{parity}-1024k");
        cluster.ok(&format!("sh bucket set-replication-config /vol/coded -t EC -r {config}"));
        let stripe = usize::from(data) * CELL;
        let sizes = [CELL - 1, stripe - 1, stripe, 2 * stripe + CELL + 1];
        for size in sizes {
            put_sized(&cluster, size).await;
        }
        let largest = key_of(&cluster, sizes[3]).await;
        assert_eq!(largest.summary.replication, ec(&config));
        let files = group_files(&cluster, &largest);
        for (_, datanode, _) in &files[..parity.into()] {
            cluster.stop_member(&format!("dn{datanode}"));
            for size in sizes {
                check_reads(&cluster, size).await;
            }
        }
        cluster.stop_member(&format!("dn{}", files[usize::from(parity)].1));
        let error = read_range(&cluster, largest, 0, stripe).await.unwrap_err().to_string();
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
    let mut cluster = start(7, &timings).await;
    cluster.expect_errors(&CORRUPTION_ERRORS);
    for size in SIZES {
        put_sized(&cluster, size).await;
    }
    let golden = key_of(&cluster, GOLDEN).await;
    let contents = |files: &[(u32, u8, PathBuf)]| -> Vec<Vec<u8>> {
        files.iter().filter_map(|(.., file)| std::fs::read(file).ok()).collect()
    };
    let before = group_files(&cluster, &golden);
    let expected = contents(&before);

    // A writer that loses a datanode goes on in another group.
    let size = 20 * CELL + 1;
    let mut writer = create(&cluster, &size.to_string(), None).await;
    writer.write(content(size).slice(..18 * CELL + 5)).await.unwrap();
    let lost = [before[1].1, before[3].1];
    lost.iter().for_each(|datanode| cluster.stop_member(&format!("dn{datanode}")));
    writer.write(content(size).slice(18 * CELL + 5..)).await.unwrap();
    writer.close().await.unwrap();
    check_reads(&cluster, size).await;

    let left = || {
        let mut files = group_files(&cluster, &golden);
        files.retain(|(_, datanode, _)| !lost.contains(datanode));
        files
    };
    wait_until("reconstruction", || contents(&left()) == expected);

    // No datanode is free, so corrupt replicas are repaired in place: after a read, a requested scan, and a truncation.
    let (_, _, file) = &left()[0];
    let mut corrupt = expected[0].clone();
    corrupt[100] ^= 1;
    std::fs::write(file, corrupt).unwrap();
    check_reads(&cluster, GOLDEN).await;
    wait_until("the repair of what a reader found", || contents(&left()) == expected);
    let mut parity = expected[4].clone();
    parity[CELL] ^= 1;
    std::fs::write(&left()[4].2, parity).unwrap();
    let id = golden.locations[0].block.container;
    let report = cluster.run(&format!("admin container scan --wait {id}")).text();
    let is_found = |line: &str| line.contains(" index 5 ") && line.contains(": CORRUPT: ");
    assert!(report.lines().any(is_found) && report.contains(": HEALTHY;"), "{report}");
    wait_until("the repair of what a scan found", || contents(&left()) == expected);
    cluster.stop_member(&format!("dn{}", left()[0].1));
    std::fs::write(file, b"truncated").unwrap();
    cluster.start_member(&format!("dn{}", left()[0].1));
    check_reads(&cluster, GOLDEN).await;
    wait_until("repair", || contents(&left()) == expected);

    let is_clean = || {
        let report = cluster.run("admin fsck").text();
        let is_finding = |line: &str| line.contains(" /vol/coded/");
        report.contains("UNREACHABLE") && !report.lines().any(is_finding)
    };
    wait_until("all keys are fully replicated", is_clean);
    // With two of the original datanodes stopped, reads depend on the reconstructed replicas.
    left()[2..4].iter().for_each(|(_, datanode, _)| cluster.stop_member(&format!("dn{datanode}")));
    for size in SIZES.into_iter().chain([size]) {
        check_reads(&cluster, size).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn small_keys_are_replicated_and_impossible_ec_writes_are_rejected_with_their_cause() {
    let cluster = start(3, &[]).await;
    let put = async |name: &str, size: usize, replication| {
        let new = NewKey { size: size as u64, replication, ..NewKey::default() };
        let mut writer = cluster.client().create_key("vol", "coded", name, new).await?;
        writer.write(content(size)).await?;
        writer.close().await
    };
    // Several keys are written, because the later ones take the path for small keys, with a single request.
    for size in 10_000..10_006 {
        put(&size.to_string(), size, None).await.unwrap();
        assert_eq!(
            key_of(&cluster, size).await.summary.replication,
            Some(ReplicationConfig::DEFAULT)
        );
        check_reads(&cluster, size).await;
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
async fn a_conversion_keeps_the_key_yields_to_an_overwrite_and_does_not_interrupt_readers() {
    let quick = [&QUICK_DELETION[..], &["ozonide.om.conversion.grace.period=1s"]].concat();
    let cluster = start(5, &quick).await;
    cluster.ok("sh bucket set-replication-config /vol/coded -t RATIS -r THREE");
    for size in SIZES {
        put_sized(&cluster, size).await;
    }
    let largest = SIZES[9];
    let before = key_of(&cluster, largest).await;
    let mut reader = cluster.client().read(before.clone(), 0, u64::MAX).await.unwrap();
    let mut read = reader.next().await.unwrap().unwrap().to_vec();

    let convert =
        |options: &str| cluster.run(&format!("sh bucket convert /vol/coded {options}")).text();
    convert("-t EC -r rs-6-3-1024k");
    let waits = || convert("--status").contains("9 required, 5 of 5 available");
    wait_until("too few datanodes are reported", waits);
    let is_a_problem =
        || cluster.run("admin status").text().contains("conversion of /vol/coded is waiting");
    wait_until("the status names the job", is_a_problem);
    assert!(convert("-t EC -r rs-3-2-1024k").contains("Another conversion"));
    assert!(convert("--cancel").contains("after 0 keys"));
    wait_until("the status drops the job", || !is_a_problem());
    let nothing = convert("-t RATIS -r ONE --prefix /5 --wait");
    assert!(nothing.contains("no leading slash") && nothing.contains("one replica"), "{nothing}");

    convert(&format!("-t EC -r rs-3-2-1024k --bandwidth 1MB --prefix {GOLDEN}"));
    wait_until("the job runs", || !convert("--status").starts_with("COUNTING"));
    let mut writer = create(&cluster, &GOLDEN.to_string(), None).await;
    writer.write(content(5)).await.unwrap();
    writer.close().await.unwrap();
    assert!(convert("--status --wait").contains("FINISHED"));
    assert_eq!(
        read_range(&cluster, key_of(&cluster, GOLDEN).await, 0, GOLDEN).await.unwrap(),
        content(5)
    );
    put_sized(&cluster, GOLDEN).await;

    let report = convert("-t EC -r rs-3-2-1024k --wait");
    assert!(report.lines().last().unwrap().contains("converted 8 keys"), "{report}");
    let after = key_of(&cluster, largest).await;
    let summary = KeySummary { replication: ec("rs-3-2-1024k"), ..before.summary.clone() };
    assert_eq!((after.summary, after.generation), (summary, before.generation));
    assert_eq!(key_of(&cluster, 5).await.summary.replication, Some(ReplicationConfig::DEFAULT));

    for block in before.locations.iter().map(|location| location.block) {
        cluster.run(&format!("admin container close {}", block.container));
        let is_deleted = || find(&cluster.data, &format!("{}.block", block.local)).is_none();
        wait_until("the old blocks are deleted", is_deleted);
    }
    while let Some(piece) = reader.next().await.unwrap() {
        read.extend_from_slice(&piece);
    }
    assert!(read == content(largest));

    assert!(
        convert(&format!("--prefix {STRIPE} --wait")).contains("to RATIS/THREE: converted 1 keys")
    );
    (1..=2).for_each(|datanode| cluster.stop_member(&format!("dn{datanode}")));
    for size in SIZES {
        check_reads(&cluster, size).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conversions_verify_data_keep_the_checksum_type_and_overtake_a_throttled_job() {
    let mut cluster = start(5, &["ozone.client.verify.checksum=false"]).await;
    cluster.skip_fsck("the test corrupts all replicas of a key");
    cluster.expect_errors(&CORRUPTION_ERRORS);
    let source = cluster.home().join("source");
    std::fs::write(&source, content(STRIPE + 1)).unwrap();
    let put = |path: &str| {
        let checksums = "-Dozone.client.checksum.type=CRC32C -Dozone.client.bytes.per.checksum=1MB";
        assert_eq!(
            cluster.run(&format!("fs {checksums} -put {} {path}", source.display())).text(),
            ""
        );
    };
    let convert = |options: &str| cluster.run(&format!("sh bucket convert {options}")).text();
    let to_ec = "-t EC -r rs-3-2-1024k";

    cluster.ok("sh bucket create /vol/paced -t RATIS -r THREE");
    (0..5).for_each(|key| put(&format!("/vol/paced/{key}")));
    convert(&format!("/vol/paced {to_ec} --bandwidth 1KB"));
    wait_until("the paced job runs", || convert("/vol/paced --status").contains("RUNNING"));

    cluster.ok("sh bucket set-replication-config /vol/coded -t RATIS -r THREE");
    ["converted", "rewritten", "corrupt"].iter().for_each(|key| put(&format!("/vol/coded/{key}")));
    let name = format!("{}.block", key_of(&cluster, "corrupt").await.locations[0].block.local);
    for file in (1..=5).filter_map(|n| find(&cluster.data.join(format!("dn{n}")), &name)) {
        File::options().write(true).open(file).unwrap().write_all(b"corrupt").unwrap();
    }
    for command in [format!("rewrite {to_ec} /vol/coded/corrupt"), "cp /vol/coded corrupt c".into()]
    {
        let output = cluster.run(&format!("sh key {command}")).text();
        assert!(output.to_lowercase().contains("checksum"), "{command}: {output}");
    }

    let check = async |name: &str, replication| {
        let key = key_of(&cluster, name).await;
        assert_eq!(key.summary.replication, replication, "{name}");
        let chunks =
            data_chunks(cluster.client().datanodes(), &key.locations[0], replication).await;
        let sums = chunks.unwrap().remove(0).checksum_data;
        assert_eq!((sums.r#type().as_str_name(), sums.bytes_per_checksum), ("CRC32C", 1 << 20));
        assert!(read_range(&cluster, key, 0, 2 * STRIPE).await.unwrap() == content(STRIPE + 1));
    };
    cluster.ok(&format!("sh key rewrite {to_ec} /vol/coded/rewritten"));
    check("rewritten", ec("rs-3-2-1024k")).await;
    convert(&format!("/vol/coded {to_ec}"));
    let has_ended = || convert("/vol/coded --status").contains("INCOMPLETE");
    wait_until("the job ends without the corrupt key", has_ended);
    check("converted", ec("rs-3-2-1024k")).await;
    assert_eq!(
        key_of(&cluster, "corrupt").await.summary.replication,
        Some(ReplicationConfig::DEFAULT)
    );

    cluster.ok("sh key rewrite -t RATIS -r THREE /vol/coded/rewritten");
    convert("/vol/coded -t RATIS -r THREE --bandwidth 2MB --wait");
    for name in ["converted", "rewritten"] {
        check(name, Some(ReplicationConfig::DEFAULT)).await;
    }
    assert!(convert("/vol/paced --status").contains("converted 0 keys"));
}
