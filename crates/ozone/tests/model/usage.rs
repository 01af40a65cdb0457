//! After a run: the Ozone Manager's sums, compared with a listing of the bucket.

use std::collections::BTreeSet;

use anyhow::ensure;
use ozone_client::usage::UsageQuery;

use crate::compare::agree;
use crate::session::{Session, VOLUME};

impl Session<'_> {
    pub async fn compare_usage(&self) -> anyhow::Result<()> {
        let admin = self.cluster.client();
        let bucket = admin.bucket(VOLUME, &self.bucket).await?;
        let (mut keys, has_more) = admin.list_keys(&bucket, "", None, 1000).await?;
        ensure!(!has_more, "a run has few keys");
        // A tree lists an encrypted object with the size of its plaintext, and the sums have stored sizes.
        let is_tree = bucket.layout == om_proto::BucketLayoutProto::FileSystemOptimized;
        for key in keys.iter_mut().filter(|key| is_tree && key.is_file) {
            let stored = admin.stored_key(VOLUME, &self.bucket, &key.name, false).await?;
            key.data_size = stored.summary.data_size;
        }
        let names = keys.iter().map(|key| key.name.as_str());
        let directories: BTreeSet<&str> =
            names.flat_map(|name| name.match_indices('/').map(|(at, _)| &name[..=at])).collect();
        let files: Vec<_> =
            keys.iter().filter(|it| !it.name.ends_with('/') || it.data_size > 0).collect();
        for directory in directories.iter().copied().chain([""]) {
            let query = UsageQuery::new(&format!("/{VOLUME}/{}/{directory}", self.link));
            let totals = admin.usage(&query).await?.totals;
            let inside = files.iter().filter(|it| it.name.starts_with(directory));
            let below =
                directories.iter().filter(|it| it.starts_with(directory) && **it != directory);
            let bytes: u64 = inside.clone().map(|it| it.data_size).sum();
            agree(
                &format!("bytes, files and directories in {directory:?}"),
                &(totals.bytes, totals.files, totals.directories),
                &(bytes, inside.count() as u64, below.count() as u64),
            )?;
        }
        Ok(())
    }
}
