//! What commit 44f55d26 added for users: hsync, listings with a delimiter, batch deletes.
use std::collections::BTreeMap;

use bytes::Bytes;
use ozone_client::OzoneClient;
use ozone_client::key::NewKey;
use ozone_client::key::listing::Query;

pub async fn run(ozone: &OzoneClient) -> Result<(), crate::Anything> {
    let (volume, name) = ("library", "books");
    let new =
        NewKey { size: 6, replication: None, metadata: BTreeMap::new(), expected_generation: None };
    let mut writer = ozone.create_key(volume, name, "logs/today", new).await?;
    writer.write(Bytes::from_static(b"synced")).await?;
    writer.hsync().await?;
    assert!(ozone.has_children(volume, name, "logs").await?);
    writer.close().await?;

    let bucket = ozone.bucket(volume, name).await?;
    let top = ozone.object_listing(&bucket, Query::new("", "/", 100)).await?;
    assert!(top.common_prefixes.contains(&"logs/".to_owned()) && top.next_marker.is_none());
    let logs = ozone.object_listing(&bucket, Query::new("logs/", "/", 100)).await?;
    assert_eq!(logs.items.iter().map(|key| key.summary.data_size).collect::<Vec<_>>(), [6]);

    assert!(
        ozone.delete_batch(volume, name, vec!["logs/today".to_owned()]).await?.failed.is_empty()
    );
    assert!(ozone.key(volume, name, "logs/today", false).await.is_err());
    ozone.clean_up().await;
    Ok(())
}
