//! Append, atomic rename and the file handles of the client, against a whole cluster in one process.

#![cfg(feature = "daemons")]

use std::collections::BTreeMap;
use std::io::{ErrorKind, SeekFrom};
use std::process::Command;

use ozone_client::OmAddress;
use ozone_client::fs::{CreateOptions, FileWriter, OzoneFileSystem};
use ozone_config::{Configuration, Sources};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use test_support::Daemon;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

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
    let seed = std::env::var("SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("SEED={seed}");
    let (mut random, home) = (StdRng::seed_from_u64(seed), tempfile::tempdir().unwrap());
    let mut command = Command::new(env!("CARGO_BIN_EXE_ozone"));
    command
        .args(["local", "run", "--scm-port", "0", "--om-port", "0", "--data-dir"])
        .arg(home.path());
    let _cluster = Daemon::start_cluster(&mut command);
    let conf = Configuration::load(&Sources {
        directory: Some(home.path().join("conf")),
        ..Sources::default()
    })
    .unwrap();
    let fs = OzoneFileSystem::rooted(&conf, &OmAddress::Configured).unwrap();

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
