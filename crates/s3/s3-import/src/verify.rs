//! The comparison of one key in source and target.

use anyhow::{Context, ensure};
use futures_util::future::try_join;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use crate::directories::has_user_metadata;
use crate::history::{self, Stored};
use crate::listing::{Listing, Version};
use crate::properties::ENCRYPTION;
use crate::store::{RESPONSE_TIMEOUT, S3Request, Store, status_of};
use crate::{Outcome, Run, retry};

/// The digest of the data that a store returns for a request.
pub(crate) async fn digest<D: Digest>(store: &Store, get: &S3Request) -> anyhow::Result<Vec<u8>> {
    let (mut body, mut digest) = (store.send(get).await?.into_body(), D::new());
    while let Some(frame) =
        timeout(RESPONSE_TIMEOUT, body.frame()).await.context("a read timed out")?
    {
        digest.update(frame?.data_ref().map_or(&[][..], |data| data));
    }
    Ok(digest.finalize().to_vec())
}

impl Run<'_> {
    /// Compares a key of the source with the target.
    pub(crate) async fn verify_key(&self, source: &[Version]) -> anyhow::Result<Outcome> {
        retry::on_failure(async || self.try_verify_key(source).await).await
    }

    async fn try_verify_key(&self, source: &[Version]) -> anyhow::Result<Outcome> {
        let (mut outcome, first) = (Outcome::default(), &source[0]);
        let target = self.target_history(&first.key).await?;
        if target.is_empty() {
            // A store with directories shows one that has entries as a common prefix only.
            if !first.is_directory() || !Listing::has_keys(&self.import.target, &first.key).await? {
                outcome.differences.push("missing in the target".to_owned());
            } else if first.etag.is_some()
                && has_user_metadata(&self.source_properties(first).await?.head)
            {
                outcome.differences.push("differs in metadata".to_owned());
            } else {
                outcome.tally.present = 1;
            }
            return Ok(outcome);
        }
        let pairs: Vec<_> = match (source, &target[..]) {
            // An earlier copy may have chosen other parts, and so another ETag.
            ([one], [copy]) if one.etag.is_some() && copy.version.etag.is_some() => {
                vec![(one, copy)]
            }
            _ => source
                .iter()
                .zip(history::align(source, &target).into_iter().map(|at| &target[at]))
                .collect(),
        };
        for (side, count) in [("source", source.len()), ("target", target.len())] {
            if count > pairs.len() {
                outcome
                    .differences
                    .push(format!("{} version(s) only in the {side}", count - pairs.len()));
            }
        }
        for (version, copy) in pairs {
            let different = match version.etag {
                Some(_) => self.compare(version, copy).await?,
                None => Vec::new(),
            };
            if different.is_empty() {
                outcome.tally.present += 1;
                outcome.tally.bytes += version.size;
            } else {
                outcome
                    .differences
                    .push(version.describe(&format!("differs in {}", different.join(", "))));
            }
        }
        Ok(outcome)
    }

    /// Reads both objects. It does not use MD5, on which the copy relies.
    pub(crate) async fn has_same_data(
        &self,
        source: &Version,
        copy: &Version,
    ) -> anyhow::Result<bool> {
        if source.size != copy.size || copy.etag.is_none() {
            return Ok(false);
        }
        let gets = [source.call_unchanged(Method::GET)?, copy.call_unchanged(Method::GET)?];
        let (source, target) = (&self.import.source, &self.import.target);
        let (source, target) =
            try_join(digest::<Sha256>(source, &gets[0]), digest::<Sha256>(target, &gets[1]))
                .await?;
        Ok(source == target)
    }

    /// The names of what differs.
    async fn compare(&self, version: &Version, copy: &Stored) -> anyhow::Result<Vec<&'static str>> {
        let wanted = self.source_properties(version).await?;
        ensure!(
            wanted.unreadable.is_empty(),
            "the source denies reading its {}",
            wanted.unreadable.join(" and ")
        );
        let differences = wanted.compare(&self.target_properties(copy).await?);
        let is_same_data = self.has_same_data(version, &copy.version).await?;
        let lacks_encryption = wanted.head.contains_key(ENCRYPTION)
            && !copy.headers.contains_key(ENCRYPTION)
            && !version.is_directory();
        let all = [
            ("data", !is_same_data),
            ("encryption", lacks_encryption && !self.import.allows_plaintext),
            ("metadata", differences.metadata),
            ("tags", differences.tags),
            ("retention", differences.retention.is_some()),
            ("legal hold", differences.legal_hold.is_some()),
        ];
        Ok(all.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect())
    }

    /// Checks that a key of the target exists in the source.
    pub(crate) async fn verify_in_source(&self, key: &str) -> anyhow::Result<Outcome> {
        let source = &self.import.source;
        let exists = retry::on_failure(async || {
            if key.ends_with('/') && Listing::has_keys(source, key).await? {
                return Ok(true);
            }
            if self.buckets.versioned {
                return Ok(!Listing::look_up(source, key, true).await?.is_empty());
            }
            match source.head(&S3Request::new(Method::HEAD, key)).await {
                Err(error) if status_of(&error) == Some(StatusCode::NOT_FOUND) => Ok(false),
                head => head.map(|_| true),
            }
        });
        let differences = (!exists.await?).then(|| "only in the target".to_owned());
        Ok(Outcome { differences: differences.into_iter().collect(), ..Outcome::default() })
    }
}
