//! `ozone import`: a bucket of another S3 store, through the gateway.

use clap::Args;
use indicatif::ProgressBar;
use ozone_cli::GlobalArgs;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use s3_import::{Credentials, Import, Store, Tally};

const KEYS: &str = "Credentials come from the environment: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the \
    target, with AWS_SESSION_TOKEN and AWS_REGION if needed; the same with the prefix SOURCE_ for \
    the source. To resume an import, run it again.";

/// `ozone import`.
#[derive(Args, Debug)]
#[command(after_help = KEYS)]
pub struct ImportArgs {
    /// Source bucket, e.g. https://minio.example.com:9000/photos
    source: String,
    /// Target bucket, e.g. http://127.0.0.1:9878/photos; created if missing
    target: String,
    /// Only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Number of keys to copy concurrently
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=512))]
    parallel: u16,
    /// Also replace objects, metadata, tags and legal holds that may be newer in the target
    #[arg(long)]
    overwrite: bool,
    /// Copy nothing: read both buckets and report every difference
    #[arg(long, conflicts_with = "overwrite")]
    verify: bool,
}

fn credentials(front: &str) -> Result<Credentials, Failure> {
    let get = |name: &str| {
        std::env::var(format!("{front}AWS_{name}"))
            .ok()
            .map(|text| text.trim().to_owned())
            .filter(|text| !text.is_empty())
    };
    let needed = |name| {
        get(name).ok_or_else(|| Failure::usage(format!("{front}AWS_{name} is not set. {KEYS}")))
    };
    Ok(Credentials {
        id: needed("ACCESS_KEY_ID")?,
        secret: needed("SECRET_ACCESS_KEY")?,
        token: get("SESSION_TOKEN"),
        region: get("REGION").unwrap_or_else(|| "us-east-1".to_owned()),
    })
}

fn import_summary(
    Tally { copied, bytes, present, updated, different, failed, .. }: &Tally,
) -> String {
    let rare =
        |count: u64, what| if count == 0 { String::new() } else { format!(", {count} {what}") };
    let (updated, kept) = (rare(*updated, "updated"), rare(*different, "kept as in the target"));
    format!(
        "{copied} copied ({bytes} bytes), {present} there already, {failed} failed{updated}{kept}"
    )
}

fn verify_summary(Tally { bytes, present, different, failed, .. }: &Tally) -> String {
    format!("{present} identical ({bytes} bytes), {different} different, {failed} failed")
}

/// Runs `ozone import …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, args: ImportArgs) -> Result<(), Failure> {
    let session = Session::new(global.configuration()?, global.verbose);
    let failed = |error: anyhow::Error| Failure::new(format!("{error:#}"));
    let import = Import {
        source: Store::new(&session.conf, &args.source, credentials("SOURCE_")?).map_err(failed)?,
        target: Store::new(&session.conf, &args.target, credentials("")?).map_err(failed)?,
        prefix: args.prefix,
        parallel: args.parallel.into(),
        overwrite: args.overwrite,
    };
    let summary = if args.verify { verify_summary } else { import_summary };
    let spinner = ProgressBar::new_spinner();
    let report = |tally: &Tally, message: Option<&str>| {
        spinner.set_message(summary(tally));
        if let Some(message) = message {
            spinner.suspend(|| stderr_line!("{message}"));
        }
    };
    let tally = session.block_on_transfer(async {
        let result = match args.verify {
            true => Box::pin(import.verify(report)).await,
            false => Box::pin(import.run(report)).await,
        };
        result.map_err(failed)
    })?;
    spinner.finish_and_clear();
    session.print(&summary(&tally))?;
    if tally.failed + tally.different == 0 { Ok(()) } else { Err(Failure::Said) }
}
