//! An entry of a list of disks, as Hadoop reads it (`StorageLocation`, `Path`).
//!
//! ```text
//!  /data/1      file:///data/1      [SSD]/data/1      [ARCHIVE] file:///data/1/
//! ```
//! Percent signs stand for themselves, also in a URI.

use std::path::{Component, Path, PathBuf};

/// A directory and the kind of disk it is on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Location {
    /// The storage type in brackets before the path, in upper case; empty if absent.
    pub kind: String,
    /// The directory, absolute.
    pub path: PathBuf,
}

impl Location {
    /// `None` for what names no directory: an empty path, `/`, or a relative path in a URI.
    pub fn parse(entry: &str) -> Option<Self> {
        let (kind, path) = split_kind(entry.trim());
        Some(Self { kind: kind.to_ascii_uppercase(), path: local_path(path)? })
    }
}

/// Returns the directory that a setting names, as a path or a `file:` URI.
///
/// For most settings Java Ozone takes `file:///data/1` literally, as a directory `file:` below the
/// working directory. If that directory already holds data, it stays in use.
pub fn directory(value: &str) -> PathBuf {
    let literal = PathBuf::from(value);
    let (kind, path) = split_kind(value);
    let is_uri = path.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("file:"));
    if kind.is_empty() && !is_uri {
        return literal;
    }
    let Some(location) = Location::parse(value) else { return literal };
    if is_used(&literal) {
        tracing::warn!(
            used = %literal.display(), meant = %location.path.display(),
            "using a configured directory as a literal path, because that path already holds data; move the \
             data and configure a plain path"
        );
        return literal;
    }
    location.path
}

fn is_used(directory: &Path) -> bool {
    std::fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

/// `[KIND]path`; brackets with anything but a word in them belong to the path.
fn split_kind(entry: &str) -> (&str, &str) {
    let split = entry.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let is_word = |kind: &str| kind.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match split {
        Some((kind, path)) if is_word(kind) && !path.is_empty() => (kind, path.trim()),
        _ => ("", entry),
    }
}

/// Converts a path or URI to a normalized absolute path. Scheme and host are ignored, as in Java.
fn local_path(text: &str) -> Option<PathBuf> {
    let slash = text.find('/').unwrap_or(text.len());
    let (is_uri, rest) = match text.find(':') {
        Some(colon) if colon < slash => (true, text.get(colon + 1..)?),
        _ => (false, text),
    };
    let path = match rest.strip_prefix("//") {
        // After two slashes comes a host, which may be empty.
        Some(named) if !named.is_empty() => named.get(named.find('/')?..)?,
        _ => rest,
    };
    if path.is_empty() || (is_uri && !path.starts_with('/')) {
        return None;
    }
    let mut clean = PathBuf::new();
    for part in std::path::absolute(path).ok()?.components() {
        match part {
            Component::ParentDir => {
                clean.pop();
            }
            part => clean.push(part),
        }
    }
    (clean != Path::new("/")).then_some(clean)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What Java Ozone 2.2.0 makes of each.
    #[test]
    fn entries_mean_what_they_mean_to_hadoop() {
        for (entry, kind, path) in [
            ("/data/1", "", "/data/1"),
            ("file:///data/1", "", "/data/1"),
            ("file:/data/1", "", "/data/1"),
            ("FILE:///x", "", "/x"),
            ("file://host/data/1", "", "/data/1"),
            ("[SSD]file:///data/1", "SSD", "/data/1"),
            ("[ssd]/data/2", "SSD", "/data/2"),
            ("[SSD] /data/2", "SSD", "/data/2"),
            ("[RAM_DISK]/r", "RAM_DISK", "/r"),
            ("[]/x", "", "/x"),
            ("[ARCHIVE]file:/x/", "ARCHIVE", "/x"),
            ("/x//", "", "/x"),
            ("file:////x", "", "/x"),
            ("//data//1", "", "/1"),
            ("/a/../b", "", "/b"),
            ("/a/./b", "", "/a/b"),
            ("/data/a%20b", "", "/data/a%20b"),
            ("file:///data/a%20b", "", "/data/a%20b"),
            ("file:///data/a b", "", "/data/a b"),
            ("/data:1", "", "/data:1"),
            ("/[x]/y", "", "/[x]/y"),
            ("/a#b?c", "", "/a#b?c"),
        ] {
            let expected = Location { kind: kind.to_owned(), path: PathBuf::from(path) };
            assert_eq!(Location::parse(entry), Some(expected), "{entry}");
        }
        for entry in ["", "/", "file:data", "file://data", "file:///"] {
            assert_eq!(Location::parse(entry), None, "{entry}");
        }
    }

    #[test]
    fn relative_directories_are_below_the_working_directory() {
        let here = std::env::current_dir().unwrap();
        for entry in ["data/rel", "./data/rel", "x/../data/rel"] {
            assert_eq!(Location::parse(entry).unwrap().path, here.join("data/rel"), "{entry}");
        }
        assert_eq!(Location::parse("disk[1]").unwrap().path, here.join("disk[1]"));
    }

    #[test]
    fn a_uri_in_any_setting_is_the_folder_it_means() {
        assert_eq!(directory("file:///no/such"), PathBuf::from("/no/such"));
        assert_eq!(directory("/no/such"), PathBuf::from("/no/such"));
        assert_eq!(directory("[SSD]/no/such"), PathBuf::from("/no/such"));
        assert_eq!(directory("no/such"), PathBuf::from("no/such"));
    }
}
