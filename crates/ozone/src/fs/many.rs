//! Small files of a directory, hundreds at once.
//!
//! The thread of the command reads and writes local files, one after the other; whatever waits for a cluster is a task.

use std::pin::pin;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use ozone_client::fs::{FsError, OzoneFileSystem};
use ozone_client::key::SMALL_BYTES_MAX;
use ozone_client::key::many::at_once;

use super::shell::Item;
use super::system::about;
use super::trouble::Trouble;
use super::walk::Outcome;
use crate::infile;

/// How the files are copied.
#[derive(Clone, Copy)]
pub struct Manner {
    /// Files on their way at once.
    pub count: usize,
    /// Files that are there are replaced.
    pub overwrite: bool,
    /// The directory is new: nothing can be in the way.
    pub is_new: bool,
    /// A cluster keeps one copy.
    pub single: bool,
}

/// How far a task got with a file.
enum Carried {
    /// It is on the cluster.
    Stored,
    /// It is to be written on this machine.
    Fetched(Bytes),
    /// It is not small after all, or cannot be read: the usual way copies it, or tells why not.
    Left,
}

/// Copies the small ones of `sources` into a directory. Returns each that was tried, with its copy.
pub fn copy<'a>(
    sources: &'a [Item],
    directory: &Item,
    manner: Manner,
) -> Vec<(&'a Item, Result<Item, Trouble>)> {
    let is_small = |item: &&Item| item.is_file() && item.length() <= SMALL_BYTES_MAX as u64;
    let small: Vec<&Item> = sources.iter().filter(is_small).collect();
    let runtime = directory.system.runtime().or_else(|| small.first()?.system.runtime());
    let Some(runtime) = runtime.filter(|_| small.len() > 1) else { return Vec::new() };
    let jobs = stream::iter(&small).map(|&source| {
        let local =
            source.system.local_path(&source.path).and_then(|path| infile::small(path.as_ref()));
        let (source, target) = (source.clone(), directory.new_child(source.path.name()));
        async move { (carry(&source, local, &target, manner).await, target) }
    });
    runtime.block_on(async {
        let mut done = Vec::with_capacity(small.len());
        let mut carried = pin!(at_once(manner.count, jobs).zip(stream::iter(&small)));
        while let Some(((carried, target), source)) = carried.next().await {
            let outcome = match carried {
                Ok(Carried::Stored) => Ok(()),
                Ok(Carried::Fetched(data)) => write_local(&target, data, manner),
                Ok(Carried::Left) => continue,
                Err(trouble) => Err(trouble),
            };
            done.push((*source, outcome.map(|()| target)));
        }
        done
    })
}

async fn carry(
    source: &Item,
    local: Option<Bytes>,
    target: &Item,
    manner: Manner,
) -> Result<Carried, Trouble> {
    let data = match source.system.ozone() {
        Some(fs) => Box::pin(fetch(fs, source)).await?,
        None => local,
    };
    let Some(data) = data else { return Ok(Carried::Left) };
    let Some(fs) = target.system.ozone() else { return Ok(Carried::Fetched(data)) };
    let (path, size) = (&target.path.path, data.len() as u64);
    if !manner.is_new {
        check_room(
            target,
            Box::pin(fs.status(path)).await.map(|found| found.is_directory),
            manner,
        )?;
    }
    let mut writer = match manner.single {
        true => fs.create_single(path, size, true).await?,
        false => fs.create(path, size, true).await?,
    };
    let failed = |error| about(&target.path.to_string(), error);
    writer.write(data).await.map_err(failed)?;
    writer.close().await.map_err(failed)?;
    Ok(Carried::Stored)
}

async fn fetch(fs: &OzoneFileSystem, source: &Item) -> Result<Option<Bytes>, Trouble> {
    let mut reader = fs.open(&source.path.path).await?;
    if reader.length() > SMALL_BYTES_MAX as u64 {
        return Ok(None);
    }
    let mut data = Vec::new();
    while let Some(piece) =
        reader.next().await.map_err(|error| about(&source.path.to_string(), error))?
    {
        data.extend_from_slice(&piece);
    }
    Ok(Some(data.into()))
}

fn write_local(target: &Item, data: Bytes, manner: Manner) -> Outcome {
    if !manner.is_new {
        let found = target.system.status(&target.path);
        check_room(target, found.map(|found| found.is_directory), manner)?;
    }
    let mut writer = target.system.create(&target.path, data.len() as u64, true)?;
    writer.write(data)?;
    writer.close()
}

fn check_room(target: &Item, is_directory: Result<bool, FsError>, manner: Manner) -> Outcome {
    match is_directory {
        Err(FsError::NotFound(_)) => Ok(()),
        Ok(false) if manner.overwrite => Ok(()),
        Ok(_) => Err(Trouble::exists(&target.text)),
        Err(error) => Err(error.into()),
    }
}
