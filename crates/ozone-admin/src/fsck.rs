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
use ozone_client::{OmAddress, user};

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
    /// Service id of the Ozone Managers (default: the only one)
    #[arg(long = "om-service-id", value_name = "serviceID")]
    om_service: Option<String>,
    #[command(flatten)]
    scm: ScmOption,
}

pub(super) fn run(session: &Session, args: &FsckArgs) -> Result<(), Failure> {
    let mut address =
        Address::parse(args.path.as_deref().unwrap_or("/")).map_err(Failure::usage)?;
    if address.bucket.is_empty() && !address.key.is_empty() {
        return Err(Failure::usage("PATH must name a bucket before a key"));
    }
    if args.reclaim && !address.volume.is_empty() {
        return Err(Failure::usage("--reclaim checks the whole namespace; leave out PATH"));
    }
    if address.om == OmAddress::Configured {
        address.om = super::Service { id: args.om_service.clone() }.address(session)?;
    }
    let mut conf = args.scm.configuration(session);
    if !session.conf.is_set(SCM_RETRY_TIMEOUT.0) {
        conf.set(SCM_RETRY_TIMEOUT.0, SCM_RETRY_TIMEOUT.1);
    }
    let client = session.client(&address)?;
    let scm = ScmClient::from_conf(&conf, &user::current());
    let scm = scm::observed(scm.map_err(|error| Failure::new(error.to_string()))?);
    let mut options = Options::default();
    options.scope = Scope { volume: address.volume, bucket: address.bucket, key: address.key };
    options.reclaim = args.reclaim;

    let bar = Bar::default();
    let report = session.block_on_transfer(async {
        let checked = fsck::check(&client, &scm, &conf, &options, &|at| bar.show(at)).await;
        checked.map_err(|error| match error {
            FsckError::Client(error) => error.into(),
            error => Failure::new(error.to_string()),
        })
    });
    bar.clear();
    let report = report?;
    // The exit code counts even if the reader of the output has gone.
    match (print(&report, args.json).map_err(Failure::from), report.outcome()) {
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
struct Bar(RefCell<Option<ProgressBar>>);

impl Bar {
    fn show(&self, progress: Progress) {
        if progress.done == 0 {
            self.clear();
            let (bar, template) = match progress.total {
                Some(total) => {
                    (ProgressBar::new(total), "{msg} [{bar:30}] {human_pos}/{human_len} {eta}")
                }
                None => (ProgressBar::no_length(), "{msg} {spinner} {human_pos}"),
            };
            if let Ok(style) = ProgressStyle::with_template(template) {
                bar.set_style(style.progress_chars("=> "));
            }
            let verb = if progress.is_recheck { "Rechecking" } else { "Checking" };
            bar.set_message(format!("{verb} {}", progress.unit));
            bar.enable_steady_tick(TICK);
            self.0.replace(Some(bar));
        }
        if let Some(bar) = &*self.0.borrow() {
            bar.set_position(progress.done);
        }
    }

    fn clear(&self) {
        if let Some(bar) = self.0.take() {
            bar.finish_and_clear();
        }
    }
}
