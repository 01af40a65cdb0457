//! What commit fa10f44a added for users: file handles, append, globs and snapshots.
use ozone_client::fs::{CreateOptions, FileWriter, OzoneFileSystem};
use ozone_client::snapshot::Extraneous;
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub async fn run(conf: &Configuration, ozone: &OzoneClient) -> Result<(), crate::Anything> {
    let (fs, path) =
        (OzoneFileSystem::rooted(conf, &OmAddress::default())?, "/library/books/diary/one");
    let mut writer = FileWriter::from(fs.create_file(path, CreateOptions::new(true, true)).await?);
    writer.write_all(b"before").await?;
    writer.shutdown().await?;
    ozone.create_snapshot("library", "books", Some("monday")).await?;

    let mut writer = FileWriter::from(fs.append(path).await?.0);
    writer.write_all(b" after").await?;
    writer.shutdown().await?;
    assert_eq!(&fs.open_file(path).await?.read_at(4, 5).await?[..], b"re af");
    assert_eq!(
        fs.glob("/library/books/di*/o?e")
            .await?
            .iter()
            .map(|found| found.length)
            .collect::<Vec<_>>(),
        [12]
    );

    ozone.restore_snapshot("library", "books", "monday", "diary/one", Extraneous::Keep).await?;
    let mut text = String::new();
    fs.open_file(path).await?.reader().read_to_string(&mut text).await?;
    assert_eq!(text, "before");
    ozone.delete_snapshot("library", "books", "monday").await?;

    assert!(fs.remove("/library/books/diary", true).await?);
    assert_eq!(
        fs.open_file(path).await.err().map(|error| error.kind()),
        Some(std::io::ErrorKind::NotFound)
    );
    Ok(())
}
