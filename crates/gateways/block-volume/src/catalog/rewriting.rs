//! Changes the size, the content or the name of a disk.

use super::exclusive::{Exclusive, await_release};
use super::{Disks, check_size, exists, read_snapshot};
use crate::control::{self, ControlKey};
use crate::disk::POLL_INTERVAL;
use crate::error::{DiskError, Result, optional};
use crate::format::Control;
use crate::layout::{Directory, ROOT, check_name, header_key};
use crate::replay;

/// The flags of [`Disks::resize`].
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct ResizeOptions {
    /// Allows a smaller size.
    pub shrink: bool,
    /// Allows shrinking a disk that is attached or in use.
    pub force: bool,
    /// Makes servers close the disk's connections, because an NBD client learns the size only when it connects.
    pub reconnect: bool,
}

/// Fills in the control key of a disk of data format 4. A server of that format would stop, so the disk must be unused unless `force` is set.
pub async fn upgrade(directory: &Directory, force: bool) -> Result<()> {
    if control::read(directory).await?.is_blank {
        if !force && let Err(DiskError::Invalid(_)) = await_release(directory).await {
            return Err(DiskError::Invalid(format!(
                "disk {} is in use through a server of an earlier release; upgrade that first, or disconnect its clients",
                directory.name
            )));
        }
        Exclusive::take(directory, force, None).await?.close().await?;
    }
    directory.upgrade_header().await
}

impl Disks {
    /// Changes the size of a disk. Growing does not disturb its client.
    pub async fn resize(&self, name: &str, size: u64, options: ResizeOptions) -> Result<()> {
        check_size(size)?;
        let directory = Directory::find(&self.store, name).await?;
        let current = replay::load(&directory).await?.head.size;
        if size < current && !options.shrink {
            return Err(DiskError::Invalid(format!(
                "disk {name} has {current} bytes, and shrinking it to {size} discards the data behind that; add --shrink to do so"
            )));
        }
        if size < current {
            return Exclusive::take(&directory, options.force, None).await?.resize(size).await;
        }
        if size == current && !options.reconnect {
            return Ok(());
        }
        upgrade(&directory, options.force).await?;
        let grow = |key: ControlKey| {
            let reconnects = key.control.reconnects.wrapping_add(options.reconnect.into());
            key.check_exists(&directory).map(|()| Control {
                size: size.max(key.control.size),
                reconnects,
                ..key.control
            })
        };
        control::put_properties(&directory, control::update(&directory, grow).await?).await?;
        if options.reconnect {
            // Wait until the servers have seen the request, so that a client's next request uses a new connection.
            tokio::time::sleep(2 * POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Gives a disk the content and the size of its snapshot, atomically. A disk that is attached, in use or corrupt needs `force`.
    pub async fn rollback(&self, name: &str, snapshot: &str, force: bool) -> Result<()> {
        let directory = Directory::find(&self.store, name).await?;
        let mut snapshot = read_snapshot(&directory, snapshot).await?;
        if let Some(detail) =
            super::integrity::missing_data(&directory, &snapshot.to_image(&directory)?).await?
        {
            return Err(DiskError::Invalid(format!(
                "failed to roll disk {name} back: the snapshot is corrupt: {detail}"
            )));
        }
        let exclusive = match Exclusive::take(&directory, force, None).await {
            Err(DiskError::Corrupt(_)) if force => Exclusive::take_corrupt(&directory).await?,
            taken => taken?,
        };
        exclusive.replace_content(std::mem::take(&mut snapshot.image), Some(&mut snapshot)).await
    }

    /// Renames a disk, with its snapshots. A disk that is attached or in use needs `force`, because its client could not reconnect.
    pub async fn rename(&self, name: &str, new_name: &str, force: bool) -> Result<()> {
        check_name("disk", new_name)?;
        let directory = Directory::find(&self.store, name).await?;
        if optional(self.store.status(&header_key(new_name)).await)?.is_some() {
            return Err(DiskError::AlreadyExists(format!("disk {new_name}")));
        }
        // This ends the sessions that have only read so far, and could not recover their journals under the old name.
        let exclusive = Exclusive::take(&directory, force, None).await?;
        let size = exclusive.image.head.size;
        exclusive.resize(size).await?;
        self.store
            .rename(&header_key(name), &header_key(new_name))
            .await
            .map_err(exists(format!("disk {new_name}")))?;
        if name == directory.home() {
            Ok(())
        } else {
            self.remove_if_empty(&format!("{ROOT}{name}/")).await
        }
    }
}
