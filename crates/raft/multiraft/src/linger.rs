//! Holds back a write whose client sends the next without waiting, so that both share an append, a sync and an apply.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The longest time that a write is held back for the client's next write.
const LINGER_MAX: Duration = Duration::from_millis(2);

/// The classification of an event, by which [`Linger`] decides whether to hold it back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A write whose client is about to send another write.
    Followed,
    /// A write that is not expected to be followed by another.
    Write,
    /// The event that closes the group; it releases all held writes.
    Close,
    /// An event that is never held back and may overtake held writes.
    Other,
}

/// The writes that are held back for a following write, in arrival order.
pub(crate) struct Linger<E> {
    writes: Vec<E>,
    until: Option<Instant>,
    kind: fn(&E) -> Kind,
}

impl<E> Linger<E> {
    pub fn new(kind: fn(&E) -> Kind) -> Self {
        Self { writes: Vec::new(), until: None, kind }
    }

    /// Completes when the held writes have waited long enough; never completes if none are held.
    pub fn expired(&self) -> impl Future<Output = ()> + use<E> {
        let until = self.until;
        async move {
            match until {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Moves the writes out of `events` if the newest one expects a successor. Otherwise puts the
    /// held writes back at the front.
    pub fn sort(&mut self, events: &mut Vec<E>) {
        let kind = self.kind;
        let mut kinds = self.writes.iter().chain(events.iter()).map(kind);
        let waits = kinds.rfind(|kind| *kind != Kind::Other) == Some(Kind::Followed)
            && events.iter().all(|event| kind(event) != Kind::Close)
            && self.until.is_none_or(|until| Instant::now() < until);
        if waits {
            self.until.get_or_insert_with(|| Instant::now() + LINGER_MAX);
            self.writes.extend(events.extract_if(.., |event| kind(event) != Kind::Other));
        } else if self.until.take().is_some() {
            events.splice(..0, self.writes.drain(..));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Kind::{Close, Followed, Other, Write};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_followed_write_waits_for_the_next_write_the_close_or_its_time() {
        let mut linger = Linger::new(|kind: &Kind| *kind);
        let sort = |linger: &mut Linger<Kind>, mut events: Vec<Kind>| {
            linger.sort(&mut events);
            events
        };
        assert_eq!(sort(&mut linger, vec![Followed, Write, Other]), [Followed, Write, Other]);
        for last in [Write, Close] {
            assert_eq!(sort(&mut linger, vec![Write, Followed, Other]), [Other]);
            assert_eq!(sort(&mut linger, vec![Other]), [Other]);
            assert_eq!(sort(&mut linger, vec![last]), [Write, Followed, last]);
        }
        assert_eq!(sort(&mut linger, vec![Followed]), []);
        linger.expired().await;
        assert_eq!(sort(&mut linger, vec![Followed]), [Followed, Followed]);
    }
}
