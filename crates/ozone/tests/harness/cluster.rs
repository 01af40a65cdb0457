//! The cluster of `ozone local run`, as a child process or in this process.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock};

#[cfg(feature = "daemons")]
use ozone::local::{RunArgs, cluster::LocalCluster};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::{Configuration, Sources};
use tempfile::TempDir;
use test_support::Daemon;

use super::checks::{check_data, check_log};
use super::{Outcome, command, files};

pub const HSYNC: [&str; 2] =
    ["ozone.fs.hsync.enabled=true", "ozone.hbase.enhancements.allowed=true"];
pub const QUICK_CLOSE: &str = "ozone.scm.close.container.wait.duration=1s";
pub const QUICK_DELETION: [&str; 4] = [
    QUICK_CLOSE,
    "ozone.block.deleting.service.interval=1s",
    "hdds.scm.block.deleting.service.interval=1s",
    "hdds.datanode.block.deleting.service.interval=1s",
];
/// What a datanode logs when it finds a block that a test has corrupted.
pub const CORRUPTION_ERRORS: [&str; 4] = [
    "a reader found a corrupt block",
    "corrupt block found",
    "the scanner found a corrupt container",
    "container unhealthy",
];
const ANY_PORTS: &str = "--scm-port 0 --om-port 0";

/// Configures a test cluster. The default is one OM, one SCM and three datanodes, without security.
#[derive(Clone, Default)]
pub struct Builder {
    options: Vec<String>,
    settings: Vec<String>,
    directory: Option<&'static str>,
}

impl Builder {
    /// Adds options of `ozone local run`.
    pub fn options(mut self, words: &str) -> Self {
        self.options.extend(words.split_whitespace().map(str::to_owned));
        self
    }

    /// Adds settings of the form `KEY=VALUE`.
    pub fn settings(mut self, settings: &[&str]) -> Self {
        self.settings.extend(settings.iter().map(|it| (*it).to_owned()));
        self
    }

    pub fn datanodes(self, count: u8) -> Self {
        self.options(&format!("--datanodes {count}"))
    }

    pub fn secure(self) -> Self {
        self.options("--secure")
    }

    /// Names the data directory, which is `cluster` otherwise.
    pub fn directory(self, name: &'static str) -> Self {
        Self { directory: Some(name), ..self }
    }

    /// Starts a child process, and waits until the cluster is ready.
    #[track_caller]
    pub fn start(self) -> Cluster {
        let mut cluster = self.spawn();
        cluster.banner = cluster.daemon().banner();
        cluster
    }

    /// Starts a child process, and returns at once.
    pub fn spawn(self) -> Cluster {
        let mut cluster = Cluster::new(&self);
        cluster.respawn(self);
        cluster
    }

    /// Starts the daemons on the current runtime, which must have worker threads.
    #[cfg(feature = "daemons")]
    #[allow(dead_code, reason = "only the model calls into the daemons")]
    pub async fn start_in_process(self) -> anyhow::Result<Cluster> {
        use clap::{Args, FromArgMatches};

        let mut cluster = Cluster::new(&self);
        let words = ANY_PORTS.split(' ').chain(self.options.iter().map(String::as_str));
        let parser = RunArgs::augment_args(clap::Command::new("run").no_binary_name(true));
        let mut args = RunArgs::from_arg_matches(&parser.try_get_matches_from(words)?)?;
        args.data_dir = Some(cluster.data.clone());
        let pairs = self.settings.iter().map(|it| it.split_once('=').expect("KEY=VALUE"));
        let pairs: Vec<_> = pairs.map(|(key, value)| (key.into(), value.into())).collect();
        // If the start fails, the final fsck would only hide its error.
        cluster.skips_fsck = true;
        let local = LocalCluster::start(&args, &pairs).await?;
        local.ready(std::time::Duration::from_secs(args.startup_timeout)).await?;
        cluster.local = Some(Box::new(local));
        cluster.skips_fsck = false;
        Ok(cluster)
    }
}

/// A cluster in a temporary directory. Unless the test has failed, dropping it checks the data and the log.
pub struct Cluster {
    client: OnceLock<OzoneClient>,
    /// Every child process so far, for its log. Only the last one can be running.
    processes: Vec<Daemon>,
    /// The daemons, if they run in this process. Boxed as `Any`, or every test binary would link their destructors.
    local: Option<Box<dyn std::any::Any + Send + Sync>>,
    builder: Builder,
    /// What the child process printed when it started.
    pub banner: Vec<String>,
    stopped_members: Mutex<BTreeSet<String>>,
    expected_errors: Vec<&'static str>,
    skips_fsck: bool,
    /// The data directory.
    pub data: PathBuf,
    home: TempDir,
}

impl Cluster {
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Starts a child process with the defaults.
    #[track_caller]
    pub fn start() -> Self {
        Self::builder().start()
    }

    fn new(builder: &Builder) -> Self {
        let home = tempfile::tempdir().unwrap();
        Self {
            client: OnceLock::new(),
            processes: Vec::new(),
            local: None,
            builder: builder.clone(),
            banner: Vec::new(),
            stopped_members: Mutex::default(),
            expected_errors: Vec::new(),
            skips_fsck: false,
            data: home.path().join(builder.directory.unwrap_or("cluster")),
            home,
        }
    }

    /// The working directory of commands, and the parent of the data directory.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// The files of the daemons that have this extension.
    pub fn files(&self, extension: &str) -> Vec<PathBuf> {
        let all = files(&self.data).into_iter();
        all.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
    }

    pub fn conf(&self) -> Configuration {
        let sources = Sources { directory: Some(self.data.join("conf")), ..Sources::default() };
        Configuration::load(&sources).unwrap()
    }

    /// A client of the user who started the cluster.
    pub fn client(&self) -> &OzoneClient {
        self.client.get_or_init(|| OzoneClient::new(&self.conf(), &OmAddress::Configured).unwrap())
    }

    /// Host and port of the last URL in the banner's line of a service.
    pub fn address(&self, service: &str) -> &str {
        let line = self.banner.iter().find(|line| line.trim().starts_with(service)).expect(service);
        line.rsplit("://").next().unwrap().split('/').next().unwrap()
    }

    /// An `ozone` command with this cluster's configuration.
    pub fn command(&self, words: &str) -> Command {
        let mut command = command(self.home(), words);
        command.env("OZONE_CONF_DIR", self.data.join("conf"));
        command
    }

    pub fn run(&self, words: &str) -> Outcome {
        Outcome::of(&mut self.command(words))
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub fn ok(&self, words: &str) -> String {
        self.run(words).ok()
    }

    /// Stops a daemon of the child process, such as `dn2`. It is started again before the final fsck.
    #[track_caller]
    pub fn stop_member(&self, name: &str) {
        self.ok(&format!("local stop {name}"));
        self.stopped_members.lock().unwrap().insert(name.to_owned());
    }

    #[track_caller]
    pub fn start_member(&self, name: &str) {
        self.ok(&format!("local start {name}"));
        self.stopped_members.lock().unwrap().remove(name);
    }

    pub fn daemon(&mut self) -> &mut Daemon {
        self.processes.last_mut().expect("a child process")
    }

    #[cfg(feature = "daemons")]
    #[allow(dead_code, reason = "only the model calls into the daemons")]
    pub fn local(&self) -> &LocalCluster {
        self.local.as_ref().and_then(|it| it.downcast_ref()).expect("daemons in this process")
    }

    /// Kills the child process if it runs, starts it as before, and waits until the cluster is ready.
    #[track_caller]
    pub fn restart(&mut self) {
        self.restart_as(self.builder.clone());
    }

    /// Restarts the cluster with other options and settings, and waits until it is ready.
    #[track_caller]
    pub fn restart_as(&mut self, builder: Builder) {
        self.respawn(builder);
        self.banner = self.daemon().banner();
    }

    /// Restarts the cluster with these options and settings, without waiting.
    pub fn respawn(&mut self, builder: Builder) {
        self.processes.iter_mut().for_each(Daemon::kill);
        let mut command = command(self.home(), &format!("local run {ANY_PORTS} --data-dir"));
        command.arg(&self.data).args(&builder.options);
        command.args(builder.settings.iter().flat_map(|setting| ["-D", setting]));
        self.processes.push(Daemon::spawn(&mut command));
        (self.builder, self.client, self.stopped_members) =
            (builder, OnceLock::new(), Mutex::default());
    }

    /// Allows the ERROR lines that contain one of these texts. A fault that the test injects must explain each.
    pub fn expect_errors(&mut self, texts: &[&'static str]) {
        self.expected_errors.extend(texts);
    }

    /// Omits the final fsck, for a test that destroys data or ends with the cluster down.
    pub fn skip_fsck(&mut self, reason: &str) {
        println!("no fsck after the test: {reason}");
        self.skips_fsck = true;
    }

    /// Ends the test with SIGTERM instead of SIGKILL, and returns the exit code.
    pub fn finish(mut self) -> Option<i32> {
        self.fsck_once();
        self.daemon().stop()
    }

    fn fsck_once(&mut self) {
        if std::mem::replace(&mut self.skips_fsck, true) {
            return;
        }
        let is_running = self.local.is_some() || self.daemon().is_running();
        assert!(is_running, "the cluster is down, so the test must call skip_fsck");
        let stopped = self.stopped_members.lock().unwrap().clone();
        stopped.iter().for_each(|name| self.start_member(name));
        check_data(|words| self.run(words));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.fsck_once();
            self.processes.iter().for_each(|it| check_log(&it.log(), &self.expected_errors));
        }
    }
}
