//! Authorizes snapshot diff requests and resolves their snapshots. The server runs the diff jobs.

use super::{Right, bucket_of};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rules::rights;
use crate::rules::snapshots::Snapshot;
use crate::rules::snapshots::diff::Pair;

/// The two snapshots that a request names.
///
/// # Errors
/// PERMISSION_DENIED; FILE_NOT_FOUND if one does not exist or is deleted.
pub fn pair(
    names: (&str, &str),
    (from, to): (&str, &str),
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Pair, Failure> {
    let bucket = bucket_of(names, Right::List, ns, caller)?;
    rights::check_names_visible(&bucket, ns, caller)?;
    Ok(Pair {
        from: Snapshot::open(ns, &bucket, from)?,
        to: Snapshot::open(ns, &bucket, to)?,
        bucket,
    })
}

/// Resolves the bucket whose diff jobs are listed, and checks that the caller may list it.
///
/// # Errors
/// PERMISSION_DENIED, or it does not exist.
pub fn listed_bucket(
    names: (&str, &str),
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    bucket_of(names, Right::List, ns, caller)
}
