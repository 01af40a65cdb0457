//! Lists of users, groups and roles, and the members of roles.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use crate::Request;
use crate::document::{self, Names, ParseError};
use crate::truth::Truth;

/// The group that includes every user.
pub(crate) const PUBLIC: &str = "public";
/// The token that stands for every user in a list of users.
pub(crate) const CURRENT_USER: &str = "{USER}";
const OWNER: &str = "{OWNER}";

/// Sorted names.
#[derive(Clone, Default, Debug)]
struct NameSet(Box<[Box<str>]>);

impl NameSet {
    fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names: BTreeSet<&str> = names.into_iter().collect();
        Self(names.into_iter().map(Box::from).collect())
    }

    fn has(&self, name: &str) -> bool {
        self.0.binary_search_by(|known| (**known).cmp(name)).is_ok()
    }
}

/// Users, groups and roles, such as those of a policy's item or the superusers.
#[derive(Clone, Default, Debug)]
pub struct Principals {
    users: NameSet,
    groups: NameSet,
    roles: NameSet,
    has_everyone: bool,
    has_owner: bool,
}

impl Principals {
    /// The members of these lists. No name has a special meaning.
    pub fn new<T: AsRef<str>>(users: &[T], groups: &[T], roles: &[T]) -> Self {
        let [users, groups, roles] =
            [users, groups, roles].map(|names| NameSet::new(names.iter().map(T::as_ref)));
        Self { users, groups, roles, has_everyone: false, has_owner: false }
    }

    /// The principals of a policy's item, in which `public`, `{USER}` and `{OWNER}` have their special meanings.
    pub(crate) fn of_item(users: &Names, groups: &Names, roles: &Names) -> Self {
        let [users, groups, roles] = [users, groups, roles]
            .map(|names| NameSet::new(names.iter().flatten().map(String::as_str)));
        let (has_everyone, has_owner) =
            (groups.has(PUBLIC) || users.has(CURRENT_USER), users.has(OWNER));
        Self { users, groups, roles, has_everyone, has_owner }
    }

    pub(crate) fn is_empty(&self) -> bool {
        [&self.users, &self.groups, &self.roles].iter().all(|names| names.0.is_empty())
    }

    pub(crate) fn role_names(&self) -> impl Iterator<Item = &str> {
        self.roles.0.iter().map(|name| &**name)
    }

    pub(crate) fn include(&self, request: &Request<'_>, roles: &Roles) -> Truth {
        if self.has_everyone
            || self.users.has(request.user)
            || self.has_owner && request.owner == Some(request.user)
        {
            return Truth::Yes;
        }
        let by_group = match request.groups {
            _ if self.groups.0.is_empty() => Truth::No,
            Some(groups) => groups.iter().any(|group| self.groups.has(group)).into(),
            None => Truth::Unknown,
        };
        by_group.or(|| Truth::any(self.role_names(), |role| roles.include(role, request)))
    }
}

/// The roles of Ranger Admin. The default has none.
#[derive(Default, Debug)]
pub struct Roles {
    version: Option<i64>,
    /// The users and groups of each role, including those of the roles that are its members.
    members: FxHashMap<String, Principals>,
}

impl Roles {
    /// Reads a download, a cache file or an export of roles.
    ///
    /// # Errors
    /// The JSON is malformed, or is not a list of roles.
    pub fn parse(json: &[u8]) -> Result<Self, ParseError> {
        let document::ServiceRoles { role_version, ranger_roles } = document::parse(json)?;
        if role_version.is_none() && ranger_roles.is_none() {
            return Err(ParseError("the JSON has neither roleVersion nor rangerRoles".to_owned()));
        }
        let roles = ranger_roles.unwrap_or_default();
        let by_name = roles.iter().map(|role| (role.name.as_str(), role)).collect();
        let members = roles.iter().map(|role| (role.name.clone(), flatten(role, &by_name)));
        Ok(Self { version: role_version, members: members.collect() })
    }

    /// The `roleVersion` of the document.
    pub fn version(&self) -> Option<i64> {
        self.version
    }

    pub(crate) fn has(&self, role: &str) -> bool {
        self.members.contains_key(role)
    }

    /// Whether the user of a request has a role. Ranger Admin deletes no role that a policy names, so a missing role has merely not been
    /// downloaded, and the result is unknown.
    fn include(&self, role: &str, request: &Request<'_>) -> Truth {
        self.members.get(role).map_or(Truth::Unknown, |members| members.include(request, self))
    }
}

fn flatten(role: &document::Role, by_name: &FxHashMap<&str, &document::Role>) -> Principals {
    let (mut seen, mut pending) = (BTreeSet::from([role.name.as_str()]), vec![role]);
    let (mut users, mut groups) = (Vec::new(), Vec::new());
    while let Some(role) = pending.pop() {
        users.extend(role.users.iter().map(|member| member.name.as_str()));
        groups.extend(role.groups.iter().map(|member| member.name.as_str()));
        let nested = role.roles.iter().filter(|member| seen.insert(member.name.as_str()));
        pending.extend(nested.filter_map(|member| by_name.get(member.name.as_str())));
    }
    Principals { has_everyone: groups.contains(&PUBLIC), ..Principals::new(&users, &groups, &[]) }
}
