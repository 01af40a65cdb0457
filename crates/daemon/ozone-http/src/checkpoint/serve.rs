//! Sends a checkpoint.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use std::time::{SystemTime, UNIX_EPOCH};

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, FromRequest, Multipart, Request};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use http::{Method, StatusCode, header};
use ozone_daemon::archive::{Copy, Outgoing, PIECES_MAX};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::HARD_LINK_FILE;
use crate::{Callers, Pages};

/// The size limit of the form that lists the files a client already has, in bytes.
const FORM_BYTES_MAX: usize = 64 << 20;

/// A daemon whose database can be downloaded.
pub trait Source: Send + Sync + 'static {
    /// `om` or `scm`: the database is `NAME.db` in [`Self::directory`], and the version file `NAME/current/VERSION`.
    const NAME: &'static str;
    /// The subdirectory of [`Self::directory`] that holds Ozone snapshots, if any.
    const SNAPSHOTS: Option<&'static str> = None;

    /// The daemon's directory.
    fn directory(&self) -> &Path;

    /// The files in [`Self::directory`] that a backup needs beside the version file. Blocks on the disk.
    fn backup_files(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether this member leads. Unless the checkpoint `is_for_member`, it must also be ready, so that it has applied every
    /// acknowledged write. A member gets the rest from the log, and a new leader may need that member to become ready.
    ///
    /// # Errors
    /// The member does not lead, or is not ready. The message is for the client.
    fn check_leader(&self, is_for_member: bool) -> Result<(), String>;

    /// A checkpoint with every acknowledged write. Blocks on the disk.
    ///
    /// # Errors
    /// The database failed.
    fn checkpoint(&self) -> anyhow::Result<Copy>;
}

/// How files are named in the archive: by their own names, or by inode id with a map of paths.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    Own,
    ByPath,
}

/// What the client requested.
struct Wanted {
    names: Names,
    snapshots: bool,
    /// The `VERSION` file and [`Source::backup_files`], for a backup.
    version: bool,
    /// The files that the client already has, which are not sent.
    held: HashSet<String>,
}

/// Returns the `/dbCheckpoint` and `/v2/dbCheckpoint` routes.
pub fn routes<S: Source>(source: S) -> Pages {
    let source = Arc::new(source);
    let page = |path, names| {
        let source = source.clone();
        let handler = any(move |request: Request| respond(source.clone(), names, request));
        Pages::one(
            path,
            Callers::Administrators,
            handler.layer(DefaultBodyLimit::max(FORM_BYTES_MAX)),
        )
    };
    page("/v2/dbCheckpoint", Names::ByPath).merge(page("/dbCheckpoint", Names::Own))
}

async fn respond<S: Source>(source: Arc<S>, names: Names, request: Request) -> Response {
    let wanted = match wanted(names, request).await {
        Ok(wanted) => wanted,
        Err(rejection) => return rejection,
    };
    if let Err(message) = source.check_leader(wanted.snapshots && !wanted.version) {
        return (StatusCode::SERVICE_UNAVAILABLE, message).into_response();
    }
    let copying = source.clone();
    let copy = move || copying.checkpoint().map(|copy| (copy, copying.backup_files()));
    let copied = tokio::task::spawn_blocking(copy).await;
    let (copy, backup_files) = match copied.map_err(anyhow::Error::from).flatten() {
        Ok(copied) => copied,
        Err(error) => {
            tracing::error!(%error, "failed to create a checkpoint");
            return (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response();
        }
    };
    let (pieces, body) = mpsc::channel(PIECES_MAX);
    let directory = source.directory().to_owned();
    // The task must not keep the database open.
    drop(source);
    tokio::task::spawn_blocking(move || {
        let failed = pieces.clone();
        let archive = Outgoing::new(pieces);
        if let Err(error) = send::<S>(&directory, &copy, backup_files, &wanted, archive) {
            tracing::warn!(%error, "failed to send a checkpoint");
            // Fail the body, so that the client does not mistake a partial archive for a complete
            // one.
            let _ = failed.blocking_send(Err(error));
        }
    });
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let file = match names {
        Names::Own => format!("{}.db_checkpoint_{now}.tar", S::NAME),
        Names::ByPath => format!("{}.data-{now}.tar", S::NAME),
    };
    let headers = [
        (header::CONTENT_TYPE, "application/x-tar".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{file}\"")),
    ];
    (headers, Body::from_stream(ReceiverStream::new(body))).into_response()
}

/// The parameters, and the form of a `POST`.
async fn wanted(names: Names, request: Request) -> Result<Wanted, Response> {
    let query = request.uri().query().unwrap_or_default();
    let mut wanted = Wanted { names, snapshots: false, version: false, held: HashSet::new() };
    for (key, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*key {
            "includeSnapshotData" => wanted.snapshots = value.eq_ignore_ascii_case("true"),
            "includeVersionFile" => wanted.version = value.eq_ignore_ascii_case("true"),
            "toExcludeSST" => drop(wanted.held.insert(value.into_owned())),
            _ => {}
        }
    }
    if request.method() != Method::POST {
        return Ok(wanted);
    }
    let mut form =
        Multipart::from_request(request, &()).await.map_err(IntoResponse::into_response)?;
    while let Some(field) = form.next_field().await.map_err(IntoResponse::into_response)? {
        if field.name() == Some("toExcludeSST[]") {
            let name = field.text().await.map_err(IntoResponse::into_response)?;
            wanted.held.insert(name.trim().to_owned());
        }
    }
    Ok(wanted)
}

/// A file to send.
struct Sent {
    path: PathBuf,
    /// The file's path relative to the daemon's directory.
    relative_path: String,
}

fn send<S: Source>(
    directory: &Path,
    copy: &Copy,
    backup_files: Vec<String>,
    wanted: &Wanted,
    mut archive: Outgoing,
) -> io::Result<()> {
    let mut files = Vec::new();
    if let Some(snapshots) = S::SNAPSHOTS.filter(|_| wanted.snapshots) {
        find(&directory.join(snapshots), snapshots, &mut files)?;
    }
    if wanted.version {
        for relative_path in
            backup_files.into_iter().chain([format!("{}/current/VERSION", S::NAME)])
        {
            files.push(Sent { path: directory.join(&relative_path), relative_path });
        }
    }
    let database = format!("{}.db", S::NAME);
    find(copy.path(), &database, &mut files)?;
    let mut file_map = String::new();
    for Sent { path, relative_path } in files {
        let file = File::open(&path)?;
        let found = file.metadata()?;
        let name = match wanted.names {
            Names::Own => {
                relative_path.strip_prefix(&format!("{database}/")).unwrap_or(&relative_path).into()
            }
            Names::ByPath => {
                let name = id(&found);
                file_map.push_str(&format!("{relative_path}\t{name}\n"));
                name
            }
        };
        if !wanted.held.contains(&name) {
            archive.add(&name, found.len(), file)?;
        }
    }
    if wanted.names == Names::ByPath {
        archive.add(HARD_LINK_FILE, file_map.len() as u64, file_map.as_bytes())?;
    }
    archive.finish()
}

/// Returns a file's archive name as Java Ozone builds it, from device, inode and modification time.
fn id(file: &fs::Metadata) -> String {
    let written_ms = file.mtime() * 1_000 + file.mtime_nsec() / 1_000_000;
    format!("(dev={:x},ino={})-{written_ms}", file.dev(), file.ino())
}

/// The files below `path`, whose place is `relative_path`; none where there is no such folder.
fn find(path: &Path, relative_path: &str, files: &mut Vec<Sent>) -> io::Result<()> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let relative_path = format!("{relative_path}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            find(&entry.path(), &relative_path, files)?;
        } else {
            files.push(Sent { path: entry.path(), relative_path });
        }
    }
    Ok(())
}
