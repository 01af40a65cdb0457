//! The file in `om.db` that lets a stream continue after a restart: the cursor, and the frames that are not archived yet.
//!
//! The journal is not synced with each batch. If it does not end at the database's sequence number, as after a power cut or another
//! program's writes, a new stream begins. A checkpoint of the database does not include the journal.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use prost::Message;

pub use crate::schemas::archive::{Cursor, JournalRecord as Record};

const NAME: &str = "ARCHIVE-JOURNAL";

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
