//! Additional access keys, groups, named policies, roles and OpenID Connect providers; `proto/ozonide/identity.proto` describes the
//! messages. The clients and the OM check names and limits with the same functions.

use std::fmt;
use std::ops::RangeInclusive;

pub use crate::schemas::identity::change::Action;
pub use crate::schemas::identity::query::Subject;
pub use crate::schemas::identity::*;

// prost does not derive `Eq` for a message with a list of messages.
impl Eq for Change {}
impl Eq for Query {}

/// The range of a role's maximum session duration, as at AWS.
pub const ROLE_SESSION_SECONDS: RangeInclusive<u32> = 3600..=43_200;
/// The longest lifetime of a key for a console login.
pub const LOGIN_KEY_MS_MAX: u64 = 12 * 3_600_000;
/// The maximum size of the policy of an access key or a session.
pub const LIMITING_POLICY_BYTES_MAX: usize = 4096;
/// The maximum number of tags of a user, role, policy, provider or session.
pub const TAGS_MAX: usize = 50;
/// The maximum number of named policies that are attached to one user, group or role, or that a session names.
pub const ATTACHMENTS_MAX: usize = 20;
/// The maximum number of versions of a named policy, as at AWS.
pub const POLICY_VERSIONS_MAX: usize = 5;
/// The prefix of an attached policy's name in the list of the policies that apply to a user or role. If the policy is attached through a group,
/// a slash and the group follow the name.
pub const ATTACHED_PREFIX: &str = "named:";
/// The name of the policy that denies a disabled user everything, in the list of the policies that apply to that user.
pub const DISABLED_POLICY: &str = "disabled:";
/// The prefix of the text that is signed to derive a temporary secret. No request's string to sign begins with it.
pub const SESSION_TEXT_PREFIX: &str = "ozonide temporary key\n";
/// A signature of this text tells an administrator whether a key has a certain secret, also if the key cannot be used.
pub const SECRET_PROBE: &str = "ozone admin apply";
/// The valid lengths of a secret. The minimum is that of Java Ozone.
const SECRET_CHARS: RangeInclusive<usize> = 8..=256;
const ID_LETTERS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const ID_LETTER_COUNT: usize = 16;

/// An id in AWS's form: `AKIA` begins an access key, `ASIA` a temporary one, and `AROA` a role.
pub fn id(prefix: &str, random: [u8; 32]) -> String {
    let letters =
        random[..ID_LETTER_COUNT].iter().map(|byte| char::from(ID_LETTERS[usize::from(byte % 32)]));
    prefix.chars().chain(letters).collect()
}

/// Whether an access key has the form of a generated one.
pub fn is_generated(key: &str) -> bool {
    key.strip_prefix("AKIA").is_some_and(|rest| {
        rest.len() == ID_LETTER_COUNT && rest.bytes().all(|byte| ID_LETTERS.contains(&byte))
    })
}

fn check(
    what: &str,
    text: &str,
    chars: RangeInclusive<usize>,
    rule: &str,
    is_allowed: impl Fn(char) -> bool,
) -> Result<(), String> {
    if !chars.contains(&text.chars().count()) {
        let count = text.chars().count();
        return Err(format!(
            "{what} must have {} to {} characters, got {count}",
            chars.start(),
            chars.end()
        ));
    }
    match text.chars().find(|letter| !is_allowed(*letter)) {
        Some(letter) => Err(format!("{what} must have {rule}, got {letter:?}")),
        None => Ok(()),
    }
}

fn check_word(
    what: &str,
    text: &str,
    chars: RangeInclusive<usize>,
    signs: &str,
) -> Result<(), String> {
    let rule = format!("only ASCII letters, digits and {signs}");
    check(what, text, chars, &rule, |it| it.is_ascii_alphanumeric() || signs.contains(it))
}

/// Validates a user name or access key. It appears in the `Authorization` header, which is ASCII and has commas and spaces between its parts.
pub fn check_user_name(name: &str) -> Result<(), String> {
    let is_allowed = |letter: char| letter.is_ascii_graphic() && letter != ',';
    check(
        "a user name or access key",
        name,
        1..=256,
        "only ASCII without spaces and commas",
        is_allowed,
    )
}

pub fn check_secret(secret: &str) -> Result<(), String> {
    check("a secret", secret, SECRET_CHARS, "no control characters", |it| !it.is_control())
}

/// Validates a role name. AWS also allows `@` and `,`, but they have a meaning in Kerberos principals and in ACLs.
pub fn check_role_name(name: &str) -> Result<(), String> {
    check_word("a role name", name, 1..=64, "+=._-")
}

pub fn check_session_name(name: &str) -> Result<(), String> {
    check_word("RoleSessionName", name, 2..=64, "+=,.@_-")
}

pub fn check_policy_name(name: &str) -> Result<(), String> {
    check("a policy name", name, 1..=128, "no control characters", |it| !it.is_control())
}

/// Validates the name of a named policy, which becomes part of an ARN.
pub fn check_named_policy_name(name: &str) -> Result<(), String> {
    check_word("the name of a named policy", name, 1..=128, "+=,.@_-")
}

pub fn check_claim_name(name: &str) -> Result<(), String> {
    check("the name of a claim", name, 1..=255, "no control characters", |it| !it.is_control())
}

pub fn check_group_name(name: &str) -> Result<(), String> {
    check("a group name", name, 1..=128, "only letters, digits and +=.@_-", |letter| {
        letter.is_alphanumeric() || "+=.@_-".contains(letter)
    })
}

pub fn check_description(text: &str) -> Result<(), String> {
    check("a description", text, 0..=1000, "no control characters", |it| !it.is_control())
}

pub fn check_path(path: &str) -> Result<(), String> {
    check("a path", path, 1..=512, "only ASCII without spaces", |it| it.is_ascii_graphic())?;
    match path.starts_with('/') && path.ends_with('/') {
        true => Ok(()),
        false => Err(format!("a path must begin and end with a slash, got {path}")),
    }
}

pub fn check_tag(key: &str, value: &str) -> Result<(), String> {
    let is_allowed = |it: char| it.is_alphanumeric() || " _.:/=+-@".contains(it);
    let rule = "only letters, digits, spaces and _.:/=+-@";
    check("a tag key", key, 1..=128, rule, is_allowed)?;
    check("a tag value", value, 0..=256, rule, is_allowed)
}

pub fn check_client_id(id: &str) -> Result<(), String> {
    check("a client id", id, 1..=255, "no control characters", |it| !it.is_control())
}

pub fn check_session_seconds(seconds: u32) -> Result<(), String> {
    let (min, max) = ROLE_SESSION_SECONDS.into_inner();
    match ROLE_SESSION_SECONDS.contains(&seconds) {
        true => Ok(()),
        false => Err(format!(
            "the maximum session duration must be from {min} to {max} seconds, got {seconds}"
        )),
    }
}

/// The name of the provider with this issuer, in ARNs and condition keys.
pub fn provider_name(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, name)| name)
}

/// Validates the URL of a provider. An attacker who can change its keys in transit can forge its tokens, so plain HTTP requires the loopback
/// interface or `allows_http`.
pub fn check_provider_url(url: &str, allows_http: bool) -> Result<(), String> {
    check("the URL of a provider", url, 1..=255, "no spaces, query or user", |letter| {
        letter.is_ascii_graphic() && !"?#@*".contains(letter)
    })?;
    let authority = provider_name(url).split('/').next().unwrap_or_default();
    let host = authority
        .rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok())
        .map_or(authority, |it| it.0);
    let is_loopback = host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|it: std::net::IpAddr| it.is_loopback());
    let is_secure =
        url.starts_with("https://") || url.starts_with("http://") && (is_loopback || allows_http);
    match is_secure && !host.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "the URL of a provider must begin with https://, or with http:// on the loopback interface, got {url}"
        )),
    }
}

impl Entry {
    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into(), value: value.into() }
    }
}

impl User {
    /// Whether the user stays when `RevokeS3Secret` has removed all keys. Users revoke and request their own secrets, which must not
    /// lift a restriction.
    pub fn outlives_keys(&self) -> bool {
        self.is_disabled || self.sessions_ended != 0 || !self.attached_policies.is_empty()
    }
}

impl NamedPolicy {
    /// A policy that is yet to be created.
    pub fn new(name: impl Into<String>, document: impl Into<String>) -> Self {
        Self { name: name.into(), versions: vec![PolicyVersion::new(document)], ..Self::default() }
    }

    pub fn version(&self, number: u32) -> Option<&PolicyVersion> {
        self.versions.iter().find(|version| version.number == number)
    }

    /// The stored text of the version that is in force.
    pub fn document(&self) -> &str {
        self.version(self.default_version).map_or("", |version| &version.document)
    }

    /// The ARN of the policy. AWS's tools recognize the built-in policies by the account `aws`.
    pub fn arn(&self) -> String {
        let account = if self.is_built_in { "aws" } else { "" };
        format!("arn:aws:iam::{account}:policy{}{}", self.path, self.name)
    }
}

impl PolicyVersion {
    pub fn new(document: impl Into<String>) -> Self {
        Self { document: document.into(), ..Self::default() }
    }
}

impl Holder {
    pub fn user(name: impl Into<String>) -> Self {
        Self { kind: Some(holder::Kind::User(name.into())) }
    }

    pub fn group(name: impl Into<String>) -> Self {
        Self { kind: Some(holder::Kind::Group(name.into())) }
    }

    pub fn role(name: impl Into<String>) -> Self {
        Self { kind: Some(holder::Kind::Role(name.into())) }
    }

    /// `user`, `group` or `role`, and the name.
    pub fn parts(&self) -> (&'static str, &str) {
        match &self.kind {
            Some(holder::Kind::User(name)) => ("user", name),
            Some(holder::Kind::Group(name)) => ("group", name),
            Some(holder::Kind::Role(name)) => ("role", name),
            None => ("holder", ""),
        }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = self.parts();
        write!(f, "{kind} {name}")
    }
}

impl Attachment {
    pub fn new(policy: impl Into<String>, holder: Holder) -> Self {
        Self { policy: policy.into(), holder: Some(holder) }
    }

    fn audited(&self) -> String {
        let (kind, name) = self.holder.as_ref().map_or(("holder", ""), Holder::parts);
        format!("policy={}, {kind}={name}", self.policy)
    }
}

impl WebIdentity {
    /// The form in which sessions, the audit log and [`Signing`] name the person.
    pub fn origin(&self) -> String {
        format!("{}:{}", self.provider, self.subject)
    }
}

impl UserChange {
    fn audited(&self) -> String {
        let disabled = self.is_disabled.map(|it| format!(", disabled={it}")).unwrap_or_default();
        let ended = if self.ends_sessions { ", endSessions=true" } else { "" };
        let revoked = if self.revokes_logins { ", revokeLogins=true" } else { "" };
        format!("user={}{disabled}{ended}{revoked}", self.name)
    }
}

impl Change {
    /// Whether the change needs feature level 6: it has an action or a field that earlier releases would skip or drop.
    pub fn is_of_accounts(&self) -> bool {
        match &self.action {
            Some(Action::CreateUser(user)) => !user.tags.is_empty(),
            Some(Action::CreateProvider(it)) => {
                it.policy_claim.is_some() || it.role.is_some() || !it.tags.is_empty()
            }
            Some(Action::UpdateProvider(it)) => !it.tags.is_empty() || !it.removed_tags.is_empty(),
            Some(
                Action::UpdateUser(_)
                | Action::CreateGroup(_)
                | Action::DeleteGroup(_)
                | Action::CreatePolicy(_)
                | Action::UpdatePolicy(_)
                | Action::DeletePolicy(_)
                | Action::Attach(_)
                | Action::Detach(_)
                | Action::UseKey(_)
                | Action::EndSessions(_),
            ) => true,
            Some(
                Action::DeleteUser(_)
                | Action::CreateKey(_)
                | Action::UpdateKey(_)
                | Action::DeleteKey(_)
                | Action::CreateRole(_)
                | Action::UpdateRole(_)
                | Action::DeleteRole(_)
                | Action::DeleteProvider(_),
            )
            | None => false,
        }
    }

    /// The operation in the audit log, and its parameters.
    pub fn audited(&self) -> (&'static str, String) {
        let key = |user: &str, id: &str| format!("user={user}, accessKey={id}");
        match &self.action {
            Some(Action::CreateUser(it)) => {
                let inherits = if it.inherits { ", inherit=true" } else { "" };
                ("CREATE_USER", format!("user={}{inherits}", it.name))
            }
            Some(Action::DeleteUser(name)) => ("DELETE_USER", format!("user={name}")),
            Some(Action::CreateKey(it)) => ("CREATE_ACCESS_KEY", key(&it.user, &it.id)),
            Some(Action::UpdateKey(it)) => (
                "UPDATE_ACCESS_KEY",
                format!("{}, disabled={}", key(&it.user, &it.id), it.is_disabled),
            ),
            Some(Action::DeleteKey(it)) => ("DELETE_ACCESS_KEY", key(&it.user, &it.id)),
            Some(Action::CreateRole(it)) => ("CREATE_ROLE", format!("role={}", it.name)),
            Some(Action::UpdateRole(it)) => ("UPDATE_ROLE", format!("role={}", it.name)),
            Some(Action::DeleteRole(name)) => ("DELETE_ROLE", format!("role={name}")),
            Some(Action::CreateProvider(it)) => {
                ("CREATE_OIDC_PROVIDER", format!("provider={}", it.url))
            }
            Some(Action::UpdateProvider(it)) => {
                ("UPDATE_OIDC_PROVIDER", format!("provider={}", it.name))
            }
            Some(Action::DeleteProvider(name)) => {
                ("DELETE_OIDC_PROVIDER", format!("provider={name}"))
            }
            Some(Action::UpdateUser(it)) => ("UPDATE_USER", it.audited()),
            Some(Action::CreateGroup(it)) => ("CREATE_GROUP", format!("group={}", it.name)),
            Some(Action::DeleteGroup(name)) => ("DELETE_GROUP", format!("group={name}")),
            Some(Action::CreatePolicy(it)) => ("CREATE_POLICY", format!("policy={}", it.name)),
            Some(Action::UpdatePolicy(it)) => ("UPDATE_POLICY", format!("policy={}", it.name)),
            Some(Action::DeletePolicy(name)) => ("DELETE_POLICY", format!("policy={name}")),
            Some(Action::Attach(it)) => ("ATTACH_POLICY", it.audited()),
            Some(Action::Detach(it)) => ("DETACH_POLICY", it.audited()),
            Some(Action::UseKey(id)) => ("RECORD_ACCESS_KEY_USE", format!("accessKey={id}")),
            Some(Action::EndSessions(it)) => {
                ("END_SESSIONS", format!("provider={}, subject={}", it.provider, it.subject))
            }
            None => ("CHANGE_IDENTITY", String::new()),
        }
    }
}

impl Query {
    /// The operation in the audit log, and its parameters.
    pub fn audited(&self) -> (&'static str, String) {
        match &self.subject {
            Some(Subject::User(name)) => ("GET_USER", format!("user={name}")),
            Some(Subject::Key(id)) => ("GET_ACCESS_KEY", format!("accessKey={id}")),
            Some(Subject::Role(name)) => ("GET_ROLE", format!("role={name}")),
            Some(Subject::Provider(name)) => ("GET_OIDC_PROVIDER", format!("provider={name}")),
            Some(Subject::Group(name)) => ("GET_GROUP", format!("group={name}")),
            Some(Subject::Policy(name)) => ("GET_POLICY", format!("policy={name}")),
            Some(Subject::Signing(_)) => ("SIGN_FOR_S3", String::new()),
            _ => ("LIST_IDENTITIES", String::new()),
        }
    }
}
