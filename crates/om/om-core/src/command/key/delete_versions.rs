//! `DeleteVersions`, an Ozonide extension: permanently deletes specific versions of keys. An S3
//! delete without a version id uses `DeleteKey` instead, and may create a delete marker.

use std::collections::BTreeSet;

use om_proto::{
    DeleteVersionsRequest, DeleteVersionsResponse, DeletedVersion, ExpiredVersion, KeyVersion,
    Status,
};

use crate::command::snapshot::inside;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf, Versioning};
use crate::rules::implicit_directories::{self, Scope};
use crate::rules::key_table::{remove_key, remove_version};
use crate::rules::versions::{self, Removal};
use crate::rules::{lifecycle, rights};

/// The most versions per request, as in S3. The OM applies the whole request in one transaction.
const VERSIONS_MAX: usize = 1000;

/// Whether the caller asks to bypass GOVERNANCE retention and is allowed to.
pub(crate) fn may_bypass(asked: Option<bool>, bucket: &Bucket, caller: &Caller<'_>) -> bool {
    let is_owner = bucket.info.owner.as_deref() == Some(caller.user);
    asked.unwrap_or(false) && (is_owner || caller.rules.has_admin_rights(caller))
}

impl Write for DeleteVersionsRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if self.versions.len() > VERSIONS_MAX {
            let message = format!("At most {VERSIONS_MAX} versions can be deleted in one request");
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        self.denied = rights::denied_versions(self, ns, caller)?;
        let bucket = ns.resolve(&self.volume_name, &self.bucket_name)?;
        let (volume, name) = bucket.names();
        volume.clone_into(&mut self.volume_name);
        name.clone_into(&mut self.bucket_name);
        // This request creates no delete markers, so its time only decides which locks have ended.
        self.now = Some(caller.earliest());
        // Only the leader's lifecycle service may set expired versions.
        self.expired.clear();
        self.bypass_governance = Some(may_bypass(self.bypass_governance, &bucket, caller));
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(&self.volume_name, &self.bucket_name)?;
        let (now, may_bypass) = (self.now.unwrap_or(0), self.bypass_governance.unwrap_or(false));
        let mut removal = Removal::new(may_bypass, now);
        // Deleting a delete marker would make an implicit directory behind it current.
        let allowed = (0..)
            .zip(&self.versions)
            .filter(|(at, it)| it.key.ends_with('/') && !self.denied.contains(at));
        for name in allowed.map(|(_, version)| &version.key).collect::<BTreeSet<_>>() {
            implicit_directories::delete_noncurrent(tx.ns, &bucket, name, (now, tx.at))?;
        }
        let mut deleted = Vec::with_capacity(self.versions.len());
        for (position, version) in (0..).zip(&self.versions) {
            let outcome = if self.denied.contains(&position) {
                Err(OmError::new(Status::PermissionDenied, "ACL check failed").into())
            } else if let Some(error) = inside::deletion_error(tx.ns, &bucket, &version.key)
                && versions::find(tx.ns, &bucket, &version.key, &version.version_id)?.is_none()
            {
                Err(error.into())
            } else if bucket.versioning == Versioning::Off {
                delete_only(tx, &bucket, version, now)
            } else {
                remove_version(tx.ns, &bucket, version, &mut removal, tx.at)
            };
            deleted.push(match outcome {
                Ok(is_marker) => {
                    DeletedVersion { is_marker: Some(is_marker), ..DeletedVersion::default() }
                }
                Err(Failure::Rejected(error)) => DeletedVersion {
                    refusal: Some(error.status.into()),
                    message: error.message,
                    is_marker: None,
                },
                Err(failure) => return Err(failure),
            });
        }
        let are_rules_current = tx
            .extension()
            .rules_digest
            .is_none_or(|digest| lifecycle::has_rules(&bucket.info, &digest));
        let mut removal = Removal::new(false, now);
        let mut names = Vec::new();
        if implicit_directories::apply_to(tx.ns, &bucket) {
            names.extend(self.versions.into_iter().map(|version| version.key));
            names.extend(self.expired.iter().map(|version| version.key.clone()));
        }
        for version in self.expired.into_iter().filter(|_| are_rules_current) {
            match expire(tx, &bucket, version, &mut removal, now) {
                // A rejection means that the version is locked; it is skipped.
                Ok(()) | Err(Failure::Rejected(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        for name in names {
            implicit_directories::prune(tx.ns, &bucket, &name, Scope::All, (now, tx.at))?;
        }
        tx.reply.delete_versions_response = Some(Box::new(DeleteVersionsResponse { deleted }));
        Ok(())
    }
}

/// Expires a key or version that a lifecycle rule selected, unless it has been modified since.
fn expire(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    expired: ExpiredVersion,
    removal: &mut Removal,
    now: u64,
) -> Result<(), Failure> {
    let ExpiredVersion { key: name, version_id, update_id, is_newest } = expired;
    let Some(found) = versions::find(tx.ns, bucket, &name, &version_id)? else { return Ok(()) };
    if found.update_id != Some(update_id) {
        return Ok(());
    }
    let current = match bucket.walk(tx.ns, &name, false)?.leaf {
        Leaf::File(key) => Some(key),
        Leaf::Free | Leaf::Folder(_) | Leaf::BelowFile(_) => None,
    };
    if is_newest == Some(true) {
        return match current.filter(|key| key.update_id == Some(update_id)) {
            Some(key) => remove_key(tx.ns, bucket, key, (now, tx.at)).map(drop),
            None => Ok(()),
        };
    }
    // Deleting the newer versions may have made this noncurrent version current, without changing
    // its update id.
    if tx.ns.has_object_model() && current.is_some_and(|key| versions::id(&key) == version_id) {
        return Ok(());
    }
    remove_version(tx.ns, bucket, &KeyVersion { key: name, version_id }, removal, tx.at).map(drop)
}

/// Deletes a version in a bucket without versioning, where each key has only the version `null`.
fn delete_only(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    version: &KeyVersion,
    now: u64,
) -> Result<bool, Failure> {
    if version.version_id == om_proto::s3::NULL_VERSION
        && let Leaf::File(key) = bucket.walk(tx.ns, &bucket.key_name(&version.key), false)?.leaf
    {
        remove_key(tx.ns, bucket, key, (now, tx.at))?;
    }
    Ok(false)
}
