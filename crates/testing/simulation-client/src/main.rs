//! A long-lived `ofs://` client for tests/simulation: `simulation-client CONF_DIR [KEY=VALUE]...`.
//!
//! Each line of the input is a [`Request`] in JSON. Requests run concurrently, and each is answered by one line with its `id`
//! and either a `value` or an `error`. The log goes to the standard error.

mod replicas;
mod session;

use std::io;
use std::rc::Rc;

use anyhow::Context;
use ozone_client::OmAddress;
use ozone_client::fs::{FsError, OzoneFileSystem};
use ozone_config::{Configuration, Sources};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::{LocalSet, spawn_local};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::session::{Request, Session};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let filter: Targets = std::env::var("RUST_LOG").as_deref().unwrap_or("info").parse()?;
    let log = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(io::stderr);
    tracing_subscriber::registry().with(log).with(filter).init();

    let mut arguments = std::env::args().skip(1);
    let directory = arguments.next().context("usage: simulation-client CONF_DIR [KEY=VALUE]...")?;
    let conf = Configuration::load(&Sources {
        directory: Some(directory.into()),
        overrides: arguments.collect(),
        ..Sources::default()
    })?;
    let session = Session::new(OzoneFileSystem::rooted(&conf, &OmAddress::default())?);
    LocalSet::new().run_until(serve(Rc::new(session))).await
}

async fn serve(session: Rc<Session>) -> anyhow::Result<()> {
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.blocking_send(line)));
    while let Some(line) = lines.recv().await {
        let request: Request = serde_json::from_str(&line?)?;
        let session = session.clone();
        spawn_local(async move {
            let reply = match Box::pin(session.execute(&request)).await {
                Ok(value) => json!({ "id": request.id, "value": value }),
                Err(error) => json!({ "id": request.id, "error": describe(&error) }),
            };
            println!("{reply}");
        });
    }
    Ok(())
}

/// Describes an error. Its kind and the Ozone Manager's status let the caller distinguish a rejection from an unknown outcome.
fn describe(error: &FsError) -> Value {
    json!({
        "kind": format!("{:?}", error.kind()),
        "status": error.status().map(|status| status.as_str_name()),
        "message": error.to_string(),
    })
}
