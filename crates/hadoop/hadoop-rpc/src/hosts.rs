//! The lists of hosts in proxy user rules and service ACLs.
//!
//! A check runs on an I/O thread, and so never asks DNS itself. Its caller first awaits [`Names::look_up`].

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use ozone_transport::resolver;
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// How long a name that has never had an address, such as that of a retired machine, may delay a check.
const UNKNOWN_NAME_WAIT: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default)]
pub(crate) struct Hosts {
    all: bool,
    /// Each network's address, and the length of its prefix in bits.
    networks: Vec<(IpAddr, u8)>,
    names: Names,
}

/// The host names of a list. Clones share the resolved addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(Arc<[Name]>);

#[derive(Debug)]
struct Name {
    text: String,
    /// `None` until the first lookup has ended, and empty until one has succeeded.
    addresses: Mutex<Option<Vec<IpAddr>>>,
}

impl Hosts {
    /// Parses a comma-separated list of addresses, CIDR ranges and host names.
    pub(crate) fn parse(text: &str) -> Self {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        Self::of(items.map(str::to_owned).collect())
    }

    pub(crate) fn of(items: Vec<String>) -> Self {
        let (mut hosts, mut names) = (Self::default(), Vec::new());
        for item in items {
            let (address, bits) = match item.split_once('/') {
                Some((address, bits)) => (address, bits.parse::<u8>().ok()),
                None => (item.as_str(), Some(u8::MAX)),
            };
            match (address.parse::<IpAddr>(), bits) {
                _ if item == "*" => hosts.all = true,
                (Ok(address), Some(bits)) => hosts.networks.push((address, bits)),
                _ => names.push(Name { text: item, addresses: Mutex::default() }),
            }
        }
        hosts.names = Names(names.into());
        hosts.names.prefetch();
        hosts
    }

    pub(crate) fn has_all(&self) -> bool {
        self.all
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.all && self.networks.is_empty() && self.names.0.is_empty()
    }

    /// The names that [`Self::has`] needs for `remote`, if it needs any.
    pub(crate) fn names_for(&self, remote: IpAddr) -> Option<Names> {
        (!self.names.0.is_empty() && !self.has_network_of(remote)).then(|| self.names.clone())
    }

    /// Whether `remote` is on the list. A name stands for the addresses of its last successful lookup.
    pub(crate) fn has(&self, remote: IpAddr) -> bool {
        self.has_network_of(remote) || self.names.0.iter().any(|name| name.has(remote))
    }

    fn has_network_of(&self, remote: IpAddr) -> bool {
        let remote = remote.to_canonical();
        self.all || self.networks.iter().any(|(network, bits)| within(remote, *network, *bits))
    }
}

impl Names {
    /// Resolves the names concurrently, and returns as soon as one of them has the address `remote`.
    pub(crate) async fn look_up(&self, remote: IpAddr) {
        let mut lookups = FuturesUnordered::new();
        for name in &*self.0 {
            lookups.push(async move {
                name.look_up().await;
                name.has(remote)
            });
        }
        while lookups.next().await == Some(false) {}
    }

    /// Resolves the names in the background, since DNS may be down by the time that a listed host first calls.
    fn prefetch(&self) {
        let Ok(runtime) = Handle::try_current() else { return };
        for index in 0..self.0.len() {
            let names = Arc::clone(&self.0);
            runtime.spawn(async move { names[index].look_up().await });
        }
    }
}

impl Name {
    async fn look_up(&self) {
        let is_unknown = self.addresses.lock().as_ref().is_some_and(Vec::is_empty);
        let lookup = resolver::resolve(&self.text);
        let found = if is_unknown {
            tokio::time::timeout(UNKNOWN_NAME_WAIT, lookup).await.ok().and_then(Result::ok)
        } else {
            lookup.await.ok()
        };
        let mut addresses = self.addresses.lock();
        let addresses = addresses.get_or_insert_default();
        if let Some(found) = found {
            *addresses = found.iter().map(IpAddr::to_canonical).collect();
        }
    }

    fn has(&self, remote: IpAddr) -> bool {
        self.addresses.lock().as_ref().is_some_and(|known| known.contains(&remote.to_canonical()))
    }
}

/// Whether the first `bits` bits of `address` and `network` are equal.
fn within(address: IpAddr, network: IpAddr, bits: u8) -> bool {
    let shared = |a: u128, b: u128, width: u32| {
        let different = width.saturating_sub(u32::from(bits));
        different >= width || (a >> different) == (b >> different)
    };
    match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => {
            shared(u32::from(a).into(), u32::from(b).into(), u32::BITS)
        }
        (IpAddr::V6(a), IpAddr::V6(b)) => shared(a.into(), b.into(), u128::BITS),
        _ => false,
    }
}
