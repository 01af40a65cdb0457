//! A program as users wrote it against commit 7030f3a: it must compile and run against every later one, unchanged.
mod of_120c659a;
mod of_31840f81;
mod of_44f55d26;
mod of_547f417;
mod of_fa10f44a;

use std::collections::BTreeMap;

use bytes::Bytes;
use om_proto::BucketLayoutProto;
use ozone_client::bucket::NewBucket;
use ozone_client::fs::OzoneFileSystem;
use ozone_client::key::NewKey;
use ozone_client::volume::{NewVolume, VolumeScope};
use ozone_client::{Acl, ClientError, OmAddress, OzoneClient, QUOTA_RESET};
use ozone_config::{Configuration, Sources};

type Anything = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Anything> {
    let directory = std::env::args().nth(1).ok_or("program CONF_DIR")?;
    let conf =
        Configuration::load(&Sources { directory: Some(directory.into()), ..Sources::default() })?;
    let ozone = OzoneClient::new(&conf, &OmAddress::Configured)?;

    ozone
        .create_volume(
            "library",
            NewVolume { owner: None, quota_in_bytes: QUOTA_RESET, quota_in_namespace: QUOTA_RESET },
        )
        .await?;
    let new = NewBucket {
        layout: Some(BucketLayoutProto::FileSystemOptimized),
        owner: None,
        quota_in_bytes: QUOTA_RESET,
        quota_in_namespace: 1000,
        replication: None,
        source: None,
        encryption_key: None,
        metadata: BTreeMap::new(),
    };
    ozone.create_bucket("library", "books", new).await?;
    let new = NewKey {
        size: 11,
        replication: None,
        metadata: BTreeMap::from([("shelf".into(), "3".into())]),
        expected_generation: None,
    };
    let mut writer = ozone.create_key("library", "books", "a/first", new).await?;
    writer.write(Bytes::from_static(b"hello ")).await?;
    writer.write(Bytes::from_static(b"world")).await?;
    writer.close().await?;

    let key = ozone.key("library", "books", "a/first", false).await?;
    assert_eq!((key.summary.data_size, key.metadata["shelf"].as_str()), (11, "3"));
    let mut reader = ozone.read(key, 6, 5).await?;
    let mut found = Vec::new();
    while let Some(piece) = reader.next().await? {
        found.extend_from_slice(&piece);
    }
    assert_eq!(found, b"world");

    let bucket = ozone.bucket("library", "books").await?;
    let (keys, more) = ozone.list_keys(&bucket, "", None, 10).await?;
    assert!(!more && keys.iter().any(|key| key.name == "a/first"));
    assert!(!ozone.list_volumes(&VolumeScope::Cluster, Some("lib"), None, 10).await?.is_empty());
    Acl::parse("user:bob:rw").map_err(Anything::from)?;

    let files = OzoneFileSystem::rooted(&conf, &OmAddress::Configured)?;
    assert!(files.mkdirs("/library/books/b/c").await?);
    assert!(files.rename("/library/books/a/first", "/library/books/b/c/second").await?);
    assert_eq!(files.status("/library/books/b/c/second").await?.length, 11);
    assert_eq!(files.list("/library/books/b").await?.len(), 1);

    match ozone.key("library", "books", "none", false).await {
        Err(ClientError::Om(error)) => println!("a missing key: {error}"),
        other => return Err(format!("a missing key gives {other:?}").into()),
    }
    of_547f417::run(&ozone).await?;
    of_44f55d26::run(&ozone).await?;
    of_fa10f44a::run(&conf, &ozone).await?;
    of_120c659a::run(&conf, &ozone).await?;
    of_31840f81::run(&conf, &ozone).await?;
    println!(
        "programs of 7030f3a, 547f417, 44f55d26, fa10f44a, 120c659a and 31840f81 compile and run"
    );
    Ok(())
}
