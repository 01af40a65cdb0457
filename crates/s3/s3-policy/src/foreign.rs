//! What policies from AWS and MinIO contain beyond Ozonide's actions.

use crate::fits;

/// The services whose actions and resources an Allow of a user or role may name, although it grants nothing with them.
const SERVICES: [&str; 10] = [
    "admin",
    "cloudwatch",
    "kms",
    "logs",
    "s3-object-lambda",
    "s3-outposts",
    "s3express",
    "s3tables",
    "s3vectors",
    "sts",
];
/// MinIO's actions for requests that Ozonide authorizes with another action. A Deny of them would never apply.
const RENAMED: [&str; 2] = ["s3:deletebucketcors", "s3:headbucket"];
/// The prefix of MinIO's administrative actions, which have no resource.
pub(crate) const ADMIN: &str = "admin:";

/// MinIO's administrative actions, and the IAM actions that do the same.
const COUNTERPARTS: [(&str, &str); 21] = [
    ("createuser", "iam:createuser"),
    ("deleteuser", "iam:deleteuser"),
    ("getuser", "iam:getuser"),
    ("listusers", "iam:listusers"),
    ("enableuser", "iam:enableuser"),
    ("disableuser", "iam:disableuser"),
    ("createserviceaccount", "iam:createaccesskey"),
    ("updateserviceaccount", "iam:updateaccesskey"),
    ("removeserviceaccount", "iam:deleteaccesskey"),
    ("listserviceaccounts", "iam:listaccesskeys"),
    ("addusertogroup", "iam:addusertogroup iam:creategroup"),
    ("removeuserfromgroup", "iam:removeuserfromgroup iam:deletegroup"),
    ("getgroup", "iam:getgroup"),
    ("listgroups", "iam:listgroups"),
    ("createpolicy", "iam:createpolicy* iam:setdefaultpolicyversion iam:put*policy"),
    ("deletepolicy", "iam:delete*policy*"),
    ("getpolicy", "iam:get*policy*"),
    ("listuserpolicies", "iam:list*policies"),
    ("attachuserorgrouppolicy", "iam:attach*policy iam:detach*policy iam:put*policy"),
    ("updatepolicyassociation", "iam:attach*policy iam:detach*policy iam:put*policy"),
    ("importiam", "iam:createuser iam:creategroup iam:createpolicy*"),
];

/// Whether an action, in lower case, may be allowed without an effect.
pub(crate) fn is_tolerated_action(action: &str) -> bool {
    action.split_once(':').is_some_and(|(service, _)| SERVICES.contains(&service))
}

pub(crate) fn is_renamed_action(action: &str) -> bool {
    RENAMED.contains(&action)
}

pub(crate) fn is_tolerated_resource(arn: &str) -> bool {
    arn.strip_prefix("arn:aws:")
        .is_some_and(|it| is_tolerated_action(it) && !it.starts_with("sts:"))
}

/// Whether MinIO accepts this action without a `Resource`.
pub(crate) fn needs_no_resource(action: &str) -> bool {
    [ADMIN, "kms:", "sts:"].iter().any(|service| action.starts_with(service))
}

/// Returns the actions that a Deny of `action` denies: the counterparts of MinIO's administrative actions, and otherwise the action itself.
pub(crate) fn denied_by(action: &str) -> Vec<&str> {
    let Some(pattern) = action.strip_prefix(ADMIN) else { return vec![action] };
    let named = COUNTERPARTS.iter().filter(|(name, _)| fits(pattern, name));
    let own: Vec<_> = named.flat_map(|(_, actions)| actions.split(' ')).collect();
    if own.is_empty() { vec![action] } else { own }
}
