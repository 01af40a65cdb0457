//! Where audit lines go: where those of the Java daemon went, unless a setting names a directory.
//!
//! Java finds its file by `<kind>-audit-log4j2.properties` in the configuration directory:
//! ```text
//!  logger.audit.name=OMAudit ─► logger.audit.appenderRef.file.ref=RollingFile
//!  appender.rolling.name=RollingFile ─► appender.rolling.fileName=${sys:hadoop.log.dir}/om-audit-${hostName}.log
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ozone_config::{ConfigError, Configuration, Source, Sources};

use crate::properties;

use super::DIRECTORY_KEY;

/// The environment variables that name Ozone's log directory, in order of precedence.
const LOG_DIRECTORIES: [&str; 2] = ["OZONE_LOG_DIR", "HADOOP_LOG_DIR"];
/// The variable that names the Java distribution, whose `logs` subdirectory is the default log
/// directory.
const HOME: &str = "OZONE_HOME";
/// The shell script in the configuration directory that sets variables for Java daemons.
const ENVIRONMENT: &str = "ozone-env.sh";

/// A file for audit lines.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Destination {
    pub path: PathBuf,
    /// Whether `ozonide.audit.dir` configured the path, which makes a failure to open it fatal.
    pub is_required: bool,
}

/// The file of the daemon `kind`; `None` where there is no directory for logs, or Java writes none.
pub(super) fn find(
    conf: &Configuration,
    kind: &str,
    logger: &str,
    host: &str,
) -> Result<Option<Destination>, ConfigError> {
    if let Some(directory) = conf.get(DIRECTORY_KEY)? {
        let path = Path::new(&directory).join(format!("{kind}-audit-{host}.log"));
        return Ok(Some(Destination { path, is_required: true }));
    }
    let variable = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
    let settings = configuration(conf);
    let file = |name: &str| settings.as_ref().map(|directory| directory.join(name));
    let script = file(ENVIRONMENT).and_then(|path| std::fs::read_to_string(path).ok());
    let Some(directory) = log_directory(&script.unwrap_or_default(), variable) else {
        return Ok(None);
    };
    let written = file(&format!("{kind}-audit-log4j2.properties"))
        .and_then(|path| properties::read(&path).ok().flatten());
    let host = nix::unistd::gethostname()
        .map_or_else(|_| host.to_owned(), |name| name.to_string_lossy().into_owned());
    let path = path_of(&written.unwrap_or_default(), kind, logger, &directory, &host, variable);
    Ok(path.map(|path| Destination { path, is_required: false }))
}

/// The directory that the site files came from.
fn configuration(conf: &Configuration) -> Option<PathBuf> {
    let site = conf.written().find_map(|(key, _)| match conf.source(key)? {
        Source::File(path) if path.ends_with("ozone-site.xml") => path.parent().map(Path::to_owned),
        _ => None,
    });
    site.or_else(|| Sources::default().directory().ok().flatten())
}

/// Where a Java daemon writes its logs, by the environment and by the script that sets it.
fn log_directory(script: &str, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let home = || variable(HOME).map(|home| home + "/logs");
    LOG_DIRECTORIES
        .into_iter()
        .find_map(&variable)
        .or_else(|| LOG_DIRECTORIES.into_iter().find_map(|name| assigned(script, name, &variable)))
        .or_else(home)
}

/// What a shell script assigns to a variable, where that is plain text with other variables in it.
fn assigned(script: &str, name: &str, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let value = script.lines().rev().find_map(|line| {
        let line = line.trim_start();
        let line = line.strip_prefix("export ").map_or(line, str::trim_start);
        line.strip_prefix(name)?.strip_prefix('=')
    })?;
    let value = match value.chars().next()? {
        quote @ ('"' | '\'') => value[1..].split(quote).next()?,
        _ => value.split([' ', '\t', ';', '#']).next()?,
    };
    let text = expanded(value, |inner| match inner.split_once(":-") {
        Some((other, fallback)) => variable(other).or_else(|| Some(fallback.to_owned())),
        None => variable(inner),
    })?;
    (text.starts_with('/') && !text.contains(['$', '`'])).then_some(text)
}

/// The text with the values of all `${}` in it; `None` if one has none.
fn expanded(text: &str, value_of: impl Fn(&str) -> Option<String>) -> Option<String> {
    let (mut result, mut rest) = (String::new(), text);
    while let Some((before, inside)) = rest.split_once("${") {
        let (name, after) = inside.split_once('}')?;
        result.push_str(before);
        result.push_str(&value_of(name)?);
        rest = after;
    }
    result.push_str(rest);
    Some(result)
}

/// Returns the audit file that the log4j properties configure, or Ozone's default. Returns `None`
/// if the logger is off.
fn path_of(
    log4j: &BTreeMap<String, String>,
    kind: &str,
    logger: &str,
    directory: &str,
    host: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<PathBuf> {
    let default_path = || Path::new(directory).join(format!("{kind}-audit-{host}.log"));
    let named = |group: &str, name: &str| {
        log4j.iter().find_map(|(key, value)| {
            let id = key.strip_prefix(group)?.strip_suffix(".name")?;
            (value == name).then(|| id.to_owned())
        })
    };
    let Some(id) = named("logger.", logger) else { return Some(default_path()) };
    if log4j.get(&format!("logger.{id}.level")).is_some_and(|level| level == "OFF") {
        return None;
    }
    let references = format!("logger.{id}.appenderRef.");
    let text = log4j
        .iter()
        .filter(|(key, _)| key.starts_with(&references) && key.ends_with(".ref"))
        .filter_map(|(_, appender)| named("appender.", appender))
        .find_map(|appender| log4j.get(&format!("appender.{appender}.fileName")));
    let Some(text) = text else { return Some(default_path()) };
    let known = expanded(text, |name| match name {
        "sys:hadoop.log.dir" => Some(directory.to_owned()),
        "hostName" => Some(host.to_owned()),
        // Of the other log4j lookups, only `env:` is supported.
        _ => name.strip_prefix("env:").map(|name| variable(name).unwrap_or_default()),
    });
    Some(known.map_or_else(default_path, PathBuf::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(log4j: &[(&str, &str)]) -> Option<String> {
        let pairs = log4j.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let variable = |name: &str| (name == "AUDIT").then(|| "/audit".to_owned());
        path_of(&pairs.collect(), "om", "OMAudit", "/var/log/ozone", "om1", variable)
            .map(|path| path.display().to_string())
    }

    #[test]
    fn lines_go_on_in_the_file_of_the_java_daemon() {
        let default_path = Some("/var/log/ozone/om-audit-om1.log".to_owned());
        assert_eq!(path(&[]), default_path);
        let written = |file| {
            path(&[
                ("logger.sys.name", "OMSystemAudit"),
                ("logger.audit.name", "OMAudit"),
                ("logger.audit.appenderRef.file.ref", "Rolling"),
                ("appender.other.name", "Other"),
                ("appender.other.fileName", "/other"),
                ("appender.r.name", "Rolling"),
                ("appender.r.fileName", file),
            ])
        };
        assert_eq!(written("${sys:hadoop.log.dir}/om-audit-${hostName}.log"), default_path);
        assert_eq!(
            written("${env:AUDIT}/${hostName}/om.log"),
            Some("/audit/om1/om.log".to_owned())
        );
        assert_eq!(written("${date:yyyy}/om.log"), default_path);
        let off = [("logger.audit.name", "OMAudit"), ("logger.audit.level", "OFF")];
        assert_eq!(path(&off), None);
    }

    #[test]
    fn logs_are_where_the_environment_or_the_script_of_the_java_daemon_puts_them() {
        let directory = |script: &str, set: &[(&str, &str)]| {
            log_directory(script, |name| {
                set.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            })
        };
        let home = ("OZONE_HOME", "/opt/ozone");
        assert_eq!(directory("", &[]), None);
        assert_eq!(directory("", &[home]).as_deref(), Some("/opt/ozone/logs"));
        let script = "# export OZONE_LOG_DIR=/no\nexport OZONE_LOG_DIR=/old\n  export OZONE_LOG_DIR=\"${OZONE_HOME}/l o g\" # here\n";
        assert_eq!(directory(script, &[home]).as_deref(), Some("/opt/ozone/l o g"));
        assert_eq!(directory(script, &[home, ("OZONE_LOG_DIR", "/x")]).as_deref(), Some("/x"));
        let fallback = "HADOOP_LOG_DIR=${LOGS:-/var/log/ozone}";
        assert_eq!(directory(fallback, &[]).as_deref(), Some("/var/log/ozone"));
        assert_eq!(
            directory("OZONE_LOG_DIR=$(mktemp)", &[home]).as_deref(),
            Some("/opt/ozone/logs")
        );
    }

    #[test]
    fn the_files_of_the_java_daemon_are_found_beside_the_site_file() {
        let dir = tempfile::tempdir().unwrap();
        let site = "<configuration><property><name>ozone.om.address</name><value>om1</value></property></configuration>";
        std::fs::write(dir.path().join("ozone-site.xml"), site).unwrap();
        let sources = Sources { directory: Some(dir.path().to_owned()), ..Sources::default() };
        let conf = Configuration::load(&sources).unwrap();
        assert_eq!(configuration(&conf).as_deref(), Some(dir.path()));
    }
}
