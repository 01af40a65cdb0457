//! Determines the user that the client acts as, and looks up local users and groups.

use std::ffi::{CStr, CString};

use hadoop_auth::{Login, NameRules};
use hadoop_rpc::sasl::ClientSecurity;
use ozone_config::Configuration;

use crate::ClientError;

/// The size, in bytes, of the result buffer for `getpwuid_r` and related calls.
const PASSWD_BYTES: usize = 16 << 10;

/// `HADOOP_USER_NAME` if set, else the name of the process's user, else its number.
pub fn current() -> String {
    match std::env::var("HADOOP_USER_NAME") {
        Ok(name) if !name.is_empty() => name,
        _ => process_user(),
    }
}

/// Returns the short name of the logged-in principal in a secure cluster, and otherwise
/// [`current`].
///
/// # Errors
/// There is no valid login.
pub fn of(conf: &Configuration) -> Result<String, ClientError> {
    if !hadoop_auth::is_proven(conf)? || is_job(conf)? {
        return Ok(current());
    }
    let failed = |error: hadoop_auth::AuthError| ClientError::Invalid(error.to_string());
    NameRules::read(conf)?.short(&full(conf)?).map_err(failed)
}

/// As [`of`], but the full name in a cluster with Kerberos: S3 secrets are kept under it.
///
/// # Errors
/// There is no valid login.
pub fn full(conf: &Configuration) -> Result<String, ClientError> {
    if !hadoop_auth::is_proven(conf)? || is_job(conf)? {
        return Ok(current());
    }
    let principal = Login::shared(conf)?.principal();
    principal.map_err(|error| ClientError::Invalid(error.to_string()))
}

/// Whether this process has tokens and no ticket, as those of a job.
fn is_job(conf: &Configuration) -> Result<bool, ClientError> {
    let has_tokens = ClientSecurity::read(conf)?.is_some_and(|security| security.has_tokens());
    Ok(has_tokens && Login::shared(conf)?.principal().is_err())
}

/// The name of the first group of a local user; `None` if the machine knows no such user.
pub fn primary_group(user: &str) -> Option<String> {
    let name = CString::new(user).ok()?;
    // SAFETY: all-zero is a valid `passwd`: plain integers and null pointers.
    let mut record: libc::passwd = unsafe { std::mem::zeroed() };
    let mut buffer = vec![0; PASSWD_BYTES];
    let mut found = std::ptr::null_mut();
    // SAFETY: name is terminated; all pointers live through the call; the length is the buffer's.
    let code = unsafe {
        libc::getpwnam_r(
            name.as_ptr(),
            &raw mut record,
            buffer.as_mut_ptr(),
            buffer.len(),
            &raw mut found,
        )
    };
    if code != 0 || found.is_null() {
        return None;
    }
    group_name(record.pw_gid)
}

/// The name of a local group.
pub fn group_name(gid: u32) -> Option<String> {
    // SAFETY: all-zero is a valid `group`: plain integers and null pointers.
    let mut record: libc::group = unsafe { std::mem::zeroed() };
    let mut buffer = vec![0; PASSWD_BYTES];
    let mut found = std::ptr::null_mut();
    // SAFETY: record, buffer and found live through the call, and the length is the buffer's.
    let code = unsafe {
        libc::getgrgid_r(gid, &raw mut record, buffer.as_mut_ptr(), buffer.len(), &raw mut found)
    };
    if code != 0 || found.is_null() || record.gr_name.is_null() {
        return None;
    }
    // SAFETY: on success gr_name points to a terminated text inside buffer, which still lives.
    let name = unsafe { CStr::from_ptr(record.gr_name) };
    Some(name.to_string_lossy().into_owned())
}

/// The name of a local user.
pub fn user_name(uid: u32) -> Option<String> {
    // SAFETY: all-zero is a valid `passwd`: plain integers and null pointers.
    let mut record: libc::passwd = unsafe { std::mem::zeroed() };
    let mut buffer = vec![0; PASSWD_BYTES];
    let mut found = std::ptr::null_mut();
    // SAFETY: record, buffer and found live through the call, and the length is the buffer's.
    let code = unsafe {
        libc::getpwuid_r(uid, &raw mut record, buffer.as_mut_ptr(), buffer.len(), &raw mut found)
    };
    if code != 0 || found.is_null() || record.pw_name.is_null() {
        return None;
    }
    // SAFETY: on success pw_name points to a terminated text inside buffer, which still lives.
    let name = unsafe { CStr::from_ptr(record.pw_name) };
    Some(name.to_string_lossy().into_owned())
}

/// The name of the effective user of this process, or its number if it has none.
pub fn process_user() -> String {
    // SAFETY: geteuid takes nothing and cannot fail.
    let uid = unsafe { libc::geteuid() };
    user_name(uid).unwrap_or_else(|| uid.to_string())
}
