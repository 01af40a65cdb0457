//! Reads small local files into memory in one call.

use std::fs::{self, File, Metadata};
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use ozone_client::key::SMALL_BYTES_MAX;

/// Reads a whole regular file of at most `SMALL_BYTES_MAX` bytes. Returns `None` for any other
/// file, or if reading fails.
pub fn small(path: &Path) -> Option<Bytes> {
    let found = fs::metadata(path).ok().filter(Metadata::is_file)?;
    (found.len() <= SMALL_BYTES_MAX as u64).then(|| listed(path, found.len()))?
}

/// Reads a whole file that was listed with `length` bytes. Returns `None` if it is not a regular
/// file, has grown since, or cannot be read.
pub fn listed(path: &Path, length: u64) -> Option<Bytes> {
    // Pipes and devices report length 0, and reading them would consume their data.
    if length == 0 && !fs::metadata(path).ok()?.is_file() {
        return None;
    }
    let mut data = Vec::with_capacity(length as usize + 1);
    File::open(path).ok()?.take(length + 1).read_to_end(&mut data).ok()?;
    (data.len() as u64 <= length).then(|| data.into())
}
