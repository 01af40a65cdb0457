//! Reads the zip file of an export into memory.

use std::io::Read;
use std::path::Path;

use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ZipArchive};

/// The size limit of the zip file, and also of all its unpacked files together.
const BYTES_MAX: u64 = 256 << 20;

fn read_bounded(source: impl Read, bytes_max: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let count =
        source.take(bytes_max + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    match count as u64 > bytes_max {
        true => Err(format!("an export must not exceed {} MB", BYTES_MAX >> 20)),
        false => Ok(bytes),
    }
}

/// Returns the innermost folder, the name and the text of each file in the zip file.
pub(super) fn read(path: &Path) -> Result<Vec<(String, String, String)>, String> {
    let invalid = |error: rawzip::Error| format!("failed to read the zip file: {error}");
    let bytes =
        read_bounded(std::fs::File::open(path).map_err(|error| error.to_string())?, BYTES_MAX)?;
    let archive = ZipArchive::from_slice(&bytes).map_err(invalid)?;
    let (mut entries, mut files, mut bytes_left) = (archive.entries(), Vec::new(), BYTES_MAX);
    while let Some(entry) = entries.next_entry().map_err(invalid)? {
        let path = entry.file_path().try_normalize().map_err(invalid)?;
        let path: &str = path.as_ref();
        let mut parts = path.rsplit('/');
        let (name, folder) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        // An export that was unpacked and packed again may have a desktop's hidden files.
        if entry.is_dir() || name.starts_with('.') {
            continue;
        }
        let packed = archive.get_entry(entry.wayfinder()).map_err(invalid)?;
        let unpacked = match entry.compression_method() {
            CompressionMethod::DEFLATE => read_bounded(
                packed.verifying_reader(DeflateDecoder::new(packed.data())),
                bytes_left,
            ),
            CompressionMethod::STORE => {
                read_bounded(packed.verifying_reader(packed.data()), bytes_left)
            }
            _ => Err("only Deflate is supported".to_owned()),
        };
        let unpacked = unpacked.map_err(|error| format!("{path}: {error}"))?;
        bytes_left -= unpacked.len() as u64;
        let text =
            ozone_config::decode_text(&unpacked).map_err(|error| format!("{path}: {error}"))?;
        files.push((folder.to_owned(), name.to_owned(), text));
    }
    Ok(files)
}
