//! What commit 120c659a added for users: owners and modes.
use ozone_client::fs::OzoneFileSystem;
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;

pub async fn run(conf: &Configuration, ozone: &OzoneClient) -> Result<(), crate::Anything> {
    ozone.enforce_permissions("library", "books", true).await?;
    assert!(ozone.bucket("library", "books").await?.enforces_permissions());

    let (fs, path) =
        (OzoneFileSystem::rooted(conf, &OmAddress::default())?, "/library/books/private");
    assert!(fs.mkdirs(path).await?);
    fs.set_mode(path, 0o750).await?;
    fs.set_owner(path, Some("alice".into()), Some("hr".into())).await?;
    assert_eq!(fs.status(path).await?.owner, "alice");
    Ok(())
}
