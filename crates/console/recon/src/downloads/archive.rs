//! Streams selected objects as a zip archive, one chunk at a time.
//!
//! An entry takes as much space as its object, so the length of the archive is known before its first byte. The response announces that
//! length, and ends early if an object cannot be read. A browser then reports a failed download, also behind a proxy, and the archive has
//! no central directory.

use std::io::{self, Write};
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use futures_util::StreamExt;
use ozone_gateway::Share;
use ozone_http::axum::body::{Body, Bytes};
use ozone_http::axum::http::{HeaderMap, header};
use ozone_http::axum::response::IntoResponse;
use parking_lot::Mutex;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, DataDescriptorOutput, Header, ZipArchiveWriter, ZipEntryWriter};
use serde::Serialize;
use tokio::sync::{Notify, mpsc};

use super::gzip::{self, Deflated};
use super::names;
use super::selection::{Object, Selection, Source};
use super::turns::{Turn, Turns};
use crate::gateway::Target;
use crate::relay::{self, STALL_TIMEOUT};
use crate::reply::{Failure, Reply};

/// The extra field with which Android's tools align entries. Readers skip it.
const PADDING: ExtraFieldId = ExtraFieldId::new(0xd935);
/// The size of an extra field's header, which has its id and its length.
const FIELD_HEADER_BYTES: u64 = 4;

/// The progress of the last download of an archive, for the page's list of transfers.
#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    sent_bytes: u64,
    is_done: bool,
    error: Option<String>,
}

pub struct Archive {
    selection: Selection,
    progress: Mutex<Progress>,
    cancelled: Notify,
}

struct Entry {
    /// The key, relative to the selection's folder.
    key: String,
    name: String,
    object: Object,
}

pub struct Plan {
    entries: Vec<Entry>,
    /// The length of the archive.
    pub bytes: u64,
    _turn: Turn,
    _memory: Share,
}

/// The bytes that the zip writer has produced, and that are not yet sent to the browser.
#[derive(Clone, Default)]
struct Pending(Arc<Mutex<Vec<u8>>>);

impl Write for Pending {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Counter(u64);

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Entry {
    /// Writes the entry's header, and returns the writer for its data. A folder has no data, and gets `None`.
    fn start<'a, W: Write>(
        &self,
        zip: &'a mut ZipArchiveWriter<W>,
        deflated: Option<&Deflated>,
    ) -> anyhow::Result<Option<ZipEntryWriter<'a, W>>> {
        let (name, time) =
            (self.name.as_str(), UtcDateTime::from_unix(self.object.modified_seconds));
        if name.ends_with('/') {
            zip.new_dir(name).last_modified(time).unix_permissions(0o40755).create()?;
            return Ok(None);
        }
        let mut file = zip.new_file(name).last_modified(time).unix_permissions(0o100644);
        if let Some(Deflated { range, .. }) = deflated {
            // Padding takes the place of gzip's header and trailer, so the archive keeps its length.
            let padding = self.object.bytes - (range.end - range.start) - FIELD_HEADER_BYTES;
            file = file.compression_method(CompressionMethod::DEFLATE);
            file = file.extra_field(PADDING, &vec![0; padding as usize], Header::LOCAL)?;
        }
        Ok(Some(file.start()?.0))
    }
}

/// Opens the data of an entry: the whole object or, if it is to be decompressed, only the deflate stream in it.
async fn open(
    source: &Source,
    path: String,
    bytes: u64,
) -> anyhow::Result<(Body, Option<Deflated>)> {
    let target = Target { path, query: Vec::new() };
    let get = async |headers| source.get(&target, headers).await.map_err(|it| anyhow!(it.1));
    let (head, body) = get(HeaderMap::new()).await?.into_parts();
    if !gzip::is_decompressed(head.headers.get(header::CONTENT_ENCODING), &target.path) {
        return Ok((body, None));
    }
    let deflated = gzip::examine(body, bytes).await?;
    let mut headers = HeaderMap::new();
    headers.extend(head.headers.get(header::ETAG).map(|it| (header::IF_MATCH, it.clone())));
    if let Some(Deflated { range, .. }) = &deflated {
        headers.insert(header::RANGE, format!("bytes={}-{}", range.start, range.end - 1).parse()?);
    }
    Ok((get(headers).await?.into_body(), deflated))
}

fn entries_of(objects: impl IntoIterator<Item = (String, Object)>) -> Vec<Entry> {
    let objects: Vec<_> = objects.into_iter().collect();
    // An object whose name ends with a slash can have data, and is then a file.
    let paths = objects.iter().map(|(key, object)| match key.ends_with('/') && object.bytes > 0 {
        true => format!("{key}_"),
        false => key.clone(),
    });
    let paths: Vec<_> = paths.collect();
    let names = names::of_keys(&paths.iter().map(String::as_str).collect::<Vec<_>>());
    objects
        .into_iter()
        .zip(names)
        .map(|((key, object), name)| Entry { key, name, object })
        .collect()
}

/// Writes the archive with zeroes in place of the data, to learn its length.
fn write_blank<W: Write>(entries: &[Entry], output: W) -> anyhow::Result<W> {
    let (mut zip, zeroes) = (ZipArchiveWriter::new(output), vec![0; 16 << 20]);
    for entry in entries {
        let Some(mut writer) = entry.start(&mut zip, None)? else { continue };
        let bytes = entry.object.bytes;
        for start in (0..bytes).step_by(zeroes.len()) {
            writer.write_all(&zeroes[..(bytes - start).min(zeroes.len() as u64) as usize])?;
        }
        writer.finish(DataDescriptorOutput::new(0, bytes))?;
    }
    Ok(zip.finish()?)
}

impl Archive {
    pub fn new(selection: Selection) -> Self {
        Self { selection, progress: Mutex::default(), cancelled: Notify::new() }
    }

    /// The name of the only selected folder, or else of the folder that holds the selection.
    pub fn file_name(&self) -> String {
        let Selection { bucket, folder, keys, prefixes } = &self.selection;
        let only = match (&keys[..], &prefixes[..]) {
            ([], [prefix]) if prefix.ends_with('/') => prefix,
            _ => "",
        };
        format!("{}.zip", format!("{bucket}/{folder}{only}").trim_end_matches('/'))
    }

    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    pub fn cancel(&self) {
        self.cancelled.notify_one();
    }

    /// Lists the objects and computes the archive's length. A plan holds one of `turns` for as long as it takes memory.
    pub async fn plan(&self, source: &Source, turns: &Turns) -> Result<Plan, Failure> {
        let _turn = turns.take(&source.user)?;
        let (objects, _memory) = source.list(&self.selection).await?;
        let plan = tokio::task::spawn_blocking(move || {
            let entries = entries_of(objects);
            anyhow::Ok(Plan {
                bytes: write_blank(&entries, Counter(0))?.0,
                entries,
                _turn,
                _memory,
            })
        });
        Ok(plan.await.context("failed to plan the archive")??)
    }

    pub async fn send(self: Arc<Self>, source: Source, turns: &Turns) -> Reply {
        *self.progress.lock() = Progress::default();
        let plan = self.plan(&source, turns).await;
        let plan = plan.inspect_err(|error| self.progress.lock().error = Some(error.1.clone()))?;
        let (length, (sender, receiver)) = (plan.bytes.to_string(), mpsc::channel(1));
        tokio::spawn(async move {
            let written = tokio::select! {
                written = self.write(&source, &plan, &sender) => written,
                () = self.cancelled.notified() => Err(anyhow!("the download was cancelled")),
            };
            drop(plan);
            match written {
                Ok(()) => self.progress.lock().is_done = true,
                Err(error) => {
                    self.progress.lock().error = Some(format!("{error:#}"));
                    drop(sender.send(Err(io::Error::other(error))).await);
                }
            }
        });
        Ok(([(header::CONTENT_LENGTH, length)], relay::body_of(receiver)).into_response())
    }

    async fn write(
        &self,
        source: &Source,
        plan: &Plan,
        sender: &mpsc::Sender<io::Result<Bytes>>,
    ) -> anyhow::Result<()> {
        let (Selection { bucket, folder, .. }, pending) = (&self.selection, Pending::default());
        let mut zip = ZipArchiveWriter::new(pending.clone());
        for entry in &plan.entries {
            let key = format!("{folder}{}", entry.key);
            let failed = || format!("failed to read {key}");
            let (body, deflated) = match entry.name.ends_with('/') {
                true => (Body::empty(), None),
                false => {
                    let opened = open(source, format!("{bucket}/{key}"), entry.object.bytes);
                    Box::pin(opened).await.with_context(failed)?
                }
            };
            let Some(mut writer) = entry.start(&mut zip, deflated.as_ref())? else { continue };
            let expected =
                deflated.as_ref().map_or(entry.object.bytes, |it| it.range.end - it.range.start);
            let mut chunks = body.into_data_stream();
            let (mut crc, mut bytes) = (crc32fast::Hasher::new(), 0);
            while let Some(chunk) =
                tokio::time::timeout(STALL_TIMEOUT, chunks.next()).await.with_context(failed)?
            {
                let chunk = chunk.with_context(failed)?;
                bytes += chunk.len() as u64;
                if bytes > expected {
                    break;
                }
                crc.update(&chunk);
                writer.write_all(&chunk)?;
                self.flush(&pending, sender).await?;
            }
            ensure!(bytes == expected, "{key} was replaced during the download");
            let (crc, bytes) =
                deflated.map_or((crc.finalize(), bytes), |it| (it.crc, it.plain_bytes));
            writer.finish(DataDescriptorOutput::new(crc, bytes))?;
        }
        zip.finish()?;
        self.flush(&pending, sender).await
    }

    async fn flush(
        &self,
        pending: &Pending,
        sender: &mpsc::Sender<io::Result<Bytes>>,
    ) -> anyhow::Result<()> {
        let chunk = Bytes::from(std::mem::take(&mut *pending.0.lock()));
        let bytes = chunk.len() as u64;
        let sent = tokio::time::timeout(STALL_TIMEOUT, sender.send(Ok(chunk))).await;
        sent.ok().and_then(Result::ok).context("the browser has ended or paused the download")?;
        self.progress.lock().sent_bytes += bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Seek, SeekFrom};

    use super::*;

    /// Leaves holes in place of the data.
    struct Sparse(std::fs::File);

    impl Write for Sparse {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if bytes.len() < 1 << 20 {
                return self.0.write(bytes);
            }
            self.0.seek(SeekFrom::Current(bytes.len() as i64)).map(|_| bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn sizes_and_offsets_beyond_four_gibibytes_are_kept() {
        let sizes = [("a", 5 << 30), ("b", 3), ("c/", 0), ("d/", 7)];
        let object =
            |(key, bytes): (&str, u64)| (key.to_owned(), Object { bytes, modified_seconds: 0 });
        let entries = entries_of(sizes.map(object));
        let file = write_blank(&entries, Sparse(tempfile::tempfile().unwrap())).unwrap().0;
        assert_eq!(file.metadata().unwrap().len(), write_blank(&entries, Counter(0)).unwrap().0);

        let mut buffer = vec![0; rawzip::RECOMMENDED_BUFFER_SIZE];
        let archive = rawzip::ZipArchive::from_file(file, &mut buffer).unwrap();
        let (mut rows, mut found) = (archive.entries(&mut buffer), Vec::new());
        while let Some(row) = rows.next_entry().unwrap() {
            archive.get_entry(row.wayfinder()).unwrap();
            let name = String::from_utf8(row.file_path().as_ref().to_vec()).unwrap();
            found.push(format!("{name} {}", row.uncompressed_size_hint()));
        }
        assert_eq!(found, ["a 5368709120", "b 3", "c/ 0", "d/_ 7"]);
    }
}
