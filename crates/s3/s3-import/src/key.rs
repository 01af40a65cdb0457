//! The import of one key: what is copied, what is updated, and what stays in the target.

use std::sync::atomic::Ordering;

use anyhow::{bail, ensure};
use http::{HeaderMap, Method, StatusCode};

use crate::directories::has_user_metadata;
use crate::history::{self, Stored};
use crate::listing::{Listing, Version, is_null_version_only};
use crate::origin::Origin;
use crate::properties::Properties;
use crate::store::{Rejected, S3Request, header};
use crate::{Outcome, Run, retry};

impl Run<'_> {
    /// The versions of a key in the target, oldest first.
    pub(crate) async fn target_history(&self, key: &str) -> anyhow::Result<Vec<Stored>> {
        let target = &self.import.target;
        if !self.buckets.versioned {
            return Ok(self.target_object(key).await?.into_iter().collect());
        }
        let mut history = Vec::new();
        for version in Listing::history_of(target, key, true).await? {
            let headers = match version.etag {
                Some(_) => target.head(&version.call(Method::HEAD)).await?,
                None => HeaderMap::new(),
            };
            history.push(Stored { version, headers });
        }
        Ok(history)
    }

    /// The current version, without its time.
    async fn target_object(&self, key: &str) -> anyhow::Result<Option<Stored>> {
        let mut version = Version { key: key.to_owned(), ..Version::default() };
        let headers = match self.import.target.head(&S3Request::new(Method::HEAD, key)).await {
            Ok(headers) => headers,
            Err(error) => {
                return match error.downcast_ref::<Rejected>() {
                    Some(it) if it.status == StatusCode::NOT_FOUND => Ok(it
                        .is_delete_marker
                        .then(|| Stored { version, headers: HeaderMap::new() })),
                    _ => Err(error),
                };
            }
        };
        version.etag =
            Some(header(&headers, "etag").unwrap_or_default().trim_matches('"').to_owned());
        version.size = header(&headers, "content-length").unwrap_or("0").parse()?;
        Ok(Some(Stored { version, headers }))
    }

    /// Whether `stored` is an unchanged copy of an earlier state of this version's key, so that replacing it loses nothing.
    fn supersedes(&self, version: &Version, head: &HeaderMap, stored: &Stored) -> bool {
        let origin = Origin::for_copy_of(&self.buckets.source_id, version, head);
        stored.origin().is_some_and(|earlier| origin.supersedes(&earlier))
    }

    /// Whether the source's latest version may follow the latest one of the target, which the source does not have.
    async fn may_follow(&self, latest: &Version, target: &[Stored]) -> anyhow::Result<bool> {
        // A delete marker has no record, and counts as what it covers.
        let Some(stored) = target.iter().rfind(|it| it.version.etag.is_some()) else {
            return Ok(false);
        };
        let head = match latest.etag {
            Some(_) => self.import.source.head(&latest.call_unchanged(Method::HEAD)?).await?,
            None => HeaderMap::new(),
        };
        Ok(self.supersedes(latest, &head, stored))
    }

    /// Whether `--overwrite` writes the target's object again even if it has the source's data, so that later changes may replace it.
    async fn adopts(&self, latest: &Version, target: &[Stored]) -> anyhow::Result<bool> {
        Ok(self.import.overwrite
            && !self.buckets.versioned
            && !latest.is_directory()
            && !target.is_empty()
            && !self.drops_records.load(Ordering::Relaxed)
            && !self.may_follow(latest, target).await?)
    }

    pub(crate) async fn copy_key(&self, source: &[Version]) -> anyhow::Result<Outcome> {
        let mut first_missing = None;
        // Each attempt looks the key up again: a request that seemed to fail may have created a version.
        retry::on_failure(async || self.try_copy_key(source, &mut first_missing).await).await
    }

    async fn try_copy_key(
        &self,
        source: &[Version],
        first_missing: &mut Option<usize>,
    ) -> anyhow::Result<Outcome> {
        let mut outcome = Outcome::default();
        let Some(latest) = source.last() else { return Ok(outcome) };
        let target = self.target_history(&latest.key).await?;
        let mut copies = history::align(source, &target);
        // An ETag can outlast its data, so a copy of this source is judged by its record.
        let origin = target.last().and_then(Stored::origin).filter(|_| !self.buckets.versioned);
        let adopts = self.adopts(latest, &target).await?;
        if adopts || origin.is_some_and(|it| it.is_outdated(&self.buckets.source_id, latest)) {
            copies.clear();
        }
        if let Some(own) = target.last().filter(|_| history::has_own_latest(&copies, &target)) {
            let is_behind = copies.len() < source.len();
            if self.import.overwrite || is_behind && self.may_follow(latest, &target).await? {
                copies.truncate(source.len() - 1);
            } else if self.buckets.versioned {
                let replaces = self.buckets.suspends_target && is_null_version_only(source);
                let effect = if replaces {
                    "replaces its version null"
                } else {
                    "adds the source's as newer versions"
                };
                bail!("the target has versions that the source lacks; --overwrite {effect}");
            } else if self.has_same_data(latest, &own.version).await? {
                copies = vec![0];
            } else {
                let kept =
                    "kept: the target is newer, or no copy of this source; --overwrite replaces it";
                outcome.differences.push(kept.to_owned());
                return Ok(outcome);
            }
        }
        let (mut done, mut unreadable) = (copies.len(), Vec::new());
        for (version, at) in source.iter().zip(copies).filter(|(it, _)| it.etag.is_some()) {
            let properties = self.source_properties(version).await?;
            if self.update(version, &properties, &target[at], &mut outcome).await? {
                done = 0;
            }
            unreadable.extend(properties.unreadable);
        }
        let mut current = target.last().and_then(|latest| latest.version.etag.clone());
        let first_missing = *first_missing.get_or_insert(done);
        if done < source.len() && self.buckets.suspends_target && !is_null_version_only(source) {
            self.enable_versioning().await?;
        }
        for version in &source[done..] {
            if version.etag.is_none() {
                self.copy_delete_marker(version, current.take().as_deref()).await?;
                continue;
            }
            let properties = self.source_properties(version).await?;
            current = Some(self.copy_object(version, &properties, current.as_deref()).await?);
            unreadable.extend(properties.unreadable);
        }
        if adopts && self.target_object(&latest.key).await?.is_some_and(|it| it.origin().is_none())
        {
            self.drops_records.store(true, Ordering::Relaxed);
        }
        unreadable.sort_unstable();
        unreadable.dedup();
        ensure!(
            unreadable.is_empty(),
            "the data are copied, but the source denies reading its {}",
            unreadable.join(" and ")
        );
        outcome.tally.present = first_missing as u64;
        outcome.tally.copied = (source.len() - first_missing) as u64;
        outcome.tally.bytes = source[first_missing..].iter().map(|version| version.size).sum();
        Ok(outcome)
    }

    /// Updates the properties of a copy. Returns whether the object has to be copied again for its metadata.
    ///
    /// Tags and locks have no modification time, so either side may be the newer one. A stricter lock is applied; the rest only on request.
    async fn update(
        &self,
        version: &Version,
        wanted: &Properties,
        copy: &Stored,
        outcome: &mut Outcome,
    ) -> anyhow::Result<bool> {
        let (target, overwrite) = (&self.import.target, self.import.overwrite);
        let differences = wanted.compare(&self.target_properties(copy).await?);
        let mut kept = Vec::new();
        if differences.metadata {
            // The metadata of a version cannot change, and not every layout keeps the content headers of a directory.
            let has_metadata = has_user_metadata(&wanted.head);
            let can_replace = !self.buckets.versioned && (!version.is_directory() || has_metadata);
            // A directory also comes into being with its first entry.
            let is_implicit = version.is_directory() && !has_user_metadata(&copy.headers);
            if can_replace
                && (overwrite || is_implicit || self.supersedes(version, &wanted.head, copy))
            {
                return Ok(true);
            }
            kept.push(match can_replace {
                true => "kept: the target has other metadata; --overwrite replaces them",
                false => "the target has other metadata, which cannot be changed",
            });
        }
        let mut updates = Vec::new();
        match differences.tags {
            true if overwrite => updates.push(("tagging", wanted.tagging_xml())),
            true => kept.push("kept: the target has other tags; --overwrite replaces them"),
            false => {}
        }
        match differences.legal_hold {
            Some(is_on) if is_on || overwrite => {
                let status = if is_on { "ON" } else { "OFF" };
                updates.push((
                    "legal-hold",
                    format!("<LegalHold><Status>{status}</Status></LegalHold>"),
                ));
            }
            Some(_) => kept.push("kept: the target has a legal hold; --overwrite releases it"),
            None => {}
        }
        updates.extend(differences.retention.map(|retention| ("retention", retention.xml())));
        outcome.tally.updated += u64::from(!updates.is_empty());
        for (subresource, xml) in updates {
            target.text(&copy.version.call(Method::PUT).with(subresource, "").xml(xml)?).await?;
        }
        outcome.differences.extend(kept.into_iter().map(|text| version.describe(text)));
        Ok(false)
    }
}
