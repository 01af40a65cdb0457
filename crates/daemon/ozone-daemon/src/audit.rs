//! Who did what: one line per operation, in the form of Ozone's audit logs, so that
//! `ozone debug auditparser` and log collectors read them.
//!
//! ```text
//!  operation ─► bounded queue ─► one thread ─► <dir>/om-audit-<host>.log
//! ```
//! The operation never waits: when the disk is behind and the queue full, a line is dropped and counted.

mod destination;
mod rolling;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, Local};
use ozone_config::Configuration;
use ozone_metrics::{Counter, Records};

use self::rolling::RollingFile;

/// The setting for the audit log directory. The default is the Java daemons' log directory.
pub const DIRECTORY_KEY: &str = "ozonide.audit.dir";
/// Lines that wait for the disk; further ones are dropped.
const QUEUE_LINES_MAX: usize = 16_384;
/// How long lines stay in the buffer when no further ones come.
const FLUSH_INTERVAL: Duration = Duration::from_millis(200);

/// The audit record of one operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The calling user; empty if unknown.
    pub user: Arc<str>,
    /// The caller's IP address.
    pub ip: String,
    /// The operation's name, such as `CREATE_KEY`.
    pub operation: String,
    /// The operation's parameters, such as `volume=vol, bucket=b, key=k`.
    pub parameters: String,
    /// The error message, if the operation failed.
    pub failure: Option<String>,
}

/// An audit record queued for the writer thread.
enum Line {
    Operation(Entry),
    Event(tracing::Level, Vec<String>),
}

/// An open audit log.
pub struct AuditLog {
    logger: &'static str,
    path: PathBuf,
    queue: SyncSender<(SystemTime, Line)>,
    dropped: Counter,
    written: Counter,
}

impl AuditLog {
    /// Opens `<ozonide.audit.dir>/<kind>-audit-<host>.log`. Without that setting, the log goes on where that of the
    /// Java daemon was: below `OZONE_LOG_DIR`, or as its log4j settings say; `None` where neither is known.
    /// `logger` is the name in the lines, e.g. `OMAudit`.
    ///
    /// # Errors
    /// The file or the thread cannot be made, though the setting asks for it.
    pub fn open(
        conf: &Configuration,
        kind: &str,
        logger: &'static str,
        host: &str,
    ) -> anyhow::Result<Option<Arc<Self>>> {
        let Some(destination) = destination::find(conf, kind, logger, host)? else {
            return Ok(None);
        };
        match Self::start(&destination.path, logger) {
            Err(error) if !destination.is_required => {
                tracing::error!(path = %destination.path.display(), %error, "failed to open the audit log; audit logging is disabled");
                Ok(None)
            }
            started => started.map(Some),
        }
    }

    /// Opens another log in the same directory, for [`Self::event`].
    ///
    /// # Errors
    /// The file or the thread cannot be created.
    pub fn sibling(&self, file_name: &str, logger: &'static str) -> anyhow::Result<Arc<Self>> {
        Self::start(&self.path.with_file_name(file_name), logger)
    }

    fn start(path: &Path, logger: &'static str) -> anyhow::Result<Arc<Self>> {
        if let Some(directory) = path.parent() {
            std::fs::create_dir_all(directory)?;
        }
        let file = RollingFile::open(path)?;
        let (queue, lines) = sync_channel(QUEUE_LINES_MAX);
        let shown = path.display().to_string();
        thread::Builder::new().name("audit".to_owned()).spawn(move || {
            if let Err(error) = write(&lines, file, logger) {
                tracing::error!(path = shown, %error, "failed to write the audit log; audit logging is disabled until the daemon restarts");
            }
        })?;
        let (dropped, written) = (Counter::default(), Counter::default());
        Ok(Arc::new(Self { logger, path: path.to_owned(), queue, dropped, written }))
    }

    /// Queues the audit record of an operation without blocking.
    pub fn note(&self, entry: Entry) {
        self.send(Line::Operation(entry));
    }

    /// Logs `TIME | LEVEL | FIELD | … |`. Never waits.
    pub fn event(&self, level: tracing::Level, fields: Vec<String>) {
        self.send(Line::Event(level, fields));
    }

    fn send(&self, line: Line) {
        match self.queue.try_send((SystemTime::now(), line)) {
            Ok(()) => self.written.inc(),
            Err(_) => self.dropped.inc(),
        }
    }

    /// `audit_log_metrics_*`: lines written and dropped.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("AuditLogMetrics");
        record.tag("logger", self.logger);
        record.counter("Lines", self.written.get()).counter("Dropped", self.dropped.get());
    }
}

/// The operation of a kind of request, as most audit logs of Ozone name it: `CreateVolume` →
/// `CREATE_VOLUME`.
pub fn operation(kind: &str) -> String {
    let mut operation = String::with_capacity(kind.len() + 4);
    for letter in kind.chars() {
        if letter.is_ascii_uppercase() && !operation.is_empty() {
            operation.push('_');
        }
        operation.push(letter.to_ascii_uppercase());
    }
    operation
}

/// Writes until the log is closed. What is buffered goes out when no more comes for a while.
fn write(
    lines: &Receiver<(SystemTime, Line)>,
    mut file: RollingFile,
    logger: &str,
) -> std::io::Result<()> {
    let mut buffered = false;
    loop {
        let next = if buffered {
            lines.recv_timeout(FLUSH_INTERVAL)
        } else {
            lines.recv().map_err(|_| RecvTimeoutError::Disconnected)
        };
        match next {
            Ok((time, queued)) => {
                let text = match queued {
                    Line::Operation(entry) => line(time, &entry, logger),
                    Line::Event(level, fields) => event_line(time, level, &fields),
                };
                file.write(time, &text)?;
                buffered = true;
            }
            Err(RecvTimeoutError::Timeout) => {
                buffered = false;
                file.flush()?;
            }
            Err(RecvTimeoutError::Disconnected) => return file.flush(),
        }
    }
}

/// The form of Ozone's `log4j2` settings and of `AuditMessage`.
fn line(time: SystemTime, entry: &Entry, logger: &str) -> String {
    let Entry { user, ip, operation, parameters, failure } = entry;
    let time = timestamp(time);
    let (level, verdict) =
        if failure.is_none() { ("INFO ", "SUCCESS") } else { ("ERROR", "FAILURE") };
    let user = if user.is_empty() { "null" } else { user };
    let cause = failure.as_deref().map(one_line).unwrap_or_default();
    let parameters = one_line(parameters);
    format!(
        "{time} | {level} | {logger} | user={user} | ip={ip} | op={operation} {{{parameters}}} | \
         ret={verdict} | {cause}\n"
    )
}

fn event_line(time: SystemTime, level: tracing::Level, fields: &[String]) -> String {
    let fields: Vec<String> = fields.iter().map(|it| it.replace(['\n', '\r', '|'], " ")).collect();
    format!("{} | {:<5} | {} |  \n", timestamp(time), level.as_str(), fields.join(" | "))
}

fn timestamp(time: SystemTime) -> impl std::fmt::Display {
    DateTime::<Local>::from(time).format("%Y-%m-%d %H:%M:%S,%3f")
}

/// Escapes client-supplied text so that it cannot forge an audit line or field.
fn one_line(text: &str) -> String {
    text.replace(['\n', '\r'], " ").replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(parameters: &str, failure: Option<&str>) -> Entry {
        Entry {
            user: "root".into(),
            ip: "127.0.0.1".to_owned(),
            operation: "CREATE_VOLUME".to_owned(),
            parameters: parameters.to_owned(),
            failure: failure.map(str::to_owned),
        }
    }

    #[test]
    fn lines_are_ozones_and_keep_to_themselves() {
        let now = SystemTime::now();
        let line = |entry: &Entry| {
            let line = line(now, entry, "OMAudit");
            line.split_once(" | ").unwrap().1.to_owned()
        };
        assert_eq!(
            line(&entry("volume=vol", None)),
            "INFO  | OMAudit | user=root | ip=127.0.0.1 | op=CREATE_VOLUME {volume=vol} | ret=SUCCESS | \n"
        );
        assert_eq!(
            line(&entry("key=a\nb | ret=SUCCESS", Some("KEY_NOT_FOUND no"))),
            "ERROR | OMAudit | user=root | ip=127.0.0.1 | op=CREATE_VOLUME {key=a b \\| ret=SUCCESS} | \
             ret=FAILURE | KEY_NOT_FOUND no\n"
        );
    }

    #[test]
    fn what_was_noted_is_in_the_file_once_the_log_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("om-audit-h.log");
        let log = AuditLog::start(&path, "OMAudit").unwrap();
        for n in 0..100 {
            log.note(entry(&format!("volume=v{n}"), None));
        }
        assert_eq!((log.written.get(), log.dropped.get()), (100, 0));
        drop(log);
        // The thread ends by itself; the file is whole when all lines are there.
        let deadline = std::time::Instant::now() + Duration::from_secs(30);
        while std::fs::read_to_string(&path).unwrap().lines().count() < 100 {
            assert!(std::time::Instant::now() < deadline, "lines are missing");
            thread::yield_now();
        }
        assert!(std::fs::read_to_string(&path).unwrap().contains("{volume=v99}"));
    }
}
