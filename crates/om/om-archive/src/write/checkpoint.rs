//! Uploads a checkpoint: the files that the archive lacks, and then the manifest. Each piece is read back.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use ozone_daemon::tasks::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::journal::Cursor;
use super::{Archiver, Checkpoint, retry_pause};
use crate::format::{Base, Extent, File, Identity, Manifest, compress};

/// A file is stored inside the manifest if it is at most 1/`INLINE_SHARE` of a block, until such files fill half a block.
const INLINE_SHARE: usize = 16;
/// An upload is abandoned when a piece has failed for so long, since its checkpoint holds disk space.
const PIECE_TIMEOUT: Duration = Duration::from_secs(120);

/// The pieces of the files that are in the archive, by fingerprint.
pub(super) type Uploaded = HashMap<String, Vec<Extent>>;

struct Upload<'a> {
    archiver: &'a Archiver,
    writer: Identity,
    stream: u64,
    inline_bytes_left: u64,
    /// The size of the files so far.
    bytes: u64,
}

/// Takes a checkpoint for the stream of `cursor`. `uploaded` keeps the files of a failed attempt for the next one.
pub(super) async fn take(
    archiver: &Archiver,
    cursor: &Cursor,
    uploaded: &mut Uploaded,
) -> anyhow::Result<Base> {
    // Begin a new log block: the log after the checkpoint must not depend on a block that may be missing or corrupt.
    archiver.update_log_input(|shared| shared.rolls += 1);
    let (recorder, member) = (archiver.recorder.clone(), archiver.member.clone());
    let made =
        spawn_blocking(move || (recorder.settled(), member.checkpoint(), recorder.settled()));
    let (from, checkpoint, until) = made.await?;
    let checkpoint = checkpoint.context("failed to make a checkpoint of om.db")?;
    let (writer, inline_bytes_left) =
        (cursor.writer.clone(), archiver.policy.block_bytes as u64 / 2);
    let mut upload =
        Upload { archiver, writer, stream: cursor.stream, inline_bytes_left, bytes: 0 };
    let manifest = upload.all(&checkpoint, uploaded).await;
    spawn_blocking(move || drop(checkpoint)).await?;
    Ok(Base { manifest: manifest?, from: from.position, until, bytes: upload.bytes })
}

impl Upload<'_> {
    async fn all(
        &mut self,
        checkpoint: &Checkpoint,
        uploaded: &mut Uploaded,
    ) -> anyhow::Result<Vec<Extent>> {
        let (cluster_id, layout_version) =
            (checkpoint.cluster_id.clone(), checkpoint.layout_version);
        let mut manifest = Manifest { cluster_id, layout_version, files: Vec::new() };
        for (name, path) in &checkpoint.files {
            let file = self
                .file(path, uploaded)
                .await
                .with_context(|| format!("failed to upload {name}"))?;
            manifest.files.push(File { path: name.clone(), ..file });
        }
        let (compressed, mut pieces) =
            (spawn_blocking(move || compress(&manifest)).await?, Vec::new());
        for piece in compressed.chunks(self.archiver.policy.block_bytes) {
            pieces.push(self.piece(compressed.slice_ref(piece), true).await?);
        }
        Ok(pieces)
    }

    async fn file(&mut self, path: &Path, uploaded: &mut Uploaded) -> anyhow::Result<File> {
        let owned = path.to_owned();
        let open =
            move || fs::File::open(owned).and_then(|file| Ok((file.metadata()?, Arc::new(file))));
        let (metadata, source) = spawn_blocking(open).await??;
        let (length, block_bytes) = (metadata.len(), self.archiver.policy.block_bytes);
        self.bytes += length;
        let fingerprint = fingerprint(path, &metadata);
        if let Some(pieces) = uploaded.get(&fingerprint) {
            return Ok(File { fingerprint, pieces: pieces.clone(), ..File::default() });
        }
        if length <= self.inline_bytes_left.min((block_bytes / INLINE_SHARE) as u64) {
            self.inline_bytes_left -= length;
            return Ok(File { inline: read(source, 0, length).await?, ..File::default() });
        }
        let mut pieces = Vec::new();
        for offset in (0..length).step_by(block_bytes) {
            let data =
                read(source.clone(), offset, (length - offset).min(block_bytes as u64)).await?;
            pieces.push(self.piece(data, false).await?);
        }
        if !fingerprint.is_empty() {
            uploaded.insert(fingerprint.clone(), pieces.clone());
        }
        Ok(File { fingerprint, pieces, ..File::default() })
    }

    async fn piece(&self, data: Bytes, is_urgent: bool) -> anyhow::Result<Extent> {
        let (archiver, began, mut failures) = (self.archiver, Instant::now(), 0);
        let micros = (data.len() as u64 * 1_000_000).checked_div(archiver.policy.bytes_per_second);
        loop {
            ensure!(
                archiver.recorder.cursor().stream == self.stream,
                "the log was interrupted meanwhile"
            );
            let written = self.write(data.clone(), is_urgent).await;
            let error = written.as_ref().err().map(|error| format!("{error:#}"));
            archiver.shared.send_modify(|shared| shared.upkeep_error = error);
            if written.is_ok() || began.elapsed() >= PIECE_TIMEOUT {
                sleep_until(began + Duration::from_micros(micros.unwrap_or(0))).await;
                return written;
            }
            failures += 1;
            sleep(retry_pause(failures)).await;
        }
    }

    async fn write(&self, data: Bytes, is_urgent: bool) -> anyhow::Result<Extent> {
        let reader = &self.archiver.reader;
        let mut block = reader.blocks.create(is_urgent).await?;
        let (label, mut cipher) =
            reader.keys.seal(self.archiver.new_label(&*block, &self.writer))?;
        let record = spawn_blocking(move || cipher.seal(&data)).await??;
        let (stored, bytes) = (block.append(&label, record.clone()).await?, record.len() as u64);
        self.archiver.shared.send_modify(|shared| shared.written_bytes += bytes);
        ensure!(
            reader.blocks.read(&stored, bytes).await? == record,
            "{} was read back with other bytes",
            block.id()
        );
        Ok(Extent { block: block.id(), bytes })
    }
}

/// Identifies an SST file, and its hard links in snapshots. The name alone can recur in a database that was rolled back.
fn fingerprint(path: &Path, metadata: &fs::Metadata) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match name.ends_with(".sst") {
        true => format!(
            "{name} {} {} {}.{}",
            metadata.len(),
            metadata.ino(),
            metadata.mtime(),
            metadata.mtime_nsec()
        ),
        false => String::new(),
    }
}

async fn read(file: Arc<fs::File>, offset: u64, length: u64) -> anyhow::Result<Bytes> {
    let mut data = vec![0; usize::try_from(length)?];
    Ok(spawn_blocking(move || file.read_exact_at(&mut data, offset).map(|()| data)).await??.into())
}
