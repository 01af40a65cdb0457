//! Files and overrides into a [`Configuration`].

use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::site::{self, Property};
use crate::{ConfigError, Configuration, Entry, Source, default_of, deprecated, environment};

/// Files of the configuration directory that Java reads before Ozone's own defaults; a later one
/// overrides, except what is final.
const BEFORE_DEFAULTS: [&str; 3] = ["core-site.xml", "hadoop-site.xml", "hdfs-site.xml"];
/// The one that it reads after them (`OzoneConfiguration.getConfigurationResourceFiles`).
const AFTER_DEFAULTS: &str = "ozone-site.xml";
/// The program as the Debian package installs it, and its configuration directory.
const PACKAGED: (&str, &str) = ("/usr/bin/ozone", "/etc/ozone");

/// Where a process takes its configuration from.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// `--config DIR`. Else `OZONE_CONF_DIR`, else `$OZONE_HOME/etc/hadoop` if it exists, else `/etc/ozone` for
    /// `/usr/bin/ozone`.
    pub directory: Option<PathBuf>,
    /// More files, in order, each on top of what comes before (`-conf`).
    pub files: Vec<PathBuf>,
    /// `-D key=value`, in order.
    pub overrides: Vec<String>,
}

impl Sources {
    /// The directory that will be read. A directory that was named must exist, except `OZONE_CONF_DIR` beside
    /// `OZONE-SITE.XML_` variables: there it is only where Ozone's entry script would write them.
    ///
    /// # Errors
    /// It does not.
    pub fn directory(&self) -> Result<Option<PathBuf>, ConfigError> {
        let named = self.directory.clone().or_else(|| {
            let dir =
                env::var_os("OZONE_CONF_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
            dir.filter(|dir| dir.exists() || environment::properties(AFTER_DEFAULTS).is_empty())
        });
        if let Some(dir) = named {
            return if dir.is_dir() { Ok(Some(dir)) } else { Err(ConfigError::NoDirectory(dir)) };
        }
        let home = env::var_os("OZONE_HOME").map(|home| Path::new(&home).join("etc/hadoop"));
        let is_packaged = env::current_exe().is_ok_and(|program| is_packaged(&program));
        Ok(home.into_iter().chain(is_packaged.then(|| PACKAGED.1.into())).find(|dir| dir.is_dir()))
    }
}

/// Linux marks the path of a running program that an upgrade has replaced.
fn is_packaged(program: &Path) -> bool {
    program.to_string_lossy().trim_end_matches(" (deleted)") == PACKAGED.0
}

pub fn load(sources: &Sources) -> Result<Configuration, ConfigError> {
    let mut conf = Configuration::default();
    let directory = sources.directory()?;
    conf.directory.clone_from(&directory);
    let directory = directory.as_deref();
    add_site_files(&mut conf, directory)?;
    for path in &sources.files {
        site::read(path, directory)?.into_iter().for_each(|property| add(&mut conf, property));
    }
    add_overrides(&mut conf, &sources.overrides)?;
    conf.sources = Some(Arc::new(sources.clone()));
    Ok(conf)
}

pub fn add_site_files(
    conf: &mut Configuration,
    directory: Option<&Path>,
) -> Result<(), ConfigError> {
    let read = |conf: &mut Configuration, name| {
        properties(directory, name)?.into_iter().flatten().for_each(|property| add(conf, property));
        Ok(())
    };
    BEFORE_DEFAULTS.into_iter().try_for_each(|name| read(conf, name))?;
    lay_defaults_over(conf);
    read(conf, AFTER_DEFAULTS)
}

pub fn of_file(directory: Option<&Path>, name: &str) -> Result<Option<Configuration>, ConfigError> {
    let Some(properties) = properties(directory, name)? else { return Ok(None) };
    let mut conf = Configuration::default();
    properties.into_iter().for_each(|property| add(&mut conf, property));
    Ok(Some(conf))
}

/// The properties of a file, followed by those that the environment adds to it. `None` if there is neither.
pub fn properties(
    directory: Option<&Path>,
    name: &str,
) -> Result<Option<Vec<Property>>, ConfigError> {
    let added = environment::properties(name);
    // Without a directory, nothing is beside it.
    let path = directory.map_or_else(|| name.into(), |directory| directory.join(name));
    if !path.is_absolute() && directory.is_none() || !path.exists() {
        return Ok((!added.is_empty()).then_some(added));
    }
    let mut properties = site::read(&path, directory)?;
    properties.extend(added);
    Ok(Some(properties))
}

pub fn add_overrides(conf: &mut Configuration, overrides: &[String]) -> Result<(), ConfigError> {
    for text in overrides {
        let (key, value) =
            text.split_once('=').ok_or_else(|| ConfigError::Override(text.clone()))?;
        conf.put(key, value, Source::CommandLine);
    }
    Ok(())
}

fn add(conf: &mut Configuration, property: Property) {
    let Property { key, value, is_final, path, line } = property;
    let old_name = deprecated::new_name(&key).is_some().then(|| key.clone());
    let key = deprecated::current(&key).to_owned();
    if let Some(raw) = value
        && !conf.finals.contains(&key)
    {
        let source = Source::File(path.to_path_buf());
        Arc::make_mut(&mut conf.entries).insert(key.clone(), Entry { raw, source, line, old_name });
    }
    if is_final {
        conf.finals.insert(key);
    }
}

/// Ozone's own defaults override what `core-site.xml` and `hdfs-site.xml` say, except what is final.
fn lay_defaults_over(conf: &mut Configuration) {
    let is_covered = |key: &str| default_of(key).is_some_and(|default| !default.is_empty());
    let covered = Arc::make_mut(&mut conf.entries)
        .extract_if(.., |key, _| is_covered(key) && !conf.finals.contains(key));
    conf.covered = covered.collect();
}
