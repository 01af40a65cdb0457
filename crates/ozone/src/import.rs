//! `ozone import`: a bucket of another S3 store, through the gateway.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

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

const UNLISTED: &str = "This compared only the keys that the source lists. MinIO lists no key below the name of an object, \
    such as report/2027.csv beside report; see --keys and docs/s3/from-minio.md.";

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
    /// Only the keys in this file, one on each line, even if the source does not list them
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Number of keys to copy concurrently
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=512))]
    parallel: u16,
    /// Also replace objects, metadata, tags and legal holds that may be newer in the target
    #[arg(long)]
    overwrite: bool,
    /// Store encrypted objects unencrypted if the target has no master keys
    #[arg(long)]
    allow_plaintext: bool,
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

fn read_keys(path: &Path) -> Result<Vec<String>, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::usage(format!("failed to read {}: {error}", path.display()))
    };
    let bytes = std::fs::read(path).map_err(|error| failed(&error))?;
    let text = ozone_config::decode_text(&bytes).map_err(|error| failed(&error))?;
    let keys: BTreeSet<_> = text.lines().filter(|key| !key.is_empty()).collect();
    Ok(keys.into_iter().map(str::to_owned).collect())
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
        keys: args.keys.as_deref().map(read_keys).transpose()?,
        parallel: args.parallel.into(),
        overwrite: args.overwrite,
        allows_plaintext: args.allow_plaintext,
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
    if tally.failed + tally.different > 0 {
        return Err(Failure::Said);
    }
    if args.verify && import.keys.is_none() {
        stderr_line!("{UNLISTED}");
    }
    Ok(())
}
