//! What commit 31840f81 added for users: stored guards, jobs and the cluster time.
use ozone_client::fs::OzoneFileSystem;
use ozone_client::guards::{self, Change};
use ozone_client::key::NewKey;
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;

pub async fn run(conf: &Configuration, ozone: &OzoneClient) -> Result<(), crate::Anything> {
    assert_eq!(guards::setting(conf)?, None);
    for enables in [true, false] {
        let mut change = Change::default();
        change.access_control = Some(enables);
        ozone.change_guards(change).await?;
        assert_eq!(ozone.access_mode(conf).await?.access_control, enables);
    }
    assert!(ozone.guards().await?.can_change);

    let job = ozone.for_job();
    assert!(job.job().is_some() && ozone.job().is_none());
    let writer = job.create_key("library", "books", "dated", NewKey::default()).await?;
    assert!(writer.supports_hsync());
    writer.close().await?;

    let fs = OzoneFileSystem::rooted(conf, &OmAddress::default())?.for_job();
    assert!(fs.status("/library/books/dated").await?.modification_time <= fs.current_time().await?);
    assert!(ozone.lower_feature_level(u32::MAX).await.is_err());
    Ok(())
}
