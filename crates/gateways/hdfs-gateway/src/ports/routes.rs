//! Caches the address at which each client reaches this host. Finding it takes five system calls, and every open needs it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

use quick_cache::sync::Cache;

const CLIENTS_CACHED_MAX: usize = 16_384;
/// A changed route or address is noticed after this time.
const LIFETIME: Duration = Duration::from_secs(5);
/// The destination port of the route lookup. Any port works, because nothing is sent.
const PORT: u16 = 9;

pub struct Routes(Cache<IpAddr, (IpAddr, Instant)>);

impl Default for Routes {
    fn default() -> Self {
        Self(Cache::new(CLIENTS_CACHED_MAX))
    }
}

impl Routes {
    /// The source address of packets to `client`; `None` without a route.
    pub fn source_for(&self, client: IpAddr) -> Option<IpAddr> {
        let client = client.to_canonical();
        if let Some((source, _)) = self.0.get(&client).filter(|(_, at)| at.elapsed() < LIFETIME) {
            return Some(source);
        }
        let any: IpAddr = if client.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        // Connecting a UDP socket sends nothing and chooses the route.
        let socket = UdpSocket::bind((any, 0)).ok()?;
        let source = socket.connect((client, PORT)).and_then(|()| socket.local_addr()).ok()?.ip();
        self.0.insert(client, (source, Instant::now()));
        Some(source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_remembered_until_its_lifetime_ends() {
        let (routes, own) = (Routes::default(), IpAddr::from(Ipv4Addr::LOCALHOST));
        let former = IpAddr::from([127, 0, 0, 2]);
        for (age, expected) in [(Duration::ZERO, former), (LIFETIME, own)] {
            routes.0.insert(own, (former, Instant::now() - age));
            let mapped = Ipv4Addr::LOCALHOST.to_ipv6_mapped();
            assert_eq!(routes.source_for(mapped.into()), Some(expected));
        }
    }
}
