//! `ozone admin apply`: users, groups, providers, roles and buckets from a file.

use std::path::PathBuf;

use clap::Args;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use s3_identities::manifest::{Manifest, ManifestError};

use super::Service;

/// `ozone admin apply`.
#[derive(Args, Debug)]
pub struct ApplyArgs {
    #[command(flatten)]
    service: Service,
    /// YAML or JSON file; - reads standard input. What it does not name stays as it is
    file: PathBuf,
    /// Check the file and print the changes, but make none
    #[arg(long)]
    dry_run: bool,
}

pub fn run(session: &Session, args: &ApplyArgs) -> Result<(), Failure> {
    let failed = |error: ManifestError| Failure::new(error.to_string());
    let manifest = Manifest::read(&args.file).map_err(failed)?;
    let client = session.client_of(&args.service.address(session)?)?;
    session.block_on(async {
        let plan = manifest.plan(&client, &session.conf).await.map_err(failed)?;
        if plan.descriptions().next().is_none() {
            return session.print("Nothing to change");
        }
        if args.dry_run {
            return plan
                .descriptions()
                .try_for_each(|line| session.print(&format!("would {line}")));
        }
        // A closed output must not leave the changes half done.
        plan.apply(|line| drop(session.print(line))).await.map_err(failed)
    })
}
