//! Finalizing an upgrade on the disks.

use crate::ContainerStore;
use crate::volume::FormatError;

impl ContainerStore {
    /// Finalizes all working volumes to a layout version, which new containers then use. A retry
    /// resumes after an error. Blocks.
    ///
    /// # Errors
    /// I/O failed.
    pub fn finalize(&self, cluster_id: &str, layout: u32) -> Result<(), FormatError> {
        let usable = self.volumes().iter().filter(|volume| !volume.is_failed());
        usable.into_iter().try_for_each(|volume| volume.finalize(cluster_id, layout))
    }
}
