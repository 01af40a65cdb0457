//! Gives up recovery points before their time, at an administrator's request. No setting and no other command ends a protection early.
//!
//! The Ozone Managers free their archive up to the same time, [`State::window_dropped_ms`].

use hdds_proto::recovery::{Expire, Protection, State, Unprotect};

use super::kept::retained_since;
use super::protection::longest_window;
use super::rejected;
use crate::ScmError;

pub(super) fn expire(state: &mut State, expire: Expire, now_ms: u64) -> Result<(), ScmError> {
    let Some(id) = expire.protection else {
        let before_ms = expire.before_ms.min(now_ms);
        expire_states(state, before_ms, now_ms);
        if expire.includes_backups {
            state.protections.retain(|it| !it.is_backup() || it.since_ms > before_ms);
            for service in &mut state.services {
                service
                    .newest_backup
                    .take_if(|it| before_ms == now_ms || (1..=before_ms).contains(&it.taken_ms));
            }
        }
        return Ok(());
    };
    if id == 0 || id > state.last_protection {
        return Err(rejected(format!("there is no protection {id}")));
    }
    match state.protections.iter().find(|it| it.id == id) {
        Some(it) if it.is_window => expire_states(state, now_ms, now_ms),
        Some(&Protection { from_ms: Some(_), since_ms, .. }) => {
            expire_states(state, since_ms.min(now_ms), now_ms)
        }
        _ => state.protections.retain(|it| it.id != id),
    }
    Ok(())
}

/// Expires one protection, or without an id drops all protections and retention times. Services that still run send their retention times again.
pub(super) fn unprotect(
    state: &mut State,
    unprotect: Unprotect,
    now_ms: u64,
) -> Result<(), ScmError> {
    expire(state, unprotect.into(), now_ms)?;
    if unprotect.protection.is_none() {
        state.protections.clear();
        state.services.iter_mut().for_each(|service| service.window_ms = 0);
    }
    Ok(())
}

fn expire_states(state: &mut State, before_ms: u64, now_ms: u64) {
    let (all, window_ms) = (state.protections.clone(), longest_window(state));
    let is_needed = |protection: &Protection| match protection.from_ms {
        _ if protection.is_backup() => true,
        _ if before_ms == now_ms => false,
        // A deletion whose blocks must stay longer has added another protection of the window.
        None => protection.until_ms.saturating_sub(window_ms) > before_ms,
        Some(_) => {
            let has_the_rest = |later: &Protection| {
                later.id > protection.id
                    && later.since_ms >= protection.since_ms
                    && later.until_ms >= protection.until_ms
                    && later.from_ms.is_some_and(|from_ms| from_ms <= before_ms)
            };
            protection.since_ms > before_ms && !all.iter().any(has_the_rest)
        }
    };
    state.kept_since_ms = Some(retained_since(state, now_ms));
    state.protections.retain(is_needed);
    state.window_dropped_ms = state.window_dropped_ms.min(now_ms).max(before_ms);
}
