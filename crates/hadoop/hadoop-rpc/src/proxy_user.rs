//! Impersonation rules: `hadoop.proxyuser.<real>.{users,groups,hosts}`.
//!
//! As in Hadoop's `DefaultImpersonationProvider`, the real user's lists must contain the effective
//! user or one of that user's groups, and the connection must come from a listed host. `*` matches
//! all.

use std::collections::HashMap;
use std::fmt;
use std::net::{IpAddr, ToSocketAddrs};

use hadoop_groups::Groups;
use ozone_config::{ConfigError, Configuration};

const PREFIX: &str = "hadoop.proxyuser.";

/// The proxy user rules, by real user.
#[derive(Clone)]
pub struct ProxyUsers {
    rules: HashMap<String, Rule>,
    /// The group mapping, present only if a rule names a group.
    mapping: Option<Groups>,
}

#[derive(Clone, Debug, Default)]
struct Rule {
    users: List,
    groups: List,
    hosts: Hosts,
}

#[derive(Clone, Debug, Default)]
enum List {
    #[default]
    Empty,
    Wildcard,
    Named(Vec<String>),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Hosts {
    all: bool,
    /// Network and length of its prefix in bits.
    networks: Vec<(IpAddr, u8)>,
    names: Vec<String>,
}

impl ProxyUsers {
    /// From `hadoop.proxyuser.*`. Groups come from the group mapping.
    ///
    /// # Errors
    /// `${}` references in a rule form a loop.
    pub fn from_conf(conf: &Configuration) -> Result<Self, ConfigError> {
        let mut rules: HashMap<String, Rule> = HashMap::new();
        for (key, _) in conf.written() {
            let Some((real, what)) =
                key.strip_prefix(PREFIX).and_then(|rest| rest.rsplit_once('.'))
            else {
                continue;
            };
            let rule = rules.entry(real.to_owned()).or_default();
            match what {
                "users" => rule.users = List::of(conf.list(key)?),
                "groups" => rule.groups = List::of(conf.list(key)?),
                "hosts" => rule.hosts = Hosts::of(conf.list(key)?),
                _ => {}
            }
        }
        let has_groups = rules.values().any(|rule| matches!(rule.groups, List::Named(_)));
        Ok(Self { rules, mapping: has_groups.then(|| Groups::read(conf)).transpose()? })
    }

    /// The mapping that [`Self::check_named`] needs for the groups of `effective`, if it does. Both are short names.
    pub(crate) fn mapping_for(&self, real: &str, effective: &str) -> Option<&Groups> {
        let rule = self.rules.get(real)?;
        let is_needed = !rule.users.has(effective) && matches!(rule.groups, List::Named(_));
        self.mapping.as_ref().filter(|_| is_needed)
    }

    /// Whether `real`, coming from `remote`, may act for `effective`.
    ///
    /// # Errors
    /// The message of the `AuthorizationException`.
    pub fn check(&self, real: &str, effective: &str, remote: IpAddr) -> Result<(), String> {
        self.check_named((&short(real), real), (&short(effective), effective), remote)
    }

    /// Like [`Self::check`], for callers that map principals to short names themselves. Each user
    /// is a pair of short and full name.
    ///
    /// # Errors
    /// The message of the `AuthorizationException`, which names `real`.
    pub fn check_named(
        &self,
        (short_real, real): (&str, &str),
        (short_effective, effective): (&str, &str),
        remote: IpAddr,
    ) -> Result<(), String> {
        let rule = self.rules.get(short_real);
        let allowed = rule.is_some_and(|rule| {
            rule.users.has(short_effective)
                || match &rule.groups {
                    List::Empty => false,
                    List::Wildcard => true,
                    named @ List::Named(_) => {
                        let own = self.mapping.as_ref().map(|it| it.of(short_effective));
                        own.unwrap_or_default().iter().any(|group| named.has(group))
                    }
                }
        });
        if !allowed {
            return Err(format!("User: {real} is not allowed to impersonate {effective}"));
        }
        if rule.is_some_and(|rule| rule.hosts.has(remote)) {
            return Ok(());
        }
        Err(format!("Unauthorized connection for super-user: {real} from IP {remote}"))
    }
}

/// Strips host and realm from a principal, because rules use short names.
pub(crate) fn short(name: &str) -> String {
    name.split(['@', '/']).next().unwrap_or_default().to_owned()
}

impl fmt::Debug for ProxyUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxyUsers").field("rules", &self.rules).finish_non_exhaustive()
    }
}

impl List {
    fn of(items: Vec<String>) -> Self {
        match items.as_slice() {
            [] => Self::Empty,
            items if items.iter().any(|item| item == "*") => Self::Wildcard,
            _ => Self::Named(items),
        }
    }

    fn has(&self, name: &str) -> bool {
        match self {
            Self::Empty => false,
            Self::Wildcard => true,
            Self::Named(names) => names.iter().any(|item| item == name),
        }
    }
}

impl Hosts {
    /// Parses a comma-separated list of addresses, CIDR ranges and host names.
    pub(crate) fn parse(text: &str) -> Self {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        Self::of(items.map(str::to_owned).collect())
    }

    fn of(items: Vec<String>) -> Self {
        let mut hosts = Self::default();
        for item in items {
            let (address, bits) = match item.split_once('/') {
                Some((address, bits)) => (address, bits.parse::<u8>().ok()),
                None => (item.as_str(), Some(u8::MAX)),
            };
            match (address.parse::<IpAddr>(), bits) {
                _ if item == "*" => hosts.all = true,
                (Ok(address), Some(bits)) => hosts.networks.push((address, bits)),
                _ => hosts.names.push(item),
            }
        }
        hosts
    }

    pub(crate) fn has_all(&self) -> bool {
        self.all
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.all && self.networks.is_empty() && self.names.is_empty()
    }

    pub(crate) fn has(&self, remote: IpAddr) -> bool {
        let remote = remote.to_canonical();
        self.all
            || self.networks.iter().any(|(network, bits)| within(remote, *network, *bits))
            || self.names.iter().any(|name| {
                // A name's addresses may change, so it is looked up each time: rare, at the
                // start of a proxied connection.
                (name.as_str(), 0).to_socket_addrs().is_ok_and(|mut found| {
                    found.any(|address| address.ip().to_canonical() == remote)
                })
            })
    }
}

/// Whether the first `bits` bits agree.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn check(entries: &[(&str, &str)], real: &str, effective: &str, ip: &str) -> bool {
        let mut conf = Configuration::default();
        conf.set("hadoop.user.group.static.mapping.overrides", "alice=staff;bob=");
        entries.iter().for_each(|(key, value)| conf.set(*key, *value));
        let policy = ProxyUsers::from_conf(&conf).unwrap();
        policy.check(real, effective, ip.parse().unwrap()).is_ok()
    }

    #[test]
    fn impersonation_is_denied_unless_user_or_group_and_host_allow_it() {
        let ip = "10.1.2.3";
        assert!(!check(&[], "httpfs", "alice", ip));
        assert!(!check(&[("hadoop.proxyuser.httpfs.users", "*")], "httpfs", "alice", ip));
        assert!(!check(&[("hadoop.proxyuser.httpfs.hosts", "*")], "httpfs", "alice", ip));
        let by_user = [
            ("hadoop.proxyuser.httpfs.users", "bob, alice"),
            ("hadoop.proxyuser.httpfs.hosts", "*"),
        ];
        assert!(check(&by_user, "httpfs", "alice", ip));
        assert!(!check(&by_user, "httpfs", "carol", ip));
        assert!(!check(&by_user, "other", "alice", ip));
        let by_group = [
            ("hadoop.proxyuser.httpfs.groups", "staff"),
            ("hadoop.proxyuser.httpfs.hosts", "\n  10.1.0.0/16\n  127.0.0.1\n"),
        ];
        assert!(check(&by_group, "httpfs/host@REALM", "alice@REALM", ip));
        assert!(check(&by_group, "httpfs", "alice", "127.0.0.1"));
        assert!(check(&by_group, "httpfs", "alice", "::ffff:127.0.0.1"));
        assert!(!check(&by_group, "httpfs", "alice", "10.2.0.1"));
        assert!(!check(&by_group, "httpfs", "bob", ip));
    }

    #[test]
    fn a_rule_may_refer_to_other_settings() {
        let entries = [
            ("gateways", "10.1.2.3"),
            ("hadoop.proxyuser.h.users", "*"),
            ("hadoop.proxyuser.h.hosts", "${gateways}"),
        ];
        assert!(check(&entries, "h", "alice", "10.1.2.3"));
        assert!(!check(&entries, "h", "alice", "10.1.2.4"));
    }

    #[test]
    fn a_host_may_be_a_name() {
        let entries =
            [("hadoop.proxyuser.h.users", "*"), ("hadoop.proxyuser.h.hosts", "localhost")];
        assert!(check(&entries, "h", "alice", "127.0.0.1"));
        assert!(!check(&entries, "h", "alice", "10.1.2.3"));
    }
}
