//! Follows an OM or SCM whose machine gets another address while a call waits.
//!
//! The connection to the former address goes silent, and fails only after its timeout. The [search for a leader](crate::leader_search) does not
//! help, because the member may keep its leadership. So the call is repeated at the new address. The first attempt keeps running, since a name
//! can also alternate between addresses that all work.

use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;
use hadoop_rpc::client::CallId;
use ozone_transport::resolver;
use tokio::time::timeout;

use crate::addresses::HostPort;

/// A call that ends within this time costs no lookup.
const DELAY: Duration = Duration::from_millis(500);

/// Calls `server` at `address`, and once at each address to which its name moves meanwhile. Returns the first result.
pub async fn call<F: Future>(
    (server, address): (&HostPort, SocketAddr),
    id: CallId,
    call: impl Fn(SocketAddr, CallId) -> F,
) -> F::Output {
    let mut first = pin!(call(address, id));
    if server.host.parse::<IpAddr>().is_ok() {
        return first.await;
    }
    if let Ok(result) = timeout(DELAY, &mut first).await {
        return result;
    }
    let moved = |from: SocketAddr| async move {
        server.preferred(&resolver::moved(&server.host, &[from.ip()]).await)
    };
    Box::pin(follow(address, first, |address| call(address, id.again()), moved)).await
}

/// `moved` waits until the name no longer has an address, and returns the new one.
async fn follow<F: Future, M: Future<Output = Option<SocketAddr>>>(
    mut address: SocketAddr,
    first: Pin<&mut F>,
    repeat: impl Fn(SocketAddr) -> F,
    moved: impl Fn(SocketAddr) -> M,
) -> F::Output {
    let mut running = FuturesUnordered::from_iter([Either::Left(first)]);
    let mut called = vec![address];
    loop {
        address = tokio::select! {
            biased;
            Some(result) = running.next() => return result,
            new = moved(address) => new.unwrap_or(address),
        };
        if !called.contains(&address) {
            called.push(address);
            running.push(Either::Right(repeat(address)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::sleep;

    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, 1], port))
    }

    /// The address that serves a call, and all that were called. The name moves each second, and a server responds after its `seconds`.
    async fn served(next: fn(u16) -> u16, seconds: fn(u16) -> u64) -> (u16, Vec<u16>) {
        let called = &RefCell::new(Vec::new());
        let call = |address: SocketAddr| async move {
            called.borrow_mut().push(address.port());
            sleep(Duration::from_secs(seconds(address.port()))).await;
            address.port()
        };
        let moved = |from: SocketAddr| async move {
            sleep(Duration::from_secs(1)).await;
            Some(at(next(from.port())))
        };
        let port = follow(at(0), pin!(call(at(0))), call, moved).await;
        (port, called.take())
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_follows_its_server_through_two_changes_of_address() {
        let seconds = |port| if port == 2 { 0 } else { 20 };
        assert_eq!(served(|port| port + 1, seconds).await, (2, vec![0, 1, 2]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_call_completes_although_the_name_alternates_between_addresses() {
        assert_eq!(served(|port| 1 - port, |_| 60).await, (0, vec![0, 1]));
    }
}
