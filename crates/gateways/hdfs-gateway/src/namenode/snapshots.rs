//! The calls about snapshots.

use om_proto::inode::Difference;
use om_proto::inode::difference::Kind;

use super::NamenodeCall;
use crate::exception::{Class, Result};
use crate::namespace::SNAPSHOTS_MAX;
use crate::proto::{
    DiffListingReply, DiffReply, Empty, SnapshotRequest, SnapshotsReply, SnapshottableReply, Text,
    diff_listing_reply, diff_reply, snapshots_reply, snapshottable_reply,
};

impl NamenodeCall<'_> {
    /// Lists the buckets. Clients put the trash of a path into the snapshottable directory above it, which is where Ozone has it.
    pub(super) async fn snapshottable_directories(&self, _: Empty) -> Result<SnapshottableReply> {
        let listing = self.namespace.snapshottable_listing().await?.into_iter();
        let directories = Vec::from_iter(listing.map(|directory| snapshottable_reply::Directory {
            status: self.encode(directory.entry),
            quota: SNAPSHOTS_MAX,
            count: directory.snapshots,
            parent: directory.parent.into(),
        }));
        Ok(SnapshottableReply { listing: snapshottable_reply::Listing { directories } })
    }

    pub(super) async fn allow_snapshot(&self, path: Text) -> Result<Empty> {
        self.namespace.allow_snapshot(&self.path(&path.text).await?).await.map(|()| Empty {})
    }

    pub(super) async fn snapshots(&self, path: Text) -> Result<SnapshotsReply> {
        let path = self.path(&path.text).await?;
        let snapshots = (0..).zip(self.namespace.snapshots(&path).await?);
        let snapshots = snapshots.map(|(id, entry)| snapshots_reply::Snapshot {
            status: self.encode(entry),
            id,
            parent: path.text.clone(),
            is_deleted: false,
        });
        Ok(SnapshotsReply { listing: snapshots_reply::Listing { snapshots: snapshots.collect() } })
    }

    pub(super) async fn create_snapshot(&self, request: SnapshotRequest) -> Result<Text> {
        Ok(Text {
            text: self
                .namespace
                .create_snapshot(&self.path(&request.path).await?, request.name.as_deref())
                .await?,
        })
    }

    pub(super) async fn rename_snapshot(&self, request: SnapshotRequest) -> Result<Empty> {
        let new_name = request
            .new_name
            .as_deref()
            .ok_or_else(|| Class::IllegalArgument.with("The new name is missing"))?;
        self.namespace
            .rename_snapshot(&self.path(&request.path).await?, request.name(), new_name)
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn delete_snapshot(&self, request: SnapshotRequest) -> Result<Empty> {
        self.namespace
            .delete_snapshot(&self.path(&request.path).await?, request.name())
            .await
            .map(|()| Empty {})
    }

    async fn differences(&self, request: &SnapshotRequest) -> Result<Vec<Difference>> {
        self.namespace
            .snapshot_diff(&self.path(&request.path).await?, request.name(), request.new_name())
            .await
    }

    pub(super) async fn diff(&self, request: SnapshotRequest) -> Result<DiffReply> {
        let entries = self.differences(&request).await?.into_iter();
        let entries = entries.map(|difference| diff_reply::Entry {
            label: ["M", "+", "-", "R"][difference.kind() as usize].to_owned(),
            path: difference.path,
            target: difference.target,
        });
        let (from, to) = (request.name().to_owned(), request.new_name().to_owned());
        Ok(DiffReply {
            report: diff_reply::Report { root: request.path, from, to, entries: entries.collect() },
        })
    }

    /// Returns the diff as three lists, from which the client builds the report of [`Self::diff`]. The ids only have to tie each entry to
    /// its directory.
    pub(super) async fn diff_listing(&self, request: SnapshotRequest) -> Result<DiffListingReply> {
        let cursor = diff_listing_reply::Cursor { path: String::new(), index: -1 };
        let mut report =
            diff_listing_reply::Report { is_from_earlier: true, cursor, ..Default::default() };
        for (file_id, it) in (1..).zip(self.differences(&request).await?) {
            let (kind, directory) = (it.kind(), report.modified.last().map_or(0, |it| it.file_id));
            let (list, directory_id) = match kind {
                Kind::Modify => (&mut report.modified, file_id),
                Kind::Create => (&mut report.created, directory),
                Kind::Delete | Kind::Rename => (&mut report.deleted, directory),
            };
            let is_reference = matches!(kind, Kind::Modify | Kind::Rename);
            list.push(diff_listing_reply::Entry {
                path: it.path,
                directory_id,
                is_reference,
                target: it.target,
                file_id,
            });
        }
        Ok(DiffListingReply { report })
    }
}
