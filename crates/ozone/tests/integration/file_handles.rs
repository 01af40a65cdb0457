//! Append, atomic rename, globs, trash and the file handles of the client.

#![cfg(feature = "daemons")]

use std::collections::BTreeMap;
use std::io::{ErrorKind, SeekFrom};

use ozone_client::OmAddress;
use ozone_client::fs::{CreateOptions, Expunged, FileWriter, FsError, OzoneFileSystem};
use ozone_client::key::Combine;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use crate::harness::cluster::Cluster;

fn start() -> (Cluster, OzoneFileSystem) {
    let cluster = Cluster::start();
    let fs = OzoneFileSystem::rooted(&cluster.conf(), &OmAddress::Configured).unwrap();
    (cluster, fs)
}

async fn expect(fs: &OzoneFileSystem, path: &str, data: &[u8], offset: usize) {
    let file = fs.open_file(path).await.unwrap();
    assert!(file.read_at(0, data.len() + 1).await.unwrap() == data, "{path}");
    let (mut reader, mut rest) = (file.reader(), Vec::new());
    reader.seek(SeekFrom::Start(offset as u64)).await.unwrap();
    reader.read_to_end(&mut rest).await.unwrap();
    assert!(rest == data[offset..], "{path} from {offset}");
}

#[tokio::test]
async fn files_keep_their_bytes_through_appends_recoveries_moves_and_snapshots() {
    let seed = seeded::only().unwrap_or_else(rand::random);
    println!("SEEDS={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let (_cluster, fs) = start();

    let (mut live, mut frozen) = (BTreeMap::<String, Vec<u8>>::new(), BTreeMap::new());
    for step in 0..60 {
        let [name, other] = [(); 2].map(|()| format!("f{}", random.random_range(0..3)));
        let path = format!("/vol/buck/{name}");
        let data: Vec<u8> =
            (0..[0, 1, 700, 70_000][random.random_range(0..4)]).map(|_| random.random()).collect();
        let writer = match (live.get_mut(&name), random.random_range(0..8)) {
            (None, _) | (_, 0) => {
                live.insert(name.clone(), data.clone());
                fs.create_file(&path, CreateOptions::new(true, true)).await.unwrap()
            }
            (Some(_), 1) if other != name => {
                fs.move_to(&path, &format!("/vol/buck/{other}"), true).await.unwrap();
                let moved = live.remove(&name).unwrap();
                live.insert(other, moved);
                continue;
            }
            (Some(_), 2) => {
                fs.client()
                    .create_snapshot("vol", "buck", Some(&format!("step{step}")))
                    .await
                    .unwrap();
                frozen
                    .extend(live.iter().map(|(name, data)| {
                        (format!(".snapshot/step{step}/{name}"), data.clone())
                    }));
                continue;
            }
            (Some(known), _) => {
                let (writer, length) = fs.append(&path).await.unwrap();
                assert_eq!(length, known.len() as u64);
                assert_eq!(fs.append(&path).await.err().unwrap().kind(), ErrorKind::ResourceBusy);
                known.extend(&data);
                writer
            }
        };
        let mut out = FileWriter::from(writer);
        out.write_all(&data).await.unwrap();
        if random.random_bool(0.3) {
            out.hsync().await.unwrap();
            drop(out);
            assert!(fs.recover_lease(&path, true).await.unwrap());
        } else {
            out.shutdown().await.unwrap();
        }
        expect(&fs, &path, &live[&name], random.random_range(0..=live[&name].len())).await;
    }
    for (name, data) in live.iter().chain(&frozen) {
        expect(&fs, &format!("/vol/buck/{name}"), data, data.len() / 2).await;
    }
}

#[tokio::test]
async fn the_lease_of_an_empty_file_is_recovered_before_its_container_exists() {
    let (_cluster, fs) = start();
    let writer = fs.create_file("/vol/buck/f", CreateOptions::new(true, true)).await.unwrap();
    let mut out = FileWriter::from(writer);
    out.hsync().await.unwrap();
    drop(out);
    assert!(fs.recover_lease("/vol/buck/f", true).await.unwrap());
    expect(&fs, "/vol/buck/f", &[], 0).await;
}

#[tokio::test]
async fn a_file_that_was_open_in_a_snapshot_has_the_checksum_of_its_bytes_there() {
    let (_cluster, fs) = start();
    for (name, more) in [("short", 0), ("log", 3000)] {
        let (path, options) = (format!("/vol/buck/{name}"), CreateOptions::new(true, true));
        let mut out = FileWriter::from(fs.create_file(&path, options).await.unwrap());
        out.write_all(&[1; 5000]).await.unwrap();
        out.hsync().await.unwrap();
        fs.client().create_snapshot("vol", "buck", Some(name)).await.unwrap();
        out.write_all(&vec![2; more]).await.unwrap();
        out.shutdown().await.unwrap();
    }
    for combine in [Combine::CompositeCrc, Combine::Md5Md5Crc] {
        let of = async |name| fs.client().key_checksum("vol", "buck", name, combine).await.unwrap();
        assert_eq!(of(".snapshot/log/log").await, of("short").await);
    }
}

async fn touch(fs: &OzoneFileSystem, path: &str) {
    fs.create_file(path, CreateOptions::new(false, true)).await.unwrap().close().await.unwrap();
}

async fn matches(fs: &OzoneFileSystem, pattern: &str) -> Vec<String> {
    let found = fs.glob(&format!("/vol/buck/{pattern}")).await.unwrap();
    found.into_iter().map(|status| status.path.replace("/vol/buck/", "")).collect()
}

#[tokio::test]
async fn globs_find_files_before_and_after_they_are_moved_to_the_trash() {
    let (cluster, without_trash) = start();
    let mut conf = cluster.conf();
    conf.set("fs.trash.interval", "60");
    let fs = OzoneFileSystem::rooted(&conf, &OmAddress::Configured).unwrap();
    for name in ["a/1.csv", "a/2.json", "b/1.csv", "b/*", "c"] {
        touch(&fs, &format!("/vol/buck/{name}")).await;
    }
    assert_eq!(matches(&fs, "*/1.csv").await, ["a/1.csv", "b/1.csv"]);
    assert_eq!(matches(&fs, "{c,a/?.{csv,json},[!ab]}").await, ["a/1.csv", "a/2.json", "c"]);
    assert_eq!(matches(&fs, "b/\\*").await, ["b/*"]);
    for nothing in ["c/*", "missing", "missing/*"] {
        assert_eq!(matches(&fs, nothing).await, [""; 0]);
    }
    assert_eq!(fs.glob("/v*/*/c").await.unwrap()[0].path, "/vol/buck/c");
    for invalid in ["/vol/[", "vol/*"] {
        assert_eq!(fs.glob(invalid).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }

    let trash = fs.trash();
    assert_eq!(without_trash.trash().put("/vol/buck/c").await.unwrap(), None);
    assert!(trash.put("/vol/buck").await.is_err() && trash.put("/vol/buck/missing").await.is_err());
    let first = trash.put("/vol/buck/c").await.unwrap().unwrap();
    assert_eq!(first, format!("/vol/buck/.Trash/{}/Current/c", fs.client().user()));
    assert_eq!(trash.put(&first).await.unwrap(), None);
    // The name is taken, first for a file and then for a directory.
    for again in ["/vol/buck/c", "/vol/buck/c/d"] {
        touch(&fs, again).await;
        let target = trash.put(again).await.unwrap().unwrap();
        assert!(
            target != first
                && fs.exists(&target).await.unwrap()
                && !fs.exists(again).await.unwrap()
        );
    }
    for (immediately, expected, left) in
        [(false, Expunged::Created, 3), (true, Expunged::Deleted, 0)]
    {
        let mut reported = Vec::new();
        trash.expunge(immediately, |outcome, _| reported.push(outcome)).await.unwrap();
        assert_eq!(reported, [expected]);
        assert_eq!(matches(&fs, ".Trash/*/[0-9]*/c*").await.len(), left);
    }
}

#[tokio::test]
async fn of_two_writers_that_create_a_file_without_overwrite_only_the_first_to_close_succeeds() {
    let (_cluster, fs) = start();
    let create = || fs.create_file("/vol/buck/lock", CreateOptions::new(false, true));
    let (first, second) = (create().await.unwrap(), create().await.unwrap());
    second.close().await.unwrap();
    assert_eq!(FsError::from(first.close().await.unwrap_err()).kind(), ErrorKind::AlreadyExists);
}

#[tokio::test]
async fn a_small_directory_is_listed_in_one_request() {
    let (_cluster, fs) = start();
    for name in ["a", "b"] {
        fs.mkdirs(&format!("/vol/buck/dir/{name}")).await.unwrap();
    }
    let page = fs.list_page("/vol/buck/dir", None).await.unwrap();
    assert_eq!((page.entries.len(), page.next), (2, None));
}
