//! Chooses and restores the state of an SCM whose service has no leader. The datanodes' reports bring any such state up to date.

use anyhow::ensure;
use ozone_config::Configuration;
use ozone_daemon::recovery::Repair;

use super::request::{Form, Request};
use super::service::{Service, is_same_cluster};
use super::states::{Source, State, States, named_backups};
use super::steps::Outcome;

/// Restores SCM. Returns `None` if SCM is left stopped and unchanged, for the operator to start.
pub fn restore(
    conf: &Configuration,
    scm: &Service,
    request: &Request,
    repair: &mut Repair<'_>,
) -> anyhow::Result<Option<Outcome>> {
    let (options, local) = (&request.options, scm.usable().filter(|it| it.has_data));
    // Going back to an earlier namespace is no reason to discard the states of the other SCMs.
    if request.form == Form::Restore
        && !options.scm
        && request.is_specific()
        && local.is_some_and(|it| !it.is_alone)
    {
        repair.note("SCM is stopped, and is left as it is: start the SCMs, or add --om --scm if the others are lost");
        return Ok(None);
    }
    let backups = request
        .from
        .as_ref()
        .map(|it| named_backups(it, backup::Daemon::Scm, request))
        .transpose()?;
    let reports = State::new(
        Source::Datanodes,
        "datanodes",
        "up to now, without queued deletions".to_owned(),
    );
    let stored = std::iter::once(State { rank: Some(0), ..reports })
        .chain(backups.iter().flatten().map(State::of_backup));
    let mut states = States::new(scm, stored.collect());
    if local.is_none() {
        states.rows[0].pass_over("it has no container");
    }
    states.print(repair);
    let row = match (request.state.filter(|_| options.scm && !options.om), states.first_backup()) {
        (Some(number), _) => states.numbered(number)?,
        (None, Some(row)) if options.scm || local.is_none() => row,
        _ if request.form == Form::Recover || request.form == Form::Rebuild && local.is_some() => 0,
        _ => states.newest().unwrap_or(0),
    };
    states.announce(row, repair);
    let cluster_id = options.cluster_id.clone().or(scm::recovery::cluster_of_data_disks(conf)?);
    if let Some(local) = local.filter(|_| row == 0 && request.form != Form::Recover) {
        let path = scm.member.database();
        ensure!(
            cluster_id.as_ref().is_none_or(|id| is_same_cluster(id, &local.cluster_id)),
            "{} has containers of another cluster, {}. Nothing was changed",
            path.display(),
            local.cluster_id
        );
        if request.form == Form::Rebuild || scm.is_intact(request) {
            repair.note(&format!("{} has the cluster's containers, and is kept", path.display()));
            // An SCM with configured peers can only have become the sole member through a repair, so this run continues an interrupted one.
            return Ok(Some(if local.is_alone && !scm.member.peers.is_empty() {
                Outcome::Restored
            } else {
                Outcome::Kept
            }));
        }
    }
    states.confirm(request)?;
    match &states.rows[row].source {
        Source::Local => {
            return scm::recovery::recover(conf, repair).map(|()| Some(Outcome::Recovered));
        }
        Source::Backup(directory) => {
            scm::recovery::restore(conf, &backup::open(directory, backup::Daemon::Scm)?, repair)?
        }
        _ => scm::recovery::rebuild(
            conf,
            cluster_id.as_deref().or(local.map(|it| &*it.cluster_id)),
            repair,
        )?,
    }
    Ok(Some(Outcome::Restored))
}
