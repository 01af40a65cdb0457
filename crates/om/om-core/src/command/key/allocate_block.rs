//! `AllocateBlock`: adds a block to an open key.

use om_proto::open_file::{self, Event, State};
use om_proto::{AllocateBlockRequest, AllocateBlockResponse, KeyLocation, Status};

use super::open;
use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Leaf;
use crate::rows::{key, replication, tables};
use crate::rules::quota::{self, Amount};
use crate::rules::{epoch, lease};

impl Write for AllocateBlockRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let bucket = super::prepare_existing_checked(&mut self.key_args, ns, caller)?;
        let replication = replication::of_key(&self.key_args, &bucket.info, ns.agreed)?;
        let exclude = self.exclude_list.clone().unwrap_or_default();
        Ok(Some(BlocksWanted { count: 1, replication, exclude }))
    }

    fn provide(&mut self, blocks: Vec<KeyLocation>) {
        self.key_location = blocks.into_iter().next();
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = &self.key_args;
        let Some(block) = self.key_location else {
            return Err(Failure::new(Status::InvalidRequest, "No block was allocated"));
        };
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        let walk = bucket.walk(tx.ns, &args.key_name, false)?;
        let row = tables::with_id(&walk.row(&bucket, tx.at), self.client_id);
        let open_keys = bucket.layout.open_keys();
        let Some(mut key) = tx.ns.get(open_keys, &row)? else {
            let row = String::from_utf8_lossy(&row);
            let message = format!("{} {row}", om_proto::rejections::NO_OPEN_KEY);
            return Err(Failure::new(Status::KeyNotFound, message));
        };
        let state = State::of(&key, self.client_id);
        if state.after(Event::AllocateBlock).is_none() {
            let (status, cause) = match state {
                State::Recovering => (Status::KeyUnderLeaseRecovery, "under lease recovery"),
                _ => (Status::KeyNotFound, "already deleted/overwritten"),
            };
            let row = String::from_utf8_lossy(&row);
            return Err(Failure::new(status, format!("Open Key {row} is {cause}")));
        }
        let replication = replication::of_key(args, &bucket.info, tx.ns.agreed)?;
        let skips_some = self.exclude_list.as_ref().is_some_and(|list| *list != Default::default());
        // A gateway has reported all that its earlier blocks hold.
        let is_reported =
            matches!(&walk.leaf, Leaf::File(it) if lease::is_reported(it, self.client_id));
        let freed =
            if is_reported { Amount::default() } else { open::replaced(&bucket, &walk.leaf) };
        // Another client has filled its earlier blocks, unless it reports failures. Then only the commit reveals how much it wrote.
        let size = if skips_some || is_reported { 0 } else { key::length_of(key.latest_blocks()) };
        let more = Amount { bytes: replication.replicated_size(size + 1).cast_signed(), names: 0 };
        quota::check(tx.ns, &bucket.info, more, freed)?;

        // After a failed write a block repeats what was not acknowledged, and after an OM restore those before it may be unknown.
        if state == State::Synced
            && tx.ns.has_level(FeatureLevel::INTEGRITY)
            && (skips_some || epoch::may_lack_blocks(tx.ns, &key)?)
        {
            open_file::set_discontinuity(&mut key, key::block_of(&block).1);
        }
        key.modification_time = args.modification_time.unwrap_or(key.modification_time);
        key.update_id = Some(tx.at.index);
        let mut stored = block.clone();
        key::compact(&mut stored);
        open::append(&mut key, vec![stored]);
        tx.ns.put(open_keys, row, &key);
        let response = AllocateBlockResponse { key_location: Some(block) };
        tx.reply.allocate_block_response = Some(Box::new(response));
        Ok(())
    }
}
