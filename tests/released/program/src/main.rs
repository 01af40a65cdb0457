//! A program that follows docs/clients/rust.md. It changes only with a step in the changelog.

use std::collections::BTreeMap;
use std::io::{ErrorKind, SeekFrom};

use bytes::Bytes;
use om_proto::{BucketLayoutProto, Status};
use ozone_client::bucket::NewBucket;
use ozone_client::fs::{CreateOptions, FileWriter, OzoneFileSystem};
use ozone_client::key::upload::PartOf;
use ozone_client::key::{Condition, KeyReader, NewKey};
use ozone_client::volume::NewVolume;
use ozone_client::{Acl, ClientError, OmAddress, OzoneClient, QUOTA_RESET};
use ozone_config::{Configuration, Sources};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const VOLUME: &str = "library";
const BUCKET: &str = "books";

#[tokio::main]
async fn main() -> Result {
    let directory = std::env::args().nth(1).ok_or("program CONF_DIR")?;
    let sources = Sources { directory: Some(directory.into()), ..Sources::default() };
    let conf = Configuration::load(&sources)?;
    let client = OzoneClient::new(&conf, &OmAddress::Configured)?;
    manage(&client).await?;
    keys(&client.for_job()).await?;
    upload(&client).await?;
    files(&OzoneFileSystem::rooted(&conf, &OmAddress::Configured)?).await?;
    client.clean_up().await;
    println!("done");
    Ok(())
}

async fn manage(client: &OzoneClient) -> Result {
    let volume =
        NewVolume { owner: None, quota_in_bytes: QUOTA_RESET, quota_in_namespace: QUOTA_RESET };
    client.create_volume(VOLUME, volume).await?;
    let bucket = NewBucket {
        layout: Some(BucketLayoutProto::FileSystemOptimized),
        owner: None,
        quota_in_bytes: QUOTA_RESET,
        quota_in_namespace: QUOTA_RESET,
        replication: None,
        source: None,
        encryption_key: None,
        metadata: BTreeMap::new(),
    };
    client.create_bucket(VOLUME, BUCKET, bucket).await?;
    client.set_bucket_quota(VOLUME, BUCKET, QUOTA_RESET, 1000).await?;
    assert_eq!(client.bucket(VOLUME, BUCKET).await?.quota_in_namespace, 1000);
    Acl::parse("user:bob:rw")?;
    Ok(())
}

async fn drain(mut reader: KeyReader) -> Result<Vec<u8>> {
    let mut data = Vec::new();
    while let Some(bytes) = reader.next().await? {
        data.extend_from_slice(&bytes);
    }
    Ok(data)
}

async fn keys(client: &OzoneClient) -> Result {
    let new = NewKey { size: 11, ..NewKey::default() };
    let mut writer = client.create_key(VOLUME, BUCKET, "first", new).await?;
    writer.write(Bytes::from_static(b"hello ")).await?;
    writer.hsync().await?;
    writer.write(Bytes::from_static(b"world")).await?;
    writer.close().await?;

    assert_eq!(drain(client.read_key(VOLUME, BUCKET, "first").await?).await?, b"hello world");
    let key = client.key(VOLUME, BUCKET, "first", false).await?;
    assert_eq!(drain(client.read(key, 6, 5).await?).await?, b"world");

    let bucket = client.bucket(VOLUME, BUCKET).await?;
    let (keys, has_more) = client.list_keys(&bucket, "", None, 10).await?;
    assert!(!has_more && keys.iter().any(|key| key.name == "first"));
    let missing = client.key(VOLUME, BUCKET, "none", false).await.err().ok_or("no error")?;
    assert!(matches!(missing, ClientError::Om(_)) && missing.status() == Some(Status::KeyNotFound));
    Ok(())
}

async fn upload(client: &OzoneClient) -> Result {
    const MD5: &str = "f4c9385f1902f7334b00b9b4ecd164de";
    let id =
        client.begin_upload(VOLUME, BUCKET, "parts", NewKey::default(), BTreeMap::new()).await?;
    let upload = || PartOf { volume: VOLUME, bucket: BUCKET, key: "parts", id: &id };
    let mut part = client.create_part(upload(), 1, 4).await?;
    part.write(Bytes::from_static(b"part")).await?;
    part.set_property("ETag", MD5.to_owned());
    part.close().await?;
    client.complete_upload(upload(), vec![(1, MD5.to_owned())], Condition::None).await?;
    assert_eq!(drain(client.read_key(VOLUME, BUCKET, "parts").await?).await?, b"part");
    Ok(())
}

async fn files(fs: &OzoneFileSystem) -> Result {
    let (draft, path) = ("/library/books/diary/draft", "/library/books/diary/one");
    let mut writer =
        FileWriter::from(fs.create_file(draft, CreateOptions::new(false, true)).await?);
    writer.write_all(b"before").await?;
    writer.shutdown().await?;
    let mut writer = FileWriter::from(fs.append(draft).await?.0);
    writer.write_all(b" after").await?;
    writer.shutdown().await?;
    fs.move_to(draft, path, true).await?;

    let file = fs.open_file(path).await?;
    assert_eq!(&file.read_at(4, 5).await?[..], b"re af");
    assert_eq!(drain(file.range(0, 3).await?).await?, b"bef");
    let (mut reader, mut end) = (file.reader(), String::new());
    reader.seek(SeekFrom::End(-5)).await?;
    reader.read_to_string(&mut end).await?;
    assert_eq!(end, "after");
    assert_eq!(fs.glob("/library/books/di*/o?e").await?.len(), 1);

    assert!(fs.trash().put(path).await?.is_some());
    fs.trash().expunge(true, |_, _| ()).await?;
    assert_eq!(fs.open_file(path).await.err().map(|error| error.kind()), Some(ErrorKind::NotFound));
    Ok(())
}
