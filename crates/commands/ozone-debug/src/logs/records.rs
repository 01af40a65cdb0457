//! Splits a plain or gzip log file into records: a line that starts with a date, and the lines up to the next such line.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use anyhow::Context;
use flate2::bufread::MultiGzDecoder;
use ozone_cli::output::stderr_line;

/// A longer line is split, and a record of this size takes no further lines.
const RECORD_BYTES_MAX: usize = 16 << 20;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// What a file contained.
#[derive(Default)]
pub(super) struct Counts {
    pub valid: u64,
    pub malformed: u64,
}

/// Passes each record to `load`, which returns whether it is valid. Warns of those that are not.
pub(super) fn read(
    path: &Path,
    mut load: impl FnMut(&str) -> anyhow::Result<bool>,
) -> anyhow::Result<Counts> {
    let name = path.display();
    let failed = || format!("failed to read {name}");
    let mut reader = open(path).with_context(failed)?;
    let (mut counts, mut first_malformed) = (Counts::default(), None);
    let (mut bytes, mut record, mut record_line) = (Vec::new(), String::new(), 0);
    for number in 1_u64.. {
        bytes.clear();
        let is_end = match (&mut reader).take(RECORD_BYTES_MAX as u64).read_until(b'\n', &mut bytes)
        {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                stderr_line!("Warning: {name} is truncated at line {number}");
                true
            }
            length => length.with_context(failed)? == 0,
        };
        let line = String::from_utf8_lossy(&bytes);
        // Concatenated files have a byte order mark each, and a crash or `copytruncate` leaves zeros.
        let line = line.trim_matches(['\u{feff}', '\0', '\r', '\n']);
        if (is_end || starts_with_date(line)) && !record.is_empty() {
            if starts_with_date(&record) && load(&record)? {
                counts.valid += 1;
            } else {
                counts.malformed += 1;
                first_malformed.get_or_insert(record_line);
            }
            record.clear();
        }
        if is_end {
            break;
        }
        if record.is_empty() {
            record_line = number;
            record.push_str(line.trim_start());
        } else if record.len() < RECORD_BYTES_MAX {
            record.extend(["\n", line.trim()]);
        }
    }
    if let Some(line) = first_malformed {
        stderr_line!(
            "Warning: {name}: malformed entries skipped: {}, the first at line {line}",
            counts.malformed
        );
    }
    Ok(counts)
}

fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut file = BufReader::new(File::open(path)?);
    if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
        return Ok(Box::new(BufReader::new(MultiGzDecoder::new(file))));
    }
    Ok(Box::new(file))
}

/// Whether the text starts with `yyyy-MM-dd`.
pub(super) fn starts_with_date(text: &str) -> bool {
    let shape = text.bytes().take(10).map(|byte| if byte.is_ascii_digit() { b'0' } else { byte });
    shape.eq(*b"0000-00-00")
}
