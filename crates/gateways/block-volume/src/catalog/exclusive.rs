//! Lets a command act as the only writer of a disk: it waits until the disk is unused, claims the control key, and fences earlier writers.

use std::time::Duration;

use tokio::time::sleep;

use super::put_checkpoint;
use crate::control::{self, ControlKey};
use crate::error::{DiskError, Result};
use crate::format::{self, Attachment, Checkpoint, Control, Event, HistoryPoint, Pin, Record};
use crate::garbage::Collector;
use crate::image::Image;
use crate::layout::{CHECKPOINTS, Directory, LOG, sequence_name};
use crate::pins::{Pinned, ROLLBACKS};
use crate::replay::{self, Replay};
use crate::store::{Condition, Put};
use crate::{Token, takeover};

/// The largest log key that can be a fence, which has a few numbers and no extents.
const FENCE_BYTES_MAX: u64 = 128;
/// A client exits without waiting for its server to close the disk, so a command that follows waits a little.
pub const CLOSE_PAUSE: Duration = Duration::from_millis(100);
pub const CLOSE_CHECKS: usize = 30;

const OR_FORCE: &str = ", or add --force";

/// Replaces the advice to add `--force` in an error, because `import-diff` has no such flag.
pub fn without_force(error: DiskError) -> DiskError {
    if let DiskError::Invalid(message) = &error {
        DiskError::Invalid(message.replace(
            OR_FORCE,
            ". After an interrupted import, roll it back or delete it with --force",
        ))
    } else {
        error
    }
}

fn in_use(disk: &str) -> DiskError {
    DiskError::Invalid(format!(
        "disk {disk} is in use, or its server failed while it was; disconnect its clients{OR_FORCE}"
    ))
}

/// Fails if the disk is attached or in use. The holder of a token counts as a client even without a connection, because QEMU reconnects
/// only for its guest's next request.
fn check_unused(disk: &str, control: &Control) -> Result<()> {
    if control.token.is_some() {
        let message = format!(
            "disk {disk} is attached; stop its client and run `ozone disk detach`{OR_FORCE}"
        );
        return Err(DiskError::Invalid(message));
    }
    if control.is_in_use { Err(in_use(disk)) } else { Ok(()) }
}

/// Waits briefly for the disk's server to release it. Fails if the disk is still in use.
pub async fn await_release(directory: &Directory) -> Result<()> {
    let mut replay = Replay::default();
    for _ in 0..CLOSE_CHECKS {
        let key = control::read(directory).await?;
        if key.is_blank {
            replay.catch_up(directory).await?;
        }
        if !(key.control.is_in_use
            || key.is_blank && replay.head.attachment == Attachment::Attached)
        {
            return Ok(());
        }
        sleep(CLOSE_PAUSE).await;
    }
    Err(in_use(&directory.name))
}

/// Fails if the disk is attached or in use, unless `force` is set.
pub async fn await_unused(directory: &Directory, force: bool) -> Result<()> {
    if force {
        return Ok(());
    }
    check_unused(
        &directory.name,
        &Control { is_in_use: false, ..control::read(directory).await?.control },
    )?;
    await_release(directory).await?;
    if control::read(directory).await?.control.expects_client {
        return Err(DiskError::Invalid(format!(
            "disk {} is in use: its server was restarted under a client that has not written since. Let that write and disconnect{OR_FORCE}",
            directory.name
        )));
    }
    Ok(())
}

/// Ends the disk's attachment and makes its server stop. Returns the id of the new writer.
async fn claim(directory: &Directory, force: bool, is_attach: bool) -> Result<u64> {
    let writer = format::random_number();
    let claim = |key: ControlKey| {
        key.check_exists(directory)?;
        if !force && key.control.writer != writer {
            let is_in_use = key.control.is_in_use || key.control.expects_client;
            check_unused(&directory.name, &Control { is_in_use, ..key.control })?;
        }
        let requires_token = key.control.requires_token || is_attach;
        Ok(Control {
            writer,
            token: None,
            requires_token,
            is_in_use: false,
            expects_client: false,
            journal: None,
            is_journal_idle: false,
            ..key.control
        })
    };
    control::update(directory, claim).await.map(|_| writer)
}

/// Returns the sequence numbers of the log keys that may be fences. They must be kept, or a writer that was paused long ago would
/// acknowledge writes again.
async fn stored_fences(directory: &Directory) -> Result<Vec<u64>> {
    let mut fences = Vec::new();
    for (sequence, bytes) in directory.sequences(LOG, 0).await? {
        if bytes <= FENCE_BYTES_MAX {
            let read = replay::read_record(directory, sequence).await;
            if !read.is_ok_and(|(record, _)| record.event() != Event::Fence) {
                fences.push(sequence);
            }
        }
    }
    Ok(fences)
}

/// A disk whose earlier writers are fenced. Any later writer may fence it in turn.
pub struct Exclusive<'a> {
    directory: &'a Directory,
    writer: u64,
    token: Option<Token>,
    /// The state of the disk after the fence. It has no extents if the log is corrupt.
    pub image: Image,
}

impl<'a> Exclusive<'a> {
    /// Takes a disk that is unused, or any disk if `force` is set, and ends its attachment. `token` becomes valid in [`Self::close`].
    pub async fn take(directory: &'a Directory, force: bool, token: Option<Token>) -> Result<Self> {
        await_unused(directory, force).await?;
        let mut replay = Replay::load(directory, &control::read(directory).await?.control).await?;
        let writer = claim(directory, force, token.is_some()).await?;
        takeover::fence(directory, writer, &mut replay).await?;
        Ok(Self { directory, writer, token, image: replay.into_image()? })
    }

    /// Takes a disk whose log cannot be replayed, for [`Self::replace_content`]. The fence is put after all existing log keys and checkpoints.
    pub async fn take_corrupt(directory: &'a Directory) -> Result<Self> {
        let writer = claim(directory, true, false).await?;
        directory.upgrade_header().await?;
        loop {
            let mut next = control::read(directory).await?.of_writer(writer)?.log_end;
            for kind in [CHECKPOINTS, LOG] {
                next = next.max(
                    directory
                        .sequences(kind, 0)
                        .await?
                        .last()
                        .map_or(0, |it| it.0.saturating_add(1)),
                );
            }
            let empty = Checkpoint {
                next,
                attachment: Attachment::Attached.into(),
                fences: stored_fences(directory).await?,
                ..Checkpoint::default()
            };
            let mut image = Image::from_checkpoint(
                &directory.key(""),
                &empty,
                directory.header.ancestors.len(),
            )?;
            let fence = Record {
                event: Event::Fence.into(),
                is_repair: true,
                ..image.head.next_record(writer)
            };
            match takeover::put_record(directory, &fence).await {
                Err(DiskError::Fenced) => sleep(CLOSE_PAUSE).await,
                stored => {
                    image.apply(&fence, stored?.bytes)?;
                    return Ok(Self { directory, writer, token: None, image });
                }
            }
        }
    }

    fn last_record(&self) -> Record {
        Record { event: Event::Close.into(), ..self.image.head.next_record(self.writer) }
    }

    /// Ends the log without changing the disk's content, and makes the new token valid if there is one.
    pub async fn close(self) -> Result<()> {
        takeover::put_record(self.directory, &self.last_record()).await?;
        // This comes last, so that a command that fails or is interrupted leaves no token that was never printed.
        let Some(Token(token)) = self.token else { return Ok(()) };
        let attach =
            |key: ControlKey| Ok(Control { token: Some(token), ..key.of_writer(self.writer)? });
        control::update(self.directory, attach).await.map(drop)
    }

    /// Sets the size, and ends all sessions of the disk.
    pub async fn resize(self, size: u64) -> Result<()> {
        self.commit(size, None).await
    }

    /// Gives the disk an earlier extent map, which may be that of a snapshot.
    pub async fn replace_content(
        self,
        mut content: Checkpoint,
        snapshot: Option<&mut Pinned>,
    ) -> Result<()> {
        let (directory, sequence) = (self.directory, self.image.head.next);
        if content.next > sequence {
            return Err(DiskError::Invalid(format!(
                "the log of disk {} is too short; clone the snapshot instead",
                directory.name
            )));
        }
        if snapshot.is_some() {
            content.lineage.push(HistoryPoint { history: content.history, next: content.next });
        } else {
            // A repair may have put together a state that the disk never had.
            content.lineage.clear();
        }
        let pin = Pin { image: Some(content), ..Pin::default() };
        let put = Put::new(format::encode(&pin), Condition::None).with_reserve();
        directory
            .store
            .put(&directory.key(&format!("{ROLLBACKS}{}", sequence_name(sequence))), put)
            .await?;
        if let Some(snapshot) = snapshot
            && !snapshot.still_exists(directory).await?
        {
            return Err(DiskError::Invalid("the snapshot is being deleted".to_owned()));
        }
        let content = pin.image.unwrap_or_default();
        self.commit(content.size, Some(content.into())).await
    }

    async fn commit(mut self, size: u64, content: Option<Box<Checkpoint>>) -> Result<()> {
        let (directory, writer) = (self.directory, self.writer);
        // The fence has recorded any growth in the log, so the size in the control key is cleared.
        let control = control::read(directory).await?.of_writer(writer)?;
        if control.size > 0 {
            control::put_properties(directory, Control { size: 0, ..control }).await?;
        }
        control::update(directory, |key| Ok(Control { size: 0, ..key.of_writer(writer)? })).await?;
        let record = Record {
            size: Some(size),
            content,
            history: Some(format::random_number()),
            ..self.last_record()
        };
        self.image.apply(&record, 0)?;
        takeover::put_record(directory, &record).await?;
        let checkpoint = self.image.to_checkpoint();
        put_checkpoint(directory, &checkpoint).await?;
        let record_end = |ControlKey { control, .. }| {
            Ok(if control.writer == writer {
                Control { log_end: checkpoint.next, ..control }
            } else {
                control
            })
        };
        control::update(directory, record_end).await?;
        if let Err(error) = Collector::default().collect(directory, &checkpoint).await {
            tracing::warn!(disk = directory.name, %error, "failed to delete the obsolete keys of a disk");
        }
        Ok(())
    }
}
