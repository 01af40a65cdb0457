//! What an OM without the scan of references offers: its current keys, listed and looked up one by one.

use std::collections::HashSet;
use std::pin::pin;

use futures_util::{StreamExt, TryStreamExt, future};
use om_proto::Status;
use om_proto::fsck::{BlockReference, Referrer, ReferrerKind, Scope};
use ozone_client::volume::VolumeScope;
use ozone_client::{Bucket, ClientError, OzoneClient};

use crate::FsckError;
use crate::cluster::View;

/// Lookups in flight.
const LOOKUPS_AT_ONCE: usize = 32;

const LIMIT: &str = "the OM cannot scan its tables (Java Ozone or an older Ozonide): only current \
                     keys were checked, not versions, uploads, snapshots or unreferenced blocks";

pub(super) async fn scan(
    client: &OzoneClient,
    scope: &Scope,
    visit: &mut dyn FnMut(Referrer),
) -> Result<View, FsckError> {
    let not_found = |error: ClientError| match is_gone(&error) {
        true => FsckError::NotFound(error.to_string()),
        false => error.into(),
    };
    let mut view = View { problems: vec![LIMIT.to_owned()], ..View::default() };
    if scope.bucket.is_empty() {
        for bucket in buckets(client, &scope.volume).await.map_err(not_found)? {
            match keys(client, &bucket, "", true, visit, &mut view).await {
                Err(error) if !is_gone(&error) => return Err(error.into()),
                _ => {}
            }
        }
        return Ok(view);
    }
    let bucket = client.bucket(&scope.volume, &scope.bucket).await.map_err(not_found)?;
    let name = scope.key.as_str();
    for is_prefix in [name.is_empty() || name.ends_with('/'), true] {
        let matches = keys(client, &bucket, name, is_prefix, visit, &mut view).await;
        if matches.map_err(not_found)? > 0 || name.is_empty() {
            return Ok(view);
        }
    }
    Err(FsckError::NotFound(format!("KEY_NOT_FOUND No key, directory or prefix matches {name}")))
}

/// The buckets of a volume, or of all; a link only if its source is not among them.
async fn buckets(client: &OzoneClient, volume: &str) -> Result<Vec<Bucket>, ClientError> {
    let mut buckets = Vec::new();
    if volume.is_empty() {
        for volume in client.all_volumes(&VolumeScope::Cluster, None, None, usize::MAX).await? {
            match client.all_buckets(&volume.name, None, None, usize::MAX, false).await {
                Err(error) if is_gone(&error) => {}
                found => buckets.extend(found?),
            }
        }
    } else {
        buckets = client.all_buckets(volume, None, None, usize::MAX, false).await?;
    }
    let names: HashSet<_> = buckets.iter().map(|b| (b.volume.clone(), b.name.clone())).collect();
    buckets.retain(|bucket| bucket.source.as_ref().is_none_or(|source| !names.contains(source)));
    let mut resolved = Vec::with_capacity(buckets.len());
    for bucket in buckets {
        resolved.push(client.with_source_layout(bucket).await?);
    }
    Ok(resolved)
}

/// Shows the key or directory `name`, or all keys that begin so; returns how many names matched.
async fn keys(
    client: &OzoneClient,
    bucket: &Bucket,
    name: &str,
    is_prefix: bool,
    visit: &mut dyn FnMut(Referrer),
    view: &mut View,
) -> Result<u64, ClientError> {
    let is_wanted = |key: &str| {
        let rest = key.strip_prefix(name);
        rest.is_some_and(|rest| is_prefix || rest.is_empty() || rest.starts_with('/'))
    };
    let listed = client.keys_with_prefix(bucket, name);
    let found = listed.try_filter(|key| future::ready(is_wanted(&key.name))).map(|key| async {
        let key = key?;
        let found = match key.data_size {
            0 => Ok(Vec::new()),
            _ => {
                let found = client.key(&bucket.volume, &bucket.name, &key.name, false).await;
                found.map(|key| key.locations)
            }
        };
        Ok::<_, ClientError>((key, found))
    });
    let (mut found, mut matches) = (pin!(found.buffered(LOOKUPS_AT_ONCE)), 0);
    while let Some((key, locations)) = found.try_next().await? {
        matches += 1;
        let path = format!("/{}/{}/{}", bucket.volume, bucket.name, key.name);
        match locations {
            Ok(locations) if key.is_file || !locations.is_empty() => {
                let blocks = locations.iter().map(|location| BlockReference {
                    container: location.block.container.0.cast_signed(),
                    local_id: location.block.local.0.cast_signed(),
                    length: location.length,
                    bcsid: location.block.bcsid,
                });
                let (kind, blocks) = (ReferrerKind::Key.into(), blocks.collect());
                visit(Referrer { kind, path, blocks, ..Referrer::default() });
            }
            Err(error @ ClientError::Om(_)) if !is_gone(&error) => {
                view.problems.push(format!("failed to look up {path:?}: {error}"));
            }
            Err(error) if !is_gone(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(matches)
}

fn is_gone(error: &ClientError) -> bool {
    use Status::{BucketNotFound, FileNotFound, KeyNotFound, VolumeNotFound};
    matches!(error.status(), Some(VolumeNotFound | BucketNotFound | KeyNotFound | FileNotFound))
}
