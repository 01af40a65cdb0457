//! The checks after each step.

mod credentials;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use om_core::tables;
use om_proto::fsck::ReferrerKind;
use ozone_client::key::versions::Version;
use ozone_client::usage::UsageQuery;

use crate::oracle::{Rule, Seen, SeenFile, require};
use crate::step::Layout;
use crate::world::{BUCKET, VOLUME, World};

/// The replicas of a part.
const PART_REPLICAS: u64 = 3;

impl World {
    /// Compares the bucket, its versions and its snapshots with the oracle.
    pub async fn check(&self) -> Result<()> {
        self.check_servers()?;
        self.check_credentials().await?;
        let live = self.observe("").await?;
        self.oracle().compare_live(&live)?;
        let snapshots: Vec<_> = self
            .oracle()
            .bucket
            .snapshots
            .iter()
            .map(|(name, _)| format!(".snapshot/{name}/"))
            .collect();
        for (index, root) in snapshots.iter().enumerate() {
            let seen = self.observe(root).await?;
            self.oracle().compare_snapshot(index, &seen, self.awaits_migration())?;
        }
        if self.oracle().bucket.versioning.is_some() {
            let listed = self.list_versions().await?;
            self.check_pages(&listed).await?;
            // The versions of implicit directories count against the quota but are not listed, so the number of names is unknown in that layout.
            let names = (self.setup.layout != Layout::LegacyPaths).then_some(listed.len());
            let versions = self.observe_versions(listed).await?;
            self.oracle().compare_versions(&versions)?;
            self.check_quota_usage(versions.values().map(|it| it.stored_bytes).sum(), names)?;
        } else {
            let names = live.files.len() + live.directories.len();
            self.check_quota_usage(
                live.files.values().map(|it| it.stored_bytes).sum(),
                Some(names),
            )?;
            self.check_directory_size(&live).await?;
            self.check_locations(&live).await?;
        }
        self.oracle().end_step();
        Ok(())
    }

    /// Lists the versions again in small pages, whose size changes from step to step.
    async fn check_pages(&self, whole: &[Version]) -> Result<()> {
        let size = 1 + (self.cluster.lock().om.last.index % 4) as u32;
        let id = |it: &Version| (it.key.summary.name.clone(), it.id.clone());
        let expected = Vec::from_iter(whole.iter().map(id));
        let mut found: Vec<(String, String)> = Vec::new();
        let mut has_more = true;
        for _ in 0..=whole.len() {
            let (name, version) = found.last().cloned().unwrap_or_default();
            let page;
            (page, has_more) =
                self.admin.list_versions(VOLUME, BUCKET, "", (&name, &version), size).await?;
            found.extend(page.iter().map(id));
            if !has_more {
                break;
            }
        }
        require!(
            found == expected && !has_more,
            Rule::PagesGiveTheWholeListing,
            "pages of {size} give {found:?}, not {expected:?}"
        );
        Ok(())
    }

    /// Compares the blocks that `fsck` verifies, and those that only one snapshot holds, with the blocks that clients read.
    pub async fn check_blocks(&self) -> Result<()> {
        let blocks = |files: Vec<SeenFile>| {
            // If several files share a block, the greatest of their lengths of it counts.
            let sorted = BTreeSet::from_iter(files.into_iter().flat_map(|file| file.blocks));
            BTreeMap::from_iter(sorted)
        };
        let mut live = Vec::from_iter(self.observe("").await?.files.into_values());
        if self.oracle().bucket.versioning.is_some() {
            live.extend(self.observe_versions(self.list_versions().await?).await?.into_values());
        }
        let names =
            Vec::from_iter(self.oracle().bucket.snapshots.iter().map(|(name, _)| name.clone()));
        let mut holders = BTreeMap::from([("", blocks(live))]);
        for name in &names {
            holders.insert(
                name,
                blocks(
                    self.observe(&format!(".snapshot/{name}/"))
                        .await?
                        .files
                        .into_values()
                        .collect(),
                ),
            );
        }
        let (scan, rule) = (self.cluster.lock().scan_references(), Rule::FsckSeesWhatIsReadable);
        require!(
            scan.problems.is_empty() && scan.inconsistencies.is_empty(),
            rule,
            "{:?} {:?}",
            scan.problems,
            scan.inconsistencies
        );
        let keys = scan
            .referrers
            .iter()
            .filter(|it| it.kind().is_readable() && it.kind() != ReferrerKind::Part);
        let found = BTreeSet::from_iter(keys.flat_map(|it| &it.blocks).map(|it| &it.local_id));
        let expected = BTreeSet::from_iter(holders.values().flat_map(BTreeMap::keys));
        require!(found == expected, rule, "fsck verifies the blocks {found:?}, not {expected:?}");

        let rows = [tables::DELETED_DIRECTORY.slot, tables::SNAPSHOT.slot]
            .map(|slot| self.cluster.lock().om.count(slot));
        // A migration leaves an epoch without a snapshot, which is purged like one.
        let bucket = self.cluster.with_ns(|ns| ns.bucket(VOLUME, BUCKET))?;
        let state = self.cluster.with_ns(|ns| ns.get(&tables::SNAPSHOT_BUCKET, &bucket.rows()))?;
        let is_purged = rows == [0, names.len()]
            && state.is_none_or(|it| !it.has_boundary)
            && !self.awaits_migration();
        if is_purged {
            let servers = self.cluster.lock();
            let waiting = [tables::DELETED.slot, tables::OPEN_KEY.slot, tables::OPEN_FILE.slot]
                .map(|slot| servers.om.count(slot));
            let mut unread = &servers.blocks.stored() - &self.orphans.borrow();
            unread.retain(|id| !expected.contains(id));
            require!(
                unread.is_empty() || waiting != [0; 3] || !servers.scm.queued(0).is_empty(),
                Rule::EverythingIsFreed,
                "no client can read the blocks {unread:?}"
            );
        }
        for name in names.iter().filter(|_| is_purged) {
            let is_exclusive =
                |id| holders.values().filter(|blocks| blocks.contains_key(id)).count() == 1;
            let expected: u64 = holders[&**name]
                .iter()
                .filter(|(id, _)| is_exclusive(*id))
                .map(|(_, length)| length)
                .sum();
            let found = self.admin.snapshot(VOLUME, BUCKET, name).await?.exclusive_size;
            require!(
                found == expected,
                Rule::UsageIsRight,
                "the exclusiveSize of {name} is {found}, not {expected}"
            );
        }
        Ok(())
    }

    pub fn check_servers(&self) -> Result<()> {
        let servers = self.cluster.lock();
        require!(
            servers.om.divergence.is_none(),
            Rule::MembersAreEqual,
            "{:?}",
            servers.om.divergence
        );
        require!(
            servers.internal_errors.is_empty(),
            Rule::NoInternalError,
            "{:?}",
            servers.internal_errors
        );
        Ok(())
    }

    fn check_quota_usage(&self, key_bytes: u64, names: Option<usize>) -> Result<()> {
        // The contents of a deleted directory stay charged until it is purged.
        if self.cluster.lock().om.count(tables::DELETED_DIRECTORY.slot) > 0 {
            return Ok(());
        }
        let parts: usize =
            self.oracle().bucket.uploads.values().flatten().map(|(_, part)| part.data.len()).sum();
        let bytes = key_bytes + PART_REPLICAS * parts as u64;
        let bucket = self.cluster.with_ns(|ns| ns.bucket_row(VOLUME, BUCKET))?;
        let (used_bytes, used_names) = (bucket.used_bytes(), bucket.used_namespace());
        require!(used_bytes == bytes, Rule::UsageIsRight, "usedBytes is {used_bytes}, not {bytes}");
        require!(
            names.is_none_or(|names| names as u64 == used_names),
            Rule::UsageIsRight,
            "usedNamespace is {used_names}, not {names:?}"
        );
        Ok(())
    }

    /// Checks that the id of every file and directory leads back to its path. This is checked only after a flush.
    async fn check_locations(&self, live: &Seen) -> Result<()> {
        if self.setup.layout != Layout::Fso || self.cluster.lock().om.leader.is_dirty() {
            return Ok(());
        }
        for (name, attributes) in &live.attributes {
            let id = self.entry(name).await?.id;
            if id != 0 || attributes.permission.is_some() {
                let found = self.admin.locate_inode(VOLUME, BUCKET, id).await.map(|it| it.path);
                require!(
                    found.as_ref().is_ok_and(|it| it == name),
                    Rule::IdLeadsToItsPath,
                    "the id of {name} leads to {found:?}"
                );
            }
        }
        Ok(())
    }

    /// Checks `du`, but only after a flush, because at other times the query would cause one.
    async fn check_directory_size(&self, live: &Seen) -> Result<()> {
        if self.cluster.lock().om.leader.is_dirty() {
            return Ok(());
        }
        let found =
            self.admin.usage(&UsageQuery::new(&format!("/{VOLUME}/{BUCKET}"))).await?.totals;
        let expected =
            (live.files.len() as u64, live.files.values().map(|file| file.size).sum::<u64>());
        require!(
            (found.files, found.bytes) == expected,
            Rule::UsageIsRight,
            "du gives {found:?}, not {expected:?}"
        );
        Ok(())
    }
}
