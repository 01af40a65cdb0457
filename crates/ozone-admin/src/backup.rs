//! `ozone admin backup`: a verified copy of the metadata of a running cluster.

use std::path::PathBuf;

use clap::Args;
use cluster_status::{Member, Members, Role};
use hadoop_auth::Login;
use indicatif::HumanBytes;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::user;
use ozone_http::PageClient;

use super::scm::ScmOption;

/// `ozone admin backup`.
#[derive(Args, Debug)]
pub struct BackupArgs {
    /// A new or empty directory, or one with an earlier backup, which is then replaced
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Service id of the Ozone Managers (default: the only one)
    #[arg(long = "om-service-id", value_name = "serviceID")]
    om_service: Option<String>,
    /// Maximum download rate per second, which protects the latency of the leaders; 0 means no limit
    #[arg(long, value_name = "SIZE", default_value = "32MB", value_parser = bandwidth)]
    bandwidth: u64,
    #[command(flatten)]
    scm: ScmOption,
}

fn bandwidth(text: &str) -> Result<u64, &'static str> {
    let bytes = ozone_config::parse_size(text).filter(|bytes| *bytes == 0 || *bytes >= 1 << 20);
    bytes.ok_or("expected a size of at least 1MB, or 0 for no limit")
}

pub(super) fn run(session: &Session, args: &BackupArgs) -> Result<(), Failure> {
    let conf = &args.scm.configuration(session);
    let login = hadoop_auth::is_proven(conf)?.then(|| Login::shared(conf)).transpose()?;
    let (client, scm) = (PageClient::read(conf, login)?, args.scm.client(session)?);
    let taken = session.block_on(async {
        let info = scm.get_scm_info().await.map_err(anyhow::Error::from)?;
        let members = Members::probe(conf, args.om_service.as_deref(), &user::current()).await?;
        let mut sources = backup::Sources::default();
        sources.bytes_per_second = args.bandwidth;
        sources.om = leader_first(members.ozone_managers, "Ozone Manager")?;
        sources.scm = leader_first(members.scms, "SCM")?;
        Ok(backup::take(&args.directory, &info.cluster_id, &client, &sources).await?)
    })?;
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
    Ok(())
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
