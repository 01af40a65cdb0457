//! A small local file, read at once.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use ozone_client::key::SMALL_BYTES_MAX;

/// All of a regular file that makes a small key; `None` for anything else, and for what cannot be read.
pub fn small(path: &Path) -> Option<Bytes> {
    up_to(SMALL_BYTES_MAX as u64, path)
}

/// The same with another limit, in bytes.
pub fn up_to(limit: u64, path: &Path) -> Option<Bytes> {
    let found = fs::metadata(path).ok().filter(|found| found.is_file() && found.len() <= limit)?;
    let mut data = Vec::with_capacity(found.len() as usize + 1);
    // It may have grown since.
    File::open(path).ok()?.take(limit + 1).read_to_end(&mut data).ok()?;
    (data.len() as u64 <= limit).then(|| data.into())
}
