//! `ozone repair restore`: brings back the stopped SCM and Ozone Manager of this machine.
//!
//! ```text
//!  service (probe the members) ─► states (list and choose) ─► scm_state, om_state (restore) ─► steps (print what comes next)
//! ```
//! SCM comes first, and runs in this process while the Ozone Manager needs the archive. Each daemon's files are replaced
//! atomically, so the command can be repeated after a crash.

mod om_state;
mod request;
mod scm_state;
mod service;
mod states;
mod steps;

use anyhow::{Context, ensure};
use hdds_client::addresses::{self, HostPort, ScmPort, is_local};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_config::Configuration;
use ozone_daemon::recovery::{Peer, Repair};

pub use self::request::Command;
use self::request::{Form, Request};
use self::service::{Daemon, OM, SCM, Service};
use self::states::States;
use self::steps::Outcome;

pub(crate) fn run(session: &Session, command: Command) -> Result<(), Failure> {
    let request = &Request::from(command);
    // A repair must continue even if its output has been closed.
    let mut print = |line: &str| drop(session.print(line));
    let repair = &mut Repair::new(request.dry_run, &mut print);
    ozone_daemon::limits::raise();
    session.block_on_transfer(async { Ok(Box::pin(restore(session, request, repair)).await?) })
}

async fn restore(
    session: &Session,
    request: &Request,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let (conf, options) = (&session.conf, &request.options);
    // A backup can be restored with a configuration that has no SCM.
    let scms = scm_addresses(conf)
        .or_else(|error| if request.form == Form::Backup { Ok(Vec::new()) } else { Err(error) })?;
    let is_scm_running =
        scms.iter().any(|it| Peer { node: String::new(), address: it.to_string() }.is_running());
    let may_need_scm = !is_scm_running || request.form == Form::Restore && !request.is_specific();
    let has_scm =
        options.scm || request.is_automatic() && may_need_scm && scms.iter().any(is_local);
    let has_om = options.om || request.is_automatic() && (!has_scm || has_local_om(conf)?);
    ensure!(
        has_om || !request.selects_in_archive(),
        "only an Ozone Manager has earlier states. Nothing was changed"
    );

    let scm = if has_scm { examine(&SCM, conf, request, repair).await? } else { None };
    let om = if has_om { examine(&OM, conf, request, repair).await? } else { None };
    ensure!(
        scm.is_some() || om.is_some(),
        "nothing on this machine is stopped. Run this on the machine of the lost member; to go back to an earlier state, stop all Ozone Managers and add --at"
    );
    let mut done = Vec::new();
    if let Some(scm) = &scm {
        let outcome = match scm.joins {
            true => Some(join(scm, repair)?),
            false => scm_state::restore(conf, scm, request, repair)?,
        };
        done.extend(outcome.map(|it| (scm, it)));
    }
    if let Some(om) = &om {
        let can_start_scm = matches!(request.form, Form::Restore | Form::Rebuild)
            && !is_scm_running
            && !done.is_empty();
        let outcome = if om.joins {
            join(om, repair)?
        } else if request.form == Form::Rebuild && om::recovery::has_namespace(conf)? {
            repair.note("The Ozone Manager here has a namespace, which is kept. `ozone repair restore --om` replaces it.");
            Outcome::Kept
        } else if can_start_scm && request.dry_run {
            repair.note("[dry run] The Ozone Manager's states can be listed once SCM is running; add --scm to restore only that");
            return Ok(());
        } else if can_start_scm {
            let scm = scm::Scm::start_provisional(conf).await.context("failed to start SCM")?;
            let outcome =
                om_state::restore(session, om, request, om_state::Scm::Provisional, repair).await;
            scm.shutdown().await.context("failed to stop SCM")?;
            outcome?
        } else {
            let scm = if is_scm_running { om_state::Scm::Running } else { om_state::Scm::Stopped };
            om_state::restore(session, om, request, scm, repair).await?
        };
        done.push((om, outcome));
    }
    steps::print(conf, &done, repair)
}

/// Examines one daemon's service. Returns `None` if the daemon needs no restore, and fails if it cannot be restored at present.
async fn examine(
    daemon: &'static Daemon,
    conf: &Configuration,
    request: &Request,
    repair: &mut Repair<'_>,
) -> anyhow::Result<Option<Service>> {
    let service = Service::examine(daemon, conf, request, repair).await?;
    let (member, is_om) = (&service.member, service.member.daemon == "om");
    if request.form == Form::Rebuild && is_om && om::recovery::has_namespace(conf)? {
        ensure!(
            !request.is_specific(),
            "there is no empty Ozone Manager here to rebuild. To replace its namespace, use `ozone repair restore --om`. Nothing was changed"
        );
        return Ok(Some(service));
    }
    if !request.options.force {
        service.check_leader(conf, request)?;
    }
    let is_wanted = !request.is_automatic() || is_om && (request.is_specific() || request.dry_run);
    if service.is_running && service.leader().is_some() && !is_wanted {
        repair.note(&format!("{} is running, and is left as it is", member.own.node));
        return Ok(None);
    }
    let leader = service.leader().filter(|_| request.is_specific() && !service.is_running);
    let advice = leader.map(|leader| {
        format!(
            "{} leads, and has the newest state. If only {} is lost, repeat this command without naming a state: it then joins, \
             and nothing is lost. To take the whole service back to an earlier state, stop all members first.",
            leader.id, member.own.node
        )
    });
    if request.dry_run {
        advice.iter().for_each(|advice| repair.note(advice));
        return Ok(Some(service));
    }
    if service.joins {
        member.own.require_stopped()?;
    } else if let Err(error) = member.require_all_stopped() {
        if request.form == Form::Restore && service.leader().is_none() && !request.is_specific() {
            States::new(&service, Vec::new()).print(repair);
            repair.note(
                "No member leads. If a majority still has its disks, start those members. Otherwise stop all, and run this on the \
                 one with the highest log entry.",
            );
        }
        return Err(match advice {
            Some(advice) => anyhow::anyhow!("{error:#}. {advice}"),
            None => error,
        });
    }
    Ok(Some(service))
}

fn join(service: &Service, repair: &mut Repair<'_>) -> anyhow::Result<Outcome> {
    let states = States::new(service, Vec::new());
    if let Some(leader) = states.newest().filter(|_| service.leader().is_some()) {
        states.print(repair);
        states.announce(leader, repair);
    }
    service.member.reset(repair)?;
    Ok(Outcome::Joins)
}

fn scm_addresses(conf: &Configuration) -> anyhow::Result<Vec<HostPort>> {
    addresses::scm_nodes(conf)?.iter().map(|node| Ok(node.require(ScmPort::Client)?)).collect()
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
