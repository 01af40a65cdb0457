//! Tests of the repository itself; see `tests/`. Nothing here is linked into anything.

use std::fs;
use std::path::{Path, PathBuf};

/// The directories of the crates in `directory`, and in its folders of layers.
pub fn crates(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    let paths = entries.map(|entry| entry.path());
    paths
        .flat_map(|path| if path.join("Cargo.toml").exists() { vec![path] } else { crates(&path) })
        .collect()
}
