//! Users, groups, providers, roles and buckets as a file describes them (`docs/s3/setup.md`).
//!
//! The whole manifest is validated, also against the cluster, before the first change. Applying it deletes nothing, and a second
//! time changes nothing.

mod apply;
mod environment;
mod parse;
#[cfg(test)]
mod tests;
mod updates;
mod yaml;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use om_proto::identity::RoleChange;
use ozone_client::ClientError;

pub use apply::Plan;
pub use environment::Environment;
use updates::{KeyUpdate, ProviderUpdate};

/// A file and a line, or a variable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Place(String);

/// Why a manifest was not applied, or not in full.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// Nothing has been changed.
    #[error("{}: {}", .0.0, .1)]
    Mistake(Place, String),
    /// Nothing has been changed either.
    #[error("{}: failed to read the state of the cluster: {}", .0.0, .1)]
    Lookup(Place, Box<ClientError>),
    /// What precedes the place has been applied.
    #[error("{}: failed to apply this: {}", .0.0, .1)]
    Request(Place, Box<ClientError>),
}

impl ManifestError {
    /// Whether the OMs did not respond, or have not all been seen yet, as at the first start of a cluster.
    pub fn may_pass(&self) -> bool {
        let (Self::Lookup(_, error) | Self::Request(_, error)) = self else { return false };
        matches!(**error, ClientError::Rpc(..)) || crate::is_unsupported(error)
    }
}

impl Place {
    fn mistake(&self, message: impl fmt::Display) -> ManifestError {
        ManifestError::Mistake(self.clone(), message.to_string())
    }
}

/// Documents by name, as they are stored.
type Policies = BTreeMap<String, String>;

#[derive(Clone, Default, PartialEq)]
struct User {
    name: String,
    /// Of the key with the user's name.
    secret: Option<String>,
    keys: Vec<(Place, KeyUpdate)>,
    groups: Vec<String>,
    policies: Policies,
}

#[derive(Clone, Default, PartialEq)]
struct Bucket {
    name: String,
    owner: Option<String>,
    /// If it exists, it stays as it is.
    is_only_created: bool,
    is_versioned: bool,
    quota_bytes: Option<i64>,
    policy: Option<String>,
}

/// What a cluster should have.
#[derive(Clone, Default)]
pub struct Manifest {
    users: Vec<(Place, User)>,
    groups: Vec<(Place, (String, Policies))>,
    providers: Vec<(Place, ProviderUpdate)>,
    roles: Vec<(Place, RoleChange)>,
    buckets: Vec<(Place, Bucket)>,
}

impl Manifest {
    /// Reads a YAML or JSON file, or the standard input for `-`. The files that it names are relative to it.
    ///
    /// # Errors
    /// The first mistake.
    pub fn read(path: &Path) -> Result<Self, ManifestError> {
        let name = if path == Path::new("-") {
            "standard input".to_owned()
        } else {
            path.display().to_string()
        };
        let text = read_text(path).map_err(|error| Place(name.clone()).mistake(error))?;
        let variable = |name: &str| std::env::var(name).ok();
        parse::manifest(&yaml::parse(&name, &text)?, path.parent().unwrap_or(path), &variable)
    }
}

/// Reads a text file in any Unicode encoding, or the standard input for `-`.
///
/// # Errors
/// The reason, without the file's name.
pub fn read_text(path: &Path) -> Result<String, String> {
    use std::io::Read;
    const BYTES_MAX: u64 = 16 << 20;
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(|error| error.to_string())?),
    };
    let mut bytes = Vec::new();
    if source.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())? as u64
        > BYTES_MAX
    {
        return Err(format!("the file must not exceed {} MB", BYTES_MAX >> 20));
    }
    ozone_config::decode_text(&bytes).map_err(|error| error.to_string())
}
