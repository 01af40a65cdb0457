//! After a run: the Ozone Manager's sums, compared with a listing of the bucket.

use std::collections::BTreeSet;

use anyhow::ensure;
use ozone_client::usage::UsageQuery;

use crate::cluster::{Session, VOLUME};
use crate::compare::agree;

impl Session<'_> {
    pub async fn compare_usage(&self) -> anyhow::Result<()> {
        let admin = &self.cluster.admin;
        let bucket = admin.bucket(VOLUME, &self.bucket).await?;
        let (keys, has_more) = admin.list_keys(&bucket, "", None, 1000).await?;
        ensure!(!has_more, "a run has few keys");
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
