//! `ddsg` and `dtsg`: nested directories, and trees with files (`HadoopNestedDirGenerator`, `HadoopDirTreeGenerator`).

use std::sync::atomic::{AtomicU64, Ordering};

use clap::{Args, value_parser};

use super::{PathOptions, Root};
use crate::content::Content;
use crate::engine::{self, Load, Step};
use crate::options::{BaseOptions, random_name, size};
use crate::{Context, FreonError, report};

/// Options of `ddsg`, which `dtsg` has too.
#[derive(Args, Debug)]
pub struct DdsgArgs {
    #[command(flatten)]
    base: BaseOptions,
    #[command(flatten)]
    root: PathOptions,
    /// Directory depth
    #[arg(short = 'd', long, value_name = "depth", default_value_t = 5)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    depth: u32,
    /// Subdirectories: of the last level for ddsg, of each directory for dtsg
    #[arg(short = 's', long, value_name = "span", default_value_t = 10)]
    span: u32,
    /// Length of a random name
    #[arg(short = 'l', long, alias = "nameLen", value_name = "length", default_value_t = 10)]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    name_len: u16,
}

/// Options of `dtsg`.
#[derive(Args, Debug)]
pub struct DtsgArgs {
    #[command(flatten)]
    shape: DdsgArgs,
    /// Files in each directory
    #[arg(short = 'c', long, alias = "fileCount", value_name = "fileCount", default_value_t = 2)]
    file_count: u32,
    /// File size, e.g. 10KB
    #[arg(short = 'g', long, alias = "fileSize", value_name = "fileSize")]
    #[arg(default_value = "4KB", value_parser = size)]
    file_size: u64,
    /// Size in bytes of the buffer that is repeated as content
    #[arg(short = 'b', long, value_name = "bufferSize", default_value_t = 1024)]
    buffer: usize,
}

struct Nested {
    root: Root,
    args: DdsgArgs,
}

/// Runs `ddsg`.
///
/// # Errors
/// See [`engine::run`].
pub fn ddsg(context: &Context<'_>, args: DdsgArgs) -> Result<(), FreonError> {
    let plan = args.base.plan()?;
    engine::block_on(async {
        let root = Root::open(context.conf, &args.root.path).await?;
        engine::run(context, plan, Nested { root, args }).await
    })
}

impl Load for Nested {
    fn timers(&self) -> Vec<&'static str> {
        Vec::new()
    }

    async fn step(&self, _: Step<'_>) -> Result<(), FreonError> {
        let DdsgArgs { depth, span, name_len, .. } = self.args;
        let names: Vec<String> = (0..depth).map(|_| random_name(name_len)).collect();
        let leaf = self.root.child(&names.join("/"));
        self.root.fs.mkdirs(&leaf).await?;
        for child in 1..=span {
            self.root.fs.mkdirs(&format!("{leaf}/{child}")).await?;
        }
        report::log(&format!(
            "Successfully created directories. Total Directories with level = {depth} and span = {span}"
        ));
        Ok(())
    }
}

struct Tree {
    root: Root,
    content: Content,
    args: DtsgArgs,
    directories: AtomicU64,
    files: AtomicU64,
}

/// Runs `dtsg`.
///
/// # Errors
/// See [`engine::run`].
pub fn dtsg(context: &Context<'_>, args: DtsgArgs) -> Result<(), FreonError> {
    let plan = args.shape.base.plan()?;
    if args.shape.span == 0 {
        return Err(FreonError::Usage("--span must be at least 1, got 0".to_owned()));
    }
    engine::block_on(async {
        let root = Root::open(context.conf, &args.shape.root.path).await?;
        let content = root.content(args.file_size, args.buffer);
        let load = Tree { root, content, args, directories: 0.into(), files: 0.into() };
        engine::run(context, plan, load).await
    })
}

impl Load for Tree {
    fn timers(&self) -> Vec<&'static str> {
        vec!["file-create"]
    }

    async fn step(&self, step: Step<'_>) -> Result<(), FreonError> {
        let DdsgArgs { depth, span, name_len, .. } = self.args.shape;
        // Directories to create, each by its parent and its level.
        let mut pending = vec![(self.root.path.clone(), 1)];
        while let Some((parent, level)) = pending.pop() {
            let directory = format!("{parent}/{}", random_name(name_len));
            self.root.fs.mkdirs(&directory).await?;
            self.directories.fetch_add(1, Ordering::Relaxed);
            for _ in 0..self.args.file_count {
                let file = format!("{directory}/{}", random_name(name_len));
                step.time(0, self.root.write(&file, &self.content)).await?;
                step.add_bytes(self.content.size());
                self.files.fetch_add(1, Ordering::Relaxed);
            }
            if level < depth {
                pending.extend((0..span).map(|_| (directory.clone(), level + 1)));
            }
        }
        report::log(&format!(
            "Successfully created directories & files. Total Dirs Count={}, Total Files Count={}",
            self.directories.load(Ordering::Relaxed),
            self.files.load(Ordering::Relaxed)
        ));
        Ok(())
    }
}
