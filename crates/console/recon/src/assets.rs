//! The files of the pages, inside the binary. They hold no data, so they need no authentication.

use std::borrow::Cow;

use ozone_http::axum::Router;
use ozone_http::axum::http::header;
use ozone_http::axum::routing::get;

macro_rules! embedded {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../assets/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = embedded![
    "activity.js",
    "app.js",
    "bucket.js",
    "buckets.js",
    "changes.js",
    "chart.js",
    "containers.js",
    "data.js",
    "datanodes.js",
    "deletion.js",
    "dialog.js",
    "dom.js",
    "dropped.js",
    "files.css",
    "folder.js",
    "format.js",
    "holders.js",
    "icon.svg",
    "index.html",
    "keys.js",
    "listing.js",
    "login.js",
    "me.js",
    "moves.js",
    "narrow.css",
    "object.js",
    "overview.js",
    "pages.css",
    "pipelines.js",
    "policies.js",
    "preview.js",
    "restores.js",
    "roles.js",
    "s3.js",
    "selection.js",
    "server.js",
    "style.css",
    "transfers.js",
    "treemap.js",
    "upload.js",
    "users.js",
    "verdicts.js",
    "volumes.js",
    "widgets.js",
];

pub fn routes() -> Router {
    FILES.iter().fold(Router::new(), |router, &(name, text)| {
        let file = get(move || async move {
            ([(header::CONTENT_TYPE, content_type(name))], content(name, text))
        });
        match name {
            "index.html" => router.route("/", file.clone()).route("/index.html", file),
            _ => router.route(&format!("/assets/{name}"), file),
        }
    })
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    }
}

/// A debug build reads the file from the directory in `OZONIDE_CONSOLE_ASSETS`, so that an edit needs no build.
fn content(name: &str, embedded: &'static str) -> Cow<'static, str> {
    let directory = std::env::var_os("OZONIDE_CONSOLE_ASSETS").filter(|_| cfg!(debug_assertions));
    let path = directory.map(|directory| std::path::Path::new(&directory).join(name));
    path.and_then(|path| std::fs::read_to_string(path).ok()).map_or(embedded.into(), Cow::Owned)
}
