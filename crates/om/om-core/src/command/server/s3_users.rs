//! `ListS3Users`, an Ozonide extension: lists the S3 users, or the groups, with
//! their policies.

use om_proto::{ListS3UsersRequest, ListS3UsersResponse, OmResponse, S3User, Status};

use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities;

/// The maximum number of users in one page.
const USERS_MAX: u32 = 1_000;

pub(crate) fn read(
    request: &ListS3UsersRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    if !caller.rules.is_s3_admin(caller) {
        let message =
            format!("Only administrators may list users; {} is not an administrator", caller.user);
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    let count = request.count.unwrap_or(USERS_MAX).min(USERS_MAX) as usize;
    let prefix = if request.groups() { tables::GROUP_PREFIX } else { "" };
    let names = match request.groups() {
        true => identities::names(ns, tables::USER_POLICY.slot, prefix, request.after(), count)?,
        false => identities::user_names(ns, request.after(), count)?,
    };
    let mut users = Vec::with_capacity(names.len());
    for access_id in names {
        let policies = ns.get(&tables::USER_POLICY, format!("{prefix}{access_id}").as_bytes())?;
        users.push(S3User { access_id, policies });
    }
    reply.list_s3_users_response = Some(Box::new(ListS3UsersResponse { users }));
    Ok(Read::Reply)
}
