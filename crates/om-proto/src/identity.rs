//! Additional access keys, roles and OpenID Connect providers; `proto/ozonide/identity.proto` describes the messages. The clients and the
//! OM check names and limits with the same functions.

use std::ops::RangeInclusive;

pub use crate::schemas::identity::change::Action;
pub use crate::schemas::identity::query::Subject;
pub use crate::schemas::identity::*;

// prost does not derive it for a message with a list of messages.
impl Eq for Change {}
impl Eq for Query {}

/// What a role may set as the longest lifetime of its sessions, as at AWS.
pub const ROLE_SESSION_SECONDS: RangeInclusive<u32> = 3600..=43_200;
/// The longest lifetime of a key for a console login.
pub const LOGIN_KEY_MS_MAX: u64 = 12 * 3_600_000;
/// The most bytes of the policy of an access key or a session.
pub const LIMITING_POLICY_BYTES_MAX: usize = 4096;
/// The most tags of a role or a session.
pub const TAGS_MAX: usize = 50;
/// The shortest secret, as in Java Ozone.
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
    key.strip_prefix("AKIA").is_some_and(|it| {
        it.len() == ID_LETTER_COUNT && it.bytes().all(|it| ID_LETTERS.contains(&it))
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

/// An access key stands in the `Authorization` header, which is ASCII and has commas and spaces between its parts.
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

/// AWS also allows `@` and `,`, which mean something in Kerberos principals and in ACLs.
pub fn check_role_name(name: &str) -> Result<(), String> {
    check_word("a role name", name, 1..=64, "+=._-")
}

pub fn check_session_name(name: &str) -> Result<(), String> {
    check_word("RoleSessionName", name, 2..=64, "+=,.@_-")
}

pub fn check_policy_name(name: &str) -> Result<(), String> {
    check("a policy name", name, 1..=128, "no control characters", |it| !it.is_control())
}

pub fn check_group_name(name: &str) -> Result<(), String> {
    check("a group name", name, 1..=128, "only letters, digits and +=.@_-", |it| {
        it.is_alphanumeric() || "+=.@_-".contains(it)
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

/// Whoever can change a provider's keys on their way can forge its tokens, so HTTP needs the loopback interface or `allows_http`.
pub fn check_provider_url(url: &str, allows_http: bool) -> Result<(), String> {
    check("the URL of a provider", url, 1..=255, "no spaces, query or user", |it| {
        it.is_ascii_graphic() && !"?#@*".contains(it)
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

impl Change {
    /// The operation in the audit log, and its parameters.
    pub fn audited(&self) -> (&'static str, String) {
        let key = |user: &str, id: &str| format!("user={user}, accessKey={id}");
        match &self.action {
            Some(Action::CreateUser(it)) => ("CREATE_USER", format!("user={}", it.name)),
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
            Some(Subject::Signing(_)) => ("SIGN_FOR_S3", String::new()),
            _ => ("LIST_IDENTITIES", String::new()),
        }
    }
}
