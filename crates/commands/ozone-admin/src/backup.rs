//! `ozone admin backup`: a verified copy of the metadata of a running cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use backup::{Daemon, Taken};
use clap::Args;
use cluster_status::{Member, Members, Role};
use fsck::FsckError;
use hadoop_auth::Login;
use hdds_client::scm::ScmClient;
use hdds_proto::recovery::{Backup, BeginBackup, Cause, Command, EndBackup, Protection, Response};
use indicatif::HumanBytes;
use om_proto::fsck::Referrer;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::{OzoneClient, user};
use ozone_config::{Configuration, Unit};
use ozone_http::PageClient;

use super::fsck::{Bar, Target, conclude, failure};
use super::recovery::{self, PROTECTION_MAX, Records};

/// `ozone admin backup`.
#[derive(Args, Debug)]
pub struct BackupArgs {
    /// A new or empty directory, or one with an earlier backup, which is then replaced
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Keep every block that the backup refers to for so long, also beyond ozonide.recovery.retention; 0 keeps none
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration)]
    protect: Duration,
    /// The same as `ozone admin recovery test DIR`
    #[arg(long, conflicts_with = "protect", hide = true)]
    test: bool,
    /// Maximum download rate per second, which protects the latency of the leaders; 0 means no limit
    #[arg(long, value_name = "SIZE", default_value = "32MB", value_parser = bandwidth)]
    bandwidth: u64,
    #[command(flatten)]
    target: Target,
}

fn bandwidth(text: &str) -> Result<u64, &'static str> {
    let bytes = ozone_config::parse_size(text).filter(|bytes| *bytes == 0 || *bytes >= 1 << 20);
    bytes.ok_or("expected a size of at least 1MB, or 0 for no limit")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let has_unit = text.trim() == "0" || text.trim_end().ends_with(char::is_alphabetic);
    let duration = ozone_config::parse_duration(text, Unit::Seconds)
        .filter(|it| has_unit && *it <= PROTECTION_MAX);
    duration.ok_or(
        "expected a duration of at most 36500d with the unit s, m, h or d, such as 36h, or 0",
    )
}

pub(super) fn run(session: &Session, args: &BackupArgs) -> Result<(), Failure> {
    if args.test {
        return test(session, &args.directory, &args.target);
    }
    let (om, scm, conf) = args.target.connect(session, None)?;
    let (taken, protection) = session.block_on_transfer(Box::pin(take(&om, &scm, &conf, args)))?;
    for part in taken {
        session.print(&format!(
            "{}.db from {} at transaction {}: {}, {} transferred, verified",
            part.daemon.name(),
            part.source,
            part.transaction,
            HumanBytes(part.bytes),
            HumanBytes(part.transferred_bytes)
        ))?;
    }
    protection.map_or(Ok(()), |Protection { id, until_ms, .. }| {
        session.print(&format!(
            "Its blocks are kept until {} (protection {id})",
            recovery::time(until_ms)
        ))
    })
}

/// SCM learns of the backup before the checkpoints are made, and of its outcome afterwards.
async fn take(
    om: &OzoneClient,
    scm: &ScmClient,
    conf: &Configuration,
    args: &BackupArgs,
) -> Result<(Vec<Taken>, Option<Protection>), Failure> {
    let login = hadoop_auth::is_proven(conf)?.then(|| Login::shared(conf)).transpose()?;
    let client = PageClient::read(conf, login)?;
    let info = scm.get_scm_info().await.map_err(anyhow::Error::from)?;
    let members = Members::probe(conf, args.target.om_service.as_deref(), &user::current()).await?;
    let mut sources = backup::Sources::default();
    sources.bytes_per_second = args.bandwidth;
    sources.om = leader_first(members.ozone_managers, "Ozone Manager")?;
    sources.scm = leader_first(members.scms, "SCM")?;
    let epoch = fsck::epoch(om.om(), false).await?.map(|response| response.epoch);
    if epoch.as_ref().is_some_and(|epoch| epoch.cause() == Cause::Inspection) {
        return Err(Failure::new(
            "this Ozone Manager was restored with --inspect; back up the running service",
        ));
    }
    sources.om_service = epoch.map(|epoch| epoch.service);

    let service = sources.om_service.clone().unwrap_or_default();
    let directory = std::path::absolute(&args.directory)?.display().to_string();
    let protect_ms = u64::try_from(args.protect.as_millis()).unwrap_or(u64::MAX);
    let begin = BeginBackup { service: service.clone(), directory: directory.clone(), protect_ms };
    let begun = recovery::send(scm, Some(Command::BeginBackup(begin))).await?;
    if begun.is_none() && protect_ms > 0 {
        return Err(Failure::new(
            "this SCM cannot protect the blocks of a backup; add --protect 0 to take one that later deletions break",
        ));
    }
    let taken = backup::take(&args.directory, &info.cluster_id, &client, &sources).await;
    let Some(Response { protection, now_ms: taken_ms, .. }) = begun else {
        return Ok((taken?, None));
    };
    let of_om = taken.iter().flatten().find(|part| part.daemon == Daemon::OzoneManager);
    let backup =
        of_om.map(|part| Backup { taken_ms, om_index: part.index().unwrap_or(0), directory });
    let end = Command::EndBackup(EndBackup { service, protection, backup });
    let ended = recovery::require(scm, Some(end)).await;
    let (taken, protections) = (taken?, ended?.state.protections);
    let protection = protections.into_iter().find(|it| Some(it.id) == protection);
    if let Some(Protection { until_ms, .. }) = protection {
        let records = Records::collect(conf, &args.target).await?;
        if records.are_supported && !records.majority_has(until_ms) {
            stderr_line!(
                "Most Ozone Managers have failed to record the protection, and retry each minute. Until then, it may be lost with SCM"
            );
        }
    }
    Ok((taken, protection))
}

pub(super) fn test(session: &Session, directory: &Path, target: &Target) -> Result<(), Failure> {
    backup::open(directory, Daemon::Scm)?;
    let backup = backup::open(directory, Daemon::OzoneManager)?;
    session.print(&format!("{}; its files are intact", backup.description()))?;
    let (client, scm, conf) = target.connect(session, None)?;
    let bar = Bar::default();
    let report = session.block_on_transfer(async {
        let cluster_id = scm.get_scm_info().await.map_err(anyhow::Error::from)?.cluster_id;
        if cluster_id != backup.cluster_id {
            let message = format!(
                "the backup belongs to cluster {}, but SCM to {cluster_id}",
                backup.cluster_id
            );
            return Err(Failure::new(message));
        }
        let namespace = |visit: &mut dyn FnMut(Referrer)| {
            om::recovery::scan_backup(&backup, visit)
                .map_err(|it| FsckError::Scan(format!("{it:#}")))
        };
        fsck::check_namespace(&namespace, &client, &scm, &conf, &|at| bar.show(at))
            .await
            .map_err(failure)
    });
    bar.clear();
    conclude(&report?, false)
}

/// The HTTP addresses of those that are running.
fn leader_first(mut members: Vec<Member>, title: &str) -> Result<Vec<String>, Failure> {
    members.retain(|member| member.role != Role::Down);
    if members.is_empty() {
        return Err(Failure::new(format!("no {title} is running; see `ozone admin status`")));
    }
    members.sort_by_key(|member| member.role);
    Ok(members.into_iter().map(|member| member.http).collect())
}
