//! The file in `om.db` that lets a stream continue after a restart: the cursor, and the frames that are not archived yet.
//!
//! It is not synced with each batch. If it does not end at the database's sequence number, as after a power cut or another
//! program's writes, a new stream begins. A checkpoint of the database does not include it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use prost::Message;

use crate::format::{Base, Extent, Frame, Identity, Point};

const NAME: &str = "ARCHIVE-JOURNAL";

/// How far a stream is archived.
#[derive(Clone, PartialEq, Message)]
pub struct Cursor {
    #[prost(message, required, tag = "1")]
    pub writer: Identity,
    #[prost(fixed64, tag = "2")]
    pub stream: u64,
    #[prost(message, required, tag = "3")]
    pub archived: Point,
    /// The last log block.
    #[prost(message, optional, tag = "4")]
    pub tail: Option<Extent>,
    /// The checkpoint that its label names.
    #[prost(message, optional, tag = "5")]
    pub base: Option<Base>,
    /// The last checkpoint of an earlier stream, whose files the first one of this stream can reuse.
    #[prost(message, optional, tag = "6")]
    pub former_base: Option<Base>,
    /// The size of the log since `base`.
    #[prost(uint64, tag = "7")]
    pub log_bytes: u64,
}

/// Written before the batch that it describes.
#[derive(Clone, PartialEq, Message)]
pub struct Record {
    /// The database's sequence number after the batch.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    #[prost(message, repeated, tag = "2")]
    pub frames: Vec<Frame>,
    #[prost(message, optional, tag = "3")]
    pub cursor: Option<Cursor>,
}

#[derive(Default)]
pub struct Journal {
    path: PathBuf,
    /// `None` after a failed write, until the file is rewritten.
    file: Option<File>,
    pub bytes: usize,
}

impl Journal {
    /// The journal of a database, and its records up to the first torn one.
    pub fn open(database: &Path) -> (Self, Vec<Record>) {
        let path = database.join(NAME);
        let mut rest = Bytes::from(fs::read(&path).unwrap_or_default());
        let records = std::iter::from_fn(|| {
            let (length, checksum) = (rest.try_get_u32().ok()? as usize, rest.try_get_u32().ok()?);
            let is_intact = length > 0 && crc32fast::hash(rest.get(..length)?) == checksum;
            Record::decode(is_intact.then(|| rest.split_to(length))?).ok()
        });
        let records = records.collect();
        (Self { path, file: None, bytes: 0 }, records)
    }

    pub fn remove(self) -> io::Result<()> {
        fs::remove_file(self.path)
    }

    pub fn is_open(&self) -> bool {
        self.file.is_some()
    }

    pub fn append(&mut self, record: &Record) -> io::Result<()> {
        let (Some(mut file), encoded) = (self.file.take(), encode(record)) else { return Ok(()) };
        file.write_all(&encoded)?;
        (self.file, self.bytes) = (Some(file), self.bytes + encoded.len());
        Ok(())
    }

    /// Replaces all records by one.
    pub fn rewrite(&mut self, record: &Record) -> io::Result<()> {
        let (draft, encoded) = (self.path.with_added_extension("new"), encode(record));
        self.file = None;
        let mut file = File::create(&draft)?;
        file.write_all(&encoded).inspect_err(|_| drop(fs::remove_file(&draft)))?;
        fs::rename(draft, &self.path)?;
        (self.file, self.bytes) = (Some(file), encoded.len());
        Ok(())
    }
}

fn encode(record: &Record) -> Vec<u8> {
    let body = record.encode_to_vec();
    [&(body.len() as u32).to_be_bytes()[..], &crc32fast::hash(&body).to_be_bytes(), &body].concat()
}
