//! `backup.json`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, ensure};
use ozone_daemon::archive::Throttled;
use ozone_daemon::durable;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::Daemon;

pub const NAME: &str = "backup.json";
pub const FORMAT: u32 = 1;
const READ_BYTES: usize = 128 << 10;

/// By their path below the daemon's directory.
pub type Files = BTreeMap<String, Stored>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    pub format: u32,
    pub cluster_id: String,
    /// When the backup began, since 1970.
    pub taken_millis: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub om_service: Option<String>,
    pub om: Files,
    pub scm: Files,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stored {
    /// Below the backup's directory.
    pub path: PathBuf,
    pub bytes: u64,
    pub sha256: String,
}

impl Stored {
    /// Reads the file at no more than `bytes_per_second`; 0 means no limit.
    pub fn of(directory: &Path, path: PathBuf, bytes_per_second: u64) -> io::Result<Self> {
        let mut file = Throttled::new(File::open(directory.join(&path))?, bytes_per_second);
        let (mut hash, mut buffer, mut bytes) = (Sha256::new(), vec![0; READ_BYTES], 0);
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(Self { path, bytes, sha256: hex::encode(hash.finalize()) }),
                count => {
                    hash.update(&buffer[..count]);
                    bytes += count as u64;
                }
            }
        }
    }

    pub fn is_intact(&self, directory: &Path, bytes_per_second: u64) -> anyhow::Result<bool> {
        match Self::of(directory, self.path.clone(), bytes_per_second) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => {
                let failed = || format!("failed to read {}", directory.join(&self.path).display());
                Ok(found.with_context(failed)? == *self)
            }
        }
    }
}

impl Manifest {
    pub fn read(directory: &Path) -> anyhow::Result<Option<Self>> {
        let path = directory.join(NAME);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.with_context(|| format!("failed to read {}", path.display()))?,
        };
        let corrupt = || {
            format!(
                "{} is corrupt; use another backup, or delete this file to take a new one here",
                path.display()
            )
        };
        let value: serde_json::Value = serde_json::from_slice(&text).with_context(corrupt)?;
        ensure!(
            value["format"] == FORMAT,
            "{} has an unsupported format; it was written by another release or program",
            path.display()
        );
        let manifest: Self = serde_json::from_value(value).with_context(corrupt)?;
        let is_below =
            |path: &Path| path.components().all(|part| matches!(part, Component::Normal(_)));
        let mut files = manifest.om.iter().chain(&manifest.scm);
        ensure!(
            files
                .all(|(relative_path, file)| is_below(relative_path.as_ref())
                    && is_below(&file.path)),
            corrupt()
        );
        Ok(Some(manifest))
    }

    pub fn write(&self, directory: &Path) -> anyhow::Result<()> {
        Ok(durable::replace(&directory.join(NAME), &serde_json::to_vec_pretty(self)?)?)
    }

    pub fn files(&self, daemon: Daemon) -> &Files {
        match daemon {
            Daemon::OzoneManager => &self.om,
            Daemon::Scm => &self.scm,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup_with(relative_path: &str) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("file"), "rows").unwrap();
        let om =
            [(relative_path.to_owned(), Stored::of(directory.path(), "file".into(), 0).unwrap())]
                .into();
        let cluster_id = "CID-1".to_owned();
        let manifest = Manifest {
            format: FORMAT,
            cluster_id,
            taken_millis: 0,
            om_service: None,
            om,
            scm: Files::new(),
        };
        manifest.write(directory.path()).unwrap();
        directory
    }

    #[test]
    fn a_backup_with_a_changed_byte_is_not_restored() {
        let directory = backup_with("om.db/1.sst");
        assert_eq!(crate::open(directory.path(), Daemon::OzoneManager).unwrap().files.len(), 1);
        fs::write(directory.path().join("file"), "rowz").unwrap();
        let error = crate::open(directory.path(), Daemon::OzoneManager).unwrap_err().to_string();
        assert!(error.starts_with("the backup is corrupt"), "{error}");
    }

    #[test]
    fn a_manifest_cannot_place_a_file_outside_the_daemons_directory() {
        let directory = backup_with("om.db/../../1.sst");
        crate::open(directory.path(), Daemon::OzoneManager).unwrap_err();
    }
}
