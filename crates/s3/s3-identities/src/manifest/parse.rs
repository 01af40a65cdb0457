//! Turns a YAML document into a manifest, with every check that needs no cluster.

use std::path::Path;

use om_proto::identity::{self, Entry, LIMITING_POLICY_BYTES_MAX, RoleChange, TAGS_MAX};

use super::updates::{KeyUpdate, ProviderUpdate, Removable};
use super::yaml::{Content, Node};
use super::{Bucket, Manifest, ManifestError, Place, Policies, User, read_text};
use crate::times;

type Parsed<T> = Result<T, ManifestError>;

/// Where the values come from that the document refers to.
struct Sources<'a> {
    directory: &'a Path,
    variable: &'a dyn Fn(&str) -> Option<String>,
}

pub(super) fn manifest(
    root: &Node,
    directory: &Path,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Parsed<Manifest> {
    let sources = Sources { directory, variable };
    let [users, groups, providers, roles, buckets] =
        root.fields(["users", "groups", "providers", "roles", "buckets"])?;
    Ok(Manifest {
        users: each(users, check_user_name, |name, node| sources.user(name, node))?,
        groups: each(groups, identity::check_group_name, |name, node| {
            let [policies] = node.fields(["policies"])?;
            Ok((name.to_owned(), sources.policies(policies, s3_policy::validate_user_policy)?))
        })?,
        providers: each(providers, |_| Ok(()), |url, node| sources.provider(url, node))?,
        roles: each(roles, identity::check_role_name, |name, node| sources.role(name, node))?,
        buckets: each(buckets, check_bucket_name, |name, node| sources.bucket(name, node))?,
    })
}

pub(super) fn check_user_name(name: &str) -> Result<(), String> {
    if name.starts_with(s3_policy::roles::PREFIX) {
        return Err(format!("a user name must not begin with {}", s3_policy::roles::PREFIX));
    }
    identity::check_user_name(name)
}

pub(super) fn check_bucket_name(name: &str) -> Result<(), String> {
    ozone_client::names::check_bucket(name).map(drop).map_err(|error| error.to_string())
}

fn each<T>(
    section: Option<&Node>,
    check: fn(&str) -> Result<(), String>,
    parse: impl Fn(&str, &Node) -> Parsed<T>,
) -> Parsed<Vec<(Place, T)>> {
    let entries = section.map(Node::entries).transpose()?.unwrap_or_default();
    let one = |(name, node): &(String, Node)| {
        check(name).map_err(|error| node.place.mistake(error))?;
        Ok((node.place.clone(), parse(name, node)?))
    };
    entries.iter().map(one).collect()
}

fn checked(node: &Node, check: fn(&str) -> Result<(), String>) -> Parsed<String> {
    node.parsed(|text| check(text).map(|()| text.to_owned()))
}

fn list(node: Option<&Node>, check: fn(&str) -> Result<(), String>) -> Parsed<Vec<String>> {
    node.map(Node::items).unwrap_or_default().iter().map(|item| checked(item, check)).collect()
}

fn description(node: Option<&Node>) -> Parsed<Option<String>> {
    node.map(|it| checked(it, identity::check_description)).transpose()
}

/// Only `word` removes the value. An empty field does not, since a template with an unset variable leaves one.
fn removable<T>(
    node: Option<&Node>,
    word: &str,
    parse: impl FnOnce(&Node) -> Parsed<T>,
) -> Parsed<Removable<T>> {
    let Some(node) = node else { return Ok(Removable::Omitted) };
    match &node.content {
        Content::Null => {
            Err(node.place.mistake(format!("expected a value, or {word} to remove it")))
        }
        Content::Text(text) if text == word => Ok(Removable::Removed),
        _ => parse(node).map(Removable::Set),
    }
}

fn flag(node: Option<&Node>) -> Parsed<Option<bool>> {
    let parse = |text: &str| match &*text.to_ascii_lowercase() {
        "true" | "yes" | "on" | "enabled" => Ok(true),
        "false" | "no" | "off" => Ok(false),
        _ => Err(format!("expected true or false, got {text}")),
    };
    node.map(|node| node.parsed(parse)).transpose()
}

fn required<'a>(field: Option<&'a Node>, name: &str, parent: &Node) -> Parsed<&'a Node> {
    field.ok_or_else(|| parent.place.mistake(format!("the field {name} is required")))
}

impl Sources<'_> {
    /// A text, `{file: PATH}`, `{env: NAME}`, or any other mapping as JSON. `check` returns what to keep.
    fn value(
        &self,
        node: &Node,
        check: impl FnOnce(&str) -> Result<String, String>,
    ) -> Parsed<String> {
        let (text, source) = match &node.content {
            Content::Map(entries) => match &entries[..] {
                [(kind, name)] if kind == "file" => {
                    let path = self.directory.join(name.text()?);
                    (read_text(&path), format!("{}: ", path.display()))
                }
                [(kind, name)] if kind == "env" => (
                    (self.variable)(name.text()?)
                        .ok_or_else(|| "the variable is not set".to_owned()),
                    format!("{}: ", name.text()?),
                ),
                _ => (Ok(node.to_json().to_string()), String::new()),
            },
            _ => (Ok(node.text()?.to_owned()), String::new()),
        };
        text.and_then(|text| check(text.trim()))
            .map_err(|error| node.place.mistake(source + &error))
    }

    fn secret(&self, node: &Node) -> Parsed<String> {
        if let Content::Map(entries) = &node.content {
            node.fields(["file", "env"])?;
            if entries.len() != 1 {
                return Err(node
                    .place
                    .mistake("a secret must be a text, {file: PATH} or {env: NAME}"));
            }
        }
        self.value(node, |text| match text.starts_with("${") && text.ends_with('}') {
            true => Err("variables are not expanded in texts; write {env: NAME}".to_owned()),
            false => identity::check_secret(text).map(|()| text.to_owned()),
        })
    }

    fn policies(
        &self,
        node: Option<&Node>,
        validate: fn(&str) -> Result<String, String>,
    ) -> Parsed<Policies> {
        let policies = each(node, identity::check_policy_name, |name, node| {
            Ok((name.to_owned(), self.value(node, validate)?))
        })?;
        Ok(policies.into_iter().map(|(_, policy)| policy).collect())
    }

    fn user(&self, name: &str, node: &Node) -> Parsed<User> {
        let [secret, keys, groups, policies] =
            node.fields(["secret", "keys", "groups", "policies"])?;
        Ok(User {
            name: name.to_owned(),
            secret: secret.map(|node| self.secret(node)).transpose()?,
            groups: list(groups, identity::check_group_name)?,
            policies: self.policies(policies, s3_policy::validate_user_policy)?,
            keys: each(keys, check_user_name, |id, node| self.key(id, node))?,
        })
    }

    fn key(&self, id: &str, node: &Node) -> Parsed<KeyUpdate> {
        let [secret, expires, policy, about] =
            node.fields(["secret", "expires", "policy", "description"])?;
        let instant = |text: &str| {
            times::instant(text).ok_or_else(|| {
                format!("expires must be never, or such as 2030-01-31 or 2030-01-31T12:00:00Z, got {text}")
            })
        };
        let validate = |text: &str| match text.len() > LIMITING_POLICY_BYTES_MAX {
            true => Err(format!(
                "the policy of an access key must not exceed {LIMITING_POLICY_BYTES_MAX} bytes"
            )),
            false => s3_policy::validate_user_policy(text),
        };
        Ok(KeyUpdate {
            id: id.to_owned(),
            secret: self.secret(required(secret, "secret", node)?)?,
            expires: removable(expires, "never", |node| node.parsed(instant))?,
            policy: removable(policy, "none", |node| self.value(node, validate))?,
            description: description(about)?,
        })
    }

    fn provider(&self, url: &str, node: &Node) -> Parsed<ProviderUpdate> {
        let [audiences, keys, certificates, allows_http] =
            node.fields(["audiences", "jwks", "ca", "allow-http"])?;
        let (allows_http, client_ids) =
            (flag(allows_http)?, list(audiences, identity::check_client_id)?);
        // The plan checks the URL again, when it knows whether the stored provider allows HTTP.
        identity::check_provider_url(url, allows_http.unwrap_or(true))
            .map_err(|error| node.place.mistake(error))?;
        if client_ids.is_empty() {
            return Err(node.place.mistake("the field audiences is required"));
        }
        let check_keys = |text: &str| {
            oidc::check_keys(text).map(|()| text.to_owned()).map_err(|error| format!("{error:#}"))
        };
        let check_ca = |text: &str| {
            oidc::Endpoint::new(url, Some(text))
                .map(|_| text.to_owned())
                .map_err(|error| format!("{error:#}"))
        };
        Ok(ProviderUpdate {
            url: url.to_owned(),
            audiences: client_ids,
            keys: removable(keys, "none", |node| self.value(node, check_keys))?,
            certificates: removable(certificates, "none", |node| self.value(node, check_ca))?,
            allows_http,
        })
    }

    fn role(&self, name: &str, node: &Node) -> Parsed<RoleChange> {
        let [trust, policies, duration, tags, about] =
            node.fields(["trust", "policies", "session-duration", "tags", "description"])?;
        let tags = each(
            tags,
            |_| Ok(()),
            |key, node| {
                node.parsed(|value| {
                    identity::check_tag(key, value).map(|()| Entry::new(key, value))
                })
            },
        )?;
        if let Some((place, _)) = tags.get(TAGS_MAX) {
            return Err(place.mistake(format!("a role can have at most {TAGS_MAX} tags")));
        }
        let policies = self.policies(policies, s3_policy::validate_role_policy)?;
        Ok(RoleChange {
            name: name.to_owned(),
            trust_policy: Some(
                self.value(required(trust, "trust", node)?, s3_policy::validate_trust_policy)?,
            ),
            policies: policies.into_iter().map(|(name, value)| Entry { name, value }).collect(),
            session_seconds_max: duration
                .map(|node| node.parsed(times::session_seconds))
                .transpose()?,
            tags: tags.into_iter().map(|(_, tag)| tag).collect(),
            description: description(about)?,
            ..RoleChange::default()
        })
    }

    fn bucket(&self, name: &str, node: &Node) -> Parsed<Bucket> {
        let [owner, versioning, quota, policy] =
            node.fields(["owner", "versioning", "quota", "policy"])?;
        let bytes = |text: &str| {
            let bytes = ozone_config::parse_size(&text.replace("iB", "B").replace('i', ""))
                .and_then(|it| i64::try_from(it).ok());
            bytes
                .filter(|it| *it > 0)
                .ok_or_else(|| format!("quota must be a size such as 500GB, got {text}"))
        };
        Ok(Bucket {
            name: name.to_owned(),
            owner: owner.map(|node| checked(node, identity::check_user_name)).transpose()?,
            is_only_created: false,
            is_versioned: flag(versioning)? == Some(true),
            quota_bytes: quota.map(|node| node.parsed(bytes)).transpose()?,
            policy: policy
                .map(|node| self.value(node, |text| s3_policy::validate_bucket_policy(text, name)))
                .transpose()?,
        })
    }
}
