//! The test of a disk: a file is written, synced, read back and removed.

use std::io;

use ozone_host::OpenMode;

use super::Volume;
use crate::destroy;

impl Volume {
    pub(super) fn probe(&self) -> io::Result<()> {
        let path = self.checks_dir().join(format!("disk-check-{:016x}", self.host.random()));
        let written = self.host.random_bytes();
        let file = self.host.open(&path, OpenMode::Truncate)?;
        let read = file.write_all_at(&written, 0).and_then(|()| file.sync_all());
        let read = read.and_then(|()| self.host.read(&path));
        destroy::scratch(self, &path)?;
        if read? == written {
            return Ok(());
        }
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the disk returned corrupt data for the test file",
        ))
    }
}
