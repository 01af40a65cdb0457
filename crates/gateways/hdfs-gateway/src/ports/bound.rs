//! The address to advertise for a port. Its listener follows a host name to other addresses, so clients must be sent there too.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::lookup_host;

const RESOLVE_INTERVAL: Duration = Duration::from_secs(3);

/// Where a port listens now.
pub struct BoundAddress(Arc<Mutex<SocketAddr>>);

impl BoundAddress {
    pub fn fixed(address: SocketAddr) -> Self {
        Self(Arc::new(Mutex::new(address)))
    }

    /// For a port whose setting `configured` was resolved to `address`.
    pub fn following(configured: &str, address: SocketAddr) -> Self {
        let (bound, ip) = (Self::fixed(address), address.ip());
        if configured.parse::<SocketAddr>().is_err() && !ip.is_loopback() && !ip.is_unspecified() {
            tokio::spawn(follow(configured.to_owned(), Arc::downgrade(&bound.0)));
        }
        bound
    }

    pub fn get(&self) -> SocketAddr {
        *self.0.lock()
    }
}

async fn follow(configured: String, address: Weak<Mutex<SocketAddr>>) {
    loop {
        tokio::time::sleep(RESOLVE_INTERVAL).await;
        let found = lookup_host(&configured).await.into_iter().flatten();
        let found: Vec<_> = found.map(|it| it.ip()).collect();
        let Some(address) = address.upgrade() else { return };
        let old = address.lock().ip();
        let is_own =
            |ip: &IpAddr| ip.is_ipv4() == old.is_ipv4() && UdpSocket::bind((*ip, 0)).is_ok();
        if !found.contains(&old)
            && let Some(new) = found.into_iter().find(is_own)
        {
            address.lock().set_ip(new);
        }
    }
}
