//! A small local file, read at once.

use std::fs::{self, File, Metadata};
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use ozone_client::key::SMALL_BYTES_MAX;

/// All of a regular file that makes a small key; `None` for anything else, and for what cannot be read.
pub fn small(path: &Path) -> Option<Bytes> {
    let found = fs::metadata(path).ok().filter(Metadata::is_file)?;
    (found.len() <= SMALL_BYTES_MAX as u64).then(|| listed(path, found.len()))?
}

/// All of a file that was seen to have `length` bytes; `None` if it is no regular one, has grown since, or cannot be read.
pub fn listed(path: &Path, length: u64) -> Option<Bytes> {
    // Pipes and devices have no length, and what is read from them is gone.
    if length == 0 && !fs::metadata(path).ok()?.is_file() {
        return None;
    }
    let mut data = Vec::with_capacity(length as usize + 1);
    File::open(path).ok()?.take(length + 1).read_to_end(&mut data).ok()?;
    (data.len() as u64 <= length).then(|| data.into())
}
