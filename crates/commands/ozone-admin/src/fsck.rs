//! `ozone admin fsck`: compares the namespace with the datanodes.

use std::cell::RefCell;
use std::io::{self, BufWriter, Write};
use std::time::Duration;

use clap::Args;
use fsck::{FsckError, Options, Outcome, Progress, Report, Scope};
use hdds_client::scm::ScmClient;
use indicatif::{ProgressBar, ProgressStyle};
use ozone_cli::Session;
use ozone_cli::address::Address;
use ozone_cli::failure::Failure;
use ozone_client::{OmAddress, OzoneClient, user};
use ozone_config::Configuration;

use super::scm::{self, ScmOption};

/// Exit code if data is missing.
const EXIT_MISSING: u8 = 1;
/// Exit code if no data is known to be missing, but something could not be examined.
const EXIT_INCOMPLETE: u8 = 3;
/// The bar moves on its own, so that a stall can be seen.
const TICK: Duration = Duration::from_millis(200);
/// A long check outlasts a failover of SCM, unless the configuration says otherwise.
const SCM_RETRY_TIMEOUT: (&str, &str) = ("hdds.scmclient.max.retry.timeout", "30s");

/// `ozone admin fsck`.
#[derive(Args, Debug)]
#[command(after_help = "Exit status: 0 no data is missing, 1 data is missing, \
                        3 the check is incomplete, 255 the check failed")]
pub struct FsckArgs {
    /// A volume, bucket, directory, key or prefix (default: everything, with unreferenced blocks)
    #[arg(value_name = "PATH")]
    path: Option<String>,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    /// Delete unreferenced blocks that are older than ozone.om.open.key.expire.threshold
    #[arg(long)]
    reclaim: bool,
    #[command(flatten)]
    target: Target,
}

/// The OM service and the SCMs that a command works with.
#[derive(Args, Debug)]
pub(super) struct Target {
    /// Service id of the Ozone Managers (default: the only one)
    #[arg(long = "om-service-id", value_name = "serviceID")]
    pub om_service: Option<String>,
    #[command(flatten)]
    pub scm: ScmOption,
}

impl Target {
    /// Clients for a long command, and the configuration of that for SCM. `address` may name other Ozone Managers.
    pub fn connect(
        &self,
        session: &Session,
        address: Option<&Address>,
    ) -> Result<(OzoneClient, ScmClient, Configuration), Failure> {
        let mut address =
            address.cloned().map_or_else(|| Address::parse("/"), Ok).map_err(Failure::usage)?;
        if address.om == OmAddress::Configured {
            address.om = super::Service { id: self.om_service.clone() }.address(session)?;
        }
        let mut conf = self.scm.configuration(session);
        if !session.conf.is_set(SCM_RETRY_TIMEOUT.0) {
            conf.set(SCM_RETRY_TIMEOUT.0, SCM_RETRY_TIMEOUT.1);
        }
        let client = session.client(&address)?;
        let scm = ScmClient::from_conf(&conf, &user::current());
        Ok((client, scm::observed(scm.map_err(|error| Failure::new(error.to_string()))?), conf))
    }
}

pub(super) fn failure(error: FsckError) -> Failure {
    match error {
        FsckError::Client(error) => error.into(),
        error => Failure::new(error.to_string()),
    }
}

pub(super) fn run(session: &Session, args: &FsckArgs) -> Result<(), Failure> {
    let address = Address::parse(args.path.as_deref().unwrap_or("/")).map_err(Failure::usage)?;
    if address.bucket.is_empty() && !address.key.is_empty() {
        return Err(Failure::usage("PATH must name a bucket before a key"));
    }
    if args.reclaim && !address.volume.is_empty() {
        return Err(Failure::usage("--reclaim checks the whole namespace; leave out PATH"));
    }
    let (client, scm, conf) = args.target.connect(session, Some(&address))?;
    let mut options = Options::default();
    options.scope = Scope { volume: address.volume, bucket: address.bucket, key: address.key };
    options.reclaim = args.reclaim;

    let bar = Bar::default();
    let report = session.block_on_transfer(async {
        fsck::check(&client, &scm, &conf, &options, &|at| bar.show(at)).await.map_err(failure)
    });
    bar.clear();
    conclude(&report?, args.json)
}

/// Prints a report, and returns its exit code.
pub(super) fn conclude(report: &Report, json: bool) -> Result<(), Failure> {
    // The exit code counts even if the reader of the output has gone.
    match (print(report, json).map_err(Failure::from), report.outcome()) {
        (_, Outcome::Missing) => Err(Failure::Status(EXIT_MISSING)),
        (_, Outcome::Incomplete) => Err(Failure::Status(EXIT_INCOMPLETE)),
        (printed, _) => printed,
    }
}

/// Streamed: a report may name a million keys.
fn print(report: &Report, json: bool) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    if json {
        serde_json::to_writer_pretty(&mut out, report)?;
        writeln!(out)?;
    } else {
        write!(out, "{report}")?;
    }
    out.flush()
}

/// The bar of the current phase, on stderr; indicatif hides it unless that is a terminal.
#[derive(Default)]
pub(super) struct Bar(RefCell<Option<ProgressBar>>);

impl Bar {
    pub fn show(&self, progress: Progress) {
        let verb = if progress.is_recheck { "Rechecking" } else { "Checking" };
        self.show_step(format_args!("{verb} {}", progress.unit), progress.done, progress.total);
    }

    /// A step begins with nothing done.
    pub fn show_step(&self, step: impl std::fmt::Display, done: u64, total: Option<u64>) {
        if done == 0 {
            self.clear();
            let (bar, template) = match total {
                Some(total) => {
                    (ProgressBar::new(total), "{msg} [{bar:30}] {human_pos}/{human_len} {eta}")
                }
                None => (ProgressBar::no_length(), "{msg} {spinner} {human_pos}"),
            };
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style.progress_chars("=> "));
            }
            bar.set_message(step.to_string());
            bar.enable_steady_tick(TICK);
            self.0.replace(Some(bar));
        }
        if let Some(bar) = &*self.0.borrow() {
            bar.set_position(done);
        }
    }

    pub fn clear(&self) {
        if let Some(bar) = self.0.take() {
            bar.finish_and_clear();
        }
    }
}
