//! Named policies, the built-in ones among them, and what they are attached to.
//!
//! The row of a user, group or role lists its attachments, so a request reads only its caller's rows. The reverse takes a scan.

use std::collections::BTreeMap;

use om_proto::identity::record::Kind;
use om_proto::identity::{
    ATTACHED_PREFIX, Entry, Holder, NamedPolicy, PolicyVersion, Record, holder,
};
use ozone_db::DbError;

use super::{GROUP, POLICY, ROLE, USER};
use crate::namespace::Namespace;
use crate::rows::tables::IDENTITY;

const BUCKETS: &str = "arn:aws:s3:::*";
/// The name, description, actions and resource of each built-in policy, as AWS and MinIO define them. Adding a name would change the effect of
/// log entries, and hide a stored policy of that name.
const BUILT_IN: [(&str, &str, &str, &str); 5] = [
    ("AmazonS3FullAccess", "Everything in all buckets", r#""s3:*""#, "*"),
    ("AmazonS3ReadOnlyAccess", "Listing and reading all buckets", r#""s3:Get*","s3:List*""#, "*"),
    (
        "readonly",
        "Reading objects in all buckets, without listing them",
        r#""s3:GetBucketLocation","s3:GetObject""#,
        BUCKETS,
    ),
    ("readwrite", "Everything in all buckets", r#""s3:*""#, BUCKETS),
    ("writeonly", "Writing objects in all buckets", r#""s3:PutObject""#, BUCKETS),
];

pub(crate) fn built_in_names() -> impl Iterator<Item = &'static str> {
    BUILT_IN.iter().map(|(name, ..)| *name)
}

fn built_in(name: &str) -> Option<NamedPolicy> {
    let (_, description, actions, resource) = BUILT_IN.iter().find(|it| it.0 == name)?;
    let document = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Action":[{actions}],"Resource":["{resource}"]}}]}}"#
    );
    Some(NamedPolicy {
        name: name.to_owned(),
        id: name.to_owned(),
        path: "/".to_owned(),
        description: (*description).to_owned(),
        versions: vec![PolicyVersion { number: 1, ..PolicyVersion::new(document) }],
        default_version: 1,
        last_version: 1,
        is_built_in: true,
        ..NamedPolicy::default()
    })
}

pub(crate) fn get(ns: &Namespace<'_>, name: &str) -> Result<Option<NamedPolicy>, DbError> {
    if let Some(policy) = built_in(name) {
        return Ok(Some(policy));
    }
    Ok(if let Some(Kind::Policy(policy)) = super::get(ns, POLICY, name)? {
        Some(policy)
    } else {
        None
    })
}

/// The document of an attached policy, under the name that [`ATTACHED_PREFIX`] describes. A missing one is empty, and like every
/// policy that cannot be parsed, it denies everything.
pub(crate) fn resolve(
    ns: &Namespace<'_>,
    name: &str,
    group: Option<&str>,
) -> Result<Entry, DbError> {
    let through = group.map(|group| format!("/{group}")).unwrap_or_default();
    let policy = get(ns, name)?.unwrap_or_default();
    Ok(Entry::new(format!("{ATTACHED_PREFIX}{name}{through}"), policy.document()))
}

/// The users, groups and roles to which each policy is attached, by the policy's name.
pub(crate) fn holders(ns: &Namespace<'_>) -> Result<BTreeMap<String, Vec<Holder>>, DbError> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for prefix in [USER, GROUP, ROLE] {
        super::visit(ns, &IDENTITY, prefix, |_, Record { kind }| {
            let (holder, policies) = match kind {
                Some(Kind::User(user)) => (Holder::user(user.name), user.attached_policies),
                Some(Kind::Group(group)) => (Holder::group(group.name), group.attached_policies),
                Some(Kind::Role(role)) => (Holder::role(role.name), role.attached_policies),
                _ => return,
            };
            for policy in policies {
                all.entry(policy).or_default().push(holder.clone());
            }
        })?;
    }
    Ok(all)
}

/// Detaches a policy, and returns whether it was attached.
pub(crate) fn detach(
    ns: &mut Namespace<'_>,
    policy: &str,
    holder: &Holder,
) -> Result<bool, DbError> {
    let (prefix, name) = match &holder.kind {
        Some(holder::Kind::User(name)) => (USER, name),
        Some(holder::Kind::Group(name)) => (GROUP, name),
        Some(holder::Kind::Role(name)) => (ROLE, name),
        None => return Ok(false),
    };
    let Some(mut record) = super::get(ns, prefix, name)? else { return Ok(false) };
    let attached = match &mut record {
        Kind::User(user) => &mut user.attached_policies,
        Kind::Group(group) => &mut group.attached_policies,
        Kind::Role(role) => &mut role.attached_policies,
        _ => return Ok(false),
    };
    let Some(at) = attached.iter().position(|it| it == policy) else { return Ok(false) };
    attached.remove(at);
    super::put(ns, prefix, name, record);
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_built_in_policies_are_valid() {
        for policy in built_in_names().filter_map(built_in) {
            assert_eq!(
                s3_policy::validate_user_policy(policy.document()).as_deref(),
                Ok(policy.document())
            );
        }
    }
}
