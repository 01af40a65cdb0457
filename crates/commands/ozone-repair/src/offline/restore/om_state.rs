//! Chooses and restores the state of an Ozone Manager whose service has no leader: its own, one in the archive, or a backup.

use std::cell::Cell;
use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail, ensure};
use backup::Daemon::OzoneManager;
use indicatif::HumanBytes;
use om::recovery::{Archived, Progress, Restored, Revoked, Survey, utc};
use ozone_cli::Session;
use ozone_config::Configuration;
use ozone_daemon::recovery::{Backup, Repair};

use super::request::{Form, Request};
use super::service::Service;
use super::states::{Source, State, States, ask, named_backups};
use super::steps::Outcome;

/// The time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait for datanodes to register: the first if the restore depends on the archive, the second if it only compares a state with the archive.
const DATANODE_WAIT: Duration = Duration::from_secs(180);
const COMPARISON_WAIT: Duration = Duration::from_secs(60);
const DATANODES_NAMED_MAX: usize = 20;
/// The directory to which the backup timer of the packages writes.
const SCHEDULED_BACKUPS: &str = "/var/backups/ozone";
const NO_SCM: &str = "no SCM is running. Start it; if it is lost, first run `ozone repair restore --scm` on its machine";
const UNCOMPARED: &str = "Warning: this state was not compared with the archive, which may have later writes and revocations. \
    Once SCM is running, `ozone repair restore --om --dry-run` lists both, and the release names a newer state";

/// The state of the SCM through which the archive is reached.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scm {
    Running,
    /// This command has started SCM in its own process.
    Provisional,
    Stopped,
}

pub async fn restore(
    session: &Session,
    om: &Service,
    request: &Request,
    scm: Scm,
    repair: &mut Repair<'_>,
) -> anyhow::Result<Outcome> {
    let (conf, report, began) = (&session.conf, &progress(session), Instant::now());
    // Only the current form of the command is checked, because scripts that use the earlier forms may replace any state.
    let replaces_keys = request.form == Form::Restore && om.usable().is_some_and(|it| it.has_data);
    ensure!(
        !request.inspect || !replaces_keys || request.options.force,
        "--inspect would replace {}, which has keys. Run it on a spare machine with an empty metadata directory, or add --force. Nothing was changed",
        om.member.database().display()
    );
    let named =
        request.from.as_ref().map(|it| named_backups(it, OzoneManager, request)).transpose()?;
    let mut query = request.query();
    if request.inspect && query.service.is_none() {
        query.service = named.iter().flatten().find_map(|(_, it)| it.om_service.clone());
    }
    query.patience = request.options.wait.unwrap_or_else(|| datanode_wait(conf, om, request, scm));
    let survey = if scm == Scm::Stopped {
        Err(anyhow!(NO_SCM))
    } else {
        repair.note("Searching the datanodes for the archive");
        Survey::take(conf, &query, report).await
    };
    query.patience = query.patience.saturating_sub(began.elapsed());
    if let Ok(Survey { datanodes, .. }) = &survey {
        let named = datanodes[..datanodes.len().min(DATANODES_NAMED_MAX)].join(", ");
        repair.note(&format!("Heard from {} datanodes: {named}", datanodes.len()));
    }
    let states = list(om, request, &survey, named);
    states.print(repair);
    let row = choose(&states, request, &survey)?;
    states.announce(row, repair);
    if row == 0 && om.is_intact(request) && !request.is_specific() {
        repair.note("The Ozone Manager's files are kept. If it does not start, repeat this command with --om");
        return Ok(Outcome::Kept);
    }
    states.confirm(request)?;

    if let (Some(_), Source::Archive(epoch)) = (request.state, &states.rows[row].source) {
        query.epoch = *epoch;
    }
    let revoked_after = async |state: Restored<'_>| {
        survey
            .as_ref()
            .ok()
            .filter(|it| !request.dry_run && (it.selected.is_ok() || !it.histories.is_empty()))?;
        let mut revoked = Revoked::after(conf, &query, state).await;
        revoked.are_undone = request.options.undo_revocations;
        Some(revoked)
    };
    // A state of another cluster cannot be compared with this cluster's archive.
    let is_of_cluster = |id: &str, repair: &mut Repair<'_>| {
        let Some(other) = survey.as_ref().ok().filter(|it| it.cluster_id != id) else {
            return Ok(true);
        };
        let text =
            format!("that state belongs to the cluster {id}, but SCM to {}", other.cluster_id);
        ensure!(request.form != Form::Restore || request.options.force, text);
        repair.note(&format!("Warning: {text}"));
        Ok(false)
    };
    // Whether the restored state needs a hold on deletions. The latest state needs no deleted block, and fetching an earlier time sets its own hold.
    let mut can_expire = request.state.is_some();
    match &states.rows[row].source {
        Source::Local => {
            let mut revoked = None;
            if survey.is_err() && !om.member.peers.is_empty() && om::recovery::archives(conf) {
                repair.note(UNCOMPARED);
            }
            if let Some(local) = om.usable()
                && is_of_cluster(&local.cluster_id, repair)?
                && let index = states.rows[row].rank.unwrap_or(local.index)
                && admit_older(&states, (row, index), request, repair)?
            {
                revoked = revoked_after(Restored::Local).await;
            }
            return om::recovery::recover(conf, revoked.as_ref(), repair)
                .map(|()| Outcome::Recovered);
        }
        Source::Backup(directory) => {
            let backup = &backup::open(directory, OzoneManager)?;
            let mut revoked = None;
            can_expire = is_of_cluster(&backup.cluster_id, repair)?;
            if can_expire {
                admit_older(&states, (row, om::recovery::index_of(backup)?), request, repair)?;
                revoked = revoked_after(Restored::Backup(backup)).await;
            }
            om::recovery::restore(conf, backup, request.inspect, revoked.as_ref(), repair)?;
        }
        _ => {
            ensure!(scm != Scm::Stopped, NO_SCM);
            let archived = Archived::fetch(conf, &query, report).await?;
            let revoked = revoked_after(Restored::Archived(&archived)).await;
            om::recovery::restore_archived(
                conf,
                archived,
                request.inspect,
                revoked.as_ref(),
                repair,
            )?;
        }
    }
    if can_expire
        && query.holds_deletions
        && !request.dry_run
        && scm == Scm::Running
        && let Err(error) = Survey::hold(conf, &query).await
    {
        repair.note(&format!("Warning: failed to hold the deletions: {error:#}. Start the Ozone Manager before this state expires"));
    }
    Ok(if request.inspect { Outcome::Inspects } else { Outcome::Restored })
}

fn datanode_wait(conf: &Configuration, om: &Service, request: &Request, scm: Scm) -> Duration {
    let is_lost = om.usable().is_none_or(|it| !it.has_data && scm == Scm::Provisional)
        && request.from.is_none();
    let replaces = request.form == Form::Restore && !request.dry_run && !request.inspect;
    match request.form {
        Form::Rebuild => DATANODE_WAIT,
        _ if replaces && is_lost => DATANODE_WAIT,
        // A running SCM may have just started too, so its datanodes may not have registered yet.
        _ if replaces && om::recovery::archives(conf) => COMPARISON_WAIT,
        _ if scm == Scm::Provisional => COMPARISON_WAIT,
        _ => Duration::ZERO,
    }
}

fn progress(session: &Session) -> impl Fn(Progress<'_>) {
    let printed = Cell::new(Instant::now());
    move |progress| {
        let part = |what: &str, done: u64, total: u64| {
            (format!("{what}: {} of {}", HumanBytes(done), HumanBytes(total)), done == total)
        };
        let (line, is_last) = match progress {
            Progress::Waiting(reason) => (format!("Waiting for datanodes: {reason}"), false),
            Progress::Downloading(done, total) => part("Downloading the checkpoint", done, total),
            Progress::Replaying(done, total) => part("Replaying the log", done, total),
        };
        if is_last || printed.get().elapsed() >= PROGRESS_INTERVAL {
            printed.set(Instant::now());
            // A repair must continue even if its output has been closed.
            drop(session.print(&line));
        }
    }
}

fn list<'a>(
    om: &'a Service,
    request: &Request,
    survey: &anyhow::Result<Survey>,
    named: Option<Vec<(PathBuf, Backup)>>,
) -> States<'a> {
    let mut stored =
        survey.as_ref().map_or_else(|error| vec![unreadable(error)], |it| archived(om, it));
    let survey = survey.as_ref().ok();
    stored.extend(named.unwrap_or_else(|| known_backups(om, survey)).iter().map(State::of_backup));
    let mut states = States::new(om, stored);
    if om.usable().zip(survey).is_some_and(|(local, survey)| local.cluster_id != survey.cluster_id)
    {
        states.rows[0].pass_over("it belongs to another cluster than SCM");
    }
    if let Some((local, survey)) = om.usable().zip(survey)
        && let Ok(archived) = &survey.selected
        && states.rows[0].rank >= Some(archived.end.index)
        && let Some(cause) = om::recovery::why_overtaken(&om.member, local, survey)
    {
        states.rows[0].rank = Some(archived.end.index.saturating_sub(1));
        states.rows[0].description += &format!("; {cause}");
    }
    if request.inspect {
        states.rows[0].rank = None;
    }
    // Ranking a backup means reading it, so only a backup that may be the newest state is ranked.
    let newest_ms =
        states.newest().filter(|row| *row != 0).and_then(|row| states.rows[row].until_ms);
    let chooses =
        request.form == Form::Restore && request.from.is_none() && !request.selects_in_archive();
    for state in states.rows.iter_mut().filter(|it| chooses && it.until_ms > newest_ms) {
        let Source::Backup(directory) = &state.source else { continue };
        match backup::open(directory, OzoneManager).and_then(|it| om::recovery::index_of(&it)) {
            Ok(index) => {
                state.rank = Some(index);
                break;
            }
            Err(error) => state.description = format!("unusable: {error:#}"),
        }
    }
    states
}

fn unreadable(error: &anyhow::Error) -> State {
    State::new(Source::Archive(None), "archive", format!("{error:#}"))
}

/// Returns a row for each history in the archive. Only the history that the query selects gets a rank.
fn archived(om: &Service, survey: &Survey) -> Vec<State> {
    let row = |epoch, time_ms, index| State {
        until_ms: Some(time_ms),
        ..State::new(
            Source::Archive(Some(epoch)),
            "archive",
            format!("up to {}, log entry {index}", utc(time_ms)),
        )
    };
    let mut rows = Vec::new();
    for history in survey.histories.iter().rev() {
        let mut state = row(history.writer.epoch, history.end.time_ms, history.end.index);
        for span in history.spans.iter().filter(|it| *it.start() < history.end.time_ms) {
            state.description +=
                &format!("; --at from {} to {}", utc(*span.start()), utc(*span.end()));
        }
        if om.usable().is_some() && om::recovery::has_abandoned(&om.member, history.end.index) {
            state.description += "; it has changes that a restore has abandoned";
        } else if survey.histories.iter().any(|it| it.writer.epoch > history.writer.epoch) {
            state.description += "; a restore has followed it";
        }
        rows.push(state);
    }
    match &survey.selected {
        Err(error) => rows.push(unreadable(error)),
        Ok(selected) => {
            let state = row(selected.writer.epoch, selected.end.time_ms, selected.end.index);
            let position =
                rows.iter().position(|it| it.source == state.source).unwrap_or(rows.len());
            rows.extend((position == rows.len()).then_some(state));
            rows[position].rank = Some(selected.end.index);
            rows[position]
                .description
                .extend(selected.warnings.first().map(|it| format!("; {it}")));
        }
    }
    rows
}

/// Returns the service's backups on this machine, newest first.
fn known_backups(om: &Service, survey: Option<&Survey>) -> Vec<(PathBuf, Backup)> {
    let scheduled = PathBuf::from(SCHEDULED_BACKUPS);
    let directories = survey.iter().flat_map(|it| &it.backups).chain([&scheduled]);
    let mut found: Vec<_> =
        directories.filter(|it| it.is_absolute()).flat_map(|it| backup::find(it)).collect();
    let cluster_id = survey.map(|it| &it.cluster_id).or(om.usable().map(|it| &it.cluster_id));
    found.retain(|(_, backup)| {
        cluster_id.is_none_or(|id| *id == backup.cluster_id)
            && backup.om_service.as_ref().is_none_or(|id| *id == om.member.service)
    });
    found.sort_by_key(|(_, it)| Reverse(it.taken_ms));
    found.dedup_by_key(|(_, it)| it.taken_ms);
    found
}

fn choose(
    states: &States<'_>,
    request: &Request,
    survey: &anyhow::Result<Survey>,
) -> anyhow::Result<usize> {
    let is_archive = |it: &State| matches!(it.source, Source::Archive(_));
    if let Some(number) = request.state {
        let row = states.numbered(number)?;
        ensure!(
            is_archive(&states.rows[row]) || !request.selects_in_archive(),
            "--at needs a state of the archive, which {number} is not"
        );
        ensure!(row != 0 || !request.inspect, "--inspect needs a state of the archive or a backup");
        return Ok(row);
    }
    let failure = survey.as_ref().map_or_else(Some, |it| it.selected.as_ref().err());
    let needs_archive =
        matches!(request.form, Form::Archive | Form::Rebuild) || request.selects_in_archive();
    let row = match request.form {
        Form::Recover => Some(0),
        _ if request.from.is_some() => states.first_backup(),
        _ if needs_archive => states.rows.iter().position(|it| is_archive(it) && it.rank.is_some()),
        // If the archive cannot be read, no backup is chosen automatically, because the archive may be hours ahead of it.
        _ => states.newest().filter(|row| *row == 0 || failure.is_none()),
    };
    match (row, failure.map(|error| format!("{error:#}")).unwrap_or_default()) {
        (Some(row), _) => Ok(row),
        (None, failure) if needs_archive => bail!("{failure}"),
        (None, failure) => bail!(
            "{failure}. To do without the archive, take another state with --state N, or a backup with --from DIR"
        ),
    }
}

/// Checks whether a listed state is newer than the chosen `row` with its log `index`. If so, this warns and asks, or fails unless the choice is deliberate.
/// Returns whether there is a newer state.
fn admit_older(
    states: &States<'_>,
    (row, index): (usize, u64),
    request: &Request,
    repair: &mut Repair<'_>,
) -> anyhow::Result<bool> {
    let Some(newest) =
        states.newest().filter(|it| states.rows[*it].rank > Some(index) && !request.inspect)
    else {
        return Ok(false);
    };
    let State { name, description, .. } = &states.rows[newest];
    let text = format!(
        "state {}, {name}, is newer than {} ({description})",
        newest + 1,
        states.rows[row].name
    );
    // Scripts use the earlier forms of the command to go back on purpose from a state that this machine still has.
    let is_deliberate =
        request.form != Form::Restore && (row == 0 || states.rows[0].rank.is_some());
    ensure!(
        request.options.force || request.dry_run || is_deliberate,
        "{text}. `ozone repair restore --om` takes the newest; to give up its later changes, add --force. The Ozone Manager was not changed"
    );
    repair.note(&format!("Warning: {text}"));
    ask(request, "").map(|()| true)
}
