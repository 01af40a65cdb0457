//! `CreateVolume`: creates a volume and adds it to its owner's volume list.

use om_proto::{CreateVolumeRequest, CreateVolumeResponse, Status};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::{acl, names, tables};
use crate::rules::caller::acls_of;

impl Write for CreateVolumeRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let info = &mut self.volume_info;
        names::check_volume(&info.volume, caller.rules.strict_s3_names)?;
        info.creation_time = Some(caller.now);
        info.modification_time = Some(caller.now);
        acls_of(&info.owner_name, caller.groups)
            .for_each(|right| acl::add(&mut info.volume_acls, right));
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let mut info = self.volume_info;
        if tx.ns.has(&tables::VOLUME, &tables::volume_key(&info.volume))? {
            return Err(Failure::new(Status::VolumeAlreadyExists, "Volume already exists"));
        }
        let volumes = super::with_volume(tx.ns, &info.owner_name, &info.volume, tx.at)?;

        acl::add(&mut info.volume_acls, acl::of_user(&info.owner_name));
        info.object_id = Some(tx.at.object_id(0));
        info.update_id = Some(tx.at.index);
        info.quota_in_namespace.get_or_insert(-2);
        info.used_namespace = Some(0);
        info.ref_count = Some(0);
        super::put_user(tx.ns, &info.owner_name, &volumes);
        tx.ns.put_volume(&info);
        tx.reply.create_volume_response = Some(Box::new(CreateVolumeResponse::default()));
        Ok(())
    }
}
