//! Who may use a port. Every [`Listener`](crate::Listener) needs an [`Audience`], so no port is open to the network by omission.
//!
//! A port that authenticates its clients admits anybody. Every other port admits only this machine and the trusted networks, and does not
//! open beyond loopback until the operator has named those.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use tokio::net::TcpStream;

/// The clients that a port admits. The default is this machine alone.
#[derive(Clone, Debug, Default)]
pub struct Audience {
    is_anybody: bool,
    networks: Arc<[IpNet]>,
}

impl Audience {
    /// This machine and the networks of `ozonide.trusted.networks`.
    pub fn trusted(networks: Vec<IpNet>) -> Self {
        Self { is_anybody: false, networks: networks.into() }
    }

    /// For a port that authenticates every client before it gives out or changes anything.
    pub fn anybody() -> Self {
        Self { is_anybody: true, ..Self::default() }
    }

    /// [`Self::anybody`] if the port `authenticates`, and otherwise this audience.
    #[must_use]
    pub fn unless(&self, authenticates: bool) -> Self {
        if authenticates { Self::anybody() } else { self.clone() }
    }

    /// Checks that a port may open at this address.
    ///
    /// # Errors
    /// Other machines could reach the port, and it would reject them all. The message has the remedies.
    pub fn check(&self, address: SocketAddr) -> io::Result<()> {
        if self.is_anybody || !self.networks.is_empty() || address.ip().to_canonical().is_loopback()
        {
            return Ok(());
        }
        let message = format!(
            "port {} would serve the network without authentication. Enable security (docs/deploy/security.md), or name the networks \
             that may read and change all data, with this line in ozone-site.xml:\n  \
             <property><name>ozonide.trusted.networks</name><value>NETWORK/BITS</value></property>\n\
             For example, 10.1.2.0/24 is one subnet, 127.0.0.1 is only this machine, and 0.0.0.0/0 is everybody",
            address.port()
        );
        Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
    }

    /// Whether the client of a connection may use the port.
    pub fn admits(&self, connection: &TcpStream, remote: IpAddr) -> bool {
        let remote = remote.to_canonical();
        // A connection to one of this machine's addresses has that address as its source too.
        let is_own = || connection.local_addr().is_ok_and(|own| own.ip().to_canonical() == remote);
        self.is_anybody
            || remote.is_loopback()
            || self.networks.iter().any(|network| network.contains(&remote))
            || is_own()
    }

    /// Tells a client why it is not admitted.
    pub fn denial(remote: IpAddr) -> String {
        format!(
            "access denied: this port has no authentication, and {} is not in the server's ozonide.trusted.networks",
            remote.to_canonical()
        )
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn trusting(network: &str) -> Audience {
        Audience::trusted(vec![network.parse().unwrap()])
    }

    #[test]
    fn a_port_without_authentication_opens_beyond_loopback_only_with_trusted_networks() {
        let opens = |audience: &Audience, at: &str| audience.check(at.parse().unwrap()).is_ok();
        let unset = Audience::default();
        assert!(opens(&unset, "127.0.0.2:1") && opens(&unset, "[::1]:1"));
        for address in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1"] {
            assert!(!opens(&unset, address), "{address}");
            assert!(
                opens(&trusting("127.0.0.1/32"), address) && opens(&unset.unless(true), address)
            );
        }
    }

    #[tokio::test]
    async fn only_this_machine_and_the_trusted_networks_are_admitted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connection = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let admits =
            |audience: &Audience, ip: &str| audience.admits(&connection, ip.parse().unwrap());
        let subnet = trusting("192.0.2.0/25");
        for address in ["127.0.0.1", "::1", "192.0.2.127", "::ffff:192.0.2.1"] {
            assert!(admits(&subnet, address), "{address}");
        }
        for address in ["192.0.2.128", "2001:db8::1"] {
            assert!(
                !admits(&subnet, address) && admits(&Audience::anybody(), address),
                "{address}"
            );
        }
    }
}
