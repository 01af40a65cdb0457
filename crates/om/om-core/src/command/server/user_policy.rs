//! `SetUserPolicy`, an Ozonide extension: sets the policies of an S3 user or group, and the group
//! memberships of a user.

use hdds_proto::hdds::KeyValue;
use om_proto::{SetUserPolicyRequest, Status, UserPolicies};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities;
use crate::rules::rights::users::group_row;

/// The size limit in bytes for all policies of one user or group, which every signed request reads.
pub(crate) const BYTES_MAX: usize = 32 << 10;
/// The most groups that one user can be in.
const GROUPS_MAX: usize = 32;
const GROUP_CHARS_MAX: usize = 128;

fn check_group(name: &str) -> Result<(), Failure> {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "+=.@_-".contains(letter);
    if (1..=GROUP_CHARS_MAX).contains(&name.chars().count()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    let message = format!(
        "A group name must have 1 to {GROUP_CHARS_MAX} characters: letters, digits and +=.@_-"
    );
    Err(Failure::new(Status::InvalidRequest, message))
}

impl Write for SetUserPolicyRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if !caller.rules.is_admin(caller) {
            let message = format!(
                "Only administrators may set policies; {} is not an administrator",
                caller.user
            );
            return Err(Failure::new(Status::PermissionDenied, message));
        }
        if self.of_group() {
            self.joins = None;
            return check_group(&self.access_id).map(|()| None);
        }
        if self.joins() {
            check_group(&self.name)?;
        }
        // Policies of a user who has no secret any more can still be taken away.
        let is_known = identities::user(ns, &self.access_id)?.is_some();
        if self.access_id.starts_with(tables::GROUP_PREFIX)
            || !is_known && (self.document.is_some() || self.joins())
        {
            let message = format!("accessId '{}' not found.", self.access_id);
            return Err(Failure::new(Status::AccessIdNotFound, message));
        }
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let row =
            if self.of_group() { group_row(&self.access_id) } else { self.access_id.into_bytes() };
        let mut found = tx.ns.get(&tables::USER_POLICY, &row)?.unwrap_or_default();
        match self.joins {
            Some(joins) => set_group(&mut found.groups, self.name, joins)?,
            None => set_policy(&mut found.policies, self.name, self.document)?,
        }
        if found == UserPolicies::default() {
            tx.ns.remove(&tables::USER_POLICY, row);
        } else {
            tx.ns.put(&tables::USER_POLICY, row, &found);
        }
        Ok(())
    }
}

fn set_group(groups: &mut Vec<String>, name: String, joins: bool) -> Result<(), Failure> {
    match (groups.binary_search(&name), joins) {
        (Ok(_), true) => {}
        (Ok(at), false) => drop(groups.remove(at)),
        (Err(at), true) if groups.len() < GROUPS_MAX => groups.insert(at, name),
        (Err(_), true) => {
            return Err(Failure::new(
                Status::InvalidRequest,
                format!("A user can be in at most {GROUPS_MAX} groups"),
            ));
        }
        (Err(_), false) => {
            return Err(Failure::new(
                Status::KeyNotFound,
                format!("The user is not in group {name}"),
            ));
        }
    }
    Ok(())
}

fn set_policy(
    policies: &mut Vec<KeyValue>,
    name: String,
    document: Option<String>,
) -> Result<(), Failure> {
    let before = policies.len();
    policies.retain(|pair| pair.key != name);
    if document.is_some() {
        policies.push(KeyValue { key: name, value: document });
    } else if before == policies.len() {
        return Err(Failure::new(Status::KeyNotFound, format!("Policy {name} not found")));
    }
    if policies.iter().map(|pair| pair.key.len() + pair.value().len()).sum::<usize>() > BYTES_MAX {
        let message = format!("The policies of a user or group must not exceed {BYTES_MAX} bytes");
        return Err(Failure::new(Status::InvalidRequest, message));
    }
    Ok(())
}
