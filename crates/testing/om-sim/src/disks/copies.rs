//! Disks that an ordinary client copies key by key: as `fs -cp` does, or with their properties, as S3's CopyObject does.

use anyhow::{Result, ensure};
use block_volume::{BucketStore, Store};
use bytes::Bytes;
use om_proto::disks::{CLONES, CONTROL, DIRECTORY, HEADER, HOME};
use ozone_client::key::NewKey;
use ozone_client::snapshot::Extraneous;
use tokio::time::sleep;

use super::Run;
use super::commands::{DISKS_MAX, SETTLE};
use super::guest::Request;
use crate::world::{BUCKET, VOLUME};

fn header_of(name: &str) -> String {
    format!("{DIRECTORY}/{name}/{HEADER}")
}

/// Converts a header's frame to version 1, which lacks the last field, `home`.
fn without_home(frame: &[u8], home: &str) -> Bytes {
    let body = &frame[12..frame.len() - home.len() - 2];
    let [length, crc] = [body.len() as u32, crc32fast::hash(body)].map(u32::to_be_bytes);
    [&b"OZD\x01"[..], &length, &crc, body].concat().into()
}

impl Run {
    async fn get_key(&self, key: &str) -> Result<Bytes> {
        Ok(BucketStore::open(self.world.owner.clone(), VOLUME, BUCKET).await?.get(key).await?.data)
    }

    async fn put_key(&self, key: &str, new: NewKey, data: Bytes) -> Result<()> {
        let mut writer = self.world.owner.create_key(VOLUME, BUCKET, key, new).await?;
        writer.write(data).await?;
        Ok(writer.close().await?)
    }

    async fn copy_key(&self, from: &str, to: &str, has_properties: bool) -> Result<()> {
        let mut new = NewKey::default();
        if has_properties {
            new.metadata = self.world.owner.key(VOLUME, BUCKET, from, false).await?.metadata;
        }
        self.put_key(to, new, self.get_key(from).await?).await
    }

    /// Copies a disk's keys to the disk `name`. Some copies get the header and the control key of data format 4.
    /// Returns false, and copies nothing, if `name` already has data with this disk's id.
    async fn copy_keys(&mut self, name: &str) -> Result<bool> {
        let header = header_of(&self.name());
        let properties = self.world.owner.key(VOLUME, BUCKET, &header, false).await?.metadata;
        let (home, id) = properties[HOME].split_once('/').unwrap_or_default();
        let [from, to] = [home, name].map(|it| format!("{DIRECTORY}/{it}/{id}/"));
        let (keys, has_properties) = (self.key_names().await?, self.rng.below(2) == 0);
        if keys.iter().any(|key| key.starts_with(&to)) {
            return Ok(false);
        }
        let files = keys.iter().filter(|key| !key.ends_with('/'));
        let children = Vec::from_iter(files.filter_map(|key| key.strip_prefix(&from)));
        let is_format_4 = !has_properties
            && !children.iter().any(|it| *it == "properties" || it.starts_with(CLONES));
        for child in children {
            let [from, to] = [&from, &to].map(|it| format!("{it}{child}"));
            match child {
                CONTROL if is_format_4 => self.put_key(&to, NewKey::default(), "1".into()).await?,
                _ => self.copy_key(&from, &to, has_properties).await?,
            }
        }
        if is_format_4 {
            let frame = without_home(&self.get_key(&header).await?, home);
            self.put_key(&header_of(name), NewKey::default(), frame).await?;
        } else {
            self.copy_key(&header, &header_of(name), has_properties).await?;
        }
        Ok(true)
    }

    /// Copies a disk. The copy must be a disk of its own, with the snapshots of the original, but without its clones.
    pub(super) async fn copy_disk(&mut self) -> Result<()> {
        if self.subjects.len() == DISKS_MAX {
            return Ok(());
        }
        self.clear_quota().await?;
        self.request(Request::Flush).await?;
        // No server may compact the disk meanwhile.
        self.attach(true).await?;
        sleep(SETTLE).await;
        if self.rng.below(2) == 0 {
            self.grow_unwritten().await?;
        }
        let name = self.free_name();
        if !self.copy_keys(&name).await? {
            return Ok(());
        }
        let (original, copy) =
            (self.disks.info(&self.name()).await?, self.disks.info(&name).await?);
        ensure!(
            copy.clones.is_empty() && copy.parent == original.parent,
            "{copy:?} is no copy of {original:?}"
        );
        let deleted = self.world.owner.delete_key(VOLUME, BUCKET, &header_of(&name), false).await;
        ensure!(deleted.is_err(), "the header of a copy is not protected");
        // The copy's keys are not marked before it is attached, and a restore must bring it back even so.
        if self.rng.below(2) == 0 {
            self.snapshot_bucket().await?;
            self.delete_with_snapshots(&name, true).await?;
            let newest = &self.bucket_snapshots[self.bucket_snapshots.len() - 1];
            self.world.owner.restore_snapshot(VOLUME, BUCKET, newest, "", Extraneous::Keep).await?;
        }
        let (history, snapshots) =
            (self.subject().history.clone(), self.subject().snapshots.clone());
        let guest = self.new_guest(&name);
        self.subjects.insert(0, super::Subject { name, guest, history, snapshots });
        self.attach(true).await
    }

    /// A copy of only the header must not lead to the data of any disk.
    pub(super) async fn copy_header(&mut self) -> Result<()> {
        self.clear_quota().await?;
        let (name, has_properties) = (self.free_name(), self.rng.below(2) == 0);
        self.copy_key(&header_of(&self.name()), &header_of(&name), has_properties).await?;
        ensure!(self.disks.attach(&name, true).await.is_err(), "a copied header is a second name");
        self.disks.delete(&name.parse()?, true).await?;
        self.verify().await
    }
}
