//! Names from earlier releases, kept so that programs that use them still compile.

pub use super::ResolvedPath as Place;
use super::{FsError, OzoneFileSystem, ResolvedPath};

impl OzoneFileSystem {
    /// The earlier name of [`Self::resolve_path`].
    ///
    /// # Errors
    /// See [`Self::resolve_path`].
    pub fn place(&self, path: &str) -> Result<ResolvedPath, FsError> {
        self.resolve_path(path)
    }
}
