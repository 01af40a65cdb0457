//! Stopping and starting a member of a running local cluster from another terminal: a line `stop om2` to the socket in the data
//! directory, a line back.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use crate::local::cluster::LocalCluster;
use crate::local::directory;

/// In the data directory.
pub const SOCKET: &str = "control";
/// Timeout for a control client to send its request line.
const LINE_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest line.
const LINE_BYTES_MAX: usize = 256;

/// `ozone local stop|start`.
#[derive(Args, Clone, Debug)]
pub struct MemberArgs {
    /// Name of the daemon, such as om1, scm2 or dn3
    pub name: String,
    /// Data directory of the cluster [default: ~/.ozone/local]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
}

/// Does what comes in, one after the other, for as long as the cluster runs.
pub async fn serve(cluster: &LocalCluster) {
    let path = cluster.directory().join(SOCKET);
    // Left by a run that was killed: the directory belongs to this process.
    let _ = std::fs::remove_file(&path);
    let listener = match UnixListener::bind(&path) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "failed to open the control socket; `ozone local stop` and `start` are unavailable");
            return std::future::pending().await;
        }
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                if let Err(error) = answer(cluster, stream).await {
                    tracing::debug!(%error, "failed to respond on the control socket");
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection on the control socket");
                tokio::time::sleep(LINE_TIMEOUT).await;
            }
        }
    }
}

async fn answer(cluster: &LocalCluster, stream: UnixStream) -> anyhow::Result<()> {
    let mut stream = BufReader::with_capacity(LINE_BYTES_MAX, stream);
    let bytes = tokio::time::timeout(LINE_TIMEOUT, stream.fill_buf()).await??;
    let line = String::from_utf8_lossy(bytes).trim().to_owned();
    let done = match line.split_once(' ') {
        Some(("stop", name)) => cluster.switch(name, false).await,
        Some(("start", name)) => cluster.switch(name, true).await,
        _ => Err(anyhow::anyhow!("invalid control request: {line:?}")),
    };
    let text = match done {
        Ok(text) => format!("ok {text}\n"),
        Err(error) => format!("no {error:#}\n"),
    };
    stream.write_all(text.as_bytes()).await?;
    Ok(())
}

/// Has the cluster of `args` stop or start a member.
///
/// # Errors
/// No cluster runs there, or it could not.
pub async fn ask(args: &MemberArgs, verb: &str) -> anyhow::Result<String> {
    let directory = match &args.data_dir {
        Some(directory) => directory.clone(),
        // The cluster whose configuration is in use, as the start of one advises.
        None => match std::env::var_os("OZONE_CONF_DIR").map(PathBuf::from) {
            Some(conf) if conf.with_file_name(SOCKET).exists() => conf.with_file_name(""),
            _ => directory::chosen(None)?,
        },
    };
    let stream = UnixStream::connect(directory.join(SOCKET)).await.with_context(|| {
        format!(
            "no cluster is running from {}; start one with `ozone local run`",
            directory.display()
        )
    })?;
    let mut stream = BufReader::new(stream);
    stream.write_all(format!("{verb} {}\n", args.name).as_bytes()).await?;
    let mut text = String::new();
    stream.read_line(&mut text).await?;
    match text.trim_end().split_once(' ') {
        Some(("ok", text)) => Ok(text.to_owned()),
        Some((_, reason)) => bail!("{reason}"),
        None => bail!("the cluster stopped before it responded"),
    }
}
