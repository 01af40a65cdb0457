//! The state of this Ozone Manager for others, as a tar archive (`OMDBCheckpointServlet`).
//!
//! Members that are behind ask `/v2/dbCheckpoint`, where a file is named by its place on the leader's disk, so
//! that they can say which ones they have already. Recon and tools ask `/dbCheckpoint`, where the files of
//! `om.db` have their own names. Only the leader answers.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::{Method, StatusCode, header};
use ozone_daemon::archive::{Copy, Outgoing, PIECES_MAX};
use ozone_http::axum::Router;
use ozone_http::axum::body::Body;
use ozone_http::axum::extract::{DefaultBodyLimit, FromRequest, Multipart, Request};
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::any;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::database;
use crate::ids::now_ms;
use crate::raft_handle::RaftHandle;
use crate::tables::Tables;

/// Says where the files of an archive belong: lines of `place\tname`.
pub(super) const PLACES: &str = "hardLinkFile";
/// Ozone snapshots below the directory of the Ozone Manager.
const SNAPSHOTS: &str = "db.snapshots";
/// The longest list of files that somebody has already.
const FORM_BYTES_MAX: usize = 64 << 20;

/// How files are named.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    Own,
    ByPlace,
}

/// What somebody asked for.
struct Wanted {
    names: Names,
    snapshots: bool,
    /// Files that they have.
    held: HashSet<String>,
}

/// Both routes.
pub(crate) fn routes(raft: &Arc<RaftHandle>, tables: &Arc<Tables>) -> Router {
    let route = |names| {
        let (raft, tables) = (raft.clone(), tables.clone());
        any(move |request: Request| async move { answer(&raft, &tables, names, request).await })
    };
    Router::new()
        .route("/v2/dbCheckpoint", route(Names::ByPlace))
        .route("/dbCheckpoint", route(Names::Own))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
}

async fn answer(
    raft: &RaftHandle,
    tables: &Arc<Tables>,
    names: Names,
    request: Request,
) -> Response {
    if let Err(error) = raft.check_leader() {
        return (StatusCode::SERVICE_UNAVAILABLE, error.message).into_response();
    }
    let wanted = match wanted(names, request).await {
        Ok(wanted) => wanted,
        Err(refusal) => return refusal,
    };
    let copying = tables.clone();
    let copied = tokio::task::spawn_blocking(move || copying.checkpoint()).await;
    let copy = match copied.map_err(anyhow::Error::from).flatten() {
        Ok(copy) => copy,
        Err(error) => {
            tracing::error!(%error, "no copy of om.db for others");
            return (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")).into_response();
        }
    };
    let (pieces, body) = mpsc::channel(PIECES_MAX);
    let directory = tables.directory.clone();
    tokio::task::spawn_blocking(move || {
        let failed = pieces.clone();
        if let Err(error) = send(&directory, &copy, &wanted, Outgoing::new(pieces)) {
            tracing::warn!(%error, "the state of this Ozone Manager was not sent to its end");
            // A reader must not take what it has for the whole.
            let _ = failed.blocking_send(Err(error));
        }
    });
    let file = match names {
        Names::Own => format!("om.db_checkpoint_{}.tar", now_ms()),
        Names::ByPlace => format!("om.data-{}.tar", now_ms()),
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
    let mut wanted = Wanted { names, snapshots: false, held: HashSet::new() };
    for (key, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*key {
            "includeSnapshotData" => wanted.snapshots = value.eq_ignore_ascii_case("true"),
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
    /// Below the directory of the Ozone Manager.
    place: String,
}

fn send(directory: &Path, copy: &Copy, wanted: &Wanted, mut archive: Outgoing) -> io::Result<()> {
    let mut files = Vec::new();
    if wanted.snapshots {
        find(&directory.join(SNAPSHOTS), SNAPSHOTS, &mut files)?;
    }
    let database = database::path(Path::new("")).display().to_string();
    find(copy.path(), &database, &mut files)?;
    let mut places = String::new();
    for Sent { path, place } in files {
        let file = File::open(&path)?;
        let found = file.metadata()?;
        let name = match wanted.names {
            Names::Own => place.strip_prefix(&format!("{database}/")).unwrap_or(&place).into(),
            Names::ByPlace => {
                let name = id(&found);
                places.push_str(&format!("{place}\t{name}\n"));
                name
            }
        };
        if !wanted.held.contains(&name) {
            archive.add(&name, found.len(), file)?;
        }
    }
    if wanted.names == Names::ByPlace {
        archive.add(PLACES, places.len() as u64, places.as_bytes())?;
    }
    archive.finish()
}

/// As Java names them: where the file is on the disk, and when it was written.
fn id(file: &fs::Metadata) -> String {
    let written_ms = file.mtime() * 1_000 + file.mtime_nsec() / 1_000_000;
    format!("(dev={:x},ino={})-{written_ms}", file.dev(), file.ino())
}

/// The files below `path`, whose place is `place`; none where there is no such folder.
fn find(path: &Path, place: &str, files: &mut Vec<Sent>) -> io::Result<()> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let place = format!("{place}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            find(&entry.path(), &place, files)?;
        } else {
            files.push(Sent { path: entry.path(), place });
        }
    }
    Ok(())
}
