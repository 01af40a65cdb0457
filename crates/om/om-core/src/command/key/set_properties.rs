//! `SetKeyProperties`, an Ozonide extension: changes the properties, tags and Object Lock of a key
//! or one of its noncurrent versions.

use om_proto::object_lock::Lock;
use om_proto::s3::OBJECT_LOCK;
use om_proto::{KeyInfo, SetKeyPropertiesRequest, SetKeyPropertiesResponse, Status};

use super::delete_versions::may_bypass;
use super::replacement;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::key;
use crate::rules::{limits, versions};

impl Write for SetKeyPropertiesRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let bucket = super::prepare_existing_checked(&mut self.key_args, ns, caller)?;
        self.bypass_governance = Some(may_bypass(self.bypass_governance, &bucket, caller));
        let is_replacement = replacement::take_mark(self)?;
        if let Some(pair) = self.properties.iter().find(|pair| versions::is_reserved(&pair.key)) {
            let message = format!("{} can only be set by the Ozone Manager", pair.key);
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        // Duplicates are rejected because apply would check the first value of a property but store
        // the last.
        let count = |name: &str| self.properties.iter().filter(|pair| pair.key == name).count();
        if let Some(name) = Lock::PROPERTIES.into_iter().find(|name| count(name) > 1) {
            return Err(Failure::new(Status::InvalidRequest, format!("{name} must be given once")));
        }
        let wanted = self.key_args.version_id.as_deref().unwrap_or_default();
        if let Some(mut key) = versions::find(ns, &bucket, &self.key_args.key_name, wanted)? {
            // Apply checks the lock by the date of the request, which may be too late.
            if caller.doubt_ms > 0 {
                self.check_locks(&key, &bucket, caller.earliest())?;
            }
            self.change(&mut key);
            limits::check_key_metadata(&key.metadata)?;
        }
        if is_replacement {
            self.key_args.version_id = Some(replacement::IN_LOG.to_owned());
            super::stamp_new(&mut self.key_args, caller);
        }
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = &self.key_args;
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        let is_replacement = args.version_id() == replacement::IN_LOG;
        let wanted = if is_replacement { "" } else { args.version_id() };
        let found = versions::find(tx.ns, &bucket, &args.key_name, wanted)?;
        let Some(mut key) = found.filter(|key| !versions::is_marker(key)) else {
            return Err(super::not_found(&args.key_name));
        };
        self.check_locks(&key, &bucket, args.modification_time())?;
        if is_replacement {
            replacement::renew(args, tx.ns, &bucket, &mut key)?;
            replacement::check_acl(args, tx.ns, &bucket, tx.user, &key)?;
        }
        self.change(&mut key);
        if self.replaces_tags.unwrap_or(false) {
            key.tags.clone_from(&args.tags);
        }
        key.update_id = Some(tx.at.index);
        versions::put_back(tx.ns, &bucket, key.clone())?;
        let version_id = Some(versions::id(&key).to_owned());
        tx.reply.set_key_properties_response =
            Some(Box::new(SetKeyPropertiesResponse { version_id }));
        Ok(())
    }
}

/// The change to a property: `None` if the request omits it, `Some(None)` if the request removes
/// it.
type Given<'a> = Option<Option<&'a str>>;

trait Changes {
    fn given(&self, name: &str) -> Given<'_>;
    fn change(&self, key: &mut KeyInfo);
    fn check_locks(&self, key: &KeyInfo, bucket: &Bucket, now: u64) -> Result<(), OmError>;
}

impl Changes for SetKeyPropertiesRequest {
    fn given(&self, name: &str) -> Given<'_> {
        let pair = self.properties.iter().find(|pair| pair.key == name);
        pair.map(|pair| pair.value.as_deref())
    }

    fn change(&self, key: &mut KeyInfo) {
        for pair in &self.properties {
            match &pair.value {
                Some(value) => key::set_metadata(key, &pair.key, value),
                None => key.metadata.retain(|old| old.key != pair.key),
            }
        }
    }

    fn check_locks(&self, key: &KeyInfo, bucket: &Bucket, now: u64) -> Result<(), OmError> {
        if Lock::PROPERTIES.iter().all(|name| self.given(name).is_none()) {
            return Ok(());
        }
        if !bucket.info.metadata.iter().any(|pair| pair.key == OBJECT_LOCK) {
            let message = "Object Lock is not enabled on the bucket";
            return Err(OmError::new(Status::InvalidRequest, message));
        }
        let new = Lock::read(|name| self.given(name).unwrap_or_else(|| key::metadata(key, name)));
        versions::check_retention_kept(key, &new, self.bypass_governance.unwrap_or(false), now)
    }
}
