//! The searches that find the groups of a user.

use anyhow::ensure;
use ldap3::{ldap_escape, ldap_unescape};
use ozone_config::Configuration;

use super::value;

/// One result of a search.
pub struct Entry {
    pub dn: String,
    /// Attribute and value.
    pub values: Vec<(String, String)>,
}

/// All results of a search.
pub struct Entries {
    pub entries: Vec<Entry>,
    /// The server's size limit cut them short.
    pub is_truncated: bool,
}

/// Searches for the groups of one level, where the server limits the size of a result.
const SEARCHES_MAX: usize = 20;

impl Entry {
    fn all<'a>(&'a self, attribute: &'a str) -> impl Iterator<Item = &'a str> {
        let found =
            self.values.iter().filter(move |(name, _)| name.eq_ignore_ascii_case(attribute));
        found.map(|(_, value)| value.as_str())
    }

    fn first<'a>(&'a self, attribute: &'a str) -> Option<&'a str> {
        self.all(attribute).next()
    }
}

pub struct Search {
    user_base: String,
    group_base: String,
    /// `{0}` stands for the user.
    user_filter: String,
    group_filter: String,
    member: String,
    /// The attribute of a user that lists their groups, if the directory has one.
    member_of: Option<String>,
    group_name: String,
    /// The attributes for the numeric group id and for the member id, with the POSIX schema.
    posix: Option<(String, String)>,
    /// How many levels of nested groups are followed.
    levels: u32,
}

impl Search {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let key = |name: &str| format!("hadoop.security.group.mapping.ldap.{name}");
        let or = |name: &str, default: &str| -> anyhow::Result<String> {
            Ok(value(conf, &key(name))?.unwrap_or_else(|| default.to_owned()))
        };
        for (key, value) in conf.written().filter(|(name, _)| name.starts_with(&key(""))) {
            let is_unsupported = key.ends_with(".bind.users")
                || key.ends_with(".filter.pattern")
                || key.ends_with(".ctx.factory.class")
                    && !value.trim().ends_with(".LdapCtxFactory");
            ensure!(!is_unsupported || value.trim().is_empty(), "{key} is not supported");
        }
        let base = or("base", "")?;
        let user_filter = or("search.filter.user", "(&(objectClass=user)(sAMAccountName={0}))")?;
        let group_filter = or("search.filter.group", "(objectClass=group)")?;
        for filter in [&user_filter.replace("{0}", "user"), &group_filter] {
            ensure!(ldap3::parse_filter(filter).is_ok(), "{filter} is not a valid search filter");
        }
        let is_posix = user_filter.contains("posixAccount") && group_filter.contains("posixGroup");
        let ids =
            (or("posix.attr.gid.name", "gidNumber")?, or("posix.attr.uid.name", "uidNumber")?);
        Ok(Self {
            user_base: or("userbase", &base)?,
            group_base: or("groupbase", &base)?,
            user_filter,
            group_filter,
            member: or("search.attr.member", "member")?,
            member_of: value(conf, &key("search.attr.memberof"))?,
            group_name: or("search.attr.group.name", "cn")?,
            posix: is_posix.then_some(ids),
            levels: conf.integer(&key("search.group.hierarchy.levels"), 0)?,
        })
    }

    /// `search` takes base, filter and attributes. An unknown user has no groups.
    pub fn groups_of(
        &self,
        user: &str,
        mut search: impl FnMut(&str, &str, &[&str]) -> anyhow::Result<Entries>,
    ) -> anyhow::Result<Vec<String>> {
        let mut attributes = vec![self.group_name.as_str()];
        attributes.extend(self.member_of.as_deref());
        attributes.extend(self.posix.iter().flat_map(|(gid, uid)| [gid.as_str(), uid.as_str()]));
        let filter = self.user_filter.replace("{0}", &ldap_escape(user));
        let users = search(&self.user_base, &filter, &attributes)?;
        ensure!(!users.is_truncated || !users.entries.is_empty(), "size limit exceeded");
        let Some(user) = users.entries.first() else { return Ok(Vec::new()) };

        let listed = self.member_of.iter().flat_map(|attribute| user.all(attribute));
        let mut names: Vec<String> = listed.filter_map(|dn| self.name_in(dn)).collect();
        if !names.is_empty() && self.levels == 0 {
            return Ok(names);
        }
        let equals = |attribute: &str, value: &str| format!("({attribute}={})", ldap_escape(value));
        let mut terms: String = match &self.posix {
            Some((gid, uid)) => {
                let primary = user.first(gid).map(|id| equals(gid, id));
                primary
                    .into_iter()
                    .chain(user.first(uid).map(|id| equals(&self.member, id)))
                    .collect()
            }
            None => equals(&self.member, &user.dn),
        };
        let mut visited: Vec<String> = Vec::new();
        for _ in 0..=if self.posix.is_some() { 0 } else { self.levels } {
            if terms.is_empty() {
                break;
            }
            for group in self.all_groups(&std::mem::take(&mut terms), &mut search)? {
                if let Some(name) = group.first(&self.group_name)
                    && !names.iter().any(|known| known == name)
                {
                    names.push(name.to_owned());
                }
                if !visited.contains(&group.dn) {
                    terms += &equals(&self.member, &group.dn);
                    visited.push(group.dn);
                }
            }
        }
        Ok(names)
    }

    /// The groups that match one of `terms`. A size limit may apply to paged searches too, as in OpenLDAP; the search is then
    /// repeated without the groups found so far, because a partial list would defeat a blacklist.
    fn all_groups(
        &self,
        terms: &str,
        search: &mut impl FnMut(&str, &str, &[&str]) -> anyhow::Result<Entries>,
    ) -> anyhow::Result<Vec<Entry>> {
        let (mut groups, mut excluded) = (Vec::new(), String::new());
        for _ in 0..SEARCHES_MAX {
            let filter = format!("(&{}(|{terms}){excluded})", self.group_filter);
            let found = search(&self.group_base, &filter, &[self.group_name.as_str()])?;
            let first_new = groups.len();
            groups.extend(found.entries);
            if !found.is_truncated {
                return Ok(groups);
            }
            let names = groups[first_new..].iter().filter_map(|it| it.first(&self.group_name));
            let more: String = names
                .map(|name| format!("(!({}={}))", self.group_name, ldap_escape(name)))
                .collect();
            if excluded.contains(&more) {
                break;
            }
            excluded += &more;
        }
        anyhow::bail!("size limit exceeded after {} groups", groups.len())
    }

    /// `a, b` of `CN=a\, b,DC=example`.
    fn name_in(&self, dn: &str) -> Option<String> {
        let (attribute, rest) = dn.split_once('=')?;
        if !attribute.trim().eq_ignore_ascii_case(&self.group_name) {
            return None;
        }
        // A DN escapes as `\,` or as `\2C`; the library decodes the latter.
        let (mut name, mut letters) = (String::new(), rest.chars());
        while let Some(letter) = letters.next().filter(|letter| !matches!(letter, ',' | '+')) {
            name.push(letter);
            if letter == '\\' {
                match letters.next()? {
                    digit if digit.is_ascii_hexdigit() => name.push(digit),
                    special => name += &format!("{:02x}", u32::from(special)),
                }
            }
        }
        let name = ldap_unescape(name).ok()?;
        Some(name.into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Found<'a> = &'a [(&'a str, &'a [(&'a str, &'a str)])];

    /// The groups that result from these responses, and the filters that were sent.
    fn run(settings: &[(&str, &str)], user: &str, responses: &[Found]) -> (String, Vec<String>) {
        let mut conf = Configuration::default();
        for (name, value) in settings {
            conf.set(format!("hadoop.security.group.mapping.ldap.{name}"), *value);
        }
        let mut filters = Vec::new();
        let groups = Search::read(&conf).unwrap().groups_of(user, |_, filter, _| {
            assert!(ldap3::parse_filter(filter).is_ok(), "{filter}");
            let entries = responses[filters.len()].iter().map(|(dn, values)| Entry {
                dn: (*dn).to_owned(),
                values: values.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect(),
            });
            filters.push(filter.to_owned());
            Ok(Entries { entries: entries.collect(), is_truncated: false })
        });
        (groups.unwrap().join("|"), filters)
    }

    #[test]
    fn names_are_escaped_in_filters() {
        let (groups, filters) = run(&[], "*)(cn=\\", &[&[("cn=a (b)", &[])], &[]]);
        assert_eq!(groups, "");
        assert_eq!(filters[0], r"(&(objectClass=user)(sAMAccountName=\2a\29\28cn=\5c))");
        assert_eq!(filters[1], r"(&(objectClass=group)(|(member=cn=a \28b\29)))");
    }

    #[test]
    fn nested_groups_are_followed_to_the_configured_level_and_not_in_circles() {
        let (staff, all): (Found, Found) =
            (&[("cn=staff", &[("CN", "staff")])], &[("cn=all", &[("cn", "all")])]);
        let responses: [Found; 4] = [&[("cn=alice", &[])], staff, all, staff];
        let nested = |levels| run(&[("search.group.hierarchy.levels", levels)], "a", &responses).0;
        assert_eq!(["0", "1", "9"].map(nested), ["staff", "staff|all", "staff|all"]);
    }

    #[test]
    fn member_of_needs_one_search() {
        let listed =
            [("memberOf", r"CN=a\, b,DC=x"), ("memberOf", r"cn=\C3\A4"), ("memberOf", "ou=x")];
        let (groups, _) =
            run(&[("search.attr.memberof", "memberOf")], "a", &[&[("cn=a", &listed)]]);
        assert_eq!(groups, "a, b|ä");
    }

    #[test]
    fn posix_groups_are_found_by_group_id_and_member_id() {
        let settings = [
            ("search.filter.user", "(&(objectClass=posixAccount)(uid={0}))"),
            ("search.filter.group", "(objectClass=posixGroup)"),
            ("search.attr.member", "memberUid"),
            ("posix.attr.uid.name", "uid"),
        ];
        let user: Found = &[("uid=a", &[("uid", "a"), ("gidNumber", "7")])];
        let (_, filters) = run(&settings, "a", &[user, &[]]);
        assert_eq!(filters[1], "(&(objectClass=posixGroup)(|(gidNumber=7)(memberUid=a)))");
    }
}
