//! Another gateway that clients can turn to when this one dies in the middle of a block.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use om_proto::gateways::Kind;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{Instant, timeout};

use crate::proto::{Advertisement, Token};
use crate::tokens::Purpose;
use crate::users::Users;

/// For each gateway of the cluster, so that their lookups together do not grow with the square of their number.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);
/// For an Ozone Manager that lacks the method, or does not respond.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Peers {
    users: Arc<Users>,
    own: Advertisement,
    /// With the time of the next lookup.
    successor: Mutex<(Option<Advertisement>, Instant)>,
}

impl Peers {
    pub fn new(
        users: Arc<Users>,
        data_address: SocketAddr,
        advertised_host: Option<String>,
    ) -> Self {
        let bound =
            Some(data_address.ip()).filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string());
        let own = Advertisement {
            host: advertised_host.or(bound).unwrap_or_else(ozone_daemon::host_name),
            data_port: data_address.port().into(),
            root: users.view.root.as_ref().map(|(volume, bucket)| format!("/{volume}/{bucket}")),
        };
        Self { users, own, successor: Mutex::new((None, Instant::now())) }
    }

    /// In a secure cluster it is signed, since clients send data and tokens to a peer.
    pub fn advertisement(&self) -> Vec<u8> {
        let identifier = self.own.encode_to_vec();
        let password = self.users.tokens.as_ref().map(|it| it.password(Purpose::Peer, &identifier));
        Token {
            identifier: identifier.into(),
            password: password.unwrap_or_default(),
            ..Token::default()
        }
        .encode_to_vec()
    }

    /// The next running gateway with the same root, in the order of their addresses. Its host is empty if it is this one's.
    pub async fn successor(&self) -> Option<Advertisement> {
        let is_due = {
            let (due, now) = (&mut self.successor.lock().1, Instant::now());
            *due <= now && std::mem::replace(due, now + RETRY_INTERVAL) <= now
        };
        if is_due
            && let Ok(Ok(all)) =
                timeout(LOOKUP_TIMEOUT, Box::pin(self.users.client.om().list_gateways())).await
        {
            let order = |it: &Advertisement| (it.host.clone(), it.data_port);
            let running = all.iter().filter(|it| it.kind() == Kind::Hdfs && it.is_running());
            let peers = running
                .filter_map(|it| self.verify(&it.advertisement))
                .filter(|it| it.root == self.own.root && *it != self.own);
            let mut next = peers.min_by_key(|it| (order(it) < order(&self.own), order(it)));
            next.iter_mut().filter(|it| it.host == self.own.host).for_each(|it| it.host.clear());
            *self.successor.lock() =
                (next, Instant::now() + REFRESH_INTERVAL * all.len().max(1) as u32);
        }
        self.successor.lock().0.clone()
    }

    fn verify(&self, bytes: &[u8]) -> Option<Advertisement> {
        let token = Token::decode(bytes).ok().filter(|token| {
            self.users.tokens.as_ref().is_none_or(|it| it.is_signed(Purpose::Peer, token))
        })?;
        Advertisement::decode(token.identifier).ok().filter(|it| it.data_port != 0)
    }
}
