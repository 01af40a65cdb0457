//! `dfsg` and `dfsv`: write files, and compare each with the first (`HadoopFsGenerator`, `HadoopFsValidator`).

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::{Args, ValueEnum};
use om_proto::Status;

use super::{PathOptions, Root};
use crate::content::Content;
use crate::engine::{self, Load, Plan, Step};
use crate::key::ockv::Reference;
use crate::options::{BaseOptions, size};
use crate::{Context, FreonError, report};

/// Options of `dfsg`.
#[derive(Args, Debug)]
pub struct DfsgArgs {
    #[command(flatten)]
    base: BaseOptions,
    #[command(flatten)]
    root: PathOptions,
    /// File size, e.g. 10KB
    #[arg(short = 's', long, value_name = "fileSize", default_value = "10KB", value_parser = size)]
    size: u64,
    /// Size in bytes of the buffer that is repeated as content
    #[arg(long, value_name = "bufferSize", default_value_t = 10240)]
    buffer: usize,
    /// Bytes per write, with --sync
    #[arg(long, value_name = "copyBufferSize", default_value = "4096")]
    copy_buffer: NonZeroUsize,
    /// Sync operation after each write
    #[arg(long, value_name = "flushOrSync", default_value = "NONE")]
    sync: SyncMode,
}

/// In Ozone, hflush is hsync.
#[derive(Clone, Copy, PartialEq, Debug, ValueEnum)]
#[value(rename_all = "UPPER")]
enum SyncMode {
    None,
    Hflush,
    Hsync,
}

/// Options of `dfsv`.
#[derive(Args, Debug)]
pub struct DfsvArgs {
    #[command(flatten)]
    base: BaseOptions,
    #[command(flatten)]
    root: PathOptions,
}

struct Generator {
    root: Root,
    plan: Plan,
    content: Content,
    /// Bytes between two hsyncs.
    sync_bytes: Option<usize>,
    /// False once the Ozone Manager has rejected an hsync.
    has_hsync: AtomicBool,
}

/// Runs `dfsg`.
///
/// # Errors
/// See [`engine::run`].
pub fn generate(context: &Context<'_>, args: DfsgArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let root = Root::open(context.conf, &args.root.path).await?;
        root.fs.mkdirs(&root.child(&plan.prefix)).await?;
        let content = root.content(args.size, args.buffer);
        let sync_bytes = (args.sync != SyncMode::None).then_some(args.copy_buffer.get());
        let load =
            Generator { root, plan: plan.clone(), content, sync_bytes, has_hsync: true.into() };
        engine::run(context, plan, load).await
    })
}

impl Generator {
    async fn write(&self, path: &str) -> Result<(), FreonError> {
        let sync_bytes = self.sync_bytes.filter(|_| self.has_hsync.load(Ordering::Relaxed));
        let Some(sync_bytes) = sync_bytes else {
            return self.root.write(path, &self.content).await;
        };
        let (mut writer, mut offset) = (self.root.fs.create(path, 0, true).await?, 0);
        while let Some(piece) = self.content.piece(offset, sync_bytes) {
            offset += piece.len() as u64;
            writer.write(piece).await?;
            match writer.hsync().await {
                // Java Ozone's client goes on, too. The rejection has aborted this file.
                Err(error) if error.status() == Some(Status::NotSupportedOperation) => {
                    if self.has_hsync.swap(false, Ordering::Relaxed) {
                        report::log(&format!("Continuing without hsync: {error}"));
                    }
                    return self.root.write(path, &self.content).await;
                }
                synced => synced?,
            }
        }
        Ok(writer.close().await?)
    }
}

impl Load for Generator {
    fn timers(&self) -> Vec<&'static str> {
        vec!["file-create"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        let path = self.root.child(&self.plan.key(step.counter));
        step.time(0, self.write(&path)).await?;
        step.add_bytes(self.content.size());
        Ok(())
    }
}

struct Validator {
    root: Root,
    plan: Plan,
    reference: Reference,
}

/// Runs `dfsv`.
///
/// # Errors
/// See [`engine::run`].
pub fn validate(context: &Context<'_>, args: DfsvArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let root = Root::open(context.conf, &args.root.path).await?;
        let first = root.fs.open(&root.child(&plan.key(0))).await?;
        let reference = Reference::read(first, false).await?;
        engine::run(context, plan.clone(), Validator { root, plan, reference }).await
    })
}

impl Load for Validator {
    fn timers(&self) -> Vec<&'static str> {
        vec!["file-read"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        let path = self.root.child(&self.plan.key(step.counter));
        let read = async {
            let mut reader = self.root.fs.open(&path).await?;
            step.add_bytes(reader.length());
            Ok::<_, FreonError>(self.reference.matches(&mut reader).await?)
        };
        if step.time(0, read).await? { Ok(()) } else { Err(Reference::mismatch(&path)) }
    }
}
