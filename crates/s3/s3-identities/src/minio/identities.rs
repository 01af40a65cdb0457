//! Converts MinIO's policies, users, groups and service accounts.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::identity::{self, LIMITING_POLICY_BYTES_MAX};
use s3_policy::PolicyKind;
use serde_json::{Map, Value, json};

use super::{Differences, Files, parse_json, policy, texts};
use crate::manifest::export::{fields, filled};
use crate::manifest::parse::check_user_name;
use crate::times;

/// The policies that every MinIO has. They are moved only if they are attached.
const CANNED: [&str; 6] =
    ["consoleAdmin", "diagnostics", "readonly", "readwrite", "tablesAdmin", "writeonly"];
/// The names of Ozonide's built-in policies, each with its action if the policy allows only that one.
const BUILT_IN: [(&str, Option<&str>); 5] = [
    ("AmazonS3FullAccess", None),
    ("AmazonS3ReadOnlyAccess", None),
    ("readonly", None),
    ("readwrite", Some("s3:*")),
    ("writeonly", Some("s3:PutObject")),
];

type Table = Map<String, Value>;

/// Returns the names of the policies that an entry in a file of mappings assigns to a user or group.
fn mapped(mapping: &Value) -> impl Iterator<Item = &str> {
    mapping["policy"]
        .as_str()
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
}

/// A name that `check` accepts and that is not taken. It is `name` if possible.
fn free_name(
    name: &str,
    check: fn(&str) -> Result<(), String>,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let letter = |it: char| if check(it.encode_utf8(&mut [0; 4])).is_ok() { it } else { '-' };
    let base: String = name.chars().map(letter).take(120).collect();
    let mut candidates =
        [base.clone()].into_iter().chain((2..=u32::MAX).map(|number| format!("{base}-{number}")));
    if check(name).is_ok() && !is_taken(name) {
        return name.to_owned();
    }
    candidates.find(|it| !it.is_empty() && !is_taken(it)).unwrap_or_default()
}

fn check_credential(id: &str, secret: &str) -> Result<(), String> {
    check_user_name(id).and(identity::check_secret(secret))?;
    match secret.trim() != secret || secret.starts_with("${") && secret.ends_with('}') {
        true => {
            Err("a secret must not begin or end with white space, or look like a variable"
                .to_owned())
        }
        false => Ok(()),
    }
}

fn is_on(entry: &Value) -> bool {
    entry["status"] == "enabled" || entry["status"] == "on"
}

struct Converter<'a> {
    differences: &'a mut Differences,
    /// The new name of each MinIO policy that still has an effect, by its original name.
    names: BTreeMap<String, String>,
}

/// Returns the sections of the manifest.
pub(super) fn convert(
    mut files: Files,
    root: Option<&str>,
    differences: &mut Differences,
) -> Result<Table, String> {
    let mut table =
        |name: &str| match files.remove(name).map(|text| parse_json(name, &text)).transpose()? {
            None | Some(Value::Null) => Ok(Table::new()),
            Some(Value::Object(table)) => Ok(table),
            Some(_) => Err(format!("{name} must be a JSON object")),
        };
    let (policies, users, groups) =
        (table("policies.json")?, table("users.json")?, table("groups.json")?);
    let (user_policies, group_policies) =
        (table("user_mappings.json")?, table("group_mappings.json")?);
    let (accounts, mut foreign) = (table("svcaccts.json")?, table("stsuser_mappings.json")?);
    foreign.extend(table("stsgroup_mappings.json")?);
    files.keys().for_each(|name| {
        differences.add(name, "this file of the export is unknown, and not moved")
    });
    let external = user_policies.iter().filter(|(name, _)| !users.contains_key(*name));
    let external =
        external.chain(group_policies.iter().filter(|(name, _)| !groups.contains_key(*name)));
    for (name, mapping) in external.chain(&foreign).filter(|(_, it)| mapped(it).next().is_some()) {
        let policies = mapped(mapping).collect::<Vec<_>>().join(", ");
        differences.add(
            &format!("identity {name}"),
            format!(
                "it comes from LDAP or OpenID Connect, so its policies {policies} are not attached"
            ),
        );
    }
    let used: BTreeSet<_> = [&user_policies, &group_policies, &foreign]
        .into_iter()
        .flat_map(Table::values)
        .flat_map(mapped)
        .collect();
    let mut converter = Converter { differences, names: BTreeMap::new() };
    let policies = converter.policies(&policies, &used);
    let mut users = converter.users(&users, &user_policies);
    if let Some(root) = root {
        users.entry(root).or_insert(json!({}));
    }
    let groups = converter.groups(&groups, &group_policies, &mut users);
    accounts.iter().for_each(|(id, account)| converter.service_account(id, account, &mut users));
    let sections = [("policies", policies), ("users", users), ("groups", groups)];
    Ok(sections
        .into_iter()
        .filter(|(_, it)| !it.is_empty())
        .map(|(name, it)| (name.to_owned(), it.into()))
        .collect())
}

impl Converter<'_> {
    fn policies(&mut self, all: &Table, used: &BTreeSet<&str>) -> Table {
        let mut moved = Table::new();
        for (name, original) in all
            .iter()
            .filter(|(name, _)| used.contains(name.as_str()) || !CANNED.contains(&name.as_str()))
        {
            let subject = format!("policy {name}");
            let Some(document) =
                policy::translate(original, &subject, PolicyKind::Named, self.differences)
            else {
                self.differences.add(&subject, "it has no effect here, and is left out");
                continue;
            };
            let built_in = BUILT_IN.iter().find(|(own, _)| own == name);
            let is_all = |action: &str| {
                document["Statement"]
                    == json!([{"Effect": "Allow", "Action": [action], "Resource": ["arn:aws:s3:::*"]}])
            };
            if built_in.is_some_and(|(_, action)| action.is_some_and(is_all)) {
                self.names.insert(name.clone(), name.clone());
                continue;
            }
            let wanted = if built_in.is_some() { format!("minio-{name}") } else { name.clone() };
            let is_taken =
                |other: &str| moved.contains_key(other) || other != name && all.contains_key(other);
            let new = free_name(&wanted, identity::check_named_policy_name, is_taken);
            if new != *name {
                self.differences.add(
                    &subject,
                    format!("it is called {new} here, also in the claims of tokens"),
                );
            }
            self.names.insert(name.clone(), new.clone());
            moved.insert(new, document);
        }
        moved
    }

    fn attached(&self, mapping: Option<&Value>) -> Option<Value> {
        let names: BTreeSet<_> =
            mapping.into_iter().flat_map(mapped).filter_map(|name| self.names.get(name)).collect();
        filled(Vec::from_iter(names.into_iter().cloned()))
    }

    fn users(&mut self, all: &Table, mappings: &Table) -> Table {
        let mut moved = Table::new();
        for (name, user) in all {
            let secret = user["secretKey"].as_str().unwrap_or_default();
            if let Err(error) = check_credential(name, secret) {
                self.differences
                    .add(&format!("user {name}"), format!("it is not moved, because {error}"));
                continue;
            }
            let user = fields([
                ("secret", Some(secret.into())),
                ("disabled", (!is_on(user)).then_some(true.into())),
                ("attach", self.attached(mappings.get(name))),
            ]);
            moved.insert(name.clone(), user);
        }
        moved
    }

    fn groups(&mut self, all: &Table, mappings: &Table, users: &mut Table) -> Table {
        let mut moved = Table::new();
        for (name, group) in all {
            let (subject, is_disabled) = (format!("group {name}"), !is_on(group));
            let is_taken =
                |other: &str| moved.contains_key(other) || other != name && all.contains_key(other);
            let new = free_name(name, identity::check_group_name, is_taken);
            if new != *name {
                self.differences.add(&subject, format!("it is called {new} here"));
            }
            if is_disabled {
                self.differences.add(&subject, "MinIO denies the members of a disabled group everything; here its policy `disabled` does");
            }
            for member in texts(&group["members"]) {
                if let Some(Value::Object(user)) = users.get_mut(member)
                    && let Value::Array(groups) = user.entry("groups").or_insert(json!([]))
                {
                    groups.push(new.as_str().into());
                }
            }
            let denial = is_disabled.then(|| json!({"disabled": policy::denying_all()}));
            moved.insert(
                new,
                fields([("attach", self.attached(mappings.get(name))), ("policies", denial)]),
            );
        }
        moved
    }

    fn service_account(&mut self, id: &str, account: &Value, users: &mut Table) {
        let text = |name: &str| account[name].as_str().unwrap_or_default();
        let (subject, parent) = (format!("service account {id}"), text("parent"));
        if let Err(error) = check_credential(id, text("secretKey")) {
            return self.differences.add(&subject, format!("it is not moved, because {error}"));
        }
        if !matches!(account["expiration"], Value::Null | Value::String(_)) {
            return self
                .differences
                .add(&subject, "it is not moved, because its expiration is malformed");
        }
        let Some(Value::Object(user)) = users.get_mut(parent) else {
            let reason = format!(
                "it is not moved, because its parent {parent} is no user of the export; if that is MinIO's root user, give --root"
            );
            return self.differences.add(&subject, reason);
        };
        let original = &account["sessionPolicy"];
        let mut limit = (!policy::inherits(original)).then(|| {
            policy::translate(original, &subject, PolicyKind::User, self.differences)
                .unwrap_or_else(policy::denying_all)
        });
        if limit.as_ref().is_some_and(|it| it.to_string().len() > LIMITING_POLICY_BYTES_MAX) {
            self.differences.add(&subject, format!("its policy now denies everything, because it exceeds {LIMITING_POLICY_BYTES_MAX} bytes"));
            limit = Some(policy::denying_all());
        }
        if limit.as_ref().is_some_and(policy::needs_bucket_listing) {
            let text = "ListBuckets is denied here; s3:ListAllMyBuckets in its policy would show it all buckets of its user";
            self.differences.add(&subject, text);
        }
        // MinIO writes the first moment of the year 1970, or of the year 1, for no expiry.
        let expiration = text("expiration");
        let expires = !(expiration.is_empty()
            || expiration.starts_with("0001-")
            || times::instant(expiration) == Some(0));
        let description = [text("name"), text("description")]
            .into_iter()
            .filter(|it| !it.is_empty())
            .collect::<Vec<_>>()
            .join(": ");
        let key = fields([
            ("secret", Some(text("secretKey").into())),
            (
                "description",
                filled(
                    description
                        .replace(char::is_control, " ")
                        .chars()
                        .take(1000)
                        .collect::<String>(),
                ),
            ),
            ("disabled", (!is_on(account)).then_some(true.into())),
            ("expires", expires.then(|| expiration.into())),
            ("policy", limit),
        ]);
        user.entry("keys").or_insert(json!({}))[id] = key;
    }
}
