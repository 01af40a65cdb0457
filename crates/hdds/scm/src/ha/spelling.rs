//! Compares the addresses of SCMs. The Raft group keeps the spelling with which a member has joined, while the settings may change.

use std::net::SocketAddr;

use hdds_client::addresses::HostPort;

/// Whether two addresses differ only in case, or in that one host name has more domain labels.
pub(super) fn is_alike(one: &str, other: &str) -> bool {
    let Some((one, other)) = HostPort::parse(one, 0).zip(HostPort::parse(other, 0)) else {
        return false;
    };
    let mut labels = one.host.split_terminator('.').zip(other.host.split_terminator('.'));
    one.port == other.port && labels.all(|(one, other)| one.eq_ignore_ascii_case(other))
}

/// Whether an SCM that joins at `new` takes the place of the member at `old`.
///
/// If the spellings differ, two of three signs must agree: the names are alike, they resolve to the same address, and the
/// old member is silent. Each sign alone can deceive: two domains may have a host of the same name, a stale name may lead to
/// another machine, and a member may just be down.
pub(super) async fn is_replaced(old: &str, new: &str, is_old_silent: bool) -> bool {
    match (is_alike(old, new), is_old_silent) {
        _ if old == new => true,
        (true, true) => true,
        (false, false) => false,
        _ => resolve(old).await.zip(resolve(new).await).is_some_and(|(old, new)| old == new),
    }
}

async fn resolve(address: &str) -> Option<SocketAddr> {
    HostPort::parse(address, 0)?.resolve().await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_name_is_like_its_full_name_and_no_other() {
        assert!(is_alike("scm-0.scm:9894", "SCM-0.scm.default.svc.cluster.local.:9894"));
        assert!(!is_alike("scm-0.scm:9894", "scm-0.scm:9895"));
        assert!(!is_alike("scm1:9894", "scm10.example.com:9894"));
        assert!(!is_alike("scm.east.example.com:9894", "scm.west.example.com:9894"));
    }

    #[tokio::test]
    async fn a_member_that_is_merely_down_is_not_replaced() {
        assert!(!is_replaced("127.0.0.1:9894", "127.0.0.2:9894", true).await);
        assert!(is_replaced("127.0.0.1:9894", "localhost:9894", true).await);
        assert!(!is_replaced("127.0.0.1:9894", "localhost:9894", false).await);
    }
}
