//! Finding the paths that match a pattern (`Globber`). Most callers need only [`OzoneFileSystem::glob`].

pub use super::pattern::{Pattern, PatternError, expand, unescape};
use super::{FileStatus, FsError, OzoneFileSystem};

/// A file system that a [`Glob`] can search. Both methods return [`FsError::NotFound`] for a missing path.
pub trait Tree {
    /// Returns the status of the file or directory at `path`.
    fn status(&self, path: &str) -> impl Future<Output = Result<FileStatus, FsError>> + Send;

    /// All entries of a directory; of a file, the file itself.
    fn list(&self, path: &str) -> impl Future<Output = Result<Vec<FileStatus>, FsError>> + Send;
}

impl Tree for OzoneFileSystem {
    async fn status(&self, path: &str) -> Result<FileStatus, FsError> {
        Box::pin(self.status(path)).await
    }

    async fn list(&self, path: &str) -> Result<Vec<FileStatus>, FsError> {
        Box::pin(self.list(path)).await
    }
}

/// An absolute path whose names are [`Pattern`]s. Use [`expand`] first if braces may contain a slash.
#[derive(Clone, Debug)]
pub struct Glob {
    /// Each name with a wildcard, after the plain names that precede it.
    wildcards: Vec<(String, Pattern)>,
    /// The literal path components after the last wildcard, each preceded by a slash.
    rest: String,
}

impl Glob {
    /// Parses a path.
    ///
    /// # Errors
    /// One of its names is not a valid pattern.
    pub fn new(path: &str) -> Result<Self, PatternError> {
        let (mut wildcards, mut rest) = (Vec::new(), String::new());
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let pattern = Pattern::new(name)?;
            if pattern.has_wildcard() {
                wildcards.push((std::mem::take(&mut rest), pattern));
            } else {
                rest.extend(["/", &unescape(name)]);
            }
        }
        Ok(Self { wildcards, rest })
    }

    /// Whether the glob contains a wildcard, and so can match more than one path.
    pub fn has_wildcard(&self) -> bool {
        !self.wildcards.is_empty()
    }

    /// The matches, in the order of the listings. Only the directories before a wildcard are listed.
    ///
    /// # Errors
    /// A lookup failed for another reason than a missing path.
    pub async fn find(&self, tree: &impl Tree) -> Result<Vec<FileStatus>, FsError> {
        let mut matches = vec![FileStatus { is_directory: true, ..FileStatus::default() }];
        for (plain, pattern) in &self.wildcards {
            for directory in directories(std::mem::take(&mut matches), plain) {
                let entries = unless_missing(tree.list(&directory).await)?.unwrap_or_default();
                // Listing a file returns the file itself, which is not a match.
                matches.extend(entries.into_iter().filter(|entry| {
                    entry.path != directory
                        && pattern.matches(entry.path.rsplit('/').next().unwrap_or_default())
                }));
            }
        }
        if !self.rest.is_empty() || !self.has_wildcard() {
            for path in directories(std::mem::take(&mut matches), &self.rest) {
                matches.extend(unless_missing(tree.status(&path).await)?);
            }
        }
        Ok(matches)
    }
}

/// Appends `below` to the path of each directory in `found`. The root's own path is empty.
fn directories(found: Vec<FileStatus>, below: &str) -> Vec<String> {
    let paths = found.into_iter().filter(|it| it.is_directory).map(|it| it.path + below);
    paths.map(|path| if path.is_empty() { "/".to_owned() } else { path }).collect()
}

fn unless_missing<T>(result: Result<T, FsError>) -> Result<Option<T>, FsError> {
    match result {
        Err(FsError::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}

impl OzoneFileSystem {
    /// The files and directories that match an absolute pattern such as `/vol/logs/2026-0[1-3]/*.{csv,json}`, sorted by path.
    /// See [`Pattern`] for the syntax.
    ///
    /// # Errors
    /// [`FsError::Illegal`] for an invalid or relative pattern, or see [`FsError`].
    pub async fn glob(&self, pattern: &str) -> Result<Vec<FileStatus>, FsError> {
        let mut found = Vec::new();
        for path in expand(pattern)? {
            if !path.starts_with('/') {
                return Err(FsError::Illegal(format!("The pattern must be absolute, got {path}")));
            }
            found.extend(Glob::new(&path)?.find(self).await?);
        }
        found.sort_by(|a, b| a.path.cmp(&b.path));
        found.dedup_by(|a, b| a.path == b.path);
        Ok(found)
    }
}
