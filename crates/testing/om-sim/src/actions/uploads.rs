//! Multipart uploads. The ETag of a part is its id in the oracle.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use ozone_client::key::upload::PartOf;
use ozone_client::key::{Condition, NewKey};

use crate::oracle::{File, Rule, require};
use crate::step::{Path, Slot, Units};
use crate::world::{BUCKET, VOLUME, World};

fn part_of(key: Path, id: &str) -> PartOf<'_> {
    PartOf { volume: VOLUME, bucket: BUCKET, key, id }
}

impl World {
    fn upload(&self, slot: Slot) -> Result<(Path, String)> {
        self.uploads.borrow().get(&slot).cloned().context("there is no such upload")
    }

    pub(super) async fn begin_upload(&self, slot: Slot, path: Path, is_public: bool) -> Result<()> {
        let acl = is_public.then(|| ("Canned-ACL".to_owned(), "public-read".to_owned()));
        let new = NewKey { metadata: BTreeMap::from_iter(acl), ..NewKey::default() };
        let id = self.owner.begin_upload(VOLUME, BUCKET, path, new, BTreeMap::new()).await?;
        self.oracle().public_uploads.extend(is_public.then(|| id.clone()));
        self.oracle().make_parents(path);
        self.oracle().bucket.uploads.insert(id.clone(), BTreeMap::new());
        self.uploads.borrow_mut().insert(slot, (path, id));
        Ok(())
    }

    pub(super) async fn upload_part(&self, slot: Slot, number: u32, size: Units) -> Result<()> {
        let ((path, id), data) = (self.upload(slot)?, self.new_data(size));
        let mut writer =
            self.owner.create_part(part_of(path, &id), number, data.len() as u64).await?;
        self.oracle().make_parents(path);
        writer.write(data.clone()).await?;
        let part = File { id: self.oracle().next_id(), data, ..File::default() };
        writer.set_property(om_proto::object::ETAG, part.id.to_string());
        writer.close().await?;
        self.oracle().bucket.uploads.entry(id).or_default().insert(number, part);
        Ok(())
    }

    pub(super) async fn complete_upload(&self, slot: Slot, count: usize) -> Result<()> {
        let (path, id) = self.upload(slot)?;
        let parts = self.oracle().bucket.uploads.get(&id).cloned().unwrap_or_default();
        let numbers: Vec<u32> =
            parts.keys().copied().skip(parts.len().saturating_sub(count)).collect();
        let named = numbers.iter().map(|number| (*number, parts[number].id.to_string())).collect();
        let block = self.oracle().bucket.public_access_block;
        self.owner.complete_upload(part_of(path, &id), named, Condition::None).await?;
        let was_blocked = block.is_some() && block == self.oracle().bucket.public_access_block;
        require!(
            !(was_blocked && self.oracle().public_uploads.contains(&id)),
            Rule::PublicAccessStaysBlocked,
            "the public upload of {path} was completed"
        );
        self.oracle().complete_upload(path, &id, &numbers);
        Ok(())
    }

    pub(super) async fn abort_upload(&self, slot: Slot) -> Result<()> {
        let (path, id) = self.upload(slot)?;
        self.owner.abort_upload(part_of(path, &id)).await?;
        self.oracle().bucket.uploads.remove(&id);
        Ok(())
    }
}
