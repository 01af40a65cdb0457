//! Finds what was granted to a name that no user has, and that a new user of this name would take over.
//!
//! Prepare searches volumes, buckets and identities. The search of the objects takes long, so the server runs it on a thread of its own.

use std::cell::Cell;
use std::ops::ControlFlow;

use hdds_proto::hdds::KeyValue;
use memchr::memmem::Finder;
use om_proto::identity::record::Kind;
use om_proto::identity::{Action, Change};
use om_proto::inode::acl::Class;
use om_proto::inode::{Permission, property};
use om_proto::ozone_acl_info::OzoneAclType;
use om_proto::s3::INITIATOR;
use om_proto::{BucketInfo, OzoneAclInfo, Status};
use ozone_db::DbError;
use s3_authz::{BUCKET_ACL, OBJECT_ACL, POLICY};
use s3_policy::Policy;
use s3_policy::trust::TrustPolicy;

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history;
use crate::rows::attributes;
use crate::rows::tables::{self, BUCKET, IDENTITY, VOLUME};
use crate::rules::Rules;
use crate::rules::identities::{self, ROLE};
use crate::rules::rights::users;

/// The maximum number of rows that the search of the objects reads, which takes a few seconds.
const ROWS_SEARCHED_MAX: usize = 5_000_000;
/// The tables whose rows have an owner or an ACL. An incomplete upload has an open key.
const OBJECT_SLOTS: [usize; 8] = [
    tables::DIRECTORY.slot,
    tables::PREFIX.slot,
    tables::KEY.slot,
    tables::FILE.slot,
    tables::VERSION.slot,
    tables::OPEN_KEY.slot,
    tables::OPEN_FILE.slot,
    tables::SNAPSHOT_ROW_SLOT,
];

/// A new user who must not get anything through their name.
#[derive(Clone, Debug)]
pub struct Newcomer {
    pub(crate) name: String,
    /// A user who is no administrator creates this one. Otherwise a removed user had the name.
    pub(crate) is_delegated: bool,
}

/// The user that a prepared change creates, if their name must have no grants.
pub fn newcomer(change: &Change) -> Option<Newcomer> {
    let Some(Action::CreateUser(user)) = &change.action else { return None };
    let is_delegated = change.creates_user && !change.updates;
    (is_delegated || !change.revoked_name.is_empty() && !user.inherits)
        .then(|| Newcomer { name: user.name.clone(), is_delegated })
}

impl Newcomer {
    /// Rejects a name that has policies, or rights on a volume, bucket or role. The name of an existing user passes, because its creation
    /// fails anyway.
    pub(super) fn check_spaces(&self, ns: &Namespace<'_>, rules: &Rules) -> Result<(), Failure> {
        if identities::user(ns, &self.name)?.is_some() {
            return Ok(());
        }
        find(&self.name, ns, rules)?.map_or(Ok(()), |grant| Err(self.reserved(grant)))
    }

    /// Rejects a name that has rights on an object. The search scans all objects.
    ///
    /// # Errors
    /// PERMISSION_DENIED, also if there are too many objects to search. That is no error in a single account, where objects give an access key no rights.
    pub fn check_objects(&self, ns: &Namespace<'_>, rules: &Rules) -> Result<(), Failure> {
        check_first_objects(ROWS_SEARCHED_MAX, self, ns, rules)
    }

    fn reserved(&self, cause: &str) -> Failure {
        let name = &self.name;
        let message = match self.is_delegated {
            true => format!("The name {name} {cause}, so only administrators may create this user"),
            false => format!(
                "The name {name} belonged to a removed user, and {cause}. Choose another name, or run `ozone admin user add \
                 --inherit {name}` to give the new user what the former one had"
            ),
        };
        Failure::new(Status::PermissionDenied, message)
    }
}

pub(crate) fn check_first_objects(
    rows_max: usize,
    newcomer: &Newcomer,
    ns: &Namespace<'_>,
    rules: &Rules,
) -> Result<(), Failure> {
    let name = newcomer.name.as_str();
    if identities::user(ns, name)?.is_some() {
        return Ok(());
    }
    let user = Grantee { short_name: users::short_name(rules, name), rules };
    // Most rows lack the name, and need not be decoded.
    let spellings = [name, user.short_name.as_str()].map(Finder::new);
    let mut rows = 0;
    for slot in OBJECT_SLOTS {
        let mut found = Ok(false);
        ns.scan_prefix(slot, b"", None, &mut |row, value| {
            rows += 1;
            if spellings.iter().any(|it| it.find(value).is_some()) {
                found = user.is_in_row(slot, row, value);
            }
            match found {
                Ok(false) if rows <= rows_max => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        })?;
        if found? {
            return Err(newcomer.reserved("owns an object or a directory, or is in its ACL"));
        }
        if rows > rows_max {
            break;
        }
    }
    if rows > rows_max && !ns.cache().has_single_account() {
        let cause =
            format!("cannot be searched in more than {rows_max} objects without a single account");
        return Err(newcomer.reserved(&cause));
    }
    Ok(())
}

fn find(name: &str, ns: &Namespace<'_>, rules: &Rules) -> Result<Option<&'static str>, Failure> {
    if !users::names_with_policies(ns, rules, name)?.is_empty() {
        return Ok(Some("has policies or groups"));
    }
    let (user, mut found) = (Grantee { short_name: users::short_name(rules, name), rules }, None);
    identities::visit(ns, &VOLUME, "/", |_, volume| {
        if user.is(&volume.owner_name) || user.is_in_acls(&volume.volume_acls) {
            found = Some("owns a volume or is in its ACL");
        }
    })?;
    identities::visit(ns, &BUCKET, "/", |_, bucket| {
        found = found.or_else(|| user.grant_in(&bucket))
    })?;
    identities::visit(ns, &tables::TENANT_ACCESS_ID, "", |_, member| {
        if user.is(member.user_principal()) {
            found = Some("is a user of a tenant");
        }
    })?;
    identities::visit(ns, &IDENTITY, ROLE, |_, record| {
        if let Some(Kind::Role(role)) = record.kind
            && user.is_in_trust_policy(&role.trust_policy)
        {
            found = Some("is in the trust policy of a role");
        }
    })?;
    Ok(found)
}

struct Grantee<'a> {
    short_name: String,
    rules: &'a Rules,
}

impl Grantee<'_> {
    fn is(&self, name: &str) -> bool {
        users::short_name(self.rules, name) == self.short_name
    }

    fn is_in_acls(&self, acls: &[OzoneAclInfo]) -> bool {
        acls.iter().any(|acl| acl.r#type() == OzoneAclType::User && self.is(&acl.name))
    }

    /// Whether `map_principals` passes one of the user's names to its function.
    fn is_principal(&self, map_principals: impl FnOnce(&dyn Fn(&str) -> String)) -> bool {
        let is_named = Cell::new(false);
        map_principals(&|name: &str| {
            is_named.set(is_named.get() || self.is(name));
            name.to_owned()
        });
        is_named.get()
    }

    fn is_in_trust_policy(&self, text: &str) -> bool {
        let Ok(policy) = TrustPolicy::read(text) else { return false };
        self.is_principal(|note| drop(policy.map_principals(note)))
    }

    fn is_in_bucket_policy(&self, text: &str) -> bool {
        let Ok(policy) = Policy::read(text, false) else { return false };
        self.is_principal(|note| drop(policy.map_principals(note)))
    }

    fn is_in_s3_acl(&self, acl: &str) -> bool {
        let grants = s3_authz::acl_condition_keys(acl);
        grants.iter().filter_map(|(_, grantee)| grantee.strip_prefix("id=")).any(|it| self.is(it))
    }

    /// Whether the attributes of an object, or of a bucket's root directory, give the user rights.
    fn is_in_metadata(&self, metadata: &[KeyValue]) -> bool {
        let is_in_permission = |text: &str| {
            let permission = Permission::parse(text);
            self.is(permission.owner)
                || permission.entries().any(|it| it.class == Class::User && self.is(it.name))
        };
        attributes::get(metadata, property::PERMISSION).is_some_and(is_in_permission)
            || attributes::get(metadata, OBJECT_ACL).is_some_and(|it| self.is_in_s3_acl(it))
            || attributes::get(metadata, INITIATOR).is_some_and(|it| self.is(it))
    }

    fn is_in_row(&self, slot: usize, row: &[u8], value: &[u8]) -> Result<bool, DbError> {
        let is_in = |owner: &str, acls: &[OzoneAclInfo], metadata: &[KeyValue]| {
            self.is(owner) || self.is_in_acls(acls) || self.is_in_metadata(metadata)
        };
        let is_directory = slot == tables::DIRECTORY.slot
            || slot == tables::SNAPSHOT_ROW_SLOT && history::is_of_directory(row);
        Ok(if is_directory {
            let directory = tables::DIRECTORY.decode_from(row, value)?;
            is_in(directory.owner_name(), &directory.acls, &directory.metadata)
        } else if slot == tables::PREFIX.slot {
            self.is_in_acls(&tables::PREFIX.decode_from(row, value)?.acls)
        } else {
            let key = tables::KEY.decode_from(row, value)?;
            is_in(key.owner_name(), &key.acls, &key.metadata)
        })
    }

    fn grant_in(&self, bucket: &BucketInfo) -> Option<&'static str> {
        let property =
            |key: &str| bucket.metadata.iter().find(|it| it.key == key)?.value.as_deref();
        if bucket.owner.as_deref().is_some_and(|it| self.is(it)) {
            Some("owns a bucket")
        } else if property(POLICY).is_some_and(|it| self.is_in_bucket_policy(it)) {
            Some("is in the policy of a bucket")
        } else if self.is_in_acls(&bucket.acls)
            || self.is_in_metadata(&bucket.metadata)
            || property(BUCKET_ACL).is_some_and(|it| self.is_in_s3_acl(it))
        {
            Some("is in the ACL of a bucket")
        } else {
            None
        }
    }
}
