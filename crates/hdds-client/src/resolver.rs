//! Looks up the names of servers that are called again and again.
//!
//! DNS can fail or hang while the servers are well. A name then keeps its last address, as it does in Hadoop's client.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::addresses::HostPort;

/// A server that returns with another IP address is found after this time.
const ADDRESS_LIFETIME: Duration = Duration::from_millis(500);
/// How long a lookup may delay the calls to a server whose last address is known.
const LOOKUP_WAIT: Duration = Duration::from_millis(100);

type Found = Result<SocketAddr, Arc<io::Error>>;

/// The latest lookup of each name. A lookup takes a thread, so a name has only one at a time.
#[derive(Default)]
pub struct Resolver(Mutex<HashMap<HostPort, Lookup>>);

#[derive(Clone)]
struct Lookup {
    began: Instant,
    found: Shared<BoxFuture<'static, Found>>,
    /// The result of the last lookup before this one that has succeeded.
    previous: Option<SocketAddr>,
}

impl Resolver {
    /// The present address of `name`, or its last one if DNS does not answer with another.
    ///
    /// # Errors
    /// No lookup of the name has succeeded so far.
    pub async fn resolve(&self, name: &HostPort) -> Result<SocketAddr, Arc<io::Error>> {
        let look_up = || {
            let name = name.clone();
            async move { name.resolve().await.map_err(Arc::new) }.boxed()
        };
        self.latest(name, look_up).address().await
    }

    fn latest(
        &self,
        name: &HostPort,
        look_up: impl FnOnce() -> BoxFuture<'static, Found>,
    ) -> Lookup {
        let mut lookups = self.0.lock();
        let previous = match lookups.get(name) {
            None => None,
            Some(last) if last.began.elapsed() < ADDRESS_LIFETIME => return last.clone(),
            Some(last) => match last.found.clone().now_or_never() {
                Some(found) => found.ok().or(last.previous),
                None => return last.clone(),
            },
        };
        let lookup = Lookup { began: Instant::now(), found: look_up().shared(), previous };
        lookups.insert(name.clone(), lookup.clone());
        lookup
    }
}

impl Lookup {
    async fn address(self) -> Found {
        let Some(previous) = self.previous else { return self.found.await };
        let found = match self.found.peek() {
            Some(found) => Some(found.clone()),
            None => timeout_at(self.began + LOOKUP_WAIT, self.found).await.ok(),
        };
        Ok(found.and_then(Result::ok).unwrap_or(previous))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// The port that a call gets if a new lookup takes `seconds` and finds `port`.
    async fn port(resolver: &Resolver, seconds: u64, port: Option<u16>) -> Option<u16> {
        let name = HostPort { host: "scm".into(), port: 0 };
        let answer = sleep(Duration::from_secs(seconds)).map(move |()| {
            let address = port.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
            address.ok_or_else(|| Arc::new(io::ErrorKind::NotFound.into()))
        });
        let found = resolver.latest(&name, || answer.boxed()).address().await;
        sleep(ADDRESS_LIFETIME).await;
        found.ok().map(|address| address.port())
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_keeps_its_last_address_until_it_has_another() {
        let resolver = Resolver::default();
        assert_eq!(port(&resolver, 0, None).await, None);
        assert_eq!(port(&resolver, 5, Some(1)).await, Some(1));
        assert_eq!(port(&resolver, 0, None).await, Some(1));
        assert_eq!(port(&resolver, 0, None).await, Some(1));
        assert_eq!(port(&resolver, 0, Some(2)).await, Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_lookup_delays_one_call_and_its_result_is_used_later() {
        let resolver = Resolver::default();
        port(&resolver, 0, Some(1)).await;
        let began = Instant::now();
        assert_eq!(port(&resolver, 10, Some(2)).await, Some(1));
        assert_eq!(port(&resolver, 0, Some(3)).await, Some(1), "a second lookup has begun");
        assert!(began.elapsed() < 2 * (ADDRESS_LIFETIME + LOOKUP_WAIT));
        sleep(Duration::from_secs(10)).await;
        assert_eq!(port(&resolver, 10, None).await, Some(2));
    }
}
