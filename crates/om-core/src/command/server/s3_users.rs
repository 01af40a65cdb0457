//! `ListS3Users`, an Ozonide extension: lists the users that have an S3 secret, or the groups, with
//! their policies.

use std::ops::ControlFlow;

use om_proto::{ListS3UsersRequest, ListS3UsersResponse, OmResponse, S3User, Status};

use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;

/// The most users in one page.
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
    let (slot, prefix) = match request.groups() {
        true => (tables::USER_POLICY.slot, tables::GROUP_PREFIX.as_bytes()),
        false => (tables::S3_SECRET.slot, &b""[..]),
    };
    let after = [prefix, request.after().as_bytes()].concat();
    let mut ids = Vec::new();
    ns.scan_prefix(slot, prefix, Some(&after), &mut |id, _| {
        if id != after {
            ids.push(id.to_vec());
        }
        if ids.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let mut users = Vec::with_capacity(ids.len());
    for id in ids {
        let policies = ns.get(&tables::USER_POLICY, &id)?;
        users.push(S3User {
            access_id: String::from_utf8_lossy(&id[prefix.len()..]).into_owned(),
            policies,
        });
    }
    reply.list_s3_users_response = Some(Box::new(ListS3UsersResponse { users }));
    Ok(Read::Reply)
}
