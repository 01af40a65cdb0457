//! The requests, and the files that stay open between them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use ozone_client::ClientError;
use ozone_client::fs::{CreateOptions, FileHandle, FileStatus, FsError, OzoneFileSystem};
use ozone_client::key::{KeyReader, KeyWriter};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::replicas;

/// A call with its arguments. Each call uses a few of the fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Request {
    pub id: u64,
    call: String,
    path: String,
    to: String,
    /// The caller's number for an open file. A writer or a stream takes one request at a time.
    handle: u64,
    /// The local file with the bytes to write, or for those that are read.
    buffer: PathBuf,
    offset: u64,
    length: u64,
    overwrite: bool,
    recursive: bool,
    force: bool,
    volume: String,
    bucket: String,
    snapshot: String,
}

type Handles<T> = RefCell<BTreeMap<u64, T>>;

pub struct Session {
    fs: OzoneFileSystem,
    writers: Handles<KeyWriter>,
    files: Handles<FileHandle>,
    streams: Handles<KeyReader>,
}

impl Session {
    pub fn new(fs: OzoneFileSystem) -> Self {
        let (writers, files, streams) = Default::default();
        Self { fs, writers, files, streams }
    }

    pub async fn execute(&self, request: &Request) -> Result<Value, FsError> {
        let Request { path, to, volume, bucket, snapshot, .. } = request;
        let (fs, client) = (&self.fs, self.fs.client());
        Ok(match request.call.as_str() {
            "status" => describe(&fs.status(path).await?),
            "list" => fs.list(path).await?.iter().map(describe).collect(),
            "mkdirs" => fs.mkdirs(path).await?.into(),
            "rename" => fs.rename(path, to).await?.into(),
            "move" => fs.move_to(path, to, request.overwrite).await.map(Value::from)?,
            "delete" => fs.delete(path, request.recursive).await?.into(),
            "remove" => fs.remove(path, request.recursive).await?.into(),
            "trash" => fs.trash().put(path).await?.into(),
            "recover_lease" => fs.recover_lease(path, request.force).await?.into(),
            "create_snapshot" => {
                client.create_snapshot(volume, bucket, Some(snapshot)).await?;
                Value::Null
            }
            "delete_snapshot" => {
                client.delete_snapshot(volume, bucket, snapshot).await.map(Value::from)?
            }
            "compare_replicas" => json!(replicas::compare(client, volume, bucket).await?),
            "create" | "create_file" | "append" => self.open_writer(request).await?.into(),
            "write" | "hsync" => self.write(request).await.map(Value::from)?,
            "close" => take(&self.writers, request)?.close().await.map(Value::from)?,
            "open" => {
                let file = fs.open_file(path).await?;
                let length = file.length();
                self.files.borrow_mut().insert(request.handle, file);
                length.into()
            }
            "seek" => self.seek(request).await.map(Value::from)?,
            "read" => self.read(request).await.map(Value::from)?,
            "drop" => {
                self.writers.borrow_mut().remove(&request.handle);
                self.files.borrow_mut().remove(&request.handle);
                self.streams.borrow_mut().remove(&request.handle);
                Value::Null
            }
            other => return Err(FsError::Illegal(format!("unknown call {other:?}"))),
        })
    }

    /// Creates a file or appends to it, and returns the position at which the writer begins.
    async fn open_writer(&self, request: &Request) -> Result<u64, FsError> {
        let options = CreateOptions::new(request.overwrite, request.recursive);
        let (writer, position) = match request.call.as_str() {
            "append" => self.fs.append(&request.path).await?,
            "create_file" => (self.fs.create_file(&request.path, options).await?, 0),
            _ => (self.fs.create(&request.path, request.length, request.overwrite).await?, 0),
        };
        self.writers.borrow_mut().insert(request.handle, writer);
        Ok(position)
    }

    /// Serves `write` and `hsync`. The writer stays open after an error, because an application may retry.
    async fn write(&self, request: &Request) -> Result<(), FsError> {
        let mut writer = take(&self.writers, request)?;
        let result = if request.call == "hsync" {
            writer.hsync().await
        } else {
            writer.write(std::fs::read(&request.buffer).map_err(ClientError::Io)?.into()).await
        };
        self.writers.borrow_mut().insert(request.handle, writer);
        Ok(result?)
    }

    /// Begins a stream over a range of an open file.
    async fn seek(&self, request: &Request) -> Result<(), FsError> {
        let file = take(&self.files, request)?;
        self.files.borrow_mut().insert(request.handle, file.clone());
        let stream = file.range(request.offset, request.length).await?;
        self.streams.borrow_mut().insert(request.handle, stream);
        Ok(())
    }

    /// Reads at least `length` bytes of the stream, or all that are left.
    async fn read(&self, request: &Request) -> Result<(), FsError> {
        let mut stream = take(&self.streams, request)?;
        let mut data = Vec::new();
        while (data.len() as u64) < request.length
            && let Some(piece) = stream.next().await?
        {
            data.extend_from_slice(&piece);
        }
        self.streams.borrow_mut().insert(request.handle, stream);
        Ok(std::fs::write(&request.buffer, data).map_err(ClientError::Io)?)
    }
}

fn take<T>(handles: &Handles<T>, request: &Request) -> Result<T, FsError> {
    let found = handles.borrow_mut().remove(&request.handle);
    found.ok_or_else(|| FsError::Illegal(format!("handle {} is closed or in use", request.handle)))
}

fn describe(status: &FileStatus) -> Value {
    json!({ "path": status.path, "is_directory": status.is_directory, "length": status.length })
}
