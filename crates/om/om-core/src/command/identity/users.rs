//! Users without an access key of their own name.

use om_proto::Status;
use om_proto::identity::{self, User};

use super::invalid;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities;

/// Rejects a name for a new user that roles act under.
pub(crate) fn check_unreserved(name: &str) -> Result<(), Failure> {
    match name.starts_with(s3_policy::roles::PREFIX) {
        true => Err(invalid(format!(
            "A user name must not begin with {}, got {name}",
            s3_policy::roles::PREFIX
        ))),
        false => Ok(()),
    }
}

pub(super) fn prepare(user: &User) -> Result<(), Failure> {
    identity::check_user_name(&user.name).map_err(invalid)?;
    if !user.path.is_empty() {
        identity::check_path(&user.path).map_err(invalid)?;
    }
    check_unreserved(&user.name)
}

pub(super) fn create(
    User { name, path, .. }: User,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    identities::check_no_key(ns, &name)?;
    match identities::user(ns, &name)? {
        Some(_) if updates => {}
        Some(_) => {
            return Err(Failure::new(
                Status::S3SecretAlreadyExists,
                format!("User {name} already exists"),
            ));
        }
        None => identities::put_user(ns, User { name, path, created: now, ..User::default() }),
    }
    Ok(())
}

pub(super) fn delete(name: &str, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    identities::existing_user(ns, name)?;
    identities::revoke_user(ns, name)?;
    if ns.has(&tables::USER_POLICY, name.as_bytes())? {
        ns.remove(&tables::USER_POLICY, name.as_bytes().to_vec());
    }
    Ok(())
}
