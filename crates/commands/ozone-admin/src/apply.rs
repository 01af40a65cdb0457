//! `ozone admin apply`, `export` and `from-minio`: users, groups, policies, providers, roles and buckets as a file.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use clap::Args;
use ozone_cli::failure::Failure;
use ozone_cli::{Session, stderr_line};
#[cfg(feature = "daemons")]
use s3_gateway::GatewayRules;
use s3_identities::manifest::{self, Manifest, ManifestError, Mode, Report};
use s3_identities::minio;

use super::Service;
#[cfg(not(feature = "daemons"))]
use without_gateway::GatewayRules;

/// `ozone admin apply`.
#[derive(Args, Debug)]
pub struct ApplyArgs {
    #[command(flatten)]
    service: Service,
    /// YAML or JSON file; - reads standard input. The cluster is changed to match it, and what the file omits is kept
    file: PathBuf,
    /// Check the file and print the changes, but make none
    #[arg(long)]
    dry_run: bool,
    /// Also remove what the file omits, in the sections that it has; never buckets, data, administrators or yourself
    #[arg(long)]
    prune: bool,
}

/// `ozone admin export`.
#[derive(Args, Debug)]
pub struct ExportArgs {
    #[command(flatten)]
    service: Service,
}

/// `ozone admin from-minio`.
#[derive(Args, Debug)]
pub struct FromMinioArgs {
    /// The zip files of `mc admin cluster iam export` and `mc admin cluster bucket export`
    #[arg(required = true, value_name = "EXPORT")]
    exports: Vec<PathBuf>,
    /// The file to create for `apply`; it has the secrets of all users
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// MinIO's root user, to convert its service accounts too
    #[arg(long, value_name = "USER")]
    root: Option<String>,
}

fn failed(error: ManifestError) -> Failure {
    Failure::new(error.to_string())
}

pub fn run(session: &Session, args: &ApplyArgs) -> Result<(), Failure> {
    let manifest = Manifest::read(&args.file).map_err(failed)?;
    let client = session.client_of(&args.service.address(session)?)?;
    let (verb, widens) = if args.dry_run { ("would ", "Would widen") } else { ("", "Widens") };
    let print = |report: &Report| {
        let printed = session.print(&format!("{verb}{}", report.description));
        report.widening.iter().for_each(|how| stderr_line!("{widens} access: {how}"));
        printed
    };
    session.block_on(async {
        let mode = if args.prune { Mode::Prune } else { Mode::Merge };
        let plan = manifest
            .plan(&client, &session.conf, &GatewayRules(&session.conf), mode)
            .await
            .map_err(failed)?;
        plan.warnings.iter().for_each(|warning| stderr_line!("Warning: {warning}"));
        if plan.reports().next().is_none() {
            return session.print("Nothing to change");
        }
        if args.dry_run {
            return plan.reports().try_for_each(print);
        }
        // Errors of printing are ignored, because a closed output must not leave the changes half done.
        let applied = plan.apply(|report| drop(print(report))).await;
        applied.map_err(|error| {
            Failure::new(format!(
                "{error}. Until the file is applied in full, some requests may be denied"
            ))
        })
    })
}

pub fn export(session: &Session, args: &ExportArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    let export = session
        .block_on(async { manifest::export(&client, &session.conf).await.map_err(failed) })?;
    export.omissions.iter().for_each(|what| stderr_line!("Not exported: {what}"));
    session.print(export.manifest.trim_end())
}

pub fn from_minio(session: &Session, args: &FromMinioArgs) -> Result<(), Failure> {
    let conversion =
        minio::convert(&args.exports, args.root.as_deref(), &GatewayRules(&session.conf))
            .map_err(Failure::new)?;
    // An existing file is never overwritten: it may have been edited, or be readable by other users.
    let file =
        std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&args.output);
    let written = file.and_then(|mut file| file.write_all(conversion.manifest.as_bytes()));
    written.map_err(|error| {
        Failure::new(format!("failed to create {}: {error}", args.output.display()))
    })?;
    session.print(&format!(
        "Created {}. It differs from MinIO in these ways:",
        args.output.display()
    ))?;
    conversion.differences.iter().try_for_each(|line| session.print(&format!("- {line}")))
}

/// A build of only the clients lacks the code that validates the settings of buckets.
#[cfg(not(feature = "daemons"))]
mod without_gateway {
    use std::pin::Pin;

    use s3_identities::manifest::{BucketRules, Properties, Setting};

    const LACKING: &str = "this setting requires a build of ozone with the daemons";

    pub struct GatewayRules<'a>(
        #[expect(dead_code, reason = "the gateway's rules need it")]
        pub  &'a ozone_config::Configuration,
    );

    impl BucketRules for GatewayRules<'_> {
        fn properties(&self, _: Setting, _: Option<&str>) -> Result<Properties, String> {
            Err(LACKING.to_owned())
        }

        fn check_change(&self, old: &Properties, new: &Properties) -> Result<(), String> {
            let blocks = new
                .get(Setting::PublicAccessBlock.property())
                .is_some_and(|it| it.contains("<BlockPublicPolicy>true<"));
            let policy = new.get("s3.policy").filter(|it| old.get("s3.policy") != Some(it));
            match blocks
                && policy.is_some_and(|text| {
                    s3_policy::Policy::read(text, false).is_ok_and(|it| it.is_public())
                }) {
                true => Err("Block Public Access denies public policies on this bucket".to_owned()),
                false => Ok(()),
            }
        }

        fn check_master_key<'a>(
            &'a self,
            _: &'a Properties,
        ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>> {
            Box::pin(async { Err(LACKING.to_owned()) })
        }
    }
}
