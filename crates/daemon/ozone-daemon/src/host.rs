//! The name of this machine.

use std::net::IpAddr;
use std::sync::LazyLock;

use dns_lookup::{AddrInfoHints, getaddrinfo, lookup_addr};

/// The fully qualified name of this machine, as `hostname -f` prints it and as `_HOST` stands for. Without one it is the
/// kernel's host name, or `localhost`. The first call may wait for DNS.
pub fn host_name() -> String {
    static NAME: LazyLock<String> = LazyLock::new(|| {
        let name = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        match name.as_str() {
            "" => "localhost".to_owned(),
            _ if name.contains('.') => name,
            _ => qualified(&name, resolved_names(&name)),
        }
    });
    NAME.clone()
}

/// The canonical name, then the names of the host's addresses.
fn resolved_names(host: &str) -> impl Iterator<Item = String> {
    let hints = AddrInfoHints {
        flags: libc::AI_CANONNAME,
        socktype: libc::SOCK_STREAM,
        ..AddrInfoHints::default()
    };
    let found: Vec<_> =
        getaddrinfo(Some(host), None, Some(hints)).into_iter().flatten().flatten().collect();
    let addresses: Vec<IpAddr> = found.iter().map(|info| info.sockaddr.ip()).collect();
    let reverse = addresses.into_iter().filter_map(|address| lookup_addr(&address).ok());
    found.into_iter().filter_map(|info| info.canonname).chain(reverse)
}

/// Selects the first name that extends `host` with a domain. Others are ignored, because
/// `/etc/hosts` often lists the host as an alias of `localhost`.
fn qualified(host: &str, mut names: impl Iterator<Item = String>) -> String {
    let extends =
        |name: &String| name.split_once('.').is_some_and(|(it, _)| it.eq_ignore_ascii_case(host));
    names.find(extends).unwrap_or_else(|| host.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_name_is_qualified_but_never_replaced_by_an_unrelated_one() {
        let of = |names: &[&str]| qualified("m1", names.iter().map(|name| (*name).to_owned()));
        assert_eq!(of(&["m1", "m1.example.com"]), "m1.example.com");
        assert_eq!(of(&["localhost.localdomain", "m10.example.com"]), "m1");
        assert_eq!(of(&[]), "m1");
    }
}
