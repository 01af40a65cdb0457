//! Epochs ensure that only one history of an OM service may delete blocks. A restore or recovery
//! begins a new epoch.
//!
//! ```text
//!  announce a new epoch ─► on hold ─► activate: other epochs are fenced ─► cancel the deletions of its blocks ─► release
//! ```
//! A restored OM may be a trial beside the running service, so it replaces the current epoch only
//! when an administrator releases the hold on block deletions. A recovered OM replaces it at once.
//!
//! Having heard nothing does not show that an epoch has stopped. An activation therefore waits until this SCM has itself observed
//! the silence, as the leader and while other calls reached it.

use std::collections::BTreeMap;

use hdds_proto::recovery::{Cause, Epoch, Hold, Standing, State};
use hdds_types::lost_ids;

use super::{RECORDS_MAX, rejected, service_mut};
use crate::{Core, Millis, ScmError};

/// How long an epoch counts as running after its last announcement, which its OM leader repeats
/// every few seconds.
const RUNNING_MS: Millis = 20_000;

/// After this long without any announcement or activation, SCM itself may have been paused or cut off.
const CONTACT_GAP_MS: Millis = 10_000;

/// What this SCM has heard from OMs.
#[derive(Default)]
pub struct Announcements {
    /// The times of the first and the last announcement of each epoch.
    heard: BTreeMap<(String, u64), (Millis, Millis)>,
    /// The start and the end of the latest period in which no announcement can have been missed.
    listening: Option<(Millis, Millis)>,
}

impl Announcements {
    /// Records that a call has arrived, and returns the time since which calls have arrived without a gap.
    fn contact(&mut self, now: Millis) -> Millis {
        let unbroken = self.listening.filter(|(_, last)| now <= last + CONTACT_GAP_MS);
        self.listening.insert((unbroken.map_or(now, |(since, _)| since), now)).0
    }

    /// The OM services that have announced an epoch. A service appears once for each of its epochs.
    pub(super) fn services(&self) -> impl Iterator<Item = &str> {
        self.heard.keys().map(|(service, _)| service.as_str())
    }

    fn record(&mut self, epoch: &Epoch, now: Millis) {
        self.contact(now);
        if self.heard.len() >= RECORDS_MAX {
            self.heard.retain(|_, (_, last)| now < *last + RUNNING_MS);
        }
        let key = (epoch.service.clone(), epoch.number);
        if self.heard.len() < RECORDS_MAX || self.heard.contains_key(&key) {
            self.heard.entry(key).or_insert((now, now)).1 = now;
        } else {
            self.listening = None;
        }
    }
}

fn current(state: &State, service: &str) -> u64 {
    state.service(service).map_or(0, |service| service.current_epoch)
}

/// Whether a hold on block deletions applies to an OM service. SCM's own hold applies to every
/// service.
fn concerns(hold: &Hold, service: &str) -> bool {
    hold.epoch.as_ref().is_none_or(|epoch| epoch.service == service)
}

pub(super) fn standing(state: &State, epoch: &Epoch) -> Standing {
    let mut holds = state.holds.iter().filter(|hold| concerns(hold, &epoch.service));
    if current(state, &epoch.service) == epoch.number {
        if holds.next().is_some() { Standing::OnHold } else { Standing::Current }
    } else if holds.any(|hold| hold.epoch.as_ref() == Some(epoch)) {
        Standing::OnHold
    } else {
        Standing::Superseded
    }
}

/// Makes an epoch the current one of its service. Its hold stays, and the holds of the service's
/// other epochs are removed.
fn make_current(state: &mut State, epoch: &Epoch) -> Result<(), ScmError> {
    service_mut(state, &epoch.service)?.current_epoch = epoch.number;
    let is_rival = |other: &Epoch| other.service == epoch.service && other != epoch;
    state.holds.retain(|hold| !hold.epoch.as_ref().is_some_and(is_rival));
    Ok(())
}

fn superseded(epoch: &Epoch) -> ScmError {
    rejected(format!("epoch {} is not the current one of {}", epoch.number, epoch.service))
}

impl Core {
    pub(super) fn announce_epoch(
        &mut self,
        state: &mut State,
        epoch: &Epoch,
        now: Millis,
    ) -> Result<(), ScmError> {
        self.announcements.record(epoch, now);
        let known = state.service(&epoch.service).map(|service| &service.known_epochs);
        if epoch.number == 0 || known.is_some_and(|known| known.contains(&epoch.number)) {
            return Ok(());
        }
        // An unknown epoch is not always new: this SCM may have lost its history, or a recovered member may start late. Epoch numbers are
        // derived from the time, so a number that lies in the future does not show which epoch is older.
        let may_be_former = self.ledger.has_lost_history() || epoch.cause() == Cause::Recover;
        let now_number =
            lost_ids::skip(0, 0, lost_ids::OM_ENTRIES_PER_SECOND_MAX, self.ledger.wall(now));
        let precedes = |later: u64| may_be_former && epoch.number < later && later <= now_number;
        if precedes(current(state, &epoch.service)) {
            return Ok(());
        }
        let is_former = known.is_some_and(|known| known.iter().copied().any(precedes));
        let known = &mut service_mut(state, &epoch.service)?.known_epochs;
        // An epoch that is forgotten counts as new again, which only causes a hold.
        known.drain(..known.len().saturating_sub(RECORDS_MAX));
        known.push(epoch.number);
        let hold = Hold { epoch: Some(epoch.clone()), ..self.new_hold(state, now) };
        state.holds.push(hold);
        if epoch.cause() == Cause::Recover && !is_former {
            make_current(state, epoch)?;
        }
        self.note(format!(
            "OM service {} has begun epoch {}; block deletions are on hold until `ozone admin recovery release`",
            epoch.service, epoch.number
        ));
        Ok(())
    }

    /// Makes a restored epoch the current one. Returns `false`, and changes nothing, while it is unknown whether another epoch of the service runs.
    pub(super) fn activate_epoch(
        &mut self,
        state: &mut State,
        epoch: &Epoch,
        now: Millis,
    ) -> Result<bool, ScmError> {
        let current = current(state, &epoch.service);
        if current == epoch.number {
            return Ok(true);
        }
        if standing(state, epoch) == Standing::Superseded {
            return Err(superseded(epoch));
        }
        // Only the leader gets announcements.
        let observes_since = self.announcements.contact(now).max(now - self.time_as_leader(now));
        let heard = |number| self.announcements.heard.get(&(epoch.service.clone(), number));
        let began = heard(epoch.number).map_or(0, |(first, _)| *first);
        // The service that clients use may itself be a restored one whose hold has not been released.
        let held = state.holds.iter().filter_map(|hold| hold.epoch.as_ref());
        let rivals =
            held.filter(|it| it.service == epoch.service && *it != epoch).map(|it| it.number);
        let last_heard = rivals.chain([current]).filter_map(heard).map(|(_, last)| *last).max();
        if last_heard.is_some_and(|last| last > began && now < last + RUNNING_MS) {
            return Err(rejected(format!(
                "the Ozone Managers that this one would replace in {} are still running. Stop them, wait {} s and retry. \
                 If this one is a trial, stop it and release the hold through the others",
                epoch.service,
                RUNNING_MS / 1_000
            )));
        }
        let silent_since = last_heard.unwrap_or(0).max(observes_since);
        if now < silent_since + RUNNING_MS {
            return Ok(false);
        }
        make_current(state, epoch).map(|()| true)
    }

    /// Ends the holds of a service, which supersedes its restored epochs. The request may have been delayed until a restore replaced the OMs
    /// that sent it. So it is rejected unless its epoch has been announced since the restored epochs began.
    pub(super) fn release_epoch(&self, state: &mut State, epoch: &Epoch) -> Result<(), ScmError> {
        if current(state, &epoch.service) != epoch.number {
            return Err(superseded(epoch));
        }
        let heard = |it: &Epoch| self.announcements.heard.get(&(it.service.clone(), it.number));
        let last = heard(epoch).map(|(_, last)| *last);
        let mut held = state.holds.iter().filter_map(|hold| hold.epoch.as_ref());
        let is_newer = |other: &&Epoch| {
            other.service == epoch.service
                && *other != epoch
                && last < Some(heard(other).map_or(0, |(first, _)| *first))
        };
        if let Some(restored) = held.find(is_newer) {
            return Err(rejected(format!(
                "failed to release the hold of {}: epoch {} has been silent since a restore began epoch {}. Run the release again",
                epoch.service, epoch.number, restored.number
            )));
        }
        state.holds.retain(|hold| !concerns(hold, &epoch.service));
        Ok(())
    }

    /// Checks that a block deletion request comes from the current epoch of its OM service.
    ///
    /// # Errors
    /// The epoch is not the current one.
    pub fn check_sender(&self, epoch: &Epoch, now: Millis) -> Result<(), ScmError> {
        let is_current = current(&self.ledger.recovery(now), &epoch.service) == epoch.number;
        if is_current { Ok(()) } else { Err(superseded(epoch)) }
    }
}
