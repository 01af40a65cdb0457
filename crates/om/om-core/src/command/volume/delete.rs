//! `DeleteVolume`: deletes a volume that has no buckets and no tenant.

use om_proto::{DeleteVolumeRequest, DeleteVolumeResponse, Status};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::rows::tables;

impl Write for DeleteVolumeRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let info = tx.ns.volume(&self.volume_name)?;
        let references = info.ref_count.unwrap_or(0);
        if references != 0 {
            return Err(Failure::new(
                Status::VolumeIsReferenced,
                format!(
                    "Volume reference count is not zero ({references}). Ozone features are enabled \
                     on this volume. Try `ozone tenant delete <tenantId>` first."
                ),
            ));
        }
        if tx.ns.has_prefix(tables::BUCKET.slot, &tables::bucket_key(&self.volume_name, ""))? {
            return Err(OmError::bare(Status::VolumeNotEmpty).into());
        }
        let volumes = super::without_volume(tx.ns, &info.owner_name, &info.volume, tx.at)?;

        super::put_user(tx.ns, &info.owner_name, &volumes);
        tx.ns.remove(&tables::VOLUME, tables::volume_key(&info.volume));
        tx.reply.delete_volume_response = Some(Box::new(DeleteVolumeResponse::default()));
        Ok(())
    }
}
