//! Service-level authorization: `hadoop.security.authorization` and the ACLs of
//! `hadoop-policy.xml`.
//!
//! Every call is checked against the protocol that it names. Java checks a connection only once,
//! against its initial protocol, so access to one protocol of a port grants access to all.

use std::collections::HashMap;
use std::net::IpAddr;

use hadoop_auth::ServicePrincipal;
use hadoop_groups::Groups;
use ozone_config::{ConfigError, Configuration};

use super::Proof;
use crate::hosts::{Hosts, Names};

const AUTHORIZATION: &str = "hadoop.security.authorization";
const DEFAULT: &str = "security.service.authorization.default";

/// Names the settings that control access to one protocol.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// The protocol's name in RPC headers.
    pub protocol: &'static str,
    /// The configuration key of the protocol's ACL.
    pub list: &'static str,
    /// The configuration key of the only principal that may call the protocol, if it is restricted.
    pub caller: Option<&'static str>,
}

/// The service-level ACLs of one server.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    protocols: HashMap<&'static str, ProtocolAcl>,
    /// The group mapping, present only if an ACL names a group.
    mapping: Option<Groups>,
}

#[derive(Clone, Debug)]
struct ProtocolAcl {
    caller: Option<ServicePrincipal>,
    allowed: People,
    blocked: People,
    hosts: Hosts,
    blocked_hosts: Hosts,
}

/// `alice,bob admins,ops`: names, then groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum People {
    #[default]
    Empty,
    Wildcard,
    Named {
        users: Vec<String>,
        groups: Vec<String>,
    },
}

impl People {
    fn parse(text: &str) -> Self {
        if text.trim() == "*" {
            return Self::Wildcard;
        }
        let split = |text: &str| -> Vec<String> {
            let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
            names.map(str::to_owned).collect()
        };
        // A list that begins with a blank has groups only.
        let (users, groups) = text.split_once(' ').unwrap_or((text, ""));
        let (users, groups) = (split(users), split(groups));
        match users.is_empty() && groups.is_empty() {
            true => Self::Empty,
            false => Self::Named { users, groups },
        }
    }

    fn names_groups(&self) -> bool {
        matches!(self, Self::Named { groups, .. } if !groups.is_empty())
    }

    fn needs_groups_of(&self, user: &str) -> bool {
        matches!(self, Self::Named { users, groups } if !groups.is_empty() && !users.iter().any(|it| it == user))
    }

    /// Returns whether the list matches `user`, or `None` if a required group lookup failed.
    fn has(&self, user: &str, mapping: Option<&Groups>) -> Option<bool> {
        match self {
            Self::Empty => Some(false),
            Self::Wildcard => Some(true),
            Self::Named { users, .. } if users.iter().any(|name| name == user) => Some(true),
            Self::Named { groups, .. } if groups.is_empty() => Some(false),
            Self::Named { groups, .. } => {
                let own = mapping?.try_of(user)?;
                Some(own.iter().any(|own| groups.iter().any(|group| **own == *group)))
            }
        }
    }
}

impl Policy {
    /// Reads the ACLs of these protocols. Without `hadoop.security.authorization`, only
    /// [`Rule::caller`] is enforced.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(conf: &Configuration, rules: &[Rule]) -> Result<Self, ConfigError> {
        let has_lists = conf.boolean(AUTHORIZATION, false)?;
        // `what` is `acl` or `hosts`, optionally followed by `.blocked`.
        let find = |rule: &Rule, what: &str, default: &str| {
            if !has_lists {
                return Ok(default.to_owned());
            }
            // `x.protocol.acl` has its hosts in `x.protocol.hosts`.
            let base = rule.list.strip_suffix(".acl").unwrap_or(rule.list);
            let found = match conf.service_list(&format!("{base}.{what}"))? {
                Some(found) => Some(found),
                None => conf.service_list(&format!("{DEFAULT}.{what}"))?,
            };
            Ok::<_, ConfigError>(found.unwrap_or_else(|| default.to_owned()))
        };
        let mut acls = HashMap::new();
        for rule in rules {
            let caller = match rule.caller {
                Some(key) => ServicePrincipal::exact(conf, key)?,
                None => None,
            };
            let entry = ProtocolAcl {
                caller,
                allowed: People::parse(&find(rule, "acl", "*")?),
                blocked: People::parse(&find(rule, "acl.blocked", "")?),
                hosts: Hosts::parse(&find(rule, "hosts", "*")?),
                blocked_hosts: Hosts::parse(&find(rule, "hosts.blocked", "")?),
            };
            acls.insert(rule.protocol, entry);
        }
        let has_groups =
            acls.values().any(|it| it.allowed.names_groups() || it.blocked.names_groups());
        let mapping = has_groups.then(|| Groups::read(conf)).transpose()?;
        Ok(Self { protocols: acls, mapping })
    }

    /// Whether a list keeps any user or host from a protocol.
    pub fn restricts(&self) -> bool {
        self.protocols.values().any(|acl| {
            (&acl.allowed, &acl.blocked) != (&People::Wildcard, &People::Empty)
                || !acl.hosts.has_all()
                || !acl.blocked_hosts.is_empty()
        })
    }

    /// The mapping that [`Self::check`] needs for the groups of this user, if it does.
    pub(crate) fn mapping_for(&self, protocol: &str, user: &str) -> Option<&Groups> {
        let acl = self.protocols.get(protocol)?;
        let is_needed = acl.allowed.needs_groups_of(user) || acl.blocked.needs_groups_of(user);
        self.mapping.as_ref().filter(|_| is_needed)
    }

    /// The host names that [`Self::check`] needs to have been looked up.
    pub(crate) fn names_for(&self, protocol: &str, remote: IpAddr) -> Vec<Names> {
        let Some(acl) = self.protocols.get(protocol) else { return Vec::new() };
        [&acl.hosts, &acl.blocked_hosts].iter().filter_map(|it| it.names_for(remote)).collect()
    }

    /// Checks that a user connecting from `remote` may call `protocol`.
    ///
    /// # Errors
    /// The message of the `AuthorizationException`.
    pub(crate) fn check(
        &self,
        protocol: &str,
        user: &str,
        principal: &str,
        proof: Proof,
        remote: IpAddr,
    ) -> Result<(), String> {
        let reject = |why: &str| {
            let how = if proof == Proof::Kerberos { "KERBEROS" } else { "TOKEN" };
            Err(format!(
                "User {principal} (auth:{how}) is not authorized for protocol interface {protocol}: {why}"
            ))
        };
        let Some(acl) = self.protocols.get(protocol) else {
            // A server that has rules denies a protocol without one.
            return if self.protocols.is_empty() {
                Ok(())
            } else {
                reject("no service ACL is defined for this protocol")
            };
        };
        if let Some(caller) = &acl.caller
            && !caller.allows(principal, |host| ozone_transport::resolver::leads_to(host, remote))
        {
            return reject(&format!("this service is only accessible by {caller}"));
        }
        let has = |people: &People| people.has(user, self.mapping.as_ref());
        if has(&acl.allowed) != Some(true) || has(&acl.blocked) != Some(false) {
            return reject("denied by configured ACL");
        }
        if !acl.hosts.has(remote) || acl.blocked_hosts.has(remote) {
            return Err(format!(
                "Unauthorized connection to {protocol} from {remote}: denied by configured hosts"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: [Rule; 2] = [
        Rule { protocol: "P", list: "ozone.p.protocol.acl", caller: None },
        Rule { protocol: "K", list: "ozone.k.protocol.acl", caller: Some("om.principal") },
    ];

    fn may(entries: &[(&str, &str)], protocol: &str, principal: &str) -> Result<(), String> {
        let mut conf = Configuration::default();
        entries.iter().for_each(|(key, value)| conf.set(*key, *value));
        let user = principal.split(['/', '@']).next().unwrap();
        let policy = Policy::read(&conf, &RULES).unwrap();
        policy.check(protocol, user, principal, Proof::Kerberos, [127, 0, 0, 1].into())
    }

    #[test]
    fn lists_count_when_authorization_is_on() {
        let on = (AUTHORIZATION, "true");
        let list = ("ozone.p.protocol.acl", "alice,carol ops");
        assert!(may(&[list], "P", "bob@R").is_ok());
        assert!(may(&[on, list], "P", "alice@R").is_ok());
        assert_eq!(
            may(&[on, list], "P", "bob@R").unwrap_err(),
            "User bob@R (auth:KERBEROS) is not authorized for protocol interface P: denied by configured ACL"
        );
        assert!(may(&[on, ("ozone.p.protocol.acl.blocked", "bob")], "P", "bob@R").is_err());
        assert!(may(&[on, ("ozone.p.protocol.acl", "")], "P", "bob@R").is_err(), "nobody");
        assert!(may(&[on, ("ozone.p.protocol.hosts", "10.0.0.0/8")], "P", "bob@R").is_err());
        assert!(
            may(&[on, ("security.service.authorization.default.acl", "x")], "P", "bob@R").is_err()
        );
        assert!(may(&[on], "P", "bob@R").is_ok());
    }

    #[test]
    fn a_protocol_without_a_rule_is_denied() {
        assert!(
            may(&[], "other", "bob@R")
                .unwrap_err()
                .ends_with("no service ACL is defined for this protocol")
        );
    }

    #[test]
    fn a_service_for_one_caller_is_so_without_lists_too() {
        let om = ("om.principal", "om/_HOST@R");
        assert!(may(&[om], "K", "om/127.0.0.1@R").is_ok());
        let text = may(&[om], "K", "alice@R").unwrap_err();
        assert!(text.ends_with("this service is only accessible by om/_HOST@R"), "{text}");
    }
}
