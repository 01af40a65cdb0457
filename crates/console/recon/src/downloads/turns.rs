//! Limits the number of archives in progress, because they hold their listings in memory. Each takes a turn, and one user cannot take all turns.

use std::sync::Arc;

use ozone_http::axum::http::StatusCode;
use parking_lot::Mutex;

use crate::reply::Failure;

const AT_ONCE: usize = 16;
const OF_ONE_USER: usize = 4;

/// The turns that are taken, each by the name of its user.
#[derive(Clone, Default)]
pub struct Turns(Arc<Mutex<Vec<String>>>);

pub struct Turn(Turns, String);

impl Turns {
    pub fn take(&self, user: &str) -> Result<Turn, Failure> {
        let mut users = self.0.lock();
        if users.len() == AT_ONCE || users.iter().filter(|it| *it == user).count() == OF_ONE_USER {
            let message = "the console is sending too many archives; retry later";
            return Err(Failure(StatusCode::TOO_MANY_REQUESTS, message.to_owned()));
        }
        users.push(user.to_owned());
        Ok(Turn(self.clone(), user.to_owned()))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut users = self.0.0.lock();
        if let Some(at) = users.iter().position(|it| *it == self.1) {
            users.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_turns_to_the_others() {
        let turns = Turns::default();
        let held: Vec<_> = (0..AT_ONCE).filter_map(|_| turns.take("ann").ok()).collect();
        assert!(held.len() == OF_ONE_USER && turns.take("bob").is_ok());
        drop(held);
        assert!(turns.take("ann").is_ok());
    }
}
