//! Turns a YAML document into a manifest, with every check that needs no cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use om_proto::identity::{self, LIMITING_POLICY_BYTES_MAX, TAGS_MAX};
use s3_policy::{PolicyKind, validate_policy};
use serde_json::Value;

use super::yaml::{self, Content, Node};
use super::{
    Bucket, Document, Entries, Guards, Key, Manifest, ManifestError, Place, Provider, Rights, Role,
    Setting, Stated, User, acl, read_text,
};
use crate::times;

type Parsed<T> = Result<T, ManifestError>;
type Check = fn(&str) -> Result<(), String>;

/// The directory and the environment in which a document's `{file: PATH}` and `{env: NAME}` are looked up.
struct Sources<'a> {
    directory: &'a Path,
    variable: &'a dyn Fn(&str) -> Option<String>,
    warnings: RefCell<Vec<String>>,
}

pub(super) fn manifest(
    root: &Node,
    directory: &Path,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Parsed<Manifest> {
    let sources = Sources { directory, variable, warnings: RefCell::default() };
    let [cluster, policies, users, groups, providers, roles, buckets] =
        root.fields(["cluster", "policies", "users", "groups", "providers", "roles", "buckets"])?;
    let sections =
        root.entries()?.iter().filter(|(_, node)| !matches!(node.content, Content::Null));
    Ok(Manifest {
        sections: sections.map(|(name, _)| name.clone()).collect(),
        guards: cluster.map(guards).transpose()?.unwrap_or_default(),
        policies: entries(policies, identity::check_named_policy_name, |node| {
            sources.document(node, PolicyKind::Named)
        })?,
        // A user's name is checked only if the manifest creates the user, since other commands accept more names.
        users: each(users, |_| Ok(()), |name, node| sources.user(name, node))?,
        groups: each(groups, identity::check_group_name, |name, node| {
            let [policies, attach] = node.fields(["policies", "attach"])?;
            Ok((name.to_owned(), sources.rights(policies, attach, PolicyKind::User)?))
        })?,
        providers: each(providers, |_| Ok(()), |url, node| sources.provider(url, node))?,
        roles: each(roles, identity::check_role_name, |name, node| sources.role(name, node))?,
        buckets: each(buckets, check_bucket_name, |name, node| sources.bucket(name, node))?,
        warnings: sources.warnings.take(),
    })
}

pub(crate) fn check_user_name(name: &str) -> Result<(), String> {
    if name.starts_with(s3_policy::roles::PREFIX) {
        return Err(format!("a user name must not begin with {}", s3_policy::roles::PREFIX));
    }
    identity::check_user_name(name)
}

pub(crate) fn check_bucket_name(name: &str) -> Result<(), String> {
    ozone_client::names::check_bucket(name).map(drop).map_err(|error| error.to_string())
}

fn each<T>(
    section: Option<&Node>,
    check: Check,
    parse: impl Fn(&str, &Node) -> Parsed<T>,
) -> Parsed<Vec<(Place, T)>> {
    let entries = section.map(Node::entries).transpose()?.unwrap_or_default();
    let one = |(name, node): &(String, Node)| {
        check(name).map_err(|error| node.place.mistake(error))?;
        Ok((node.place.clone(), parse(name, node)?))
    };
    entries.iter().map(one).collect()
}

fn is_word(node: &Node, word: &str) -> bool {
    matches!(&node.content, Content::Text(text) if text == word)
}

/// Parses the named entries of a section. The value `none` marks an entry for removal.
fn entries<T>(
    section: Option<&Node>,
    check: Check,
    parse: impl Fn(&Node) -> Parsed<T>,
) -> Parsed<Entries<T>> {
    let all = each(section, check, |name, node| {
        Ok((name.to_owned(), (!is_word(node, "none")).then(|| parse(node)).transpose()?))
    })?;
    Ok(all.into_iter().map(|(place, (name, value))| (place, name, value)).collect())
}

/// Whether a node states that a collection is empty: `[]`, `{}` or `none`.
fn is_emptied(node: &Node) -> bool {
    match &node.content {
        Content::List(items) => items.is_empty(),
        Content::Map(entries) => entries.is_empty(),
        _ => is_word(node, "none"),
    }
}

fn checked(node: &Node, check: Check) -> Parsed<String> {
    node.parsed(|text| check(text).map(|()| text.to_owned()))
}

fn optional(node: Option<&Node>, check: Check) -> Parsed<Option<String>> {
    node.map(|node| checked(node, check)).transpose()
}

/// Parses a field that `word` removes. An empty field is an error rather than a removal, since a template with an unset variable leaves one.
fn removable<T>(
    node: Option<&Node>,
    word: &str,
    parse: impl FnOnce(&Node) -> Parsed<T>,
) -> Parsed<Stated<T>> {
    let Some(node) = node else { return Ok(Stated::Omitted) };
    match &node.content {
        Content::Null => {
            Err(node.place.mistake(format!("expected a value, or {word} to remove it")))
        }
        Content::Text(text) if text == word => Ok(Stated::Removed),
        _ => parse(node).map(Stated::Set),
    }
}

fn flag(node: Option<&Node>) -> Parsed<Option<bool>> {
    let parse = |text: &str| match &*text.to_ascii_lowercase() {
        "true" | "yes" | "on" | "enabled" => Ok(true),
        "false" | "no" | "off" | "suspended" => Ok(false),
        _ => Err(format!("expected true or false, got {text}")),
    };
    node.map(|node| node.parsed(parse)).transpose()
}

fn guards(node: &Node) -> Parsed<Guards> {
    let [access_control, single_account] = node.fields(["access-control", "single-account"])?;
    Ok(Guards {
        place: node.place.clone(),
        access_control: flag(access_control)?,
        single_account: flag(single_account)?,
    })
}

/// Finds the line that an error message is about, in a policy that is written inline in the manifest.
fn locate<'a>(policy: &'a Node, message: &str, kind: PolicyKind<'_>) -> &'a Place {
    let cause = |message: &str| message.split(" (statement ").next().unwrap_or_default().to_owned();
    let is_wrong = |statement: &&Node| {
        let mut alone = policy.to_json();
        alone["Statement"] = statement.to_json();
        validate_policy(&alone.to_string(), kind)
            .is_err_and(|other| cause(&other) == cause(message))
    };
    let statements = policy.get("Statement").map(Node::items).unwrap_or_default();
    // Each statement is validated alone. If all of them show the mistake, it may be outside the statements.
    let wrong: Vec<_> = statements.iter().filter(is_wrong).collect();
    let is_inside = wrong.len() < statements.len() || message.contains(" (statement ");
    wrong.first().copied().filter(|_| is_inside).unwrap_or(policy).locate(&cause(message))
}

impl Sources<'_> {
    /// Resolves `{file: PATH}` or `{env: NAME}` to its text and the path or name. Returns `None` for any other node.
    fn referred(&self, node: &Node) -> Parsed<Option<(String, String)>> {
        let Content::Map(entries) = &node.content else { return Ok(None) };
        let (text, source) = match &entries[..] {
            [(kind, name)] if kind == "file" => {
                let path = self.directory.join(name.text()?);
                (read_text(&path), path.display().to_string())
            }
            [(kind, name)] if kind == "env" => {
                let unset = || "the variable is not set".to_owned();
                ((self.variable)(name.text()?).ok_or_else(unset), name.text()?.to_owned())
            }
            _ => return Ok(None),
        };
        let text = text.map_err(|error| node.place.mistake(format!("{source}: {error}")))?;
        Ok(Some((text, source)))
    }

    /// Returns the text of a scalar, of `{file: PATH}`, of `{env: NAME}`, or of any other mapping as JSON, and the prefix for errors in that text.
    fn text(&self, node: &Node) -> Parsed<(String, String)> {
        Ok(match (self.referred(node)?, &node.content) {
            (Some((text, source)), _) => (text.trim().to_owned(), source + ": "),
            (None, Content::Map(_)) => (node.to_json().to_string(), String::new()),
            (None, _) => (node.text()?.trim().to_owned(), String::new()),
        })
    }

    fn value(&self, node: &Node, check: impl FnOnce(&str) -> Result<(), String>) -> Parsed<String> {
        let (text, source) = self.text(node)?;
        check(&text).map(|()| text).map_err(|error| node.place.mistake(source + &error))
    }

    fn document(&self, node: &Node, kind: PolicyKind<'_>) -> Parsed<Document> {
        let (text, source) = self.text(node)?;
        let stored = validate_policy(&text, kind).map_err(|error| {
            let is_inline = source.is_empty() && matches!(node.content, Content::Map(_));
            let place = if is_inline { locate(node, &error, kind) } else { &node.place };
            (place.clone(), source + &error)
        });
        let warnings = s3_policy::warnings(&text, kind)
            .into_iter()
            .map(|it| format!("{}: {it}", node.place.0))
            .collect();
        Ok(Document { text, stored, warnings })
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
            false => identity::check_secret(text),
        })
    }

    /// Treats a collection without a value as omitted, and warns of it.
    fn given<'n>(&self, node: Option<&'n Node>) -> Option<&'n Node> {
        let node = node?;
        if matches!(node.content, Content::Null) {
            let place = &node.place.0;
            self.warnings.borrow_mut().push(format!(
                "{place}: the field has no value, so it is ignored; write [] to empty it"
            ));
            return None;
        }
        Some(node)
    }

    fn list(&self, node: Option<&Node>, check: Check) -> Parsed<Option<Vec<(Place, String)>>> {
        let items = |node: &Node| {
            let items = if is_emptied(node) { &[] } else { node.items() };
            items.iter().map(|item| Ok((item.place.clone(), checked(item, check)?))).collect()
        };
        self.given(node).map(items).transpose()
    }

    fn collection<T>(
        &self,
        node: Option<&Node>,
        check: Check,
        parse: impl Fn(&Node) -> Parsed<T>,
    ) -> Parsed<Stated<Entries<T>>> {
        match self.given(node) {
            None => Ok(Stated::Omitted),
            Some(node) if is_emptied(node) => Ok(Stated::Removed),
            node => entries(node, check, parse).map(Stated::Set),
        }
    }

    fn rights(
        &self,
        policies: Option<&Node>,
        attach: Option<&Node>,
        kind: PolicyKind<'_>,
    ) -> Parsed<Rights> {
        if let Some(node) =
            policies.filter(|it| matches!(&it.content, Content::List(items) if !items.is_empty()))
        {
            return Err(node.place.mistake(
                "expected entries of the form `name: policy`; list named policies under attach",
            ));
        }
        Ok(Rights {
            inline: self.collection(policies, identity::check_policy_name, |node| {
                self.document(node, kind)
            })?,
            attached: self.list(attach, identity::check_named_policy_name)?,
        })
    }

    fn user(&self, name: &str, node: &Node) -> Parsed<User> {
        let [secret, keys, groups, policies, attach, disabled, path] =
            node.fields(["secret", "keys", "groups", "policies", "attach", "disabled", "path"])?;
        let secret = removable(secret, "none", |node| self.secret(node))?;
        Ok(User {
            name: name.to_owned(),
            loses_named_key: secret == Stated::Removed,
            secret: secret.applied_to(None),
            path: optional(path, identity::check_path)?,
            is_disabled: flag(disabled)?,
            groups: self.list(groups, identity::check_group_name)?,
            rights: self.rights(policies, attach, PolicyKind::User)?,
            keys: self.collection(keys, |_| Ok(()), |node| self.key(node))?,
        })
    }

    fn key(&self, node: &Node) -> Parsed<Key> {
        let [secret, expires, policy, description, disabled] =
            node.fields(["secret", "expires", "policy", "description", "disabled"])?;
        let instant = |text: &str| {
            times::instant(text).ok_or_else(|| {
                format!("expires must be never, or such as 2030-01-31 or 2030-01-31T12:00:00Z, got {text}")
            })
        };
        let limit = |node: &Node| match self.document(node, PolicyKind::User)? {
            policy if policy.text.len() <= LIMITING_POLICY_BYTES_MAX => Ok(policy),
            _ => Err(node.place.mistake(format!(
                "the policy of an access key must not exceed {LIMITING_POLICY_BYTES_MAX} bytes"
            ))),
        };
        Ok(Key {
            secret: secret.map(|node| self.secret(node)).transpose()?,
            expires: removable(expires, "never", |node| node.parsed(instant))?,
            policy: removable(policy, "none", limit)?,
            description: optional(description, identity::check_description)?,
            is_disabled: flag(disabled)?,
        })
    }

    fn provider(&self, url: &str, node: &Node) -> Parsed<Provider> {
        let [audiences, keys, certificates, allows_http, policy_claim, role] =
            node.fields(["audiences", "jwks", "ca", "allow-http", "policy-claim", "role"])?;
        let (allows_http, audiences) =
            (flag(allows_http)?, self.list(audiences, identity::check_client_id)?);
        // The URL is checked again when it is known whether the stored provider allows HTTP.
        identity::check_provider_url(url, allows_http.unwrap_or(true))
            .map_err(|error| node.place.mistake(error))?;
        if audiences.as_ref().is_some_and(Vec::is_empty) {
            return Err(node.place.mistake(
                "audiences must not be empty, or tokens for every client would be accepted",
            ));
        }
        let check_keys = |text: &str| oidc::check_keys(text).map_err(|error| format!("{error:#}"));
        let check_ca = |text: &str| {
            oidc::Endpoint::new(url, Some(text)).map(drop).map_err(|error| format!("{error:#}"))
        };
        Ok(Provider {
            url: url.to_owned(),
            audiences: audiences.map(|all| all.into_iter().map(|(_, id)| id).collect()),
            keys: removable(keys, "none", |node| self.value(node, check_keys))?,
            certificates: removable(certificates, "none", |node| self.value(node, check_ca))?,
            allows_http,
            policy_claim: removable(policy_claim, "none", |node| {
                checked(node, identity::check_claim_name)
            })?,
            role: removable(role, "none", |node| checked(node, identity::check_role_name))?,
        })
    }

    fn role(&self, name: &str, node: &Node) -> Parsed<Role> {
        let [trust, policies, attach, duration, tags, description, path] = node.fields([
            "trust",
            "policies",
            "attach",
            "session-duration",
            "tags",
            "description",
            "path",
        ])?;
        Ok(Role {
            name: name.to_owned(),
            path: optional(path, identity::check_path)?,
            trust: trust.map(|node| self.document(node, PolicyKind::Trust)).transpose()?,
            rights: self.rights(policies, attach, PolicyKind::Role)?,
            session_seconds_max: duration
                .map(|node| node.parsed(times::session_seconds))
                .transpose()?,
            tags: self.given(tags).map(role_tags).transpose()?,
            description: optional(description, identity::check_description)?,
        })
    }

    fn bucket(&self, name: &str, node: &Node) -> Parsed<Bucket> {
        let names: [_; 15] = std::array::from_fn(|at| {
            let own = ["link", "owner", "versioning", "quota", "policy"];
            own.get(at).copied().unwrap_or_else(|| Setting::ALL[at - own.len()].field())
        });
        let [link, owner, versioning, quota, policy, others @ ..] = node.fields(names)?;
        let bytes = |text: &str| {
            let bytes = ozone_config::parse_size(&text.replace("iB", "B").replace('i', ""))
                .and_then(|it| i64::try_from(it).ok());
            bytes
                .filter(|it| *it > 0)
                .ok_or_else(|| format!("quota must be a size such as 500GB, got {text}"))
        };
        let mut settings = Vec::new();
        for (setting, node) in Setting::ALL.into_iter().zip(others) {
            if let Some(node) = node {
                settings.push((node.place.clone(), setting, self.setting(setting, node)?));
            }
        }
        Ok(Bucket {
            name: name.to_owned(),
            owner: optional(owner, identity::check_user_name)?,
            source: link.map(|node| node.parsed(link_source)).transpose()?,
            is_only_created: false,
            is_versioned: flag(versioning)?,
            quota_bytes: removable(quota, "none", |node| node.parsed(bytes))?,
            policy: removable(policy, "none", |node| {
                self.document(node, PolicyKind::Bucket(name))
            })?,
            settings,
        })
    }

    fn setting(&self, setting: Setting, node: &Node) -> Parsed<Option<Value>> {
        let is_flag = matches!(setting, Setting::ObjectLock | Setting::PublicAccessBlock);
        match &node.content {
            Content::Null => Err(node.place.mistake("expected a value, or none to remove it")),
            _ if is_emptied(node) => Ok(None),
            _ if setting == Setting::Acl && is_word(node, acl::PRIVATE) => Ok(None),
            Content::Text(_) if is_flag => {
                Ok((flag(Some(node))? == Some(true)).then(|| "true".into()))
            }
            // Tags cannot be read from a file or variable, because a tag may itself be called `env` or `file`.
            _ if setting == Setting::Tags => Ok(Some(node.to_json())),
            _ => Ok(Some(match self.referred(node)? {
                Some((text, source)) => yaml::parse(&source, &text)?.to_json(),
                None => node.to_json(),
            })),
        }
    }
}

fn link_source(text: &str) -> Result<(String, String), String> {
    let names = text.strip_prefix('/').and_then(|path| path.split_once('/'));
    let (volume, bucket) =
        names.ok_or_else(|| format!("link must have the form /VOLUME/BUCKET, got {text}"))?;
    ozone_client::names::check_volume(volume).map_err(|error| error.to_string())?;
    check_bucket_name(bucket).map(|()| (volume.to_owned(), bucket.to_owned()))
}

fn role_tags(node: &Node) -> Parsed<BTreeMap<String, String>> {
    let tag = |key: &str, node: &Node| {
        node.parsed(|value| {
            identity::check_tag(key, value).map(|()| (key.to_owned(), value.to_owned()))
        })
    };
    let tags = each(Some(node).filter(|node| !is_emptied(node)), |_| Ok(()), tag)?;
    if let Some((place, _)) = tags.get(TAGS_MAX) {
        return Err(place.mistake(format!("a role can have at most {TAGS_MAX} tags")));
    }
    Ok(tags.into_iter().map(|(_, tag)| tag).collect())
}
