//! `hg`: appends transactions to one file and waits for their hsync, as HBase does with its log (`HsyncGenerator`).
//!
//! An operation is one transaction. Those that wait at the same time share an hsync.

use std::sync::Arc;

use bytes::Bytes;
use clap::{Args, value_parser};
use ozone_client::ClientError;
use ozone_client::key::KeyWriter;
use tokio::sync::Mutex;

use super::Root;
use crate::content::Content;
use crate::engine::{self, Load, Step};
use crate::options::BaseOptions;
use crate::{Context, FreonError, report};

/// Options of `hg`.
#[derive(Args, Debug)]
pub struct HgArgs {
    #[command(flatten)]
    base: BaseOptions,
    /// Directory, as ofs://OM/VOLUME/BUCKET/… or o3fs://BUCKET.VOLUME[.OM]/…
    #[arg(long, value_name = "rootPath", default_value = "o3fs://bucket1.vol1")]
    path: String,
    /// Bytes per write
    #[arg(long, value_name = "writeSize", default_value_t = 8)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    bytes_per_write: u32,
    /// Writes before each hsync
    #[arg(long, value_name = "writesPerTransaction", default_value_t = 32)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    writes_per_transaction: u32,
}

struct Log {
    writer: KeyWriter,
    /// Transactions that are written.
    written: u64,
    /// Those of them that are durable.
    synced: u64,
}

struct Hsyncs {
    log: Arc<Mutex<Log>>,
    data: Bytes,
    writes: u32,
}

/// Runs `hg`.
///
/// # Errors
/// See [`engine::run`].
pub fn run(context: &Context<'_>, args: HgArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let root = Root::open(context.conf, &args.path).await?;
        let path = root.child(&plan.key(0));
        let writer = root.fs.create(&path, 0, true).await?;
        report::log(&format!("Created file for testing: {path}"));
        let log = Arc::new(Mutex::new(Log { writer, written: 0, synced: 0 }));
        let bytes = args.bytes_per_write as usize;
        let data = Content::new(bytes as u64, bytes, bytes).piece(0, bytes).unwrap_or_default();
        let load = Hsyncs { log: log.clone(), data, writes: args.writes_per_transaction };
        let outcome = engine::run(context, plan, load).await;
        let log = Arc::into_inner(log).expect("the workers have ended").into_inner();
        let closed = log.writer.close().await;
        outcome.and(closed.map_err(FreonError::from))
    })
}

impl Hsyncs {
    async fn append(&self) -> Result<u64, ClientError> {
        let mut log = self.log.lock().await;
        for _ in 0..self.writes {
            log.writer.write(self.data.clone()).await?;
        }
        log.written += 1;
        Ok(log.written)
    }

    async fn commit(&self) -> Result<(), ClientError> {
        let transaction = self.append().await?;
        // The lock is fair: the workers that waited for it append before this one syncs.
        let mut log = self.log.lock().await;
        if log.synced < transaction {
            log.writer.hsync().await?;
            log.synced = log.written;
        }
        Ok(())
    }
}

impl Load for Hsyncs {
    fn timers(&self) -> Vec<&'static str> {
        vec!["hsync-generator"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        step.time(0, self.commit()).await?;
        step.add_bytes(self.data.len() as u64 * u64::from(self.writes));
        Ok(())
    }
}
