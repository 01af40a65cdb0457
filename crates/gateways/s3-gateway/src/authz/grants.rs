//! S3 ACLs: canned ACLs and explicit lists of grants. An ACL is stored as its canned name or as
//! XML.

use s3s::dto::*;
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::configuration::to_text;

const CANNED: [&str; 8] = [
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
    "log-delivery-write",
];
/// The URI of the S3 group of all users, including anonymous ones.
const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
/// The URI of the S3 group of all authenticated users.
const AUTHENTICATED: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";
const LOG_DELIVERY: &str = "http://acs.amazonaws.com/groups/s3/LogDelivery";
/// The maximum number of grants in an ACL, as at AWS.
const GRANTS_MAX: usize = 100;

/// The values of a request's `x-amz-grant-*` headers.
#[derive(Default)]
pub struct Headers<'a> {
    pub full_control: Option<&'a String>,
    pub read: Option<&'a String>,
    pub read_acp: Option<&'a String>,
    pub write: Option<&'a String>,
    pub write_acp: Option<&'a String>,
}

fn s3_error(code: S3ErrorCode, text: impl Into<String>) -> S3Error {
    S3Error::with_message(code, text.into())
}

fn user(name: &str, permission: &'static str) -> Grant {
    let grantee = Grantee {
        display_name: Some(name.to_owned()),
        email_address: None,
        id: Some(name.to_owned()),
        type_: Type::from_static(Type::CANONICAL_USER),
        uri: None,
    };
    Grant { grantee: Some(grantee), permission: Some(Permission::from_static(permission)) }
}

fn group(uri: &str, permission: &'static str) -> Grant {
    let grantee = Grantee {
        display_name: None,
        email_address: None,
        id: None,
        type_: Type::from_static(Type::GROUP),
        uri: Some(uri.to_owned()),
    };
    Grant { grantee: Some(grantee), permission: Some(Permission::from_static(permission)) }
}

/// The owner of the object or bucket that an ACL is attached to, and the owner of the bucket.
/// Canned ACLs grant permissions to both.
#[derive(Clone, Copy)]
pub struct Owners<'a> {
    pub owner: &'a str,
    pub bucket_owner: &'a str,
}

/// Returns the grants of a stored ACL, which is XML or a canned name. Empty text means `private`.
///
/// # Errors
/// The XML cannot be parsed.
pub fn of_text(text: &str, owners: Owners<'_>) -> S3Result<Vec<Grant>> {
    if text.starts_with('<') {
        let read = AccessControlPolicy::deserialize(&mut Deserializer::new(text.as_bytes()));
        let read = read.map_err(|error| {
            s3_error(S3ErrorCode::InternalError, format!("failed to parse the ACL: {error}"))
        })?;
        return Ok(read.grants.unwrap_or_default());
    }
    let mut grants = match text {
        "public-read" => vec![group(ALL_USERS, Permission::READ)],
        "public-read-write" => {
            vec![group(ALL_USERS, Permission::READ), group(ALL_USERS, Permission::WRITE)]
        }
        "authenticated-read" => vec![group(AUTHENTICATED, Permission::READ)],
        "log-delivery-write" => {
            vec![group(LOG_DELIVERY, Permission::WRITE), group(LOG_DELIVERY, Permission::READ_ACP)]
        }
        _ => Vec::new(),
    };
    grants.push(user(owners.owner, Permission::FULL_CONTROL));
    if owners.owner != owners.bucket_owner {
        match text {
            "bucket-owner-read" => grants.push(user(owners.bucket_owner, Permission::READ)),
            "bucket-owner-full-control" => {
                grants.push(user(owners.bucket_owner, Permission::FULL_CONTROL));
            }
            _ => {}
        }
    }
    Ok(grants)
}

/// Parses an `x-amz-grant-*` header, such as `id="alice", uri="http://…"`.
fn of_header(text: &str, permission: &'static str) -> S3Result<Vec<Grant>> {
    let grants = text.split(',').map(|one| {
        let (kind, value) = one.trim().split_once('=').unwrap_or_default();
        let value = value.trim_matches('"');
        match kind {
            "id" => Ok(user(value, permission)),
            "uri" => Ok(group(value, permission)),
            "emailAddress" => Err(s3_error(
                S3ErrorCode::UnresolvableGrantByEmailAddress,
                "grants by email address are not supported; use the user name as the ID",
            )),
            _ => Err(s3_error(
                S3ErrorCode::InvalidArgument,
                format!("a grantee must be id=USER or uri=GROUP, got {one:?}"),
            )),
        }
    });
    grants.collect()
}

fn check(grants: &[Grant]) -> S3Result<()> {
    if grants.len() > GRANTS_MAX {
        return Err(s3_error(S3ErrorCode::MalformedACLError, "the ACL has too many grants"));
    }
    for grant in grants {
        let permissions = [
            Permission::FULL_CONTROL,
            Permission::READ,
            Permission::WRITE,
            Permission::READ_ACP,
            Permission::WRITE_ACP,
        ];
        let is_known = grant.permission.as_ref().is_some_and(|p| permissions.contains(&p.as_str()));
        let Some(grantee) = grant.grantee.as_ref().filter(|_| is_known) else {
            return Err(s3_error(
                S3ErrorCode::MalformedACLError,
                "a Grant must have a Grantee and a Permission",
            ));
        };
        if grantee.email_address.is_some() {
            let text = "grants by email address are not supported; use the user name as the ID";
            return Err(s3_error(S3ErrorCode::UnresolvableGrantByEmailAddress, text));
        }
        let groups = [ALL_USERS, AUTHENTICATED, LOG_DELIVERY];
        let is_group = grantee.uri.as_deref().is_some_and(|uri| groups.contains(&uri));
        if !is_group && grantee.id.as_ref().is_none_or(String::is_empty) {
            let code = match grantee.uri {
                Some(_) => S3ErrorCode::InvalidArgument,
                None => S3ErrorCode::MalformedACLError,
            };
            return Err(s3_error(code, "a Grantee must have an ID or the URI of a group"));
        }
    }
    Ok(())
}

/// Validates the ACL of a request, and returns the text to store. Returns `None` if the request has
/// no ACL.
///
/// # Errors
/// The ACL is invalid, or is given in more than one way.
pub fn to_keep(
    canned: Option<&str>,
    headers: &Headers<'_>,
    policy: Option<&AccessControlPolicy>,
) -> S3Result<Option<String>> {
    let given = [
        (headers.full_control, Permission::FULL_CONTROL),
        (headers.read, Permission::READ),
        (headers.read_acp, Permission::READ_ACP),
        (headers.write, Permission::WRITE),
        (headers.write_acp, Permission::WRITE_ACP),
    ];
    let has_grants = given.iter().any(|(text, _)| text.is_some());
    if canned.is_some() && has_grants {
        let text = "Specifying both Canned ACLs and Header Grants is not allowed";
        return Err(s3_error(S3ErrorCode::InvalidRequest, text));
    }
    if policy.is_some() && (canned.is_some() || has_grants) {
        let text = "a request with an ACL in its headers must have no body";
        return Err(s3_error(S3ErrorCode::UnexpectedContent, text));
    }
    if let Some(name) = canned {
        if !CANNED.contains(&name) {
            let text = format!("unknown canned ACL {name:?}");
            return Err(s3_error(S3ErrorCode::InvalidArgument, text));
        }
        return Ok(Some(name.to_owned()));
    }
    let mut grants = Vec::new();
    for (text, permission) in given {
        if let Some(text) = text {
            grants.append(&mut of_header(text, permission)?);
        }
    }
    if grants.is_empty() {
        match policy {
            None => return Ok(None),
            Some(policy) => grants.clone_from(policy.grants.as_ref().unwrap_or(&Vec::new())),
        }
    }
    check(&grants)?;
    let owner = policy.and_then(|policy| policy.owner.clone());
    to_text(&AccessControlPolicy { grants: Some(grants), owner }).map(Some)
}

/// Sorts grants for a response: group grants come first.
pub fn in_response_order(mut grants: Vec<Grant>) -> Vec<Grant> {
    grants.sort_by_key(|grant| grant.grantee.as_ref().is_none_or(|grantee| grantee.uri.is_none()));
    grants
}

/// The users that an ACL names.
pub fn users(grants: &[Grant]) -> impl Iterator<Item = &str> {
    grants.iter().filter_map(|grant| grant.grantee.as_ref()?.id.as_deref())
}

/// Whether an ACL grants a permission to all users or to all authenticated users.
pub fn is_public(grants: &[Grant]) -> bool {
    let uris = grants.iter().filter_map(|grant| grant.grantee.as_ref()?.uri.as_deref());
    uris.into_iter().any(|uri| uri != LOG_DELIVERY)
}

/// Converts grants to the authorizer's types. `user_of` returns the short name of a user.
pub fn typed(grants: &[Grant], user_of: impl Fn(&str) -> String) -> Vec<s3_authz::Grant> {
    let typed = grants.iter().filter_map(|grant| {
        let grantee = grant.grantee.as_ref()?;
        let grantee = match grantee.uri.as_deref() {
            Some(ALL_USERS) => s3_authz::Grantee::AllUsers,
            Some(AUTHENTICATED) => s3_authz::Grantee::AuthenticatedUsers,
            Some(_) => return None,
            None => s3_authz::Grantee::User(user_of(grantee.id.as_deref()?)),
        };
        let permission = match grant.permission.as_ref()?.as_str() {
            Permission::READ => s3_authz::Permission::Read,
            Permission::WRITE => s3_authz::Permission::Write,
            Permission::READ_ACP => s3_authz::Permission::ReadAcp,
            Permission::WRITE_ACP => s3_authz::Permission::WriteAcp,
            Permission::FULL_CONTROL => s3_authz::Permission::FullControl,
            _ => return None,
        };
        Some(s3_authz::Grant { grantee, permission })
    });
    typed.collect()
}

#[cfg(test)]
mod tests {
    use s3_authz::Permission;

    use super::*;

    const OWNERS: Owners<'_> = Owners { owner: "alice", bucket_owner: "bob" };
    const NOTHING: Headers<'_> =
        Headers { full_control: None, read: None, read_acp: None, write: None, write_acp: None };

    fn may(text: &str, caller: Option<&str>, right: Permission) -> bool {
        let grants = typed(&of_text(text, OWNERS).unwrap(), str::to_owned);
        grants.iter().any(|grant| grant.permits(caller, right, true))
    }

    #[test]
    fn a_canned_acl_stands_for_its_grants() {
        let (read, write) = (Permission::Read, Permission::Write);
        assert!(
            may("", Some("alice"), write) && !may("", Some("bob"), read) && !may("", None, read)
        );
        assert!(may("public-read", None, read) && !may("public-read", Some("eve"), write));
        assert!(may("public-read-write", None, write));
        assert!(
            may("authenticated-read", Some("eve"), read) && !may("authenticated-read", None, read)
        );
        assert!(
            may("bucket-owner-read", Some("bob"), read)
                && !may("bucket-owner-read", Some("bob"), write)
        );
        assert!(may("bucket-owner-full-control", Some("bob"), Permission::WriteAcp));
        let open = of_text("public-read", OWNERS).unwrap();
        assert!(is_public(&open));
    }

    #[test]
    fn grants_of_a_client_are_kept_as_they_came() {
        let given =
            "id=\"carol\", uri=\"http://acs.amazonaws.com/groups/global/AllUsers\"".to_owned();
        let text =
            to_keep(None, &Headers { read: Some(&given), ..NOTHING }, None).unwrap().unwrap();
        assert!(
            may(&text, Some("carol"), Permission::Read)
                && !may(&text, Some("carol"), Permission::Write)
        );
        assert!(
            may(&text, None, Permission::Read) && !may(&text, Some("alice"), Permission::Write)
        );
        let no_grants = AccessControlPolicy { grants: Some(Vec::new()), owner: None };
        let text = to_keep(None, &NOTHING, Some(&no_grants)).unwrap().unwrap();
        assert_eq!(of_text(&text, OWNERS).unwrap(), []);
        assert_eq!(to_keep(None, &NOTHING, None).unwrap(), None);
        assert!(to_keep(Some("nonsense"), &NOTHING, None).is_err());
        for wrong in ["emailAddress=\"a@b\"", "alice", "uri=\"http://example.org\""] {
            let wrong = wrong.to_owned();
            assert!(
                to_keep(None, &Headers { write: Some(&wrong), ..NOTHING }, None).is_err(),
                "{wrong}"
            );
        }
    }
}
