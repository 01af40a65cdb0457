//! Writers, appends and lease recoveries.

use anyhow::{Context, Result};
use ozone_client::key::{KeyWriter, NewKey};

use crate::cluster::config_of;
use crate::oracle::Id;
use crate::step::{Layout, Path, Replication, Slot, Units};
use crate::world::{BUCKET, VOLUME, World};

impl World {
    pub(super) async fn put(
        &self,
        path: Path,
        size: Units,
        replication: Replication,
    ) -> Result<()> {
        let data = self.new_data(size);
        let new = NewKey {
            size: data.len() as u64,
            replication: Some(config_of(replication)),
            ..NewKey::default()
        };
        let mut writer = self.owner.create_key(VOLUME, BUCKET, path, new).await?;
        let stream = self.oracle().open(path);
        self.oracle().write(stream, &data);
        writer.write(data).await?;
        self.close((writer, stream)).await
    }

    pub(super) async fn open(&self, slot: Slot, path: Path) -> Result<()> {
        let writer = match self.setup.layout {
            Layout::Fso | Layout::LegacyPaths => {
                self.owner.create_file(VOLUME, BUCKET, path, NewKey::default(), true, true).await?
            }
            Layout::Obs | Layout::Legacy => {
                self.owner.create_key(VOLUME, BUCKET, path, NewKey::default()).await?
            }
        };
        self.writers.borrow_mut().insert(slot, (writer, self.oracle().open(path)));
        Ok(())
    }

    pub(super) async fn append(&self, slot: Slot, path: Path) -> Result<()> {
        let (writer, length) = self.owner.append_file(VOLUME, BUCKET, path).await?;
        self.writers.borrow_mut().insert(slot, (writer, self.oracle().append(path, length)?));
        Ok(())
    }

    pub(super) fn take_writer(&self, slot: Slot) -> Result<(KeyWriter, Id)> {
        self.writers.borrow_mut().remove(&slot).context("there is no such writer")
    }

    /// A writer that fails is dropped.
    pub(super) async fn write(&self, slot: Slot, size: Units, syncs: bool) -> Result<()> {
        let ((mut writer, stream), data) = (self.take_writer(slot)?, self.new_data(size));
        self.oracle().write(stream, &data);
        writer.write(data).await?;
        if syncs {
            writer.hsync().await?;
            self.oracle().acknowledge(stream, false)?;
        }
        self.writers.borrow_mut().insert(slot, (writer, stream));
        Ok(())
    }

    pub(super) async fn close(&self, (writer, stream): (KeyWriter, Id)) -> Result<()> {
        writer.close().await?;
        Ok(self.oracle().acknowledge(stream, true)?)
    }

    /// The oracle learns the file's length when it is seen closed.
    pub(super) async fn recover_lease(&self, path: Path) -> Result<()> {
        let was_open = self.owner.recover_lease(VOLUME, BUCKET, path, true).await?;
        was_open.then_some(()).context("the file is closed")
    }
}
