//! A log file that is rotated and compressed daily and at a size limit. Rotated files are deleted
//! after 30 days. Names and limits follow Ozone's `log4j2` settings.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, Local, NaiveDate};
use flate2::Compression;
use flate2::write::GzEncoder;

/// The size at which the log file is rotated, in bytes.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// For how many days rotated log files are retained.
const KEPT_DAYS: usize = 30;
const KEPT: Duration = Duration::from_secs(KEPT_DAYS as u64 * 24 * 3600);

/// The file that is written now.
pub(super) struct RollingFile {
    path: PathBuf,
    file: BufWriter<File>,
    bytes: u64,
    day: NaiveDate,
}

fn day_of(time: SystemTime) -> NaiveDate {
    DateTime::<Local>::from(time).date_naive()
}

impl RollingFile {
    /// Opens the file at `path` for appending, creating it if needed.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let found = file.metadata()?;
        let day = day_of(if found.len() > 0 { found.modified()? } else { SystemTime::now() });
        Ok(Self { path: path.to_owned(), file: BufWriter::new(file), bytes: found.len(), day })
    }

    /// Appends a line logged at `time`, rotating the file first if that is due.
    pub fn write(&mut self, time: SystemTime, line: &str) -> io::Result<()> {
        let day = day_of(time);
        if self.bytes > 0 && (day > self.day || self.bytes >= FILE_BYTES_MAX) {
            self.file.flush()?;
            let aside = put_aside(&self.path, self.day)?;
            *self = Self::open(&self.path)?;
            let path = self.path.clone();
            thread::Builder::new().name("audit-gzip".to_owned()).spawn(move || {
                if let Err(error) = compress(&aside).and_then(|()| remove_old(&path)) {
                    tracing::warn!(path = %aside.display(), %error, "failed to compress a rotated audit log");
                }
            })?;
        }
        self.day = day.max(self.day);
        self.bytes += line.len() as u64;
        self.file.write_all(line.as_bytes())
    }

    /// Writes buffered lines to the file.
    pub fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Returns the `<name>-` prefix of rotated files.
fn prefix(path: &Path) -> String {
    format!("{}-", path.file_stem().unwrap_or_default().to_string_lossy())
}

/// Renames the file to `<name>-<day>-<number>.log`, with the first number that is free.
fn put_aside(path: &Path, day: NaiveDate) -> io::Result<PathBuf> {
    let mut number = 1;
    loop {
        let name = format!("{}{}-{number}.log", prefix(path), day.format("%Y-%m-%d"));
        let aside = path.with_file_name(name);
        if !aside.exists() && !aside.with_extension("log.gz").exists() {
            std::fs::rename(path, &aside)?;
            return Ok(aside);
        }
        number += 1;
    }
}

fn compress(path: &Path) -> io::Result<()> {
    let target = path.with_extension("log.gz");
    let mut compressed = GzEncoder::new(File::create(&target)?, Compression::default());
    io::copy(&mut File::open(path)?, &mut compressed)?;
    compressed.finish()?.sync_all()?;
    std::fs::remove_file(path)
}

/// Removes the old files, except those of the last [`KEPT_DAYS`] days that have any. A clock that jumps ahead makes all files look old.
fn remove_old(path: &Path) -> io::Result<()> {
    let Some(directory) = path.parent() else { return Ok(()) };
    let prefix = prefix(path);
    let day_in = |name: &str| {
        let dated = name.strip_prefix(&prefix)?.strip_suffix(".log.gz")?;
        NaiveDate::parse_and_remainder(dated, "%Y-%m-%d").ok().map(|(day, _)| day)
    };
    let mut by_day = BTreeMap::<NaiveDate, Vec<PathBuf>>::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if let Some(day) = entry.file_name().to_str().and_then(day_in) {
            by_day.entry(day).or_default().push(entry.path());
        }
    }
    for file in by_day.values().rev().skip(KEPT_DAYS).flatten() {
        if file.metadata()?.modified()?.elapsed().unwrap_or_default() > KEPT {
            std::fs::remove_file(file)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_new_day_begins_a_new_file_and_the_old_one_is_kept_compressed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("om-audit-h.log");
        let (today, day) = (SystemTime::now(), Duration::from_secs(24 * 3600));
        let mut file = RollingFile::open(&path).unwrap();
        file.write(today, "one\n").unwrap();
        file.write(today, "two\n").unwrap();
        file.write(today + day, "three\n").unwrap();
        file.flush().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "three\n");
        let old = format!("om-audit-h-{}-1.log.gz", day_of(today).format("%Y-%m-%d"));
        let (old, plain) = (path.with_file_name(&old), path.with_file_name(old.replace(".gz", "")));
        let deadline = Instant::now() + Duration::from_secs(30);
        while plain.exists() || !old.exists() {
            assert!(Instant::now() < deadline, "nothing was compressed");
            thread::yield_now();
        }
        let mut text = String::new();
        flate2::read::GzDecoder::new(File::open(old).unwrap()).read_to_string(&mut text).unwrap();
        assert_eq!(text, "one\ntwo\n");
    }

    #[test]
    fn the_last_thirty_days_are_kept_however_old_the_clock_makes_them() {
        let dir = tempfile::tempdir().unwrap();
        let file = |day: u32| dir.path().join(format!("om-audit-h-2020-01-{day:02}-1.log.gz"));
        for day in 1..=31 {
            File::create(file(day)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        remove_old(&dir.path().join("om-audit-h.log")).unwrap();
        assert_eq!((1..=31).filter(|day| !file(*day).exists()).collect::<Vec<_>>(), [1]);
    }
}
