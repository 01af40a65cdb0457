//! Safeguards against data loss after an OM or SCM is restored or recovered.
//!
//! | file | job |
//! |---|---|
//! | `epochs` | which history of an OM service may delete blocks, and the hold after a new one has begun |
//! | `protection` | the blocks that backups and the retention time need |
//! | `kept` | which past times still have their blocks |
//! | `expiry` | the one place where an administrator gives such times up |
//! | `archives` | where the archives of OM services are |
//! | `adoption` | containers that SCM's own tables lack |
//! | `services` | whether other OM services may own those containers |
//!
//! The state is stored among the settings of services, which Java Ozone and earlier releases
//! replicate without reading them.

mod adoption;
mod archives;
mod epochs;
mod expiry;
mod kept;
mod protection;
mod services;
#[cfg(test)]
mod tests;

use hdds_proto::block::Status;
use hdds_proto::recovery::{Command, Hold, Response, Service, State};
use prost::Message;

pub(crate) use adoption::Adoption;
pub(crate) use epochs::Announcements;

use crate::{Core, Ledger, Millis, ReplicatedCall, ScmError};

/// The service configuration key under which the recovery [`State`] is stored.
const STATE: &str = "OzonideRecovery";
/// The service configuration key of SCM's own [`Hold`] on block deletions. It is stored apart from
/// the state, because the serialized recovery commands are not its only writers. Earlier
/// releases observe and end a requested hold, because it is stored there too.
const OWN_HOLD: &str = "OzonideLostHistory";
/// The maximum number of OM services, and of backup protections, in the recovery state.
const RECORDS_MAX: usize = 1_000;

/// The changes that a recovery command makes.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The calls to replicate, in this order, before the next recovery command is planned.
    pub calls: Vec<ReplicatedCall>,
    /// The id of the backup protection that the calls add, if any.
    pub protection: Option<u64>,
    /// The command cannot be decided yet. There are no calls; plan it again within a few seconds.
    pub must_wait: bool,
}

fn rejected(message: impl Into<String>) -> ScmError {
    ScmError::new(Status::IoException, message)
}

fn service_mut<'a>(state: &'a mut State, id: &str) -> Result<&'a mut Service, ScmError> {
    let at = state.services.iter().position(|service| service.id == id);
    if at.is_none() {
        if state.services.len() >= RECORDS_MAX {
            return Err(rejected(format!("there are {RECORDS_MAX} OM services already")));
        }
        state.services.push(Service { id: id.to_owned(), ..Service::default() });
    }
    let at = at.unwrap_or(state.services.len() - 1);
    Ok(&mut state.services[at])
}

impl Ledger {
    /// Returns the stored recovery state without expired protections. A state that fails to decode
    /// counts as a hold on block deletions.
    pub fn recovery(&self, now: Millis) -> State {
        let stored = self.setting(STATE).map_or(&[][..], |bytes| bytes);
        let on_hold = |_| State { holds: vec![Hold::default()], ..State::default() };
        let mut state = State::decode(stored).unwrap_or_else(on_hold);
        state.holds.extend(self.own_hold());
        let (now_ms, paused_ms) = (self.earliest_wall(now), kept::expiry_paused_since(&state));
        state.protections.retain(|protection| {
            protection.from_ms.and(paused_ms).map_or(now_ms, |ms| ms.min(now_ms))
                < protection.until_ms
        });
        state
    }

    fn own_hold(&self) -> Option<Hold> {
        self.setting(OWN_HOLD).map(|bytes| Hold::decode(&**bytes).unwrap_or_default())
    }
}

/// The call that stores a state, without SCM's own hold.
fn save(mut state: State) -> ReplicatedCall {
    state.holds.retain(|hold| hold.epoch.is_some());
    let value = state.encode_to_vec().into();
    ReplicatedCall::SaveConfiguration { service: STATE.to_owned(), value }
}

impl Core {
    /// Plans the replicated calls that execute a recovery command.
    ///
    /// # Errors
    /// The recovery state does not allow the command.
    pub fn plan_recovery(
        &mut self,
        command: &Command,
        now: Millis,
    ) -> Result<RecoveryPlan, ScmError> {
        let before = self.ledger.recovery(now);
        let (mut state, mut plan) = (before.clone(), RecoveryPlan::default());
        match command {
            Command::Announce(epoch) => self.announce_epoch(&mut state, epoch, now)?,
            Command::Activate(epoch) => {
                plan.must_wait = !self.activate_epoch(&mut state, epoch, now)?;
            }
            Command::Cancel(cancel) => plan.calls = self.plan_cancellation(&cancel.transactions),
            Command::Release(epoch) => self.release_epoch(&mut state, epoch)?,
            Command::Describe(describe) => plan.calls = self.plan_adoption(describe, now),
            Command::BeginBackup(begin) => {
                plan.protection = self.begin_backup(&mut state, begin, now)?;
            }
            Command::EndBackup(end) => self.end_backup(&mut state, end)?,
            Command::Retain(retain) => self.retain(&mut state, retain, now)?,
            Command::Hold(_) if self.ledger.own_hold().is_some() => {}
            Command::Hold(_) => {
                let hold = Hold { is_requested: true, ..self.new_hold(&state, now) };
                let (service, value) = (OWN_HOLD.to_owned(), hold.encode_to_vec().into());
                plan.calls.push(ReplicatedCall::SaveConfiguration { service, value });
            }
            Command::Keep(keep) => self.keep_held(&mut state, *keep, now)?,
            Command::Expire(it) => expiry::expire(&mut state, *it, self.ledger.wall(now))?,
            Command::Preview(it) => expiry::expire(&mut state.clone(), *it, self.ledger.wall(now))?,
            Command::Unprotect(it) => expiry::unprotect(&mut state, *it, self.ledger.wall(now))?,
        }
        if state != before {
            let keeps_own_hold = state.holds.iter().any(|hold| hold.epoch.is_none());
            plan.calls.push(save(state));
            if !keeps_own_hold && self.ledger.setting(OWN_HOLD).is_some() {
                plan.calls
                    .push(ReplicatedCall::DeleteConfiguration { service: OWN_HOLD.to_owned() });
            }
        }
        Ok(plan)
    }

    /// The response to a request, once its plan is applied.
    pub fn recovery_response(&self, command: Option<&Command>, now: Millis) -> Response {
        let (mut state, now_ms) = (self.ledger.recovery(now), self.ledger.wall(now));
        if let Some(Command::Preview(expire)) = command {
            // Any error was already reported when the command was planned.
            drop(expiry::expire(&mut state, *expire, now_ms));
        }
        let kept = Some(self.kept(&state, now));
        let mut response = Response { state, now_ms, kept, ..Response::default() };
        match command {
            Some(Command::Announce(epoch)) => {
                response.set_standing(epochs::standing(&response.state, epoch));
                response.undescribed_containers = self.undescribed_containers(Some(&epoch.service));
            }
            Some(Command::Activate(_)) => {
                response.undescribed_containers = self.undescribed_containers(None);
            }
            None | Some(Command::Preview(_)) => {
                (response.protected_blocks, response.protected_bytes) =
                    self.protected_space(&response.state);
            }
            Some(_) => {}
        }
        response
    }
}
