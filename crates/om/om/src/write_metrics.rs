//! Metrics that depend on the content of a write, as the leader sees them.

use std::time::Instant;

use om_proto::{BucketLayoutProto, OmRequest, Type};
use ozone_metrics::{Counter, Rate, Record};

use crate::tables::Tables;

#[derive(Default)]
pub(crate) struct WriteMetrics {
    hsyncs: Counter,
    committed_bytes: Counter,
    fso_bucket_creates: Counter,
    fso_bucket_deletes: Counter,
    pub failed_deletes: Rate,
}

/// What is counted of a write once its result is known.
#[derive(Clone, Copy)]
pub(crate) enum Counted {
    Hsync,
    Commit { bytes: u64 },
    CreateFsoBucket,
    DeleteFsoBucket,
    DeleteKeys { begun: Instant },
}

impl Counted {
    pub fn of(request: &OmRequest, tables: &Tables) -> Option<Self> {
        let fso = i32::from(BucketLayoutProto::FileSystemOptimized);
        match request.cmd_type() {
            Type::CommitKey => {
                let commit = request.commit_key_request.as_ref()?;
                let bytes = commit.key_args.data_size();
                Some(if commit.hsync() { Self::Hsync } else { Self::Commit { bytes } })
            }
            Type::CreateBucket => {
                let info = &request.create_bucket_request.as_ref()?.bucket_info;
                let layout = info.bucket_layout.unwrap_or(tables.agreed().default_layout.into());
                (layout == fso).then_some(Self::CreateFsoBucket)
            }
            Type::DeleteBucket => {
                let body = request.delete_bucket_request.as_ref()?;
                let info =
                    tables.look(|ns| ns.bucket_row(&body.volume_name, &body.bucket_name).ok())?;
                (info.bucket_layout == Some(fso)).then_some(Self::DeleteFsoBucket)
            }
            Type::DeleteKey | Type::DeleteKeys => Some(Self::DeleteKeys { begun: Instant::now() }),
            _ => None,
        }
    }
}

impl WriteMetrics {
    pub fn count(&self, write: Counted, has_succeeded: bool) {
        match (write, has_succeeded) {
            (Counted::Hsync, _) => self.hsyncs.inc(),
            (Counted::Commit { bytes }, true) => self.committed_bytes.add(bytes),
            (Counted::CreateFsoBucket, true) => self.fso_bucket_creates.inc(),
            (Counted::DeleteFsoBucket, true) => self.fso_bucket_deletes.inc(),
            (Counted::DeleteKeys { begun }, false) => self.failed_deletes.took(begun.elapsed()),
            _ => {}
        }
    }

    /// Adds the write counters to the `OMMetrics` record.
    pub fn collect(&self, om: &mut Record<'_>) {
        om.counter("NumKeyHSyncs", self.hsyncs.get());
        om.counter("TotalDataCommitted", self.committed_bytes.get());
        om.counter("NumFSOBucketCreates", self.fso_bucket_creates.get());
        om.counter("NumFSOBucketDeletes", self.fso_bucket_deletes.get());
    }
}
