//! Empty files that hold inodes back for the time when other software has taken all the rest.
//!
//! Blocks are deleted only in a closed container, and closing one creates a file. So without these, a file system that has no
//! free inode would never get one back.

use std::path::Path;

use ozone_host::Host;

use super::{INODE_RESERVE, Volume};
use crate::destroy;

const RESERVE_FILES: u64 = 32;

impl Volume {
    /// Fills the reserve while inodes are plenty, and releases it when they run out. Blocks.
    pub fn manage_inode_reserve(&self) {
        let (host, reserve) = (&self.host, self.cluster_dir.join(INODE_RESERVE));
        release_if_exhausted(host, &self.cluster_dir);
        let is_plenty = host.inodes(&self.root).is_some_and(|it| it.spare() > 2 * RESERVE_FILES);
        if self.is_failed() || !is_plenty || host.exists(&reserve) {
            return;
        }
        let file = |number: u64| host.write(&reserve.join(number.to_string()), b"");
        let filled = host.create_dir(&reserve).and_then(|()| (0..RESERVE_FILES).try_for_each(file));
        if let Err(error) = filled {
            tracing::debug!(volume = %self.root.display(), %error, "failed to reserve inodes");
        }
    }
}

pub(super) fn release_if_exhausted(host: &Host, cluster_dir: &Path) {
    let is_exhausted = host.inodes(cluster_dir).is_some_and(|it| it.available < RESERVE_FILES / 2);
    if is_exhausted && destroy::inode_reserve(host, cluster_dir).is_ok() {
        tracing::warn!(path = %cluster_dir.display(), "the file system is out of inodes; released the reserve");
    }
}
