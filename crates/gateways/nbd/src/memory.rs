//! The memory of one connection's unanswered requests.
//!
//! One read per connection is always served, so that clients which do not read their replies cannot block others. Further reads need a
//! share of the server's budget.

use std::sync::Arc;

use ozone_gateway::{MemoryBudget, Share};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// The most bytes in flight. At this limit, no further request is read.
const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;
/// The least that a request counts as, which bounds the number of requests.
const REQUEST_BYTES_MIN: u32 = 256 << 10;
/// A connection with more in flight gets memory only from the first half of the budget.
const MODEST_BYTES_MAX: usize = 8 << 20;

pub struct ConnectionMemory {
    budget: MemoryBudget,
    in_flight: Arc<Semaphore>,
    guaranteed_read: Arc<Semaphore>,
}

/// The memory of one request, which is held until the reply is sent.
pub struct Reservation {
    _in_flight: OwnedSemaphorePermit,
    _share: Share,
    _guaranteed_read: Option<OwnedSemaphorePermit>,
}

impl ConnectionMemory {
    pub fn new(budget: &MemoryBudget) -> Self {
        let [in_flight, guaranteed_read] =
            [IN_FLIGHT_BYTES_MAX, 1].map(Semaphore::new).map(Arc::new);
        Self { budget: budget.clone(), in_flight, guaranteed_read }
    }

    /// Reserves memory for a request whose reply has `bytes` of data. This waits only for replies of the same connection.
    pub async fn reserve(&self, bytes: u32) -> Result<Reservation, AcquireError> {
        let in_flight =
            Arc::clone(&self.in_flight).acquire_many_owned(bytes.max(REQUEST_BYTES_MIN)).await?;
        let is_modest =
            IN_FLIGHT_BYTES_MAX - self.in_flight.available_permits() <= MODEST_BYTES_MAX;
        let mut share = self.budget.share();
        let guaranteed_read = match share.try_grow(bytes.into(), if is_modest { 100 } else { 50 }) {
            true => None,
            false => Some(Arc::clone(&self.guaranteed_read).acquire_owned().await?),
        };
        Ok(Reservation { _in_flight: in_flight, _share: share, _guaranteed_read: guaranteed_read })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn clients_that_take_no_replies_share_the_budget_and_stop_no_other_client() {
        let budget = MemoryBudget::new(32 << 20, "", Duration::ZERO);
        let mut unsent = Vec::new();
        for expected in [17, 9, 9, 1, 1] {
            let (memory, before) = (ConnectionMemory::new(&budget), unsent.len());
            while let Ok(reply) =
                tokio::time::timeout(Duration::from_secs(1), memory.reserve(1 << 20)).await
            {
                unsent.push(reply.unwrap());
            }
            assert_eq!(unsent.len() - before, expected);
        }
        drop(unsent);
        assert_eq!(budget.used_bytes(), 0);
    }
}
