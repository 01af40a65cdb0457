//! Downloads the leader's database checkpoint, resumably.
//!
//! Complete files are kept when a transfer fails, and the next attempt requests only the rest. A
//! Java Ozone leader may send its checkpoint in several parts, which are requested in the same way.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use ozone_daemon::archive::{
    COMPLETE, PIECES_MAX, Pieces, Throttled, file_name, is_file_name, save,
};

use tar::Archive;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::HARD_LINK_FILE;
use crate::PageClient;

/// Where a leader serves its state.
const PAGE: &str = "/v2/dbCheckpoint?includeSnapshotData=true&flushBeforeCheckpoint=true";
/// How long the leader may take to write its state out before it sends.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest time without data before a download fails.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The size limit of the archive's `hardLinkFile`, in bytes.
const HARD_LINK_FILE_BYTES_MAX: u64 = 256 << 20;
/// The most parts of one checkpoint download, which guards against an endless transfer.
const PARTS_MAX: usize = 10_000;
/// A file of the folder that is no part of the download: the caller may note its source there.
pub const SOURCE: &str = "source";
/// The file name suffix of an incomplete download.
const UNFINISHED: &str = ".part";
/// The multipart boundary of the form that lists already downloaded files.
const BOUNDARY: &str = "ozonide-held-files";

/// Maps each path relative to the daemon's directory to its downloaded file.
pub type FileMap = BTreeMap<String, PathBuf>;

/// The result of a checkpoint download.
pub struct Fetched {
    /// The downloaded files, by their destination path.
    pub file_map: FileMap,
    /// Bytes that came over the network.
    pub received: u64,
}

/// Downloads the state of the leader at `source` into `folder`, and its `VERSION` file if `with_version`. Files that are
/// there already, which must be from the same source, are not sent again.
///
/// # Errors
/// The source does not respond or does not lead, or the transfer broke. The files that have arrived are kept.
pub async fn fetch(
    pages: &PageClient,
    source: &str,
    folder: &Path,
    with_version: bool,
) -> anyhow::Result<Fetched> {
    fetch_throttled(pages, source, folder, with_version, 0).await
}

/// As [`fetch`], at no more than `bytes_per_second` (0: no limit). The leader reads its files only as fast as they are taken.
///
/// # Errors
/// See [`fetch`].
pub async fn fetch_throttled(
    pages: &PageClient,
    source: &str,
    folder: &Path,
    with_version: bool,
    bytes_per_second: u64,
) -> anyhow::Result<Fetched> {
    let page = format!("{PAGE}&includeVersionFile={with_version}");
    let mut before = held(folder)?;
    let mut received = 0;
    for _ in 0..PARTS_MAX {
        let body = ask(pages, source, &page, &before).await?;
        if let Some(file_map) = part(body, source, folder, bytes_per_second, &mut received).await? {
            let file_map = file_map
                .into_iter()
                .map(|(relative_path, name)| (relative_path, folder.join(name)));
            return Ok(Fetched { file_map: file_map.collect(), received });
        }
        let held = held(folder)?;
        ensure!(
            held.len() > before.len(),
            "{source} sent a checkpoint part that contains no new file"
        );
        before = held;
    }
    bail!("{source} sends its checkpoint in more than {PARTS_MAX} parts")
}

/// Returns the names of the completely downloaded files in `folder`.
fn held(folder: &Path) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_file() && name != SOURCE && !name.ends_with(UNFINISHED) {
            names.push(name);
        }
    }
    Ok(names)
}

async fn part(
    mut body: Incoming,
    source: &str,
    folder: &Path,
    bytes_per_second: u64,
    received: &mut u64,
) -> anyhow::Result<Option<BTreeMap<String, String>>> {
    let (pieces, rest) = mpsc::channel(PIECES_MAX);
    let folder = folder.to_owned();
    let archive = Throttled::new(Pieces::new(rest), bytes_per_second);
    let unpacking = tokio::task::spawn_blocking(move || unpack(archive, &folder));
    loop {
        let frame = timeout(SILENCE_TIMEOUT, body.frame()).await;
        let piece = match frame {
            Ok(None) => break,
            Ok(Some(Ok(frame))) => match frame.into_data() {
                Ok(data) => {
                    *received += data.len() as u64;
                    Ok(data)
                }
                Err(_) => continue,
            },
            Ok(Some(Err(error))) => Err(io::Error::other(error)),
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("timed out: {source} sent nothing for {SILENCE_TIMEOUT:?}"),
            )),
        };
        let is_end = piece.is_err();
        // If the unpacking task has stopped, its result holds the error.
        if pieces.send(piece).await.is_err() || is_end {
            break;
        }
    }
    drop(pieces);
    unpacking.await?.with_context(|| format!("failed to download the checkpoint of {source}"))
}

async fn ask(
    pages: &PageClient,
    source: &str,
    page: &str,
    held: &[String],
) -> anyhow::Result<Incoming> {
    let mut form = String::new();
    for name in held {
        form.push_str(&format!(
            "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"toExcludeSST[]\"\r\n\r\n{name}\r\n"
        ));
    }
    if held.is_empty() {
        // Java Ozone wants one field at least.
        form.push_str(&format!(
            "--{BOUNDARY}\r\nContent-Disposition: form-data; name=\"toExcludeSST[]\"\r\n\r\n\r\n"
        ));
    }
    form.push_str(&format!("--{BOUNDARY}--\r\n"));
    let kind = format!("multipart/form-data; boundary={BOUNDARY}");
    let request = Request::post("/").header(header::CONTENT_TYPE, kind);
    let request = request.body(Full::new(Bytes::from(form)))?;
    let response = timeout(ANSWER_TIMEOUT, pages.send(source, page, request))
        .await
        .with_context(|| format!("the checkpoint request to {source} timed out"))?
        .with_context(|| format!("failed to request a checkpoint from {source}"))?;
    let status = response.status();
    ensure!(
        matches!(status, StatusCode::OK | StatusCode::CREATED),
        "{source} rejected the checkpoint request: {status}"
    );
    Ok(response.into_body())
}

/// Puts the files of an archive into the folder; says where they belong if this was the last part.
fn unpack(archive: impl Read, folder: &Path) -> anyhow::Result<Option<BTreeMap<String, String>>> {
    let (mut file_map, mut is_complete) = (None, false);
    let mut archive = Archive::new(archive);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = file_name(&entry)?;
        match &*name {
            COMPLETE => is_complete = true,
            HARD_LINK_FILE => file_map = Some(read_file_map(&mut entry)?),
            _ => {
                let (path, unfinished) =
                    (folder.join(&name), folder.join(format!("{name}{UNFINISHED}")));
                save(&mut entry, &unfinished)?;
                fs::rename(&unfinished, &path)?;
            }
        }
    }
    match (is_complete, file_map) {
        (true, None) => bail!("the archive is incomplete: it has no {HARD_LINK_FILE}"),
        (true, file_map) => Ok(file_map),
        (false, _) => Ok(None),
    }
}

fn read_file_map(entry: &mut impl Read) -> anyhow::Result<BTreeMap<String, String>> {
    let mut text = String::new();
    entry.take(HARD_LINK_FILE_BYTES_MAX).read_to_string(&mut text)?;
    let mut file_map = BTreeMap::new();
    for line in text.lines() {
        let Some((relative_path, name)) = line.split_once('\t') else { continue };
        let is_below =
            Path::new(relative_path).components().all(|part| matches!(part, Component::Normal(_)));
        ensure!(
            is_below && is_file_name(name),
            "the archive has an invalid path: {name:?} at {relative_path:?}"
        );
        file_map.insert(relative_path.to_owned(), name.to_owned());
    }
    Ok(file_map)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            // As a liar would write it.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_cksum();
            archive.append(&header, content.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap()
    }

    fn unpacked(folder: &Path, bytes: Vec<u8>) -> anyhow::Result<Option<BTreeMap<String, String>>> {
        let (pieces, rest) = mpsc::channel(1);
        std::thread::spawn(move || drop(pieces.blocking_send(Ok(Bytes::from(bytes)))));
        unpack(Pieces::new(rest), folder)
    }

    #[test]
    fn the_last_part_says_where_the_files_belong() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(unpacked(folder.path(), archive(&[("a", "first")])).unwrap(), None);
        let last = archive(&[
            ("b", "second"),
            (HARD_LINK_FILE, "om.db/1.sst\ta\nom.db/2\tb\n"),
            (COMPLETE, ""),
        ]);
        let file_map = unpacked(folder.path(), last).unwrap().unwrap();
        assert_eq!(file_map["om.db/1.sst"], "a");
        assert_eq!(fs::read_to_string(folder.path().join(&file_map["om.db/2"])).unwrap(), "second");
        assert_eq!(held(folder.path()).unwrap().len(), 2);
    }

    #[test]
    fn a_broken_transfer_leaves_whole_files_only() {
        let folder = tempfile::tempdir().unwrap();
        let mut bytes = archive(&[("a", "first"), ("b", &"x".repeat(2_000))]);
        bytes.truncate(2_000);
        assert!(unpacked(folder.path(), bytes).is_err());
        assert_eq!(held(folder.path()).unwrap(), ["a"]);
    }

    #[test]
    fn nothing_is_written_outside_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["../out", "/tmp/out", "a/b", ".."] {
            let error = unpacked(folder.path(), archive(&[(name, "x")])).unwrap_err().to_string();
            assert!(error.contains("invalid file name"), "{error}");
        }
        for line in ["../om.db/1\ta", "om.db/1\t../a"] {
            let error = unpacked(folder.path(), archive(&[(HARD_LINK_FILE, line), (COMPLETE, "")]));
            assert!(error.unwrap_err().to_string().contains("invalid path"));
        }
        assert!(held(folder.path()).unwrap().is_empty());
    }
}
