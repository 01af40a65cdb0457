//! `ozone --daemon start|stop|status`: a daemon in the background, with the files and exit codes of `ozone-functions.sh`.
//!
//! Invariant: a signal goes only to a process whose command line shows that it is the daemon of the pid file.

#![expect(unsafe_code, reason = "pre_exec")]

mod environment;
mod process;

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use ozone_cli::output::stderr_line;
use rustix::process::{Signal, setpriority_process, setsid};

use crate::cli::{self, Cli};
use environment::Environment;
use process::Process;

/// Exit code of `status` if the pid file is stale, and of a failed `start` or `stop`.
const EXIT_FAILED: u8 = 1;
/// Exit code of `status` without a pid file.
const EXIT_NOT_RUNNING: u8 = 3;
/// `start` watches the daemon for at least this long.
const WATCH_MIN: Duration = Duration::from_secs(1);
/// `start` then waits this long for the daemon's ports to open; the daemon may be waiting for SCM.
const WATCH_MAX: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);
/// Earlier `.out` files that are kept.
const OUT_FILES_MAX: u32 = 5;
/// Log lines that `start` prints about a daemon that failed.
const TAIL_LINES: usize = 10;
/// Set in a daemon that `start` is watching.
const WATCHED: &str = "OZONIDE_DAEMON_WATCHED";

/// Reports to a waiting `--daemon start`, through the `.out` file, that this daemon has started.
pub(crate) fn report_started() {
    if std::env::var_os(WATCHED).is_some() {
        let _ = writeln!(io::stdout(), "started as process {}", std::process::id());
    }
}

/// Runs a command line with `--daemon MODE`; `arguments` is all of it.
pub(crate) fn run(mode: &str, cli: &Cli, arguments: &[OsString]) -> ExitCode {
    let outcome = Daemon::of(cli).and_then(|daemon| match mode {
        "start" => daemon.start(arguments).map(|()| 0),
        "stop" => daemon.stop().map(|()| 0),
        "status" => daemon.status(),
        _ => {
            bail!("ERROR: --daemon must be followed by either \"start\", \"stop\", or \"status\".")
        }
    });
    ExitCode::from(outcome.unwrap_or_else(|error| {
        stderr_line!("{error:#}");
        EXIT_FAILED
    }))
}

struct Daemon {
    name: &'static str,
    environment: Environment,
    pid_file: PathBuf,
}

/// What a pid file stands for.
enum State {
    Absent,
    Stale,
    Running(Process),
}

impl Daemon {
    fn of(cli: &Cli) -> anyhow::Result<Self> {
        let name = match cli.command {
            cli::Command::Om(_) => "om",
            cli::Command::Scm(_) => "scm",
            cli::Command::Datanode(_) => "datanode",
            cli::Command::S3g(_) => "s3g",
            cli::Command::Nbd(_) => "nbd",
            cli::Command::Hdfs(_) => "hdfs",
            cli::Command::Httpfs(_) => "httpfs",
            cli::Command::Recon(_) => "recon",
            _ => bail!(
                "ERROR: --daemon applies only to om, scm, datanode, s3g, nbd, hdfs, httpfs and recon."
            ),
        };
        let environment = Environment::load(cli.global.config.clone())?;
        let pid_file =
            environment.pid_directory().join(format!("ozone-{}-{name}.pid", environment.ident()));
        Ok(Self { name, environment, pid_file })
    }

    /// The argument by which the daemon is recognized. Ozone's scripts look for its beginning.
    fn marker(&self) -> OsString {
        let directory = self.environment.pid_directory();
        let directory = directory.canonicalize().unwrap_or(directory);
        let mut marker = OsString::from(format!("-Dproc_{}=", self.name));
        marker.push(directory.join(self.pid_file.file_name().unwrap_or_default()));
        marker
    }

    fn state(&self) -> anyhow::Result<State> {
        let text = match fs::read(&self.pid_file) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(State::Absent),
            read => read.with_context(|| failed("read", &self.pid_file))?,
        };
        // A Java daemon that Ozone's script started is recognized too.
        let java = [
            format!("-Dproc_{}", self.name),
            format!("-Dhadoop.id.str={}", self.environment.ident()),
        ];
        let process = String::from_utf8_lossy(&text).trim().parse().ok().and_then(Process::find);
        let process = process.filter(|process| {
            process.has_argument(&self.marker())
                || java.iter().all(|argument| process.has_argument(argument.as_ref()))
        });
        Ok(process.map_or(State::Stale, State::Running))
    }

    fn status(&self) -> anyhow::Result<u8> {
        Ok(match self.state()? {
            State::Running(_) => 0,
            State::Stale => EXIT_FAILED,
            State::Absent => EXIT_NOT_RUNNING,
        })
    }

    fn stop(&self) -> anyhow::Result<()> {
        if let State::Running(process) = self.state()? {
            let (name, pid, timeout) = (self.name, process.pid, self.environment.stop_timeout()?);
            let unable = || format!("ERROR: Unable to kill {pid}");
            if !process.end(Signal::TERM, timeout).with_context(unable)? {
                stderr_line!(
                    "WARNING: {name} did not stop gracefully after {} seconds: Trying to kill with kill -9",
                    timeout.as_secs()
                );
                anyhow::ensure!(process.end(Signal::KILL, timeout).with_context(unable)?, unable());
            }
        }
        self.remove_stale_pid_file()
    }

    fn remove_stale_pid_file(&self) -> anyhow::Result<()> {
        if !matches!(self.state()?, State::Stale) {
            return Ok(());
        }
        match fs::remove_file(&self.pid_file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.with_context(|| failed("remove", &self.pid_file)),
        }
    }

    fn start(&self, arguments: &[OsString]) -> anyhow::Result<()> {
        let (name, logs) = (self.name, self.environment.log_directory());
        for (directory, variable) in
            [(&self.environment.pid_directory(), "OZONE_PID_DIR"), (&logs, "OZONE_LOG_DIR")]
        {
            fs::create_dir_all(directory)
                .with_context(|| format!("{} ({variable})", failed("create", directory)))?;
        }
        let stem = format!("ozone-{}-{name}-{}", self.environment.ident(), self.environment.host());
        let (log, out) = (logs.join(format!("{stem}.log")), logs.join(format!("{stem}.out")));
        // Concurrent starts of one daemon run one after the other.
        let lock = append_to(&log)?;
        lock.lock().with_context(|| failed("lock", &log))?;
        if let State::Running(process) = self.state()? {
            bail!("{name} is running as process {}.  Stop it first.", process.pid);
        }
        self.remove_stale_pid_file()?;
        rotate(&out).with_context(|| failed("rotate", &out))?;
        let log_start = lock.metadata()?.len();

        let mut child = self.spawn(arguments, append_to(&out)?, append_to(&log)?)?;
        let written =
            File::create_new(&self.pid_file).and_then(|mut file| writeln!(file, "{}", child.id()));
        if let Err(error) = written {
            // Without a pid file the daemon could not be stopped later, so kill it now.
            let _ = child.kill().and_then(|()| child.wait());
            return Err(error).context(failed("write", &self.pid_file));
        }
        let Some(status) = watch(&mut child, &out)? else { return Ok(()) };
        self.remove_stale_pid_file()?;
        // `--init` ends by itself.
        anyhow::ensure!(
            status.success(),
            "{}\nERROR: {name} failed to start ({status}); its log is {}",
            tail(&log, log_start).unwrap_or_default(),
            log.display()
        );
        Ok(())
    }

    fn spawn(&self, arguments: &[OsString], out: File, log: File) -> anyhow::Result<Child> {
        let niceness = self.environment.niceness()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(self.marker()).args(without_daemon_option(arguments));
        command.env_clear().envs(self.environment.variables()).env(WATCHED, "1");
        // The audit logs go there too.
        command.env("OZONE_LOG_DIR", std::path::absolute(self.environment.log_directory())?);
        command.stdin(Stdio::null()).stdout(out).stderr(log);
        // SAFETY: both are plain system calls, which neither allocate nor lock between fork and exec.
        unsafe {
            command.pre_exec(move || {
                if niceness != 0 {
                    setpriority_process(None, niceness)?;
                }
                // In a session of its own, the daemon outlives the terminal.
                setsid()?;
                Ok(())
            });
        }
        command.spawn().with_context(|| {
            format!("ERROR: failed to start {} with niceness {niceness}", self.name)
        })
    }
}

fn failed(operation: &str, path: &Path) -> String {
    format!("ERROR: failed to {operation} {}", path.display())
}

fn append_to(path: &Path) -> anyhow::Result<File> {
    OpenOptions::new().create(true).append(true).open(path).with_context(|| failed("open", path))
}

/// The arguments behind the program's name, without `--daemon MODE`.
fn without_daemon_option(arguments: &[OsString]) -> Vec<OsString> {
    let mut rest = arguments.get(1..).unwrap_or_default().to_vec();
    if let Some(at) = rest.iter().position(|word| word == "--daemon") {
        rest.drain(at..rest.len().min(at + 2));
    }
    rest.retain(|word| !word.as_encoded_bytes().starts_with(b"--daemon="));
    rest
}

/// Renames `FILE` to `FILE.1`, that to `FILE.2`, and so on.
fn rotate(file: &Path) -> io::Result<()> {
    let numbered = |n: u32| match n {
        0 => file.to_owned(),
        _ => file.with_added_extension(n.to_string()),
    };
    for n in (0..OUT_FILES_MAX).rev().filter(|n| numbered(*n).is_file()) {
        fs::rename(numbered(n), numbered(n + 1))?;
    }
    Ok(())
}

/// The exit status of a daemon that ends while it starts.
fn watch(child: &mut Child, out: &Path) -> io::Result<Option<std::process::ExitStatus>> {
    let began = Instant::now();
    loop {
        let has_started = fs::metadata(out).is_ok_and(|file| file.len() > 0);
        let limit = if has_started { WATCH_MIN } else { WATCH_MAX };
        match child.try_wait()? {
            None if began.elapsed() < limit => std::thread::sleep(POLL),
            ended => return Ok(ended),
        }
    }
}

/// The last lines of the log behind the offset `start`.
fn tail(log: &Path, start: u64) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(log)?, Vec::new());
    file.seek(SeekFrom::Start(start))?;
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<_> = text.lines().collect();
    Ok(lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n"))
}
