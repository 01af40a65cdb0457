//! Ports for servers whose address must be known before they start.

use std::net::Ipv4Addr;

use parking_lot::Mutex;
use tokio::net::TcpSocket;

static RESERVATIONS: Mutex<Vec<TcpSocket>> = Mutex::new(Vec::new());

/// A port that is reserved on all local addresses until this process ends.
///
/// A socket stays bound to the port and never listens. Linux therefore gives the port neither to an outgoing
/// connection nor to a server that asks for any port. A server that names it can bind it, also repeatedly,
/// because both sockets set `SO_REUSEADDR`. While no server listens, connections are refused.
///
/// # Panics
/// The system has no free port.
pub fn reserve_port() -> u16 {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("SO_REUSEADDR");
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into()).expect("a free port");
    let port = socket.local_addr().expect("a bound socket").port();
    RESERVATIONS.lock().push(socket);
    port
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reserved_port_is_given_to_no_other_socket() {
        let reserved: Vec<u16> = (0..100).map(|_| reserve_port()).collect();
        for _ in 0..5_000 {
            let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            assert!(!reserved.contains(&port), "{port}");
        }
    }

    #[test]
    fn a_server_can_restart_on_a_reserved_port_which_is_closed_in_between() {
        let address = (Ipv4Addr::LOCALHOST, reserve_port());
        for _ in 0..2 {
            let error = TcpStream::connect(address).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(address).unwrap();
            TcpStream::connect(address).unwrap();
        }
    }
}
