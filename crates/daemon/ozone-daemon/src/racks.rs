//! Resolves hosts to racks with the operator's topology table or script (`net.topology.*`).
//!
//! The mapping is consulted at every datanode registration, so a corrected entry applies from then
//! on. The racks of clients are cached for ten minutes.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use compile_once::compile_once;
use ozone_config::{Configuration, decode_text};
use tokio::process::Command;

const MAPPING: &str = "net.topology.node.switch.mapping.impl";
const TABLE: &str = "net.topology.table.file.name";
const SCRIPT: &str = "net.topology.script.file.name";
/// The timeout of the topology script. It is short because a registering datanode waits for it.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The size limit of the topology table, in bytes.
const TABLE_BYTES_MAX: u64 = 64 << 20;
/// The most invalid table lines that one lookup reports individually.
const LINE_WARNINGS_MAX: usize = 20;

/// How long a client's rack is cached.
const CLIENT_RACK_AGE_MAX: Duration = Duration::from_secs(600);
/// The most clients whose racks are cached.
const CLIENTS_MAX: usize = 100_000;

/// The source of the host-to-rack mapping.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Racks {
    /// No mapping is configured: all datanodes are in one rack.
    One,
    /// A file with a host or address and its rack in each line.
    Table(PathBuf),
    /// A program that is called with an address and prints the rack.
    Script(PathBuf),
}

impl Racks {
    /// Reads which rack mapping is configured.
    ///
    /// # Errors
    /// A value cannot be expanded.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let class = conf.get(MAPPING)?.unwrap_or_default();
        let path = |key: &str| -> anyhow::Result<Option<PathBuf>> {
            Ok(conf.get(key)?.filter(|path| !path.trim().is_empty()).map(|p| p.trim().into()))
        };
        let name = class.trim().rsplit('.').next().unwrap_or_default();
        let found = match name {
            "TableMapping" => path(TABLE)?.map(Self::Table),
            "" | "ScriptBasedMapping" => path(SCRIPT)?.map(Self::Script),
            _ => {
                tracing::warn!(
                    "{MAPPING} names the unsupported Java class {class}; all datanodes are placed in one rack. Use \
                     org.apache.hadoop.net.TableMapping or ScriptBasedMapping"
                );
                None
            }
        };
        Ok(found.unwrap_or(Self::One))
    }

    /// The rack of a datanode by its address, else by its name. Logs a warning if it has none, and for each invalid line of the table.
    pub async fn of(&self, address: &str, host: &str) -> Option<String> {
        let (rack, warnings) = self.resolve(address, host).await;
        for warning in warnings {
            tracing::warn!(host, "{warning}");
        }
        rack
    }

    /// Returns the host's rack, if found, and warnings for the operator.
    #[compile_once]
    async fn resolve(&self, address: &str, host: &str) -> (Option<String>, Vec<String>) {
        let found = match self {
            Self::One => Ok((None, Vec::new())),
            Self::Table(path) => look_up(path, address, host).await,
            Self::Script(path) => ask(path, address).await.map(|rack| (Some(rack), Vec::new())),
        };
        found.unwrap_or_else(|error| {
            (None, vec![format!("failed to resolve the rack, using the default rack: {error:#}")])
        })
    }
}

/// Resolves the racks of datanodes and clients, and caches those of clients.
#[derive(Debug)]
pub struct ClientRacks {
    racks: Racks,
    default: Arc<str>,
    known: Mutex<HashMap<String, (Instant, Arc<str>)>>,
}

impl ClientRacks {
    /// Creates a resolver with an empty cache. Unmapped hosts are placed in the rack `default`.
    pub fn new(racks: Racks, default: &str) -> Self {
        Self { racks, default: default.into(), known: Mutex::default() }
    }

    /// The rack of a datanode. The mapping takes precedence over what the datanode has `stated`.
    pub async fn of_datanode(&self, address: &str, host: &str, stated: Option<String>) -> String {
        self.racks.of(address, host).await.or(stated).unwrap_or_else(|| self.default.to_string())
    }

    /// The rack of a client by its address.
    pub async fn of(&self, address: &str) -> Arc<str> {
        if self.racks == Racks::One {
            return Arc::clone(&self.default);
        }
        if let Some(rack) = self.remembered(address) {
            return rack;
        }
        // Most clients are in no table, so this is no reason for a warning.
        let (rack, warnings) = self.racks.resolve(address, address).await;
        tracing::debug!(address, ?rack, ?warnings, "resolved the rack of a client");
        let rack = rack.map_or_else(|| Arc::clone(&self.default), Arc::from);
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= CLIENTS_MAX {
            known.clear();
        }
        known.insert(address.to_owned(), (Instant::now(), Arc::clone(&rack)));
        rack
    }

    fn remembered(&self, address: &str) -> Option<Arc<str>> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, rack) = known.get(address)?;
        (since.elapsed() < CLIENT_RACK_AGE_MAX).then(|| Arc::clone(rack))
    }
}

async fn look_up(
    path: &Path,
    address: &str,
    host: &str,
) -> anyhow::Result<(Option<String>, Vec<String>)> {
    let owned = path.to_owned();
    let text = tokio::task::spawn_blocking(move || read_table(&owned)).await??;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let (file, mut rows, mut warnings) = (path.display(), Vec::new(), Vec::new());
    let mut invalid = 0;
    for (number, line) in (1_u64..).zip(text.lines()) {
        match row(line) {
            Ok(row) => rows.extend(row.filter(|(name, _)| [address, host].contains(name))),
            Err(error) => {
                invalid += 1;
                if invalid <= LINE_WARNINGS_MAX {
                    warnings.push(format!("{file}:{number}: ignored an invalid line: {error}"));
                }
            }
        }
    }
    if invalid > LINE_WARNINGS_MAX {
        warnings.push(format!("{file}: ignored {invalid} invalid lines in all"));
    }
    let named = |name: &str| rows.iter().find(|(known, _)| *known == name);
    let rack = named(address).or_else(|| named(host)).map(|(_, rack)| rack.clone());
    if rack.is_none() {
        warnings
            .push(format!("{file} has no line for {address} or {host}, using the default rack"));
    }
    Ok((rack, warnings))
}

fn read_table(path: &Path) -> anyhow::Result<String> {
    let name = || format!("{TABLE}: {}", path.display());
    let length = std::fs::metadata(path).with_context(name)?.len();
    ensure!(
        length <= TABLE_BYTES_MAX,
        "{}: the topology table is too large ({length} bytes)",
        name()
    );
    let bytes = std::fs::read(path).with_context(name)?;
    decode_text(&bytes).map_err(anyhow::Error::msg).with_context(name)
}

/// The host and rack of a line; `None` for a blank line or a comment.
fn row(line: &str) -> anyhow::Result<Option<(&str, String)>> {
    let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
    match [words.next(), words.next(), words.next()] {
        [None, ..] => Ok(None),
        [Some(host), Some(rack), None] if !host.contains([',', ';']) => {
            Ok(Some((host, checked(rack)?)))
        }
        _ => bail!("expected a host and a rack, separated by white space"),
    }
}

async fn ask(script: &Path, address: &str) -> anyhow::Result<String> {
    let name = || format!("{SCRIPT}: {} {address}", script.display());
    let mut command = Command::new(script);
    command.arg(address).stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let answer = tokio::time::timeout(SCRIPT_TIMEOUT, command.output()).await;
    let answer = answer
        .with_context(|| format!("topology script {} timed out", name()))?
        .with_context(name)?;
    let said = String::from_utf8_lossy(&answer.stderr);
    ensure!(
        answer.status.success(),
        "topology script {} failed with {}: {}",
        name(),
        answer.status,
        said.trim()
    );
    let output = String::from_utf8_lossy(&answer.stdout);
    checked(
        output
            .split_whitespace()
            .next()
            .with_context(|| format!("topology script {} printed no rack", name()))?,
    )
}

/// A rack as a path below the root, without a slash at its end.
fn checked(rack: &str) -> anyhow::Result<String> {
    let path = rack.trim_end_matches('/');
    let is_path = path.starts_with('/') && !path.contains("//");
    ensure!(is_path, "invalid rack {rack:?}; expected a path such as /rack1");
    Ok(path.to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn racks(class: &str, key: &str, path: &Path) -> Racks {
        let mut conf = Configuration::default();
        conf.set(MAPPING, format!("org.apache.hadoop.net.{class}"));
        conf.set(key, format!(" {} ", path.display()));
        Racks::read(&conf).unwrap()
    }

    #[tokio::test]
    async fn a_table_is_read_as_people_save_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("racks.txt");
        let table = "\u{feff}# racks\r\n10.0.0.1\t/rack1/\r\n  dn2   /dc/rack2 \r\nthree words here\r\ndn4 rack4\r\n";
        fs::write(&path, table).unwrap();
        let racks = racks("TableMapping", TABLE, &path);
        assert_eq!(racks.of("10.0.0.1", "dn1").await.as_deref(), Some("/rack1"));
        assert_eq!(racks.of("10.0.0.2", "dn2").await.as_deref(), Some("/dc/rack2"));
        assert_eq!(racks.of("10.0.0.3", "three").await, None);
        assert_eq!(racks.of("10.0.0.4", "dn4").await, None, "no slash");
        fs::remove_file(&path).unwrap();
        assert_eq!(racks.of("10.0.0.1", "dn1").await, None);
    }

    #[tokio::test]
    async fn invalid_lines_and_a_datanode_without_a_line_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("racks.txt");
        let racks = racks("TableMapping", TABLE, &path);
        for table in ["dn1 /rack1 # row 3\n", "# racks\rdn0 /rack0\rdn1 /rack1\r"] {
            fs::write(&path, table).unwrap();
            assert_eq!(
                racks.resolve("10.0.0.1", "dn1").await,
                (Some("/rack1".to_owned()), Vec::new())
            );
        }
        for line in ["dn1,/rack1", "dn1, /rack1", "dn1 /rack 1", "dn1 rack1", "dn1 # /rack1"] {
            fs::write(&path, format!("# racks\r\n{line}\r\n")).unwrap();
            let (rack, warnings) = racks.resolve("10.0.0.1", "dn1").await;
            assert_eq!((rack, warnings.len()), (None, 2), "{line}");
            assert!(warnings[0].contains("racks.txt:2: "), "{warnings:?}");
        }
        fs::write(&path, "").unwrap();
        let (_, warnings) = racks.resolve("10.0.0.1", "dn1").await;
        assert!(warnings[0].contains("racks.txt has no line for 10.0.0.1 or dn1"), "{warnings:?}");
    }

    #[tokio::test]
    async fn the_rack_of_a_client_is_remembered() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("racks.txt");
        fs::write(&path, "10.0.0.1 /rack1\n").unwrap();
        let clients = ClientRacks::new(racks("TableMapping", TABLE, &path), "/default");
        assert_eq!(&*clients.of("10.0.0.1").await, "/rack1");
        fs::remove_file(&path).unwrap();
        assert_eq!(&*clients.of("10.0.0.1").await, "/rack1");
        assert_eq!(&*clients.of("10.0.0.2").await, "/default");
    }

    #[tokio::test]
    async fn a_script_is_asked_by_address() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rack.sh");
        fs::write(&path, "#!/bin/sh\n[ $1 = 10.0.0.9 ] && exit 3\necho /rack-$1\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let racks = racks("ScriptBasedMapping", SCRIPT, &path);
        assert_eq!(racks.of("10.0.0.1", "dn1").await.as_deref(), Some("/rack-10.0.0.1"));
        assert_eq!(racks.of("10.0.0.9", "dn9").await, None);
    }

    #[test]
    fn without_a_table_or_script_there_is_one_rack() {
        assert_eq!(Racks::read(&Configuration::default()).unwrap(), Racks::One);
        let mut conf = Configuration::default();
        conf.set(MAPPING, "com.example.Racks");
        assert_eq!(Racks::read(&conf).unwrap(), Racks::One);
    }
}
