//! Random tokens with a limited lifetime, for logins and download tickets. They live in memory, so a restart ends them.
//!
//! A session's token travels in a header, not in a cookie: browsers send cookies to every port of a host, and with the requests of
//! other sites.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use ozone_http::axum::http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use crate::reply::Failure;

const HEADER: &str = "x-console-session";
/// The lifetime of a login, which equals that of Hadoop's authentication cookie.
pub const LOGIN_LIFETIME: Duration = Duration::from_hours(10);
const SESSIONS_MAX: usize = 1024;

pub struct Sessions<T> {
    lifetime: Duration,
    /// The open sessions, oldest first.
    open: Mutex<VecDeque<Session<T>>>,
}

struct Session<T> {
    token: String,
    owner: String,
    end: Instant,
    value: T,
}

impl<T: Clone> Sessions<T> {
    pub fn new(lifetime: Duration) -> Self {
        Self { lifetime, open: Mutex::default() }
    }

    /// Opens a session, and returns its token. At the limit, the owner with the most sessions loses their oldest one.
    pub fn open(&self, owner: &str, value: T) -> Result<String, Failure> {
        let (token, now) = (new_token()?, Instant::now());
        let mut open = self.open.lock();
        open.retain(|it| now < it.end);
        if open.len() == SESSIONS_MAX {
            let mut counts = HashMap::<_, usize>::new();
            open.iter().for_each(|it| *counts.entry(&it.owner).or_default() += 1);
            let most = counts.values().max().copied();
            let oldest = open.iter().position(|it| counts.get(&it.owner).copied() == most);
            open.remove(oldest.unwrap_or_default());
        }
        open.push_back(Session {
            token: token.clone(),
            owner: owner.to_owned(),
            end: now + self.lifetime,
            value,
        });
        Ok(token)
    }

    pub fn get(&self, token: &str) -> Option<T> {
        let (now, open) = (Instant::now(), self.open.lock());
        let found = open.iter().find(|it| is_equal(&it.token, token) && now < it.end);
        found.map(|it| it.value.clone())
    }

    pub fn close(&self, token: &str) {
        self.open.lock().retain(|it| !is_equal(&it.token, token));
    }
}

pub fn new_token() -> Result<String, Failure> {
    let mut token = [0; 32];
    getrandom::fill(&mut token)
        .map_err(|error| Failure::unavailable(format!("failed to create a token: {error}")))?;
    Ok(hex::encode(token))
}

/// Compares two tokens in constant time.
fn is_equal(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

/// The token of a request; empty if it has none.
pub fn token(headers: &HeaderMap) -> &str {
    headers.get(HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Sets the session token of a request.
pub fn set_token(headers: &mut HeaderMap, token: &str) {
    headers.insert(HEADER, HeaderValue::from_str(token).unwrap_or(HeaderValue::from_static("")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_by_logout_by_age_and_when_there_are_too_many() {
        let sessions = Sessions::new(LOGIN_LIFETIME);
        let tokens = [1, 2, 3].map(|n| sessions.open("ann", n).unwrap());
        let found = || tokens.each_ref().map(|token| sessions.get(token));
        sessions.close(&tokens[1]);
        assert_eq!(found(), [Some(1), None, Some(3)]);
        assert_eq!([sessions.get(""), sessions.get(&tokens[0][..8])], [None, None]);
        (1..SESSIONS_MAX).for_each(|_| drop(sessions.open("ann", 9)));
        assert_eq!(found(), [None, None, Some(3)]);
        tokio::time::advance(LOGIN_LIFETIME).await;
        assert_eq!(found(), [None; 3]);
    }

    #[test]
    fn a_user_with_many_logins_ends_only_their_own() {
        let sessions = Sessions::new(LOGIN_LIFETIME);
        let token = sessions.open("ann", 1).unwrap();
        (0..2 * SESSIONS_MAX).for_each(|_| drop(sessions.open("bob", 2)));
        assert_eq!(sessions.get(&token), Some(1));
    }
}
