//! `ozone repair rebuild`: SCM and the Ozone Manager from the datanodes.
//!
//! ```text
//!  initialize SCM ─► run it in this process: datanodes register ─► download the archive ─► stop SCM ─► restore the OM
//! ```
//! Each step is skipped if it is done, so the command can be repeated after a crash.

use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use hdds_client::addresses::{self, ScmPort, is_local};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_config::Configuration;
use ozone_daemon::recovery::{Repair, require_stopped};
use scm::Scm;

use super::archive::{self, Selection};

/// `ozone repair rebuild`.
#[derive(Args, Debug)]
pub struct RebuildArgs {
    /// The name of the directory hdds/CID-... on every data disk (default: that on this machine's data disks)
    #[arg(long = "clusterid", visible_alias = "cluster-id", value_name = "ID")]
    cluster_id: Option<String>,
    /// Rebuild SCM (default: if it belongs on this machine, and no SCM is running)
    #[arg(long)]
    scm: bool,
    /// Rebuild the Ozone Manager (default: if it belongs on this machine)
    #[arg(long)]
    om: bool,
    /// How long to wait for the datanodes to register
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = archive::duration)]
    wait: Duration,
    #[command(flatten)]
    selection: Selection,
}

pub(crate) fn run(session: &Session, args: &RebuildArgs) -> Result<(), Failure> {
    // A repair goes on if the reader of its output has gone.
    let mut print = |line: &str| drop(session.print(line));
    let repair = &mut Repair::new(false, &mut print);
    ozone_daemon::limits::raise();
    session.block_on_transfer(async { Ok(Box::pin(rebuild(session, args, repair)).await?) })
}

fn has_local_om(conf: &Configuration) -> anyhow::Result<bool> {
    let services = addresses::om_services(conf)?;
    for service in
        services.iter().map(|it| Some(it.as_str())).chain(services.is_empty().then_some(None))
    {
        if addresses::om_nodes(conf, service)?.iter().any(|node| is_local(&node.rpc)) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn rebuild(
    session: &Session,
    args: &RebuildArgs,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let (conf, is_automatic) = (&session.conf, !args.om && !args.scm);
    let scms = addresses::scm_nodes(conf)?;
    let scms: Vec<_> =
        scms.iter().map(|node| node.require(ScmPort::Client)).collect::<Result<_, _>>()?;
    let is_scm_running = require_stopped(scms.iter().map(|scm| ("SCM", scm.to_string()))).is_err();
    let of_scm = args.scm || is_automatic && !is_scm_running && scms.iter().any(is_local);
    ensure!(
        of_scm || is_scm_running,
        "no SCM is running. First run `ozone repair rebuild --scm` on an SCM's machine, and start that SCM"
    );
    let of_om = args.om || is_automatic && (!of_scm || has_local_om(conf)?);
    let needs_om = of_om && !om::recovery::has_namespace(conf)?;
    ensure!(
        needs_om || !args.selection.is_specific(),
        "there is no empty Ozone Manager here to rebuild. To replace its namespace, use `ozone repair restore --from-datanodes --om` \
         while SCM is running. Nothing was changed"
    );
    if needs_om {
        om::recovery::require_all_stopped(conf)?;
    }
    if of_scm {
        scm::recovery::rebuild(conf, args.cluster_id.as_deref(), repair)?;
    }
    let start_scm = match scms.len() {
        1 => "Start this SCM",
        _ => "Start this SCM; on each of the other SCMs run `ozone scm --bootstrap`, and start it",
    };
    if needs_om {
        let scm = if of_scm {
            Some(Scm::start_provisional(conf).await.context("failed to start SCM")?)
        } else {
            None
        };
        let mut query = args.selection.query(false);
        (query.patience, query.cluster_id) = (args.wait, args.cluster_id.clone());
        (query.describes_containers, query.extends_window) = (true, true);
        let archived = archive::fetch(session, &query, repair).await;
        if let Some(scm) = scm {
            scm.shutdown().await.context("failed to stop SCM")?;
        }
        let first_step = of_scm.then(|| format!("{start_scm}."));
        return om::recovery::restore_archived(
            conf,
            archived?,
            false,
            first_step.as_deref(),
            repair,
        );
    }
    if of_om {
        repair.note("The Ozone Manager here has a namespace, which is kept. `ozone repair restore --from-datanodes --om` replaces it.");
    }
    if of_scm {
        repair.note(&match of_om {
            true => format!("{start_scm}. Then start the Ozone Manager."),
            false => format!(
                "{start_scm}. If the Ozone Managers are lost too, run `ozone repair rebuild --om` on the machine of one. \
                 No block is deleted until `ozone admin recovery release`."
            ),
        });
    }
    Ok(())
}
