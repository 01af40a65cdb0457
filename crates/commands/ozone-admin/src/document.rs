//! Policies, keys and certificates that a command reads from a file.

use std::path::Path;

use ozone_cli::failure::Failure;

/// Reads a file, or the standard input for `-`. `validate` returns the text to store.
pub fn read(
    file: &Path,
    validate: impl FnOnce(&str) -> Result<String, String>,
) -> Result<String, Failure> {
    let text = s3_identities::manifest::read_text(file).and_then(|text| validate(&text));
    text.map_err(|error| Failure::new(format!("{}: {error}", file.display())))
}
