//! Keys whose writers fail or go away.

#![cfg(feature = "daemons")]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use bytes::Bytes;
use hdds_client::{BlockLocation, BlockWriter};
use om_proto::{
    CommitKeyRequest, CreateFileRequest, CreateKeyRequest, KeyArgs, KeyLocation, OmRequest, Type,
};
use ozone_client::OzoneClient;
use ozone_client::key::{Condition, NewKey};

use crate::harness::cluster::{Cluster, HSYNC, QUICK_CLOSE, QUICK_DELETION};
use crate::harness::{Outcome, wait_until};

/// Sends a request with further header lines to the gateway.
fn send(cluster: &Cluster, request: &str, headers: &str, body: &[u8]) -> TcpStream {
    let address = cluster.address("S3");
    let mut stream = TcpStream::connect(address).unwrap();
    let common = "Authorization: AWS alice:any\r\nConnection: close";
    write!(stream, "{request} HTTP/1.1\r\nHost: {address}\r\n{common}\r\n{headers}\r\n").unwrap();
    stream.write_all(body).unwrap();
    stream
}

fn s3(cluster: &Cluster, request: &str, headers: &str, body: &[u8]) -> String {
    let headers = format!("{headers}Content-Length: {}\r\n", body.len());
    let mut answer = String::new();
    send(cluster, request, &headers, body).read_to_string(&mut answer).unwrap();
    answer
}

fn has_open_keys(cluster: &Cluster, bucket: &str) -> bool {
    !cluster.ok(&format!("admin om list-open-files -p {bucket}")).starts_with("0 total")
}

/// Acts as a Java writer that dies after an hsync: the Ozone Manager knows of 3 bytes, and the datanodes have 10.
async fn hsync_and_die(client: &OzoneClient, create: Type, bucket: &str, key: &str) -> u64 {
    let args = KeyArgs {
        volume_name: "s3v".to_owned(),
        bucket_name: bucket.to_owned(),
        key_name: key.to_owned(),
        data_size: Some(10),
        ..KeyArgs::default()
    };
    let mut request = OmRequest { cmd_type: create.into(), ..OmRequest::default() };
    let (id, key_info) = if create == Type::CreateFile {
        let file =
            CreateFileRequest { key_args: args.clone(), is_recursive: true, ..Default::default() };
        request.create_file_request = Some(Box::new(file));
        let created = client.om().submit(request).await.unwrap().create_file_response.unwrap();
        (created.id, created.key_info)
    } else {
        let key =
            CreateKeyRequest { key_args: args.clone(), client_id: None, ..Default::default() };
        request.create_key_request = Some(Box::new(key));
        let created = client.om().submit(request).await.unwrap().create_key_response.unwrap();
        (created.id, created.key_info)
    };
    let block = key_info.unwrap().key_location_list[0].key_locations[0].clone();
    let location =
        BlockLocation::from_wire(&block.block_id, 0, block.length, None, block.pipeline.as_ref());
    let mut writer = BlockWriter::new(client.datanodes(), &location).unwrap();
    writer.write(Bytes::from_static(b"0123456789"), false).await.unwrap();
    writer.finish().await.unwrap();
    let reported = KeyLocation { length: 3, pipeline: None, ..block };
    let commit = CommitKeyRequest {
        key_args: KeyArgs { data_size: Some(3), key_locations: vec![reported], ..args },
        client_id: id.unwrap(),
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

#[tokio::test(flavor = "multi_thread")]
async fn all_synced_data_of_an_open_file_is_read_and_copied() {
    let waits = ["ozone.om.lease.soft.limit=0s", QUICK_CLOSE];
    let cluster = Cluster::builder().settings(&[HSYNC, waits].concat()).start();
    cluster.ok("sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    let container = hsync_and_die(cluster.client(), Type::CreateKey, "tree", "log").await;
    cluster.ok("fs -cp /s3v/tree/log /s3v/tree/by-fs");
    cluster.ok("sh key cp /s3v/tree log by-sh");
    s3(&cluster, "PUT /tree/by-s3", "x-amz-copy-source: /tree/log\r\n", b"");
    for name in ["log", "by-fs", "by-sh", "by-s3"] {
        assert_eq!(cluster.ok(&format!("fs -cat /s3v/tree/{name}")), "0123456789", "{name}");
    }
    assert_eq!(cluster.ok("fs -tail /s3v/tree/log"), "0123456789");
    assert!(s3(&cluster, "GET /tree/log", "", b"").ends_with("\r\n0123456789"));
    assert!(s3(&cluster, "GET /tree/log", "Range: bytes=-4\r\n", b"").ends_with("\r\n6789"));
    assert!(s3(&cluster, "HEAD /tree/log", "", b"").contains("content-length: 10\r\n"));
    let to_itself = "x-amz-copy-source: /tree/log\r\nx-amz-metadata-directive: REPLACE\r\n";
    assert!(s3(&cluster, "PUT /tree/log", to_itself, b"").contains("open for writing"));
    let rewrite = cluster.run("sh key rewrite -t RATIS -r ONE /s3v/tree/log");
    assert!(rewrite.err.contains("open for writing"));

    cluster.ok(&format!("admin container close {container}"));
    let state = || cluster.ok(&format!("admin container info {container}"));
    wait_until("the closing of the container", || state().contains("Container State: CLOSED"));
    cluster.ok("admin om lease recover --path /s3v/tree/log");
    assert_eq!(cluster.ok("fs -stat %b /s3v/tree/log").trim(), "10");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hard_limit_closes_a_file_with_all_synced_data() {
    let limits = ["ozone.om.lease.hard.limit=1s", "ozone.om.open.key.cleanup.service.interval=1s"];
    let cluster = Cluster::builder().settings(&[HSYNC, limits].concat()).start();
    let client = cluster.client();
    for (bucket, layout) in [("tree", "FILE_SYSTEM_OPTIMIZED"), ("flat", "LEGACY")] {
        cluster.ok(&format!("sh bucket create -l {layout} /s3v/{bucket}"));
        hsync_and_die(client, Type::CreateKey, bucket, "d/log").await;
        wait_until("the closing of the file", || {
            !has_open_keys(&cluster, &format!("/s3v/{bucket}"))
        });
        assert_eq!(cluster.ok(&format!("fs -cat /s3v/{bucket}/d/log")), "0123456789");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_that_makes_progress_survives_more_failures_than_it_has_retries() {
    let cluster = Cluster::builder().settings(&[&HSYNC[..], &[QUICK_CLOSE]].concat()).start();
    cluster.ok("sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    let created = cluster.client().create_key("s3v", "tree", "log", NewKey::default());
    let mut writer = created.await.unwrap();
    for record in 0..8 {
        writer.write(record.to_string().into()).await.unwrap();
        writer.hsync().await.unwrap();
        let info: serde_json::Value =
            serde_json::from_str(&cluster.ok("sh key info /s3v/tree/log")).unwrap();
        let container = &info["ozoneKeyLocations"][record]["containerID"];
        cluster.ok(&format!("admin container close {container}"));
        let state = || cluster.ok(&format!("admin container info {container}"));
        wait_until("the container is closed", || state().contains("Container State: CLOSED"));
    }
    writer.close().await.unwrap();
    assert_eq!(cluster.ok("fs -cat /s3v/tree/log"), "01234567");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_an_open_file_reads_and_restores_what_was_synced_before_it() {
    let cluster = Cluster::builder().settings(&HSYNC).start();
    let client = cluster.client();
    let cat = |name: &str| cluster.ok(&format!("fs -cat /s3v/tree/{name}"));
    cluster.ok("sh bucket create -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    let mut writer = client.create_key("s3v", "tree", "log", NewKey::default()).await.unwrap();
    for record in ["one;", "two;"] {
        writer.write(record.into()).await.unwrap();
        writer.hsync().await.unwrap();
    }
    cluster.ok("sh snapshot create /s3v/tree early");
    writer.write("BAD;".into()).await.unwrap();
    writer.close().await.unwrap();
    assert_eq!(cat(".snapshot/early/log"), "one;two;");
    cluster.ok("sh snapshot restore /s3v/tree early --delete");
    cluster.ok("sh snapshot delete /s3v/tree early");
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
    let cluster = Cluster::builder().settings(&QUICK_DELETION).start();
    let data = vec![7; 5 << 20];
    s3(&cluster, "PUT /flat", "", b"");
    let wrong = "Content-MD5: 1B2M2Y8AsgTpgAmY7PhCfg==\r\n";
    assert!(s3(&cluster, "PUT /flat/digest", wrong, &data).contains("BadDigest"));
    let mut hung_up = send(&cluster, "PUT /flat/cut", "Content-Length: 99000000\r\n", &data);
    hung_up.shutdown(Shutdown::Write).unwrap();
    let _ = hung_up.read_to_end(&mut Vec::new());
    wait_until("the abort of failed uploads", || !has_open_keys(&cluster, "/s3v/flat"));

    // This write's condition fails only at the commit.
    let client = cluster.client();
    let (new, tags) = (NewKey::default(), Default::default());
    let opened = client.create_key_if("s3v", "flat", "once", new, tags, Condition::Absent);
    let mut writer = opened.await.unwrap();
    writer.write(data.clone().into()).await.unwrap();
    s3(&cluster, "PUT /flat/once", "", b"");
    writer.close().await.unwrap_err();
    client.clean_up().await;
    assert!(!has_open_keys(&cluster, "/s3v/flat"));

    // A pipe has no size that the quota could reject early.
    cluster.ok("sh bucket create --space-quota 1MB -l FILE_SYSTEM_OPTIMIZED /s3v/tree");
    for words in ["fs -put - /s3v/tree/file", "sh key put /s3v/tree/key /dev/stdin"] {
        assert!(!Outcome::with_input(&mut cluster.command(words), &data).is_ok());
        assert!(!has_open_keys(&cluster, "/s3v/tree"), "{words}");
    }
    // Datanodes delete only in closed containers. The five writes have used at most five containers.
    (1..=5).for_each(|container| drop(cluster.run(&format!("admin container close {container}"))));
    wait_until("the deletion of all blocks", || cluster.files("block").is_empty());
}

#[tokio::test]
async fn lease_recovery_closes_a_file_with_all_synced_data_and_can_be_repeated() {
    let cluster =
        Cluster::builder().settings(&HSYNC).settings(&["ozone.om.lease.soft.limit=0s"]).start();
    cluster.ok("sh bucket create /s3v/tree");
    hsync_and_die(cluster.client(), Type::CreateFile, "tree", "log").await;
    assert_eq!(cluster.ok("fs -cat /s3v/tree/log"), "0123456789");
    for _ in 0..2 {
        let said = cluster.ok("admin om lease recover --path /s3v/tree/log");
        assert_eq!(said.trim(), "Lease recovery SUCCEEDED on /s3v/tree/log");
        assert_eq!(cluster.ok("fs -cat /s3v/tree/log"), "0123456789");
    }
    assert_eq!(cluster.finish(), Some(0));
}
