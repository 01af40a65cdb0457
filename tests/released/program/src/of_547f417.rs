//! What commit 547f417 added for users: conditions, tags, multipart uploads.
use std::collections::BTreeMap;

use bytes::Bytes;
use ozone_client::OzoneClient;
use ozone_client::key::upload::PartOf;
use ozone_client::key::{Condition, NewKey};

pub async fn run(ozone: &OzoneClient) -> Result<(), crate::Anything> {
    let (volume, bucket) = ("library", "books");
    let new = || NewKey {
        size: 4,
        replication: None,
        metadata: BTreeMap::new(),
        expected_generation: None,
    };
    let tags = BTreeMap::from([("colour".to_owned(), "red".to_owned())]);

    let mut writer =
        ozone.create_key_if(volume, bucket, "once", new(), tags.clone(), Condition::Absent).await?;
    writer.write(Bytes::from_static(b"once")).await?;
    writer.close().await?;
    assert_eq!(ozone.key_tags(volume, bucket, "once").await?, tags);
    let again = match ozone
        .create_key_if(volume, bucket, "once", new(), BTreeMap::new(), Condition::Absent)
        .await
    {
        Ok(writer) => writer.close().await,
        Err(error) => Err(error),
    };
    assert!(again.is_err());
    ozone.set_key_tags(volume, bucket, "once", BTreeMap::new()).await?;
    assert!(ozone.key_tags(volume, bucket, "once").await?.is_empty());

    let id = ozone.begin_upload(volume, bucket, "parts", new(), BTreeMap::new()).await?;
    let upload = || PartOf { volume, bucket, key: "parts", id: &id };
    let md5_of_part = "f4c9385f1902f7334b00b9b4ecd164de";
    let mut part = ozone.create_part(upload(), 1, 4).await?;
    part.write(Bytes::from_static(b"part")).await?;
    part.set_property("ETag", md5_of_part.to_owned());
    part.close().await?;
    let etag =
        ozone.complete_upload(upload(), vec![(1, md5_of_part.to_owned())], Condition::None).await?;
    assert!(etag.ends_with("-1"));
    assert_eq!(ozone.key(volume, bucket, "parts", false).await?.summary.data_size, 4);
    Ok(())
}
