//! Downloads and previews, below `/console/s3/download`.
//!
//! A download is a navigation, which cannot carry the header of a session. So a page first exchanges its session for a ticket to one
//! object, file or archive. The ticket works as long as that login does, which lets a browser resume a download or seek in a video.

mod archive;
mod file;
mod gzip;
mod names;
mod selection;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use ozone_config::{ConfigError, Configuration};
use ozone_gateway::{BudgetSetting, MemoryBudget};
use ozone_http::axum::Router;
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::{DefaultBodyLimit, Path, State};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderValue, StatusCode, header};
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::{get, post, put};
use serde_json::json;

use self::archive::Archive;
use self::selection::Source;
use self::turns::Turns;
use crate::access::{Access, Scope, Visitor};
use crate::cluster::Cluster;
use crate::gateway::Target;
use crate::login::Login;
use crate::objects;
use crate::relay;
use crate::reply::{self, Failure, Reply, parameter, required};
use crate::sessions::{self, LOGIN_LIFETIME, Sessions};

/// How long a download waits for memory. A browser does not retry a download that was throttled.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(20);
const SELECTION_BYTES_MAX: usize = 128 << 10;
/// The content security policy of a PDF preview. It has no sandbox, because a browser's PDF viewer does not load in one. The viewer runs in
/// an origin of its own, and only the console may frame it.
const PDF_POLICY: &str = "default-src 'none'; frame-ancestors 'self'";

enum Content {
    Object(Target),
    /// The path of a key in any volume, and the visitor who has requested it.
    File(String, Visitor),
    Archive(Arc<Archive>),
}

struct Ticket {
    /// The token of the login; empty if the visitor has needed none.
    session: String,
    content: Content,
}

struct Downloads {
    access: Arc<Access>,
    cluster: Arc<Cluster>,
    tickets: Sessions<Arc<Ticket>>,
    archives: Turns,
    budget: MemoryBudget,
}

/// Creates the memory budget for files that the console reads itself, and for the listings of archives. S3 objects only pass through, and need none.
pub fn budget(conf: &Configuration) -> Result<MemoryBudget, ConfigError> {
    let setting = BudgetSetting::CONSOLE;
    Ok(MemoryBudget::new(setting.read(conf)?, setting.key, ADMISSION_TIMEOUT))
}

pub fn routes(access: Arc<Access>, cluster: Arc<Cluster>, budget: MemoryBudget) -> Router {
    let (tickets, archives) = (Sessions::new(LOGIN_LIFETIME), Turns::default());
    Router::new()
        .route("/console/s3/download", post(ticket_to_object))
        .route("/console/s3/archive", post(ticket_to_archive))
        .route("/console/file", put(ticket_to_file))
        .route("/console/s3/download/{ticket}", get(download))
        .route("/console/s3/archive/{ticket}", get(progress).delete(cancel))
        .layer(DefaultBodyLimit::max(SELECTION_BYTES_MAX))
        .with_state(Arc::new(Downloads { access, cluster, tickets, archives, budget }))
}

fn expired() -> Failure {
    Failure(StatusCode::FORBIDDEN, "this download has expired".to_owned())
}

impl Downloads {
    fn user(&self, request: &Parts) -> String {
        self.access.logins.get(&request.headers).as_deref().map_or("", Login::name).to_owned()
    }

    fn issue(&self, request: &Parts, content: Content) -> Result<String, Failure> {
        let session = sessions::token(&request.headers).to_owned();
        self.tickets.open(&self.user(request), Arc::new(Ticket { session, content }))
    }

    async fn source(&self, request: &Parts) -> Result<Source, Failure> {
        self.access.logins.credentials(request).await?;
        Ok(Source {
            logins: Arc::clone(&self.access.logins),
            request: request.clone(),
            user: self.user(request),
            budget: self.budget.clone(),
        })
    }

    fn archive(&self, ticket: &str) -> Result<Arc<Archive>, Failure> {
        match self.tickets.get(ticket).as_deref() {
            Some(Ticket { content: Content::Archive(archive), .. }) => Ok(Arc::clone(archive)),
            _ => Err(expired()),
        }
    }
}

async fn ticket_to_object(State(this): State<Arc<Downloads>>, request: Parts) -> Reply {
    this.source(&request).await?;
    let target = objects::target(&request, |name| name == "versionId")?;
    Ok(reply::json(&json!({ "ticket": this.issue(&request, Content::Object(target))? })))
}

/// Issues a ticket to an archive. The selection is listed once, so that the page learns its size, or why it cannot be downloaded.
async fn ticket_to_archive(
    State(this): State<Arc<Downloads>>,
    request: Parts,
    body: Bytes,
) -> Reply {
    let (source, archive) = (this.source(&request).await?, Archive::new(reply::parse(&body)?));
    let bytes = archive.plan(&source, &this.archives).await?.bytes;
    let ticket = this.issue(&request, Content::Archive(Arc::new(archive)))?;
    Ok(reply::json(&json!({ "ticket": ticket, "bytes": bytes })))
}

async fn ticket_to_file(State(this): State<Arc<Downloads>>, request: Parts) -> Reply {
    let visitor = match this.access.admit(Scope::Delegated, &request).await {
        Ok((visitor, _)) => visitor,
        Err(rejection) => return Ok(*rejection),
    };
    let path = required(&request.uri, "path")?;
    let mut view = file::describe(&this.cluster.manager.of(&visitor)?, &path).await?;
    view["ticket"] = this.issue(&request, Content::File(path, visitor))?.into();
    Ok(reply::json(&view))
}

async fn progress(State(this): State<Arc<Downloads>>, Path(ticket): Path<String>) -> Reply {
    Ok(reply::json(&json!(this.archive(&ticket)?.progress())))
}

async fn cancel(State(this): State<Arc<Downloads>>, Path(ticket): Path<String>) -> Reply {
    this.archive(&ticket)?.cancel();
    this.tickets.close(&ticket);
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn download(
    State(this): State<Arc<Downloads>>,
    Path(ticket): Path<String>,
    mut request: Parts,
) -> Reply {
    let ticket = this.tickets.get(&ticket).ok_or_else(expired)?;
    sessions::set_token(&mut request.headers, &ticket.session);
    let source = async { this.source(&request).await.map_err(|_| expired()) };
    let (response, path) = match &ticket.content {
        Content::Object(target) => (object(&source.await?, target, &request).await?, &target.path),
        Content::File(path, visitor) => {
            let admitted = this.access.admit(Scope::Delegated, &request).await.ok();
            admitted.filter(|(now, _)| now.0 == visitor.0).ok_or_else(expired)?;
            let client = this.cluster.manager.of(visitor)?;
            (file::read(&client, path, &request.headers, this.budget.share()).await?, path)
        }
        Content::Archive(archive) => {
            let response = Arc::clone(archive).send(source.await?, &this.archives).await?;
            return Ok(relay::inert(response, &archive.file_name()));
        }
    };
    let is_pdf = parameter::<String>(&request.uri, "as")?.is_some_and(|kind| kind == "pdf");
    Ok(for_browser(relay::inert(response, path), path, is_pdf))
}

/// Relays the download of an object. With `If-Range`, the gateway sends the whole object if it has changed since the first part of a
/// resumed download.
async fn object(source: &Source, target: &Target, request: &Parts) -> Reply {
    let headers = relay::only(&request.headers, &["range", "if-range", "if-match"]);
    source.send(target, headers).await
}

/// Lets the browser decompress an object, unless its name says that it is compressed, and render it if the page has asked for a PDF
/// preview. The object's own content type never causes rendering.
fn for_browser(mut response: Response, path: &str, is_pdf: bool) -> Response {
    let is_shown = is_pdf && response.status().is_success();
    let headers = response.headers_mut();
    if gzip::is_decompressed(headers.get("x-object-encoding"), path) {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    if is_shown {
        headers.remove(header::CONTENT_DISPOSITION);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/pdf"));
        headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(PDF_POLICY));
    }
    response
}
