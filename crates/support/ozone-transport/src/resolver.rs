//! Resolves and caches the names of the machines that a process deals with again and again.
//!
//! DNS can fail or hang while those machines are well. A name then keeps its last addresses, as it does in Hadoop's client.
//! A cache can also answer with the address of a machine that was replaced. Servers correct both with a [`hint`].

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
/// How long a hint overrides DNS. The machine may return to its former address without another hint.
const CORRECTION_LIFETIME: Duration = Duration::from_secs(60);
/// The maximum number of cached names. Beyond it, the name that was looked up least recently is forgotten.
const NAMES_MAX: usize = 16_384;
const HINT: &str = "\nThe last known address of ";
const FORMER_HINT: &str = "Its former address is ";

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
    RESOLVER.corrected(host, found).map_err(|error| io::Error::new(error.kind(), error))
}

/// Further lines for the message that redirects a client to `HOST:PORT`. A client that has started since the name was lost has no
/// last address of its own, and one behind a DNS cache may still have the former address.
pub fn hint(address: &str) -> String {
    split(address).ok().and_then(|(host, _)| RESOLVER.hint(host)).unwrap_or_default()
}

/// Lets a name use the address of a [`hint`] in `message`, if it has never resolved here, or while it resolves to the former address.
pub fn take_hint(message: &str) {
    RESOLVER.take_hint(message);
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
        found = tokio::select! {
            connected = TcpStream::connect(targets.as_slice()) => return connected,
            new = moved(host, &found) => new,
        };
    }
}

/// Waits until `host` has none of the `former` addresses, and returns its new ones.
pub async fn moved(host: &str, former: &[IpAddr]) -> Arc<[IpAddr]> {
    loop {
        sleep(ADDRESS_LIFETIME).await;
        match resolve(host).await {
            Ok(new) if !new.iter().any(|ip| former.contains(ip)) => return new,
            _ => {}
        }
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
    /// The address that the name had before its last change.
    former: Option<IpAddr>,
    hinted: Option<Hint>,
}

/// What a server knows of a name.
#[derive(Clone, Copy)]
struct Hint {
    address: IpAddr,
    former: Option<IpAddr>,
    received: Instant,
}

/// The address that a hint names. A loopback address would mean another machine to the client.
fn public(addresses: &[IpAddr]) -> Option<IpAddr> {
    addresses.iter().copied().filter(|it| !it.is_loopback()).min()
}

impl Resolver {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    fn lookups(&self) -> MutexGuard<'_, BTreeMap<String, Lookup>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The hint for `host`, from its last known addresses. This starts no lookup.
    fn hint(&self, host: &str) -> Option<String> {
        let (last, former) = self.lookups().get(host)?.history();
        let former = former.map(|it| format!("\n{FORMER_HINT}{it}")).unwrap_or_default();
        Some(format!("{HINT}{host} is {}{former}", public(&last?)?))
    }

    fn take_hint(&self, message: &str) {
        let mut lines = message.split_once(HINT).map_or("", |(_, rest)| rest).lines();
        if let Some((host, address)) = lines.next().and_then(|it| it.split_once(" is "))
            && let Some(lookup) = self.lookups().get_mut(host)
        {
            let former = lines.next().and_then(|it| it.strip_prefix(FORMER_HINT)?.parse().ok());
            let received = Instant::now();
            lookup.hinted = address.parse().ok().map(|address| Hint { address, former, received });
        }
    }

    /// Applies the hint to the result of a lookup. An address other than the former one stays: a client outside the servers' network
    /// has its own addresses for their names.
    fn corrected(&self, host: &str, found: Found) -> Found {
        let mut lookups = self.lookups();
        let Some(hinted) = lookups.get_mut(host).map(|it| &mut it.hinted) else { return found };
        let Some(hint) = hinted else { return found };
        let stale = hint.former.filter(|_| hint.received.elapsed() < CORRECTION_LIFETIME);
        match found {
            Ok(found) if !stale.is_some_and(|it| found.contains(&it)) => {
                // DNS has caught up. If it names the former address again, the machine has returned there.
                hint.former = None;
                Ok(found)
            }
            _ => Ok([hint.address].into()),
        }
    }

    fn latest(&self, host: &str, look_up: impl FnOnce() -> BoxFuture<'static, Found>) -> Lookup {
        let mut lookups = self.lookups();
        let ((previous, former), hinted) = match lookups.get(host) {
            None => Default::default(),
            Some(last) if last.began.elapsed() < ADDRESS_LIFETIME => return last.clone(),
            Some(last) if last.found.clone().now_or_never().is_none() => return last.clone(),
            Some(last) => (last.history(), last.hinted),
        };
        let lookup =
            Lookup { began: Instant::now(), found: look_up().shared(), previous, former, hinted };
        lookups.insert(host.to_owned(), lookup.clone());
        if lookups.len() > NAMES_MAX {
            let oldest = lookups.values().map(|it| it.began).min();
            lookups.retain(|_, it| Some(it.began) != oldest);
        }
        lookup
    }
}

impl Lookup {
    /// The last addresses that are known, and the address before their last change.
    fn history(&self) -> (Option<Arc<[IpAddr]>>, Option<IpAddr>) {
        let Some(Ok(found)) = self.found.peek() else {
            return (self.previous.clone(), self.former);
        };
        let replaced = self.previous.as_deref().and_then(public).filter(|it| !found.contains(it));
        (Some(found.clone()), replaced.or(self.former))
    }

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

    /// The addresses of a name after DNS has answered with `address`, with a hint applied.
    async fn answered(resolver: &Resolver, address: &str) -> String {
        sleep(ADDRESS_LIFETIME).await;
        let answer = std::future::ready(Ok([address.parse().unwrap()].into()));
        let found = resolver.latest("om", || answer.boxed()).addresses().await;
        resolver.corrected("om", found).unwrap()[0].to_string()
    }

    #[tokio::test(start_paused = true)]
    async fn a_hint_overrides_only_the_former_address_and_only_until_dns_has_caught_up() {
        let (server, client, outsider) = (Resolver::new(), Resolver::new(), Resolver::new());
        for address in ["10.0.0.1", "10.0.0.2", "10.0.0.2"] {
            answered(&server, address).await;
        }
        for (resolver, address) in [(&client, "10.0.0.1"), (&outsider, "192.0.2.1")] {
            answered(resolver, address).await;
            resolver.take_hint(&format!("Not the leader.{}", server.hint("om").unwrap()));
        }
        assert_eq!(answered(&outsider, "192.0.2.1").await, "192.0.2.1");
        assert_eq!(answered(&client, "10.0.0.1").await, "10.0.0.2");
        assert_eq!(answered(&client, "10.0.0.2").await, "10.0.0.2");
        assert_eq!(answered(&client, "10.0.0.1").await, "10.0.0.1");
        client.take_hint(&server.hint("om").unwrap());
        assert_eq!(answered(&client, "10.0.0.1").await, "10.0.0.2");
        sleep(CORRECTION_LIFETIME).await;
        assert_eq!(answered(&client, "10.0.0.1").await, "10.0.0.1");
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
