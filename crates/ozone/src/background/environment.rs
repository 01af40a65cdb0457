//! The variables of Ozone's scripts, from the environment and from `ozone-env.sh`.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use ozone_config::Sources;

const HOME: &str = "OZONE_HOME";

pub struct Environment {
    variables: BTreeMap<OsString, OsString>,
    /// `OZONE_HOME`, else the parent of the program's directory.
    home: PathBuf,
}

impl Environment {
    /// This process's variables, after `ozone-env.sh` of the configuration directory has run.
    pub fn load(config: Option<PathBuf>) -> anyhow::Result<Self> {
        let program = std::env::current_exe()?;
        let named = std::env::var_os(HOME).filter(|home| !home.is_empty()).map(PathBuf::from);
        let home =
            named.unwrap_or_else(|| program.ancestors().nth(2).unwrap_or(Path::new("/")).into());
        let directory = Sources { directory: config, ..Sources::default() }.directory()?;
        let script = directory.map(|it| it.join("ozone-env.sh")).filter(|it| it.is_file());
        let variables = match script {
            Some(script) => sourced(&script, &home)
                .with_context(|| format!("ERROR: failed to run {} with bash", script.display()))?,
            None => std::env::vars_os().collect(),
        };
        Ok(Self { variables, home })
    }

    pub fn variables(&self) -> &BTreeMap<OsString, OsString> {
        &self.variables
    }

    fn variable(&self, name: &str) -> Option<&OsStr> {
        self.variables.get(OsStr::new(name)).map(OsString::as_os_str).filter(|it| !it.is_empty())
    }

    /// `OZONE_<name>`, else its deprecated spelling.
    fn get(&self, name: &str) -> Option<&OsStr> {
        ["OZONE", "HADOOP"].iter().find_map(|prefix| self.variable(&format!("{prefix}_{name}")))
    }

    fn number<T: std::str::FromStr>(&self, name: &str, default: T) -> anyhow::Result<T> {
        let Some(text) = self.get(name) else { return Ok(default) };
        let number = text.to_str().and_then(|text| text.parse().ok());
        number.with_context(|| format!("ERROR: OZONE_{name} must be a whole number, got {text:?}"))
    }

    pub fn pid_directory(&self) -> PathBuf {
        self.get("PID_DIR").unwrap_or("/tmp".as_ref()).into()
    }

    pub fn log_directory(&self) -> PathBuf {
        let home = self.variable(HOME).map_or(&*self.home, Path::new);
        self.get("LOG_DIR").map_or_else(|| home.join("logs"), PathBuf::from)
    }

    /// The part of the file names that distinguishes instances on one host.
    pub fn ident(&self) -> String {
        let named = self.get("IDENT_STRING").or_else(|| self.variable("USER"));
        named.map_or_else(ozone_client::user::process_user, |name| {
            name.to_string_lossy().into_owned()
        })
    }

    pub fn host(&self) -> String {
        let named = self.variable("HOSTNAME").map(OsStr::to_owned);
        let host = named.or_else(|| nix::unistd::gethostname().ok()).unwrap_or_default();
        host.to_string_lossy().into_owned()
    }

    pub fn stop_timeout(&self) -> anyhow::Result<Duration> {
        Ok(Duration::from_secs(self.number("STOP_TIMEOUT", 60_u64)?.max(1)))
    }

    pub fn niceness(&self) -> anyhow::Result<i32> {
        self.number("NICENESS", 0)
    }
}

/// The environment after a shell has sourced the script, with the variables that it does not export.
fn sourced(script: &Path, home: &Path) -> anyhow::Result<BTreeMap<OsString, OsString>> {
    let shell = r#"OZONE_HOME=${OZONE_HOME:-$2}; set -a; . "$1" >&2; exec env -0"#;
    let mut command = Command::new("bash");
    command.args(["-c", shell, "ozone"]).arg(script).arg(home).stderr(Stdio::inherit());
    let output = command.output()?;
    anyhow::ensure!(
        output.status.success() && !output.stdout.is_empty(),
        "it exited early ({})",
        output.status
    );
    let pairs = output.stdout.split(|byte| *byte == 0).filter_map(|entry| {
        let (name, value) = entry.split_at(entry.iter().position(|byte| *byte == b'=')?);
        Some((OsStr::from_bytes(name).to_owned(), OsStr::from_bytes(&value[1..]).to_owned()))
    });
    Ok(pairs.collect())
}
