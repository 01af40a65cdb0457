//! The audit file: one JSON record on each line. Files are rolled over, and never deleted.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use chrono::{DateTime, Local, Utc};

use super::event::{Event, Source};
use super::settings::FileSettings;

/// The fields of Java's date patterns, with their `strftime` equivalents.
const TIME_FIELDS: [(&str, &str); 6] =
    [("yyyy", "%Y"), ("MM", "%m"), ("dd", "%d"), ("HH", "%H"), ("mm", "%M"), ("ss", "%S")];

pub(super) struct AuditFile {
    settings: FileSettings,
    /// The current file, with its path and the time of its first record.
    open: Option<(File, PathBuf, DateTime<Utc>)>,
}

impl AuditFile {
    pub fn new(settings: FileSettings) -> Self {
        Self { settings, open: None }
    }

    /// Appends a batch of records. After a failure the next batch begins a new file, so that no record follows a torn line.
    pub fn append(&mut self, events: &[Arc<Event>], source: &Source) -> anyhow::Result<()> {
        let Some(now) = events.first().map(|event| event.time()) else { return Ok(()) };
        let mut lines = Vec::new();
        for event in events {
            serde_json::to_writer(&mut lines, &event.record(source))?;
            lines.push(b'\n');
        }
        let is_current = |(file, path, begun): &(File, PathBuf, DateTime<Utc>)| {
            let inode =
                |metadata: std::io::Result<std::fs::Metadata>| metadata.ok().map(|it| it.ino());
            // The inodes are compared because another program may have rotated the file.
            (now - *begun).to_std().unwrap_or_default() < self.settings.rollover
                && inode(file.metadata()) == inode(path.metadata())
        };
        let (mut file, path, begun) = match self.open.take().filter(is_current) {
            Some(open) => open,
            None => {
                let path =
                    self.settings.directory.join(expand(&self.settings.name, &source.host, now));
                (
                    create(&path)
                        .with_context(|| format!("failed to create {}", path.display()))?,
                    path,
                    now,
                )
            }
        };
        file.write_all(&lines).with_context(|| format!("failed to write to {}", path.display()))?;
        self.open = Some((file, path, begun));
        Ok(())
    }
}

/// Creates an audit file. As in Ranger, an existing `NAME.log` is first renamed to `NAME.1.log`, or to the next free number.
fn create(path: &Path) -> std::io::Result<File> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    if path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0) {
        let extension = path.extension().map(|it| format!(".{}", it.display())).unwrap_or_default();
        let numbered = (1u64..).map(|number| path.with_extension(format!("{number}{extension}")));
        numbered
            .into_iter()
            .find(|it| !it.exists())
            .map_or(Ok(()), |free| std::fs::rename(path, free))?;
    }
    OpenOptions::new().create(true).append(true).open(path)
}

/// Replaces `%app-type%`, `%hostname%` and `%time:PATTERN%`. Other tokens stay.
fn expand(name: &str, host: &str, now: DateTime<Utc>) -> String {
    let expand_part = |(position, part): (usize, &str)| match (part, part.strip_prefix("time:")) {
        _ if position % 2 == 0 => part.to_owned(),
        ("app-type", _) => "ozone".to_owned(),
        ("hostname", _) => host.to_owned(),
        (_, Some(pattern)) => {
            let format = TIME_FIELDS
                .iter()
                .fold(pattern.to_owned(), |format, (java, own)| format.replace(java, own));
            now.with_timezone(&Local).format(&format).to_string()
        }
        _ => format!("%{part}%"),
    };
    name.split('%').enumerate().map(expand_part).collect()
}
