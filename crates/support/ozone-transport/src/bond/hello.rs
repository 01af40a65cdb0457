//! The first bytes of a subflow, which name the connection that it joins.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use super::MAGIC;

/// The length of an [`Opening`]. It covers the client's random number of TLS, or else its first request with its block token.
const OPENING_BYTES: usize = 1024;
pub(super) const HELLO_BYTES: usize = MAGIC.len() + 16 + 2 + 1 + OPENING_BYTES;

/// The first bytes that the client has sent on a connection. They prove that a subflow belongs to it: another process on the client's
/// machine knows the address, but cannot guess these bytes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Opening(Vec<u8>);

impl Opening {
    pub fn record(&mut self, bytes: &[u8]) {
        self.0.extend(bytes.iter().take(OPENING_BYTES - self.0.len()));
    }

    pub fn is_complete(&self) -> bool {
        self.0.len() == OPENING_BYTES
    }
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Hello {
    /// The client's end of the first connection, as the client sees it. Behind a NAT or a proxy, the server knows no such connection.
    pub client: SocketAddr,
    pub index: u8,
    pub opening: Opening,
}

impl Hello {
    pub fn encode(&self) -> Vec<u8> {
        let ip = match self.client.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        let port = self.client.port().to_be_bytes();
        [&MAGIC[..], &ip.octets(), &port, &[self.index], &self.opening.0].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (ip, rest) = bytes.strip_prefix(&MAGIC)?.split_first_chunk::<16>()?;
        let (port, rest) = rest.split_first_chunk()?;
        let (index, opening) = rest.split_first()?;
        let client = SocketAddr::new(Ipv6Addr::from(*ip).to_canonical(), u16::from_be_bytes(*port));
        let opening = Opening(opening.to_vec());
        opening.is_complete().then_some(Self { client, index: *index, opening })
    }
}
