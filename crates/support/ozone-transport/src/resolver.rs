//! Resolves and caches the names of the machines that a process deals with again and again.
//!
//! DNS can fail or hang while those machines are well. A name then keeps its last addresses, as it does in Hadoop's client.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::net::{TcpStream, lookup_host};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a lookup is reused. A machine that returns with another IP address is found after this time.
const ADDRESS_LIFETIME: Duration = Duration::from_millis(500);
/// How long a lookup may delay the calls to a machine whose last addresses are known.
const LOOKUP_WAIT: Duration = Duration::from_millis(100);
/// The maximum number of cached names. Beyond it, the name that was looked up least recently is forgotten.
const NAMES_MAX: usize = 16_384;
const HINT: &str = "\nThe last known address of ";

static RESOLVER: Resolver = Resolver::new();

type Found = Result<Arc<[IpAddr]>, Arc<io::Error>>;

/// The present addresses of `host`, or its last ones if DNS does not answer with others.
///
/// # Errors
/// No lookup of the name has succeeded so far.
pub async fn resolve(host: &str) -> io::Result<Arc<[IpAddr]>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok([address].into());
    }
    let found = RESOLVER.latest(host, || look_up(host)).addresses().await;
    found.or_else(|error| RESOLVER.hinted(host).ok_or_else(|| io::Error::new(error.kind(), error)))
}

/// A line with the last known IP address of `HOST:PORT`, to append to a message that redirects a client there. A client that has started
/// since the name stopped resolving has no last address of its own.
pub fn hint(address: &str) -> String {
    let known = split(address).ok().and_then(|(host, _)| Some((host, RESOLVER.last(host)?)));
    known.map(|(host, ip)| format!("{HINT}{host} is {ip}")).unwrap_or_default()
}

/// Lets a name that has never resolved here use the address of a [`hint`] in `message`.
pub fn take_hint(message: &str) {
    if let Some((_, rest)) = message.split_once(HINT)
        && let Some((host, ip)) = rest.lines().next().and_then(|it| it.split_once(" is "))
        && let Some(lookup) = RESOLVER.lookups().get_mut(host)
    {
        lookup.hinted = ip.parse().ok();
    }
}

fn look_up(host: &str) -> BoxFuture<'static, Found> {
    let host = host.to_owned();
    let found = async move { Ok(lookup_host((host, 0)).await?.map(|it| it.ip()).collect()) };
    found.map(|found: io::Result<_>| found.map_err(Arc::new)).boxed()
}

/// Whether `host` has `address`, or had it at its last successful lookup. For a caller that cannot await: it blocks only if the
/// address is not known yet, and otherwise starts the next lookup.
pub fn leads_to(host: &str, address: IpAddr) -> bool {
    let is_known = || {
        let Lookup { found, previous, .. } = RESOLVER.latest(host, || look_up(host));
        let last = found.now_or_never().and_then(Result::ok).or(previous);
        last.is_some_and(|last| last.contains(&address))
    };
    let is_name = host.parse::<IpAddr>().is_err();
    is_name && Handle::try_current().is_ok() && is_known()
        || (host, 0).to_socket_addrs().is_ok_and(|mut found| found.any(|it| it.ip() == address))
}

/// Opens a connection to `HOST:PORT`. It starts over if the name gets other addresses meanwhile, since the old ones may be silent.
///
/// # Errors
/// The address is malformed, its name has never resolved, or the connection fails.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let (host, port) = split(address)?;
    let mut found = resolve(host).await?;
    loop {
        let targets: Vec<_> = found.iter().map(|ip| SocketAddr::new(*ip, port)).collect();
        let moved = async {
            loop {
                sleep(ADDRESS_LIFETIME).await;
                match resolve(host).await {
                    Ok(new) if !new.iter().any(|ip| found.contains(ip)) => break new,
                    _ => {}
                }
            }
        };
        found = tokio::select! {
            connected = TcpStream::connect(targets.as_slice()) => return connected,
            new = moved => new,
        };
    }
}

/// Splits `HOST:PORT`, and removes the brackets of an IPv6 address.
///
/// # Errors
/// The address has no port.
pub fn split(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':');
    parts
        .and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)))
        .ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("{address} has no port"))
        })
}

/// The latest lookup of each name. A lookup takes a thread, so a name has only one at a time.
struct Resolver(Mutex<BTreeMap<String, Lookup>>);

#[derive(Clone)]
struct Lookup {
    began: Instant,
    found: Shared<BoxFuture<'static, Found>>,
    /// The result of the last lookup before this one that has succeeded.
    previous: Option<Arc<[IpAddr]>>,
    hinted: Option<IpAddr>,
}

impl Resolver {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    fn lookups(&self) -> MutexGuard<'_, BTreeMap<String, Lookup>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last known address of `host`, for a hint. This starts no lookup.
    fn last(&self, host: &str) -> Option<IpAddr> {
        let Lookup { found, previous, .. } = self.lookups().get(host)?.clone();
        let last = found.peek().and_then(|it| it.clone().ok()).or(previous)?;
        // A loopback address is left out, since it would lead the client to its own machine.
        last.iter().copied().filter(|it| !it.is_loopback()).min()
    }

    fn hinted(&self, host: &str) -> Option<Arc<[IpAddr]>> {
        Some([self.lookups().get(host)?.hinted?].into())
    }

    fn latest(&self, host: &str, look_up: impl FnOnce() -> BoxFuture<'static, Found>) -> Lookup {
        let mut lookups = self.lookups();
        let previous = match lookups.get(host) {
            None => None,
            Some(last) if last.began.elapsed() < ADDRESS_LIFETIME => return last.clone(),
            Some(last) => match last.found.clone().now_or_never() {
                Some(found) => found.ok().or_else(|| last.previous.clone()),
                None => return last.clone(),
            },
        };
        let hinted = lookups.get(host).and_then(|last| last.hinted);
        let lookup = Lookup { began: Instant::now(), found: look_up().shared(), previous, hinted };
        lookups.insert(host.to_owned(), lookup.clone());
        if lookups.len() > NAMES_MAX {
            let oldest = lookups.values().map(|it| it.began).min();
            lookups.retain(|_, it| Some(it.began) != oldest);
        }
        lookup
    }
}

impl Lookup {
    async fn addresses(self) -> Found {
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
    use super::*;

    /// The last byte of the address that a call gets if a new lookup takes `seconds` and finds one that ends in `byte`.
    async fn machine(resolver: &Resolver, seconds: u64, byte: Option<u8>) -> Option<u8> {
        let address = |byte| IpAddr::from([127, 0, 0, byte]);
        let answer = sleep(Duration::from_secs(seconds)).map(move |()| -> Found {
            let byte = byte.ok_or_else(|| Arc::new(io::Error::from(io::ErrorKind::NotFound)))?;
            Ok([address(byte)].into())
        });
        let found = resolver.latest("scm", || answer.boxed()).addresses().await;
        sleep(ADDRESS_LIFETIME).await;
        (1..4).find(|byte| found.as_ref().is_ok_and(|found| **found == [address(*byte)]))
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_keeps_its_last_address_until_it_has_another() {
        let resolver = Resolver::new();
        assert_eq!(machine(&resolver, 0, None).await, None);
        assert_eq!(machine(&resolver, 5, Some(1)).await, Some(1));
        assert_eq!(machine(&resolver, 0, None).await, Some(1));
        assert_eq!(machine(&resolver, 0, None).await, Some(1));
        assert_eq!(machine(&resolver, 0, Some(2)).await, Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_lookup_delays_one_call_and_its_result_is_used_later() {
        let resolver = Resolver::new();
        machine(&resolver, 0, Some(1)).await;
        let began = Instant::now();
        assert_eq!(machine(&resolver, 10, Some(2)).await, Some(1));
        assert_eq!(machine(&resolver, 0, Some(3)).await, Some(1), "a second lookup has begun");
        assert!(began.elapsed() < 2 * (ADDRESS_LIFETIME + LOOKUP_WAIT));
        sleep(Duration::from_secs(10)).await;
        assert_eq!(machine(&resolver, 10, None).await, Some(2));
    }
}
