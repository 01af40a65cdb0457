//! `DeleteVersions`, ours: certain versions of keys go for good. What S3 deletes without naming a version goes by way of
//! `DeleteKey`, and may leave a mark.

use om_proto::{
    DeleteVersionsRequest, DeleteVersionsResponse, DeletedVersion, ExpiredVersion, KeyVersion,
    Status,
};

use super::delete::{delete_file, give_up};
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::key::{self, mark};
use crate::layout::{Bucket, Leaf};
use crate::namespace::Namespace;
use crate::rights;
use crate::versions::{self, Versioning};

/// As S3 has it; the Ozone Manager carries out the whole request in one go.
const VERSIONS_MAX: usize = 1000;

/// Whether the caller may end locks that an administrator can end.
pub(crate) fn may_bypass(asked: Option<bool>, bucket: &Bucket, caller: &Caller<'_>) -> bool {
    let is_owner = bucket.info.owner.as_deref() == Some(caller.user);
    let rules = caller.rules;
    asked.unwrap_or(false) && (!rules.acls_enforced || is_owner || rules.is_admin(caller))
}

impl Write for DeleteVersionsRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if self.versions.len() > VERSIONS_MAX {
            let message = format!("{VERSIONS_MAX} versions can be deleted at once");
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        self.denied = rights::denied_versions(self, ns, caller)?;
        let bucket = ns.resolve(&self.volume_name, &self.bucket_name)?;
        let (volume, name) = bucket.names();
        volume.clone_into(&mut self.volume_name);
        name.clone_into(&mut self.bucket_name);
        self.now = Some(caller.now);
        // Only the leader's own service says so.
        self.expired.clear();
        self.bypass_governance = Some(may_bypass(self.bypass_governance, &bucket, caller));
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let mut bucket = tx.ns.bucket(&self.volume_name, &self.bucket_name)?;
        let (now, may_bypass) = (self.now.unwrap_or(0), self.bypass_governance.unwrap_or(false));
        let mut deleted = Vec::with_capacity(self.versions.len());
        for (position, version) in (0..).zip(&self.versions) {
            let outcome = if self.denied.contains(&position) {
                Err(OmError::new(Status::PermissionDenied, "ACL check failed").into())
            } else if bucket.versioning == Versioning::Off {
                delete_only(tx, &mut bucket, version, now)
            } else {
                delete(tx, &mut bucket, version, may_bypass, now)
            };
            deleted.push(match outcome {
                Ok(is_marker) => {
                    DeletedVersion { is_marker: Some(is_marker), ..DeletedVersion::default() }
                }
                Err(Failure::Refused(error)) => DeletedVersion {
                    refusal: Some(error.status.into()),
                    message: error.message,
                    is_marker: None,
                },
                Err(failure) => return Err(failure),
            });
        }
        for version in self.expired {
            match expire(tx, &mut bucket, version, now) {
                // It is locked.
                Ok(()) | Err(Failure::Refused(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        tx.ns.keep_bucket(&bucket.info);
        tx.reply.delete_versions_response = Some(Box::new(DeleteVersionsResponse { deleted }));
        Ok(())
    }
}

/// Whether it was a mark of deletion. One that is not there is no error.
fn delete(
    tx: &mut Transaction<'_, '_>,
    bucket: &mut Bucket,
    version: &KeyVersion,
    may_bypass: bool,
    now: u64,
) -> Result<bool, Failure> {
    let Some(gone) = versions::remove(tx.ns, bucket, version, may_bypass, now)? else {
        return Ok(false);
    };
    let row = bucket.flat_row(&version.key);
    key::mark_writer(tx.ns, bucket, &row, &gone, mark::DELETED, tx.at)?;
    let is_marker = versions::is_marker(&gone);
    give_up(tx.ns, bucket, gone, tx.at)?;
    Ok(is_marker)
}

/// Ends what a lifecycle rule wants to end, unless somebody wrote it meanwhile.
fn expire(
    tx: &mut Transaction<'_, '_>,
    bucket: &mut Bucket,
    expired: ExpiredVersion,
    now: u64,
) -> Result<(), Failure> {
    let ExpiredVersion { key: name, version_id, update_id, is_newest } = expired;
    let Some(found) = versions::find(tx.ns, bucket, &name, &version_id)? else { return Ok(()) };
    if found.update_id != Some(update_id) {
        return Ok(());
    }
    if is_newest != Some(true) {
        return delete(tx, bucket, &KeyVersion { key: name, version_id }, false, now).map(drop);
    }
    // Whether it is still the newest.
    match bucket.walk(tx.ns, &name, false)?.leaf {
        Leaf::File(key) if key.update_id == Some(update_id) => {
            delete_file(tx.ns, bucket, key, (now, tx.at)).map(drop)
        }
        _ => Ok(()),
    }
}

/// Where no versions are kept, each key has one.
fn delete_only(
    tx: &mut Transaction<'_, '_>,
    bucket: &mut Bucket,
    version: &KeyVersion,
    now: u64,
) -> Result<bool, Failure> {
    if version.version_id == om_proto::s3::NULL_VERSION
        && let Leaf::File(key) = bucket.walk(tx.ns, &bucket.key_name(&version.key), false)?.leaf
    {
        delete_file(tx.ns, bucket, key, (now, tx.at))?;
    }
    Ok(false)
}
