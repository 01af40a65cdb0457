//! Writers, appends and lease recoveries.

use anyhow::{Context, Result};
use om_proto::Status;
use ozone_client::ClientError;
use ozone_client::key::{KeyWriter, NewKey};

use crate::cluster::config_of;
use crate::oracle::Id;
use crate::step::{Layout, Path, Replication, Slot, Units};
use crate::world::{BUCKET, VOLUME, World};

/// One of the writers of a stream.
pub struct Writer {
    pub(super) key: KeyWriter,
    pub(super) stream: Id,
    /// How many bytes of the stream this writer has been sent. It gets the rest with its next call, as from an HDFS client.
    pub(super) sent: usize,
    /// The task that opened this writer.
    pub(super) task: u64,
}

impl World {
    pub(super) fn writer(&self, key: KeyWriter, stream: Id) -> Writer {
        let oracle = self.oracle();
        Writer { key, stream, sent: oracle.written(stream).len(), task: oracle.task }
    }

    fn checked<T>(&self, (task, stream): (u64, Id), result: Result<T, ClientError>) -> Result<T> {
        let oracle = self.oracle();
        let is_excused = |error: &ClientError| {
            error.status() == Some(Status::QuotaExceeded) && oracle.may_exceed_quota(stream)
        };
        oracle.check_goes_on(task, stream, result.as_ref().err().filter(|it| !is_excused(it)))?;
        Ok(result?)
    }

    async fn send(&self, writer: &mut Writer) -> Result<()> {
        let all = self.oracle().written(writer.stream);
        let start = std::mem::replace(&mut writer.sent, all.len());
        // Only a lost file can be longer than the oracle knows.
        let rest = all.slice(start.min(all.len())..);
        self.checked((writer.task, writer.stream), writer.key.write(rest).await)
    }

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
        self.close(self.writer(writer, stream)).await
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
        let stream = self.oracle().open(path);
        self.writers.borrow_mut().insert(slot, self.writer(writer, stream));
        Ok(())
    }

    pub(super) async fn append(&self, slot: Slot, path: Path) -> Result<()> {
        let (writer, length) = self.owner.append_file(VOLUME, BUCKET, path).await?;
        let stream = self.oracle().append(path, length)?;
        self.writers.borrow_mut().insert(slot, self.writer(writer, stream));
        Ok(())
    }

    pub(super) fn take_writer(&self, slot: Slot) -> Result<Writer> {
        self.writers.borrow_mut().remove(&slot).context("there is no such writer")
    }

    /// Writes to an open file, and hsyncs it if `syncs` is set. A writer that fails is dropped.
    pub(super) async fn write(&self, slot: Slot, size: Units, syncs: bool) -> Result<()> {
        let (mut writer, data) = (self.take_writer(slot)?, self.new_data(size));
        self.oracle().write(writer.stream, &data);
        self.send(&mut writer).await?;
        if syncs {
            self.oracle().begin_commit(writer.stream);
            match writer.key.hsync().await {
                Err(error @ ClientError::Invalid(_))
                    if !self.oracle().supports_hsync(writer.stream) =>
                {
                    return Err(error.into());
                }
                synced => self.checked((writer.task, writer.stream), synced)?,
            }
            self.oracle().acknowledge(writer.stream, writer.sent, false)?;
        }
        self.writers.borrow_mut().insert(slot, writer);
        Ok(())
    }

    pub(super) async fn add_block(&self, slot: Slot) -> Result<()> {
        let mut writer = self.take_writer(slot)?;
        self.checked((writer.task, writer.stream), writer.key.reserve_block().await)?;
        writer.key.report_with_next_hsync();
        self.writers.borrow_mut().insert(slot, writer);
        Ok(())
    }

    pub(super) async fn close(&self, mut writer: Writer) -> Result<()> {
        self.send(&mut writer).await?;
        self.oracle().begin_commit(writer.stream);
        self.checked((writer.task, writer.stream), writer.key.close().await)?;
        Ok(self.oracle().acknowledge(writer.stream, writer.sent, true)?)
    }

    /// Recovers a file's lease. The oracle learns the resulting length when it next sees the file closed.
    pub(super) async fn recover_lease(&self, path: Path) -> Result<()> {
        self.oracle().begin_recovery(path);
        let was_open = self.owner.recover_lease(VOLUME, BUCKET, path, true).await?;
        was_open.then_some(()).context("the file is closed")
    }
}
