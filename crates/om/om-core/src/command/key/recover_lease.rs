//! `RecoverLease`: a client other than the writer begins to close an open file.
//!
//! The open key is marked, so that its writer cannot continue. The recovering client then
//! determines the length of the last block and commits with the recovery flag.

use om_proto::open_file::{self, Event, State};
use om_proto::{KeyInfo, RecoverLeaseRequest, RecoverLeaseResponse, Status};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf};
use crate::rows::{attributes, tables};
use crate::rules::{lease, lease_recovery};

/// An hsynced file: its visible key, its open key and the open key's row.
struct OpenFile {
    visible: KeyInfo,
    open: KeyInfo,
    open_row: Vec<u8>,
}

impl Write for RecoverLeaseRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let bucket = ns.resolve(self.volume_name(), self.bucket_name())?;
        if !bucket.layout.is_tree() {
            let message = format!(
                "Bucket {} is not FSO layout. It does not support lease recovery",
                self.bucket_name()
            );
            return Err(Failure::new(Status::InternalError, message));
        }
        let (volume_name, bucket_name) = bucket.names();
        self.key_name = Some(bucket.new_key_name(self.key_name())?);
        // Only the leader may read the clock, so it checks the soft limit and logs the request with
        // `force` set.
        let file = find(ns, &bucket, self.key_name())?;
        if !self.force() && !lease::may_take_over(ns, &file.open, caller)? {
            let message = format!(
                "Open Key {} updated recently and is inside soft limit period",
                self.key_name()
            );
            return Err(Failure::new(Status::KeyUnderLeaseSoftLimitPeriod, message));
        }
        self.force = Some(true);
        self.volume_name = Some(volume_name.to_owned());
        self.bucket_name = Some(bucket_name.to_owned());
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(self.volume_name(), self.bucket_name())?;
        let OpenFile { visible, mut open, open_row } = find(tx.ns, &bucket, self.key_name())?;
        if !open_file::is_recovering(&open) {
            open_file::record(&mut open, Event::BeginRecovery, 0);
            open.update_id = Some(tx.at.index);
            tx.ns.put(bucket.layout.open_keys(), open_row, &open);
        }
        tx.reply.recover_lease_response = Some(response(visible, open));
        Ok(())
    }
}

/// What a client needs to find the final length of a file.
pub(crate) fn response(visible: KeyInfo, mut open: KeyInfo) -> Box<RecoverLeaseResponse> {
    lease_recovery::hide_other_blocks(&visible, &mut open);
    Box::new(RecoverLeaseResponse {
        key_info: Some(latest(visible)),
        open_key_info: Some(latest(open)),
        ..RecoverLeaseResponse::default()
    })
}

fn find(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<OpenFile, Failure> {
    let walk = bucket.walk(ns, name, false)?;
    if !walk.missing.is_empty() {
        let message = format!("Cannot recover file : {name} as parent directory doesn't exist");
        return Err(Failure::new(Status::DirectoryNotFound, message));
    }
    let visible = match walk.leaf {
        Leaf::File(visible) => visible,
        Leaf::Folder(_) => {
            let what = "as there is already directory in the given path";
            let message = format!("Can not create file: {name} {what}");
            return Err(Failure::new(Status::NotAFile, message));
        }
        Leaf::Free | Leaf::BelowFile(_) => {
            let message = format!("Key:{name} not found in keyTable.");
            return Err(Failure::new(Status::KeyNotFound, message));
        }
    };
    let Some(writer) = open_file::writer(&visible) else {
        let message = format!("Key: {name} is already closed");
        return Err(Failure::new(Status::KeyAlreadyClosed, message));
    };
    let open_row = tables::with_id(&bucket.row_of(&visible), writer);
    let Some(open) = ns.get(bucket.layout.open_keys(), &open_row)? else {
        let row = String::from_utf8_lossy(&open_row);
        let message = format!("Open Key {row} not found in openKeyTable");
        return Err(Failure::new(Status::KeyNotFound, message));
    };
    if State::of(&open, writer).after(Event::BeginRecovery).is_none() {
        let message = format!("Open Key {name} is already deleted");
        return Err(Failure::new(Status::KeyNotFound, message));
    }
    Ok(OpenFile { visible, open, open_row })
}

/// Drops all block lists of a key except the latest.
fn latest(mut key: KeyInfo) -> KeyInfo {
    let old = key.key_location_list.len().saturating_sub(1);
    key.key_location_list.drain(..old);
    attributes::hide_xattrs(&mut key);
    key
}
