//! The calls that change nothing.

use std::future::{Ready, ready};
use std::net::SocketAddr;

use ozone_client::fs::FileStatus;

use super::NamenodeCall;
use crate::checksum;
use crate::exception::{Class, Result};
use crate::namespace::{Usage, normalize, split};
use crate::proto::{
    self, AclReply, DatanodesReply, DefaultsReply, Empty, Flag, ListingReply, ListingRequest,
    LocationsReply, LocationsRequest, Number, Permission, QuotaUsageReply, SnapshottableReply,
    StatsReply, StatusReply, SummaryReply, Text, ZonesReply,
};

const SAFE_MODE_GET: u64 = 3;
const HA_ACTIVE: u64 = 1;

impl NamenodeCall<'_> {
    fn caller(&self) -> (&str, SocketAddr) {
        (&self.context.user, self.context.remote)
    }

    /// `name` is empty unless the status is an entry of a directory.
    pub(super) fn encode(&self, status: FileStatus, name: &str) -> proto::FileStatus {
        let is_file = !status.is_directory;
        proto::FileStatus {
            kind: if is_file { 2 } else { 1 },
            name: name.to_owned().into(),
            length: if is_file { status.length } else { 0 },
            permission: Permission { mode: status.mode.into() },
            owner: status.owner,
            group: status.group,
            modification_time: status.modification_time,
            access_time: status.access_time,
            replication: if is_file { status.replication } else { 0 },
            block_size: if is_file { self.namespace.block_bytes } else { 0 },
            locations: None,
            file_id: None,
        }
    }

    pub(super) async fn file_info(&self, path: Text) -> Result<StatusReply> {
        let status = self.namespace.find(&normalize(&path.text)?).await?;
        Ok(StatusReply { status: status.map(|status| self.encode(status, "")) })
    }

    pub(super) async fn located_file_info(&self, path: Text) -> Result<StatusReply> {
        let path = normalize(&path.text)?;
        let Some(found) = self.namespace.find(&path).await? else {
            return Ok(StatusReply::default());
        };
        let is_file = !found.is_directory;
        let mut status = self.encode(found, "");
        if is_file {
            let blocks = self.shared.blocks.locate(self.caller(), &path, 0, u64::MAX).await?;
            (status.length, status.locations) = (blocks.file_length, Some(blocks));
        }
        Ok(StatusReply { status: Some(status) })
    }

    pub(super) async fn listing(&self, request: ListingRequest) -> Result<ListingReply> {
        let path = normalize(&request.path)?;
        let listing = match self
            .namespace
            .list(&path, &String::from_utf8_lossy(&request.start_after))
            .await
        {
            Err(error) if error.class == Class::FileNotFound => return Ok(ListingReply::default()),
            listing => listing?,
        };
        let own =
            request.needs_locations.then(|| self.shared.blocks.own_datanode(self.context.remote));
        let mut entries = Vec::with_capacity(listing.entries.len());
        for entry in listing.entries {
            let locations = match own.as_ref().filter(|_| !entry.is_directory) {
                Some(own) => Some(
                    self.shared.blocks.outline(self.caller(), &entry.path, entry.length, own).await,
                ),
                None => None,
            };
            let name =
                if entry.path == path { String::new() } else { split(&entry.path).1.to_owned() };
            entries.push(proto::FileStatus { locations, ..self.encode(entry, &name) });
        }
        Ok(ListingReply {
            listing: Some(proto::listing_reply::Listing {
                entries,
                remaining: listing.has_more.into(),
            }),
        })
    }

    pub(super) async fn block_locations(
        &self,
        request: LocationsRequest,
    ) -> Result<LocationsReply> {
        let path = normalize(&request.path)?;
        Ok(LocationsReply {
            locations: self
                .shared
                .blocks
                .locate(self.caller(), &path, request.offset, request.length)
                .await?,
        })
    }

    pub(super) async fn is_file_closed(&self, path: Text) -> Result<Flag> {
        Ok(Flag { value: !self.namespace.open(&normalize(&path.text)?).await?.key().is_hsynced() })
    }

    pub(super) async fn content_summary(&self, path: Text) -> Result<SummaryReply> {
        let Usage { summary, name_quota, space_quota } =
            self.namespace.usage(&normalize(&path.text)?).await?;
        let summary = proto::summary_reply::Summary {
            length: summary.length,
            files: summary.files,
            directories: summary.directories,
            quota: name_quota,
            space_consumed: summary.disk_consumed,
            space_quota,
        };
        Ok(SummaryReply { summary })
    }

    pub(super) async fn quota_usage(&self, path: Text) -> Result<QuotaUsageReply> {
        let proto::summary_reply::Summary {
            files,
            directories,
            quota,
            space_consumed,
            space_quota,
            ..
        } = self.content_summary(path).await?.summary;
        Ok(QuotaUsageReply {
            usage: proto::quota_usage_reply::Usage {
                names: files + directories,
                quota,
                space_consumed,
                space_quota,
            },
        })
    }

    pub(super) async fn check_exists(&self, path: Text) -> Result<Empty> {
        self.namespace.status(&normalize(&path.text)?).await.map(|_| Empty {})
    }

    pub(super) async fn preferred_block_size(&self, path: Text) -> Result<Number> {
        self.check_exists(path).await.map(|_| Number { value: self.namespace.block_bytes })
    }

    pub(super) async fn link_target(&self, path: Text) -> Result<Empty> {
        let message = format!("Path {} is not a symbolic link", path.text);
        self.check_exists(path).await.and(Err(Class::Io.with(message)))
    }

    pub(super) async fn acl_status(&self, path: Text) -> Result<AclReply> {
        let FileStatus { owner, group, mode, .. } =
            self.namespace.status(&normalize(&path.text)?).await?;
        Ok(AclReply {
            acl: proto::acl_reply::Acl {
                owner,
                group,
                is_sticky: false,
                permission: Permission { mode: mode.into() },
            },
        })
    }

    /// Clients put the trash of a path into the snapshottable directory above it, which is where Ozone has it.
    pub(super) async fn snapshottable_directories(&self, _: Empty) -> Result<SnapshottableReply> {
        let directories = self.namespace.buckets().await?.into_iter().map(|bucket| {
            let path = bucket.path.clone();
            let (parent, name) = split(&path);
            let parent = if name.is_empty() { "" } else { parent };
            proto::snapshottable_reply::Directory {
                status: self.encode(bucket, name),
                quota: 65_536,
                count: 0,
                parent: parent.to_owned().into(),
            }
        });
        Ok(SnapshottableReply {
            listing: proto::snapshottable_reply::Listing { directories: directories.collect() },
        })
    }

    pub(super) async fn fs_stats(&self, _: Empty) -> Result<StatsReply> {
        let (capacity, used) = self.namespace.space().await?;
        Ok(StatsReply {
            capacity,
            used,
            remaining: capacity.saturating_sub(used),
            ..StatsReply::default()
        })
    }

    pub(super) fn server_defaults(&self, _: Empty) -> Ready<Result<DefaultsReply>> {
        let defaults = proto::defaults_reply::Defaults {
            block_size: self.namespace.block_bytes,
            bytes_per_checksum: checksum::CHUNK_BYTES,
            packet_size: 64 << 10,
            replication: 3,
            buffer_size: 4096,
            trash_minutes: self
                .namespace
                .fs
                .settings()
                .trash_interval_ms
                .max(0)
                .cast_unsigned()
                .div_ceil(60_000),
            checksum_type: checksum::CRC32C,
            has_trash_in_snapshottable_directories: true,
        };
        ready(Ok(DefaultsReply { defaults }))
    }

    pub(super) fn datanode_report(&self, kind: Number) -> Ready<Result<DatanodesReply>> {
        // ALL and LIVE.
        let own = matches!(kind.value, 1 | 2)
            .then(|| self.shared.blocks.own_datanode(self.context.remote));
        ready(Ok(DatanodesReply { datanodes: own.into_iter().collect() }))
    }

    pub(super) fn safe_mode(&self, action: Number) -> Ready<Result<Flag>> {
        ready(match action.value {
            SAFE_MODE_GET => Ok(Flag { value: false }),
            _ => {
                Err(Class::Unsupported
                    .with("The gateway has no safe mode; use `ozone admin safemode`"))
            }
        })
    }

    pub(super) fn ha_state(&self, _: Empty) -> Ready<Result<Number>> {
        ready(Ok(Number { value: HA_ACTIVE }))
    }

    pub(super) fn enclosing_root(&self, _: Empty) -> Ready<Result<Text>> {
        ready(Ok(Text { text: "/".to_owned() }))
    }

    pub(super) fn encryption_zones(&self, _: Empty) -> Ready<Result<ZonesReply>> {
        ready(Ok(ZonesReply { has_more: false }))
    }

    pub(super) fn nothing(&self, _: Empty) -> Ready<Result<Empty>> {
        ready(Ok(Empty {}))
    }
}
