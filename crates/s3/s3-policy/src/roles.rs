//! The names of roles and OpenID Connect providers, and their ARNs. These ARNs have no account, and an account in a given ARN is ignored.

/// The prefix of the name under which a role acts and owns what it writes.
/// No user can be created with this prefix, and `auth_to_local` does not parse it as a Kerberos principal.
pub const PREFIX: &str = "role~";
pub(crate) const ARN: &str = "arn:aws:iam:::role/";
/// What precedes the name of a provider in its ARN.
pub const PROVIDER_ARN: &str = "arn:aws:iam:::oidc-provider/";

/// The name under which a role acts.
pub fn principal(role: &str) -> String {
    format!("{PREFIX}{role}")
}

/// The name by which principals match one session of a role.
pub fn session_principal(role: &str, session: &str) -> String {
    format!("{PREFIX}{role}/{session}")
}

/// The ARN of a role. `path` begins and ends with a slash.
pub fn arn(path: &str, role: &str) -> String {
    format!("arn:aws:iam:::role{path}{role}")
}

/// The ARN of one session of a role.
pub fn session_arn(role: &str, session: &str) -> String {
    format!("arn:aws:sts:::assumed-role/{role}/{session}")
}

/// What follows the account in an ARN of IAM or STS.
fn resource(arn: &str) -> Option<&str> {
    let rest = arn.strip_prefix("arn:aws:iam::").or_else(|| arn.strip_prefix("arn:aws:sts::"))?;
    Some(rest.split_once(':')?.1)
}

fn role_of(resource: &str) -> Option<&str> {
    resource.strip_prefix("role/")?.rsplit('/').next().filter(|name| !name.is_empty())
}

/// Returns the name of the role whose ARN a client has requested. Unlike an ARN in a policy, this one can have any partition and region.
pub fn requested_in(arn: &str) -> Option<&str> {
    role_of(arn.trim().strip_prefix("arn:")?.splitn(5, ':').nth(4)?)
}

/// The provider that an ARN names: its issuer without the scheme.
pub fn provider_in(arn: &str) -> Option<&str> {
    resource(arn)?.strip_prefix("oidc-provider/").filter(|name| !name.is_empty())
}

/// The [`principal`] or [`session_principal`] that an ARN names.
pub(crate) fn principal_in(arn: &str) -> Option<String> {
    role_of(resource(arn)?).map(principal).or_else(|| {
        let (role, session) = resource(arn)?.strip_prefix("assumed-role/")?.split_once('/')?;
        (!role.is_empty() && !session.is_empty()).then(|| session_principal(role, session))
    })
}
