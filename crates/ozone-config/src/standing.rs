//! What each setting does here, and which ones must not be passed over.
//!
//! `read.txt` lists the keys that the code reads; a test makes it from the sources. `standing.tsv` says of
//! all others why nothing reads them, a row for a key or, with `*` at its end, for a family of keys.
//! `guards.tsv` has those that guard rights or data: a daemon that knew nothing of them would leave open
//! what they close.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::LazyLock;

use crate::{ConfigError, Configuration, default_of, effective_default, load};

/// What comes of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It does what it does in Java Ozone.
    InEffect,
    /// There is nothing here that it could change; the text says why.
    WithoutMeaning(&'static str),
    /// What it is for is missing; the text says what that is.
    NotYet(&'static str),
}

/// Keys that the code reads.
pub(crate) static READ: LazyLock<HashSet<&'static str>> =
    LazyLock::new(|| include_str!("read.txt").lines().collect());

/// Keys of Ozone that have no default and stand in its code only.
pub(crate) static WITHOUT_DEFAULT: LazyLock<HashSet<&'static str>> =
    LazyLock::new(|| include_str!("without-default.txt").lines().collect());

/// Key or family, with its kind and a note.
static OTHERS: LazyLock<HashMap<&'static str, (&'static str, &'static str)>> =
    LazyLock::new(|| {
        let rows = include_str!("standing.tsv").lines().filter_map(|line| line.split_once('\t'));
        rows.filter_map(|(key, rest)| Some((key, rest.split_once('\t')?))).collect()
    });

/// Returns how Ozonide treats a configuration key, or `None` if neither Java Ozone nor Ozonide
/// defines the key.
pub fn standing(key: &str) -> Option<Standing> {
    let key = known(key)?;
    if READ.contains(key) {
        return Some(Standing::InEffect);
    }
    let (kind, note) = row_of(key)?.1;
    Some(if kind == "none" { Standing::WithoutMeaning(note) } else { Standing::NotYet(note) })
}

/// The row of a key, else that of the smallest family it belongs to.
pub(crate) fn row_of(key: &str) -> Option<(String, (&'static str, &'static str))> {
    let families = (0..=key.len()).rev().filter(|end| key.is_char_boundary(*end));
    let mut names =
        std::iter::once(key.to_owned()).chain(families.map(|end| format!("{}*", &key[..end])));
    names.find_map(|name| OTHERS.get(name.as_str()).map(|row| (name, *row)))
}

#[cfg(test)]
pub(crate) fn rows() -> impl Iterator<Item = &'static str> {
    OTHERS.keys().copied()
}

/// The key itself, or without the suffixes of a service and node (`ozone.om.address.service.om1`).
pub(crate) fn known(key: &str) -> Option<&str> {
    let exists = |key: &str| {
        default_of(key).is_some() || READ.contains(key) || WITHOUT_DEFAULT.contains(key)
    };
    // Hadoop's keys take no such suffixes: `hadoop.security.group.mapping.ldap.url` is a key of its own.
    if key.starts_with("hadoop.") {
        return exists(key).then_some(key);
    }
    let mut name = key;
    loop {
        if exists(name) {
            return Some(name);
        }
        name = &name[..name.rfind('.')?];
    }
}

/// A setting that is written and has no effect yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotYet {
    /// The key.
    pub key: String,
    /// File and line, or `-D`.
    pub place: String,
    /// What is missing.
    pub missing: &'static str,
}

impl fmt::Display for NotYet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} has no effect yet (not supported: {}); it is set in {}",
            self.key, self.missing, self.place
        )
    }
}

pub fn not_yet(conf: &Configuration) -> Vec<NotYet> {
    let written = conf.written().map(|(key, _)| key);
    written
        .filter_map(|key| match standing(key)? {
            Standing::NotYet(missing) if !is_default(conf, key) => {
                Some(NotYet { key: key.to_owned(), place: conf.place(key), missing })
            }
            _ => None,
        })
        .collect()
}

/// Which program asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Daemon {
    /// Ozone Manager.
    OzoneManager,
    /// Storage Container Manager.
    Scm,
    /// Datanode.
    Datanode,
}

impl Daemon {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::OzoneManager, Self::Scm, Self::Datanode];

    /// As `guards.tsv` calls it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::OzoneManager => "om",
            Self::Scm => "scm",
            Self::Datanode => "datanode",
        }
    }
}

/// A row of `guards.tsv`.
pub(crate) struct Guard {
    pub key: &'static str,
    pub daemons: &'static str,
    /// Values that need nothing which is missing, with `|` between them; after `>` a list of rights that
    /// must be among those of the value.
    pub safe: &'static str,
    pub asks_for: &'static str,
}

pub(crate) static GUARDS: LazyLock<Vec<Guard>> = LazyLock::new(|| {
    let row = |line: &'static str| {
        let mut parts = line.split('\t');
        let mut next = || parts.next().unwrap_or_default();
        Guard { key: next(), daemons: next(), safe: next(), asks_for: next() }
    };
    include_str!("guards.tsv").lines().map(row).collect()
});

/// Where the groups of a user come from.
const GROUPS: &str = "hadoop.security.group.mapping";
/// Lists of who may call a service stand here, too.
const POLICY_FILE: &str = "hadoop-policy.xml";

/// Refuses settings that guard rights or data and are not supported.
///
/// # Errors
/// All of them, with their places and the way out.
pub fn reject_unsupported_security(conf: &Configuration, name: &str) -> Result<(), ConfigError> {
    let mut found = Vec::new();
    for (key, _) in conf.written() {
        let guard = GUARDS.iter().find(|guard| guard.key == known(key).unwrap_or(key));
        let Some(guard) = guard.filter(|guard| ["all", name].contains(&guard.daemons)) else {
            continue;
        };
        let Some(value) = conf.get(key)? else { continue };
        let is_idle = key == GROUPS && !groups_affect_rights(conf)?;
        if !is_idle && !is_default(conf, key) && !is_safe(guard.safe, &value) {
            found.push(format!(
                "{}: {key} = {value} (not supported: {})",
                conf.place(key),
                guard.asks_for
            ));
        }
    }
    if found.is_empty() { Ok(()) } else { Err(ConfigError::Unguarded(found.join("\n  "))) }
}

/// Whether ACLs or service ACLs are checked, or a list of administrators, blacklist or proxy user rule names a group.
pub(crate) fn groups_affect_rights(conf: &Configuration) -> Result<bool, ConfigError> {
    let has_prefix = |key: &str| key.starts_with("ozone.") || key.starts_with("hadoop.proxyuser.");
    for (key, _) in conf.written().filter(|(key, _)| has_prefix(key) && key.ends_with(".groups")) {
        if conf.list(key)?.iter().any(|group| group != "*") {
            return Ok(true);
        }
    }
    Ok(conf.boolean("ozone.acl.enabled", false)?
        || conf.boolean("hadoop.security.authorization", false)?)
}

/// What `hadoop-policy.xml` says of a key.
pub(crate) fn in_policy_file(
    conf: &Configuration,
    key: &str,
) -> Result<Option<String>, ConfigError> {
    let properties = load::properties(conf.directory.as_deref(), POLICY_FILE)?.unwrap_or_default();
    let found = properties.into_iter().rfind(|property| property.key == key);
    Ok(found.map(|property| property.value.unwrap_or_default().trim().to_owned()))
}

fn is_safe(safe: &str, value: &str) -> bool {
    let items = |text: &str| -> HashSet<String> {
        let items = text.split([',', '\n']).map(|item| item.trim().to_ascii_uppercase());
        items.filter(|item| !item.is_empty()).collect()
    };
    if let Some(rights) = safe.strip_prefix('>') {
        let value = items(value);
        return value.contains("ALL") || value.is_superset(&items(rights));
    }
    let safe: HashSet<String> = safe.split('|').map(str::to_ascii_uppercase).collect();
    items(value).is_subset(&safe)
}

/// Whether a value is the default, spelled another way perhaps.
fn is_default(conf: &Configuration, key: &str) -> bool {
    let plain = |text: &str| {
        text.chars().filter(|c| !c.is_whitespace()).collect::<String>().to_ascii_lowercase()
    };
    let default = effective_default(known(key).unwrap_or(key)).unwrap_or_default();
    let value = conf.get(key).ok().flatten().unwrap_or_default();
    value.is_empty() || plain(&value) == plain(default)
}
