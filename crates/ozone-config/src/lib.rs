//! `ozone-site.xml` and its values: loading, `${}` expansion, units, errors.
//!
//! ```text
//!  core-site.xml, hdfs-site.xml, ozone-site.xml ─► site ─┐
//!  -D key=value ─────────────────────────────────────────┴─► Configuration ─► expand ─► value: bool,
//!  defaults.tsv, hadoop-defaults.tsv, deprecated.tsv ┄┄┄┄┄┄┄┄┄┄┘                number, duration, size, list
//! ```
//! Every site file that Java Ozone reads gives the same values here: `golden/settings` holds what it
//! reads from some hundred.
//! Keys, defaults and units are those of Java Ozone. A value that is not understood is an
//! error that names file, key, value and what is accepted; nothing falls back silently. Servers read
//! their keys into typed `settings.rs` structs at start. Start reading at [`Configuration`].

mod defaults;
mod deprecated;
mod encoding;
mod entities;
mod environment;
mod error;
mod expand;
mod load;
mod site;
mod standing;
mod system;
pub mod tags;
mod unknown;
mod value;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub use defaults::{DEFAULTS, HADOOP_DEFAULTS, default_of, effective_default};
pub use encoding::decode as decode_text;
pub use error::ConfigError;
pub use load::Sources;
pub use standing::{Daemon, NotYet, Standing, standing};
pub use unknown::UnknownKey;
pub use value::{Unit, duration as parse_duration, size as parse_size};

/// One value as written, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    raw: String,
    source: Source,
    /// Line in its file.
    line: Option<usize>,
    /// As written, where that is an old name.
    old_name: Option<String>,
}

impl Entry {
    fn place(&self) -> String {
        match (&self.source, self.line) {
            (Source::File(path), Some(line)) => format!("{}, line {line}", path.display()),
            (Source::File(path), None) => path.display().to_string(),
            (Source::CommandLine, _) => "-D on the command line".to_owned(),
            (Source::Program, _) => "built-in configuration".to_owned(),
        }
    }
}

/// Where a value was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// This file; or `$NAME` for an environment variable that adds to a file, such as `OZONE-SITE.XML_key`.
    File(PathBuf),
    /// `-D key=value` on the command line.
    CommandLine,
    /// Set by the program itself, e.g. by `ozone local run`.
    Program,
}

/// The settings of one process: what was written, expanded and typed on request.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    entries: Arc<BTreeMap<String, Entry>>,
    /// Keys that later files cannot change.
    finals: BTreeSet<String>,
    /// Written in files that Ozone's defaults override.
    covered: BTreeMap<String, Entry>,
    /// Where the site files are.
    directory: Option<PathBuf>,
    /// What was read; `None` where a program made this.
    sources: Option<Arc<Sources>>,
}

impl Configuration {
    /// Reads the files and overrides of `sources`.
    ///
    /// # Errors
    /// A named directory does not exist, or a file cannot be read or is no configuration.
    pub fn load(sources: &Sources) -> Result<Self, ConfigError> {
        load::load(sources)
    }

    /// As the files say now. What a program set itself is as it was.
    ///
    /// # Errors
    /// See [`Self::load`].
    pub fn reloaded(&self) -> Result<Self, ConfigError> {
        let Some(sources) = &self.sources else { return Ok(self.clone()) };
        let mut conf = load::load(sources)?;
        for (key, entry) in self.entries.iter() {
            if entry.source == Source::Program {
                Arc::make_mut(&mut conf.entries).insert(key.clone(), entry.clone());
            }
        }
        Ok(conf)
    }

    /// Where the site files are.
    pub fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }

    /// What another file says, e.g. `ssl-server.xml`: beside the site files, unless its path is absolute. `None` if it
    /// is not there.
    ///
    /// # Errors
    /// It cannot be read, or is no configuration.
    pub fn of_file(&self, name: &str) -> Result<Option<Self>, ConfigError> {
        load::of_file(self.directory.as_deref(), name)
    }

    /// Settings of the command line only: texts of the form `key=value`.
    ///
    /// # Errors
    /// One has no `=`.
    pub fn from_overrides(overrides: &[String]) -> Result<Self, ConfigError> {
        let mut conf = Self::default();
        load::add_overrides(&mut conf, overrides)?;
        Ok(conf)
    }

    /// The settings of `OZONE-SITE.XML_key` and similar environment variables, with `overrides` (`key=value`) on top.
    /// No file is read.
    ///
    /// # Errors
    /// An override has no `=`.
    pub fn from_environment(overrides: &[String]) -> Result<Self, ConfigError> {
        let mut conf = Self::default();
        load::add_site_files(&mut conf, None)?;
        load::add_overrides(&mut conf, overrides)?;
        Ok(conf)
    }

    /// Sets a value, as a program does.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.put(&key.into(), value, Source::Program);
    }

    fn put(&mut self, key: &str, value: impl Into<String>, source: Source) {
        let old_name = deprecated::new_name(key.trim()).is_some().then(|| key.trim().to_owned());
        let entry = Entry { raw: value.into(), source, line: None, old_name };
        Arc::make_mut(&mut self.entries).insert(deprecated::current(key).to_owned(), entry);
    }

    fn entry(&self, key: &str) -> Option<&Entry> {
        self.entries.get(deprecated::current(key))
    }

    /// Whether the key was written anywhere, under its old or its new name.
    pub fn is_set(&self, key: &str) -> bool {
        self.entry(key).is_some()
    }

    /// Where the key was written.
    pub fn source(&self, key: &str) -> Option<&Source> {
        self.entry(key).map(|entry| &entry.source)
    }

    /// Where the key was written, in words: file and line, or `-D`.
    pub fn place(&self, key: &str) -> String {
        self.entry(key).map_or_else(|| "built-in configuration".to_owned(), Entry::place)
    }

    /// The value as written, `${}` and all.
    pub fn raw(&self, key: &str) -> Option<&str> {
        self.entry(key).map(|entry| entry.raw.as_str())
    }

    /// The value as written, else the default.
    fn raw_or_default(&self, key: &str) -> Option<&str> {
        self.raw(key).or_else(|| effective_default(deprecated::current(key)))
    }

    /// Whether later files cannot change it.
    pub fn is_final(&self, key: &str) -> bool {
        self.finals.contains(deprecated::current(key))
    }

    /// Every key that was written, with its raw value, in order. Old names are the new ones here.
    pub fn written(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(key, entry)| (key.as_str(), entry.raw.as_str()))
    }

    /// Keys without effect, each with its place: written in `core-site.xml` or `hdfs-site.xml`, which
    /// Ozone's own defaults override.
    pub fn overridden_by_defaults(&self) -> impl Iterator<Item = (&str, String)> {
        self.covered.iter().map(|(key, entry)| (key.as_str(), entry.place()))
    }

    /// The trimmed, expanded value, if written and not empty.
    ///
    /// # Errors
    /// `${}` references form a loop.
    pub fn get(&self, key: &str) -> Result<Option<String>, ConfigError> {
        let Some(entry) = self.entry(key) else { return Ok(None) };
        let value = expand::expand(self, key, &entry.raw)?;
        Ok(Some(value.trim().to_owned()).filter(|value| !value.is_empty()))
    }

    /// The value, else the default that Ozone's programs have (expanded), as `ozone getconf -confKey`
    /// prints it: trimmed, and empty where blanks are written.
    ///
    /// # Errors
    /// `${}` references form a loop.
    pub fn get_or_default(&self, key: &str) -> Result<Option<String>, ConfigError> {
        let Some(raw) = self.raw_or_default(key) else { return Ok(None) };
        expand::expand(self, key, raw).map(|value| Some(value.trim().to_owned()))
    }

    /// A text.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub fn string(&self, key: &str, default: &str) -> Result<String, ConfigError> {
        Ok(self.get(key)?.unwrap_or_else(|| default.to_owned()))
    }

    /// `true` or `false`.
    ///
    /// # Errors
    /// Anything else.
    pub fn boolean(&self, key: &str, default: bool) -> Result<bool, ConfigError> {
        self.typed(key, default, "true or false", value::boolean)
    }

    /// A whole number (decimal, or hexadecimal after `0x`) that fits `T`.
    ///
    /// # Errors
    /// Not a number, or out of range.
    pub fn integer<T: TryFrom<i128>>(&self, key: &str, default: T) -> Result<T, ConfigError> {
        // The bounds of the integer types, the widest first.
        let mut highest = (7..=64).rev().map(|bits| (1_i128 << bits) - 1);
        let highest = highest.find(|it| T::try_from(*it).is_ok()).unwrap_or(0);
        let lowest = [-highest - 1, 0].into_iter().find(|it| T::try_from(*it).is_ok()).unwrap_or(1);
        let accepted = format!("a whole number from {lowest} to {highest}");
        self.typed(key, default, &accepted, value::integer)
    }

    /// A fraction.
    ///
    /// # Errors
    /// Not a finite number.
    pub fn float(&self, key: &str, default: f64) -> Result<f64, ConfigError> {
        self.typed(key, default, "a number", value::float)
    }

    /// A duration: a number with `ns us ms s m h d`, or without a suffix in `unit`.
    ///
    /// # Errors
    /// Another suffix, or a negative number.
    pub fn duration(
        &self,
        key: &str,
        default: Duration,
        unit: Unit,
    ) -> Result<Duration, ConfigError> {
        let accepted = "a duration: a number with ns, us, ms, s, m, h or d, e.g. 30s";
        self.typed(key, default, accepted, |text| value::duration(text, unit))
    }

    /// A duration of ISO 8601, e.g. `P28D`, as the settings of certificates have them.
    ///
    /// # Errors
    /// The value is none.
    pub fn iso_duration(&self, key: &str, default: Duration) -> Result<Duration, ConfigError> {
        self.typed(key, default, "a duration such as P28D or PT15M", value::iso_duration)
    }

    /// A list of who may call a service, e.g. `alice,bob admins`: where the others are, else in `hadoop-policy.xml`.
    /// `None` where nothing is said.
    ///
    /// # Errors
    /// The file cannot be read, or the value refers to itself.
    pub fn service_list(&self, key: &str) -> Result<Option<String>, ConfigError> {
        // An empty value counts as set: an empty list admits no user.
        if self.is_set(key) {
            return Ok(Some(self.get(key)?.unwrap_or_default()));
        }
        standing::in_policy_file(self, key)
    }

    /// A size in bytes: a number with `B KB MB GB TB PB EB` (powers of 1024), or plain bytes.
    ///
    /// # Errors
    /// Another suffix, or a negative number.
    pub fn size(&self, key: &str, default: u64) -> Result<u64, ConfigError> {
        let accepted = "a size: a number with B, KB, MB, GB, TB, PB or EB, e.g. 5GB";
        self.typed(key, default, accepted, value::size)
    }

    /// A list with commas or line breaks between its items: trimmed, without empty items, each once.
    ///
    /// # Errors
    /// See [`Self::get`].
    pub fn list(&self, key: &str) -> Result<Vec<String>, ConfigError> {
        let text = self.get(key)?.unwrap_or_default();
        let mut seen = HashSet::new();
        let items = text.split([',', '\n']).map(str::trim);
        Ok(items.filter(|item| !item.is_empty() && seen.insert(*item)).map(str::to_owned).collect())
    }

    /// Any other type: `parse` turns text into a value; `accepted` completes "expected …".
    ///
    /// # Errors
    /// `parse` returned `None`.
    pub fn typed<T>(
        &self,
        key: &str,
        default: T,
        accepted: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, ConfigError> {
        let Some(text) = self.get(key)? else { return Ok(default) };
        parse(&text).ok_or_else(|| self.malformed(key, &text, accepted))
    }

    /// `ozonide.trusted.networks`: the networks that may use ports without authentication. Each entry is a CIDR block or one address.
    ///
    /// # Errors
    /// An entry is neither.
    pub fn trusted_networks(&self) -> Result<Vec<ipnet::IpNet>, ConfigError> {
        const KEY: &str = "ozonide.trusted.networks";
        let accepted = "networks or addresses, separated by commas, such as 10.1.0.0/16,10.2.0.7";
        let parse = |entry: &str| {
            let network =
                entry.parse().or_else(|_| entry.parse::<std::net::IpAddr>().map(Into::into));
            network.map_err(|_| self.malformed(KEY, entry, accepted))
        };
        self.list(KEY)?.iter().flat_map(|entry| entry.split_whitespace()).map(parse).collect()
    }

    /// The error for a value that is not understood; `accepted` completes "expected …".
    pub fn malformed(&self, key: &str, value: &str, accepted: &str) -> ConfigError {
        let old_name = self.entry(key).and_then(|entry| entry.old_name.as_deref());
        ConfigError::Malformed {
            source_name: self.place(key),
            key: old_name.unwrap_or(key).to_owned(),
            value: value.to_owned(),
            accepted: accepted.to_owned(),
        }
    }

    /// Written keys that have no effect yet, each with what is missing.
    pub fn not_yet(&self) -> Vec<NotYet> {
        standing::not_yet(self)
    }

    /// Refuses settings that guard rights or data and are not supported: a daemon that passed over them
    /// would leave open what they close.
    ///
    /// # Errors
    /// All of them, with their places and the way out.
    pub fn reject_unsupported_security(&self, daemon: Daemon) -> Result<(), ConfigError> {
        standing::reject_unsupported_security(self, daemon.name())
    }

    /// Whether the groups of a user can decide what the user may do.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn groups_affect_rights(&self) -> Result<bool, ConfigError> {
        standing::groups_affect_rights(self)
    }

    /// As [`Self::reject_unsupported_security`], for an S3 gateway.
    ///
    /// # Errors
    /// See [`Self::reject_unsupported_security`].
    pub fn reject_unsupported_gateway_security(&self) -> Result<(), ConfigError> {
        standing::reject_unsupported_security(self, "s3g")
    }

    /// Written keys that look like ours but exist nowhere, each with the nearest that does.
    pub fn unknown_keys(&self) -> Vec<UnknownKey> {
        unknown::unknown_keys(self)
    }
}

#[cfg(test)]
mod java;
#[cfg(test)]
mod settings;
#[cfg(test)]
mod tests;
