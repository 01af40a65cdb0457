//! Normalizes the ARNs of IAM and STS. The ARNs of this cluster have no account, but clients and policies from elsewhere include one.

use crate::{AccessRequest, keys, roles};

pub(crate) const USER: &str = "arn:aws:iam:::user/";
pub(crate) const SESSION: &str = "arn:aws:sts:::assumed-role/";
const AWS_ACCOUNT_DIGITS: usize = 12;

pub(crate) fn is_aws_account(account: &str) -> bool {
    account.len() == AWS_ACCOUNT_DIGITS && account.bytes().all(|byte| byte.is_ascii_digit())
}

/// The service, the account and the resource of an ARN of IAM or STS.
fn split(arn: &str) -> Option<(&str, &str, &str)> {
    let fields: Vec<_> = arn.splitn(6, ':').collect();
    match fields[..] {
        ["arn", _, service @ ("iam" | "sts"), "", account, resource] if !account.contains('$') => {
            Some((service, account, resource))
        }
        _ => None,
    }
}

/// Removes the account from an IAM ARN in a `Resource`. The account `aws` is kept, because it identifies the built-in policies.
pub(crate) fn resource(arn: String) -> String {
    match split(&arn) {
        Some(("iam", account, resource))
            if is_aws_account(account)
                || resource.contains('/') && account != "aws" && !account.contains(['*', '?']) =>
        {
            format!("arn:aws:iam:::{resource}")
        }
        _ => arn,
    }
}

/// Normalizes a policy's value for `aws:PrincipalArn` to the spelling that requests have.
/// An AWS account may belong to another organization, so it is removed only if a match `restricts` the caller.
pub(crate) fn principal(arn: String, restricts: bool) -> String {
    let Some((service, account, resource)) = split(&arn) else { return arn };
    let is_ignored = match is_aws_account(account) {
        true => restricts,
        false => account == "*" || resource.contains('/'),
    };
    let is_user = !(account.is_empty() || is_aws_account(account) || account.contains(['*', '?']));
    if is_ignored {
        format!("arn:aws:{service}:::{resource}")
    } else if resource == "root" && is_user {
        // `GetCallerIdentity` returns `arn:aws:iam::USER:root` for the access key whose id is the user's name.
        format!("{USER}{account}")
    } else {
        arn
    }
}

/// Returns the other ARNs that match the caller, in addition to the value of `aws:PrincipalArn`.
/// A user also matches by the ARN without its path. A role matches by the ARN without its path, and by that of its session, only if a match `restricts` it.
pub(crate) fn aliases(question: &AccessRequest<'_>, restricts: bool) -> Vec<String> {
    let Some(session) = question.context.get(keys::ROLE_SESSION).and_then(|it| it.first()) else {
        return question.caller.iter().map(|name| format!("{USER}{name}")).collect();
    };
    match session.strip_prefix(roles::PREFIX).and_then(|it| it.split_once('/')) {
        Some((role, name)) if restricts => {
            vec![roles::arn("/", role), roles::session_arn(role, name)]
        }
        _ => Vec::new(),
    }
}
