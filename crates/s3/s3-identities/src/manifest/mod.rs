//! Users, groups, policies, providers, roles and buckets as a file describes them (`docs/s3/setup.md`).
//!
//! ```text
//!  file ─► parse ─► Manifest ─┐
//!                             ├─► resolve ─► wanted State ─┐
//!  OM ─► current State ───────┴────────────────────────────┴─► compare ─► Plan ─► OM
//!              └─► export ─► file
//! ```
//! Only `resolve` knows what a field means: a stated value is applied, and an omitted one stays as it is.
//! Only `compare` decides what differs, which changes widen access, and in which order they are safe. Everything is validated before the first change.

mod acl;
mod compare;
mod environment;
pub(crate) mod export;
pub(crate) mod parse;
mod plan;
mod resolve;
pub(crate) mod settings;
mod state;
mod statements;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use ozone_client::ClientError;
use serde_json::Value;

pub use compare::provider_changes;
pub use environment::Environment;
pub use export::{Export, export};
pub use plan::{Mode, Plan, Report};
pub use settings::{BucketRules, Properties, Setting};

/// Where a value was written, for messages: a file and a line, or an environment variable.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Place(String);

/// Why a manifest was not applied, or not in full.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// The manifest is invalid or does not fit the cluster. Nothing has been changed.
    #[error("{}: {}", .0.0, .1)]
    Mistake(Place, String),
    /// The state of the cluster could not be read. Nothing has been changed.
    #[error("{}: failed to read the state of the cluster: {}", .0.0, .1)]
    Lookup(Place, Box<ClientError>),
    /// A request has failed. The changes that were reported before it have been made.
    #[error("{}: failed to apply this: {}", .0.0, .1)]
    Request(Place, Box<ClientError>),
}

impl ManifestError {
    /// Whether a retry may succeed: the OMs did not respond, or have not all seen each other yet, as at the first start of a cluster.
    pub fn may_pass(&self) -> bool {
        let (Self::Lookup(_, error) | Self::Request(_, error)) = self else { return false };
        matches!(**error, ClientError::Rpc(..)) || crate::is_unsupported(error)
    }
}

impl Place {
    fn mistake(&self, message: impl fmt::Display) -> ManifestError {
        ManifestError::Mistake(self.clone(), message.to_string())
    }

    fn is_variable(&self) -> bool {
        self.0.starts_with("OZONIDE_") && !self.0.contains(':')
    }
}

/// An optional field of a manifest. Omitting it keeps the stored value, so its removal must be stated explicitly.
#[derive(Clone, Default, PartialEq, Debug)]
enum Stated<T> {
    #[default]
    Omitted,
    Removed,
    Set(T),
}

impl<T: Clone> Stated<T> {
    fn applied_to(&self, stored: Option<T>) -> Option<T> {
        match self {
            Self::Omitted => stored,
            Self::Removed => None,
            Self::Set(value) => Some(value.clone()),
        }
    }
}

/// The named entries of a collection. An entry without a value is to be removed.
type Entries<T> = Vec<(Place, String, Option<T>)>;

/// A policy and the result of its validation. An error counts only if the cluster has another text, because validation gets stricter from release to release.
#[derive(Clone, PartialEq)]
struct Document {
    text: String,
    stored: Result<String, (Place, String)>,
    /// The ways in which the policy probably does not do what its author expects.
    warnings: Vec<String>,
}

/// The policies of a user, group or role.
#[derive(Clone, Default, PartialEq)]
struct Rights {
    inline: Stated<Entries<Document>>,
    attached: Option<Vec<(Place, String)>>,
}

#[derive(Clone, Default, PartialEq)]
struct Key {
    secret: Option<String>,
    expires: Stated<u64>,
    policy: Stated<Document>,
    description: Option<String>,
    is_disabled: Option<bool>,
}

#[derive(Clone, Default, PartialEq)]
struct User {
    name: String,
    /// The secret of the access key whose id is the user's name.
    secret: Option<String>,
    loses_named_key: bool,
    path: Option<String>,
    is_disabled: Option<bool>,
    keys: Stated<Entries<Key>>,
    groups: Option<Vec<(Place, String)>>,
    rights: Rights,
}

#[derive(Clone)]
struct Provider {
    url: String,
    audiences: Option<Vec<String>>,
    keys: Stated<String>,
    certificates: Stated<String>,
    allows_http: Option<bool>,
    policy_claim: Stated<String>,
    role: Stated<String>,
}

#[derive(Clone)]
struct Role {
    name: String,
    path: Option<String>,
    trust: Option<Document>,
    rights: Rights,
    session_seconds_max: Option<u32>,
    tags: Option<BTreeMap<String, String>>,
    description: Option<String>,
}

#[derive(Clone, Default, PartialEq)]
struct Bucket {
    name: String,
    owner: Option<String>,
    /// The source volume and bucket, if this is a link.
    source: Option<(String, String)>,
    /// Whether the bucket is only created if it is missing. An existing one is then left unchanged.
    is_only_created: bool,
    is_versioned: Option<bool>,
    quota_bytes: Stated<i64>,
    policy: Stated<Document>,
    /// The stated settings. A setting without a value is to be removed.
    settings: Vec<(Place, Setting, Option<Value>)>,
}

impl Bucket {
    /// Whether the manifest sets or removes anything that a link would take from its source.
    fn has_settings(&self) -> bool {
        self.is_versioned.is_some()
            || self.quota_bytes != Stated::Omitted
            || self.policy != Stated::Omitted
            || !self.settings.is_empty()
    }
}

#[derive(Clone, Default)]
struct Guards {
    place: Place,
    access_control: Option<bool>,
    single_account: Option<bool>,
}

/// What a cluster should have.
#[derive(Clone, Default)]
pub struct Manifest {
    /// The sections that the file has. Only these are pruned.
    sections: BTreeSet<String>,
    /// Warnings about fields without a value, as a template with an unset variable leaves them. Such fields count as omitted.
    warnings: Vec<String>,
    guards: Guards,
    policies: Entries<Document>,
    users: Vec<(Place, User)>,
    groups: Vec<(Place, (String, Rights))>,
    providers: Vec<(Place, Provider)>,
    roles: Vec<(Place, Role)>,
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
