//! The disks that this server has open.
//!
//! All connections of one user to one disk share an open [`Disk`], so a flush on any of them covers the writes of all.
//! Another user opens the disk with their own rights, and so takes it over as another server would.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use block_volume::{BucketStore, Disk, DiskError, DiskMetrics, Disks, VolumeName};
use ozone_client::volume::VolumeScope;
use ozone_client::{ClientError, OzoneClient};
use ozone_daemon::audit::{AuditLog, Entry};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A listing ends after this many exports, or buckets.
pub const LISTED_MAX: usize = 1_000;

/// The other end of a connection.
pub struct Client {
    pub address: SocketAddr,
    /// From its certificate. Without TLS, it has the rights of the server's own user.
    pub user: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Path {
    volume: String,
    bucket: String,
    name: VolumeName,
}

impl Path {
    /// `nbd://host/a/b/c` names `a/b/c`, and `nbd://host//a/b/c` names `/a/b/c`.
    fn parse(export: &str) -> Result<Self, DiskError> {
        match export.trim_start_matches('/').split('/').collect::<Vec<_>>()[..] {
            [volume, bucket, name] => Ok(Self {
                volume: volume.to_owned(),
                bucket: bucket.to_owned(),
                name: name.parse()?,
            }),
            _ => Err(DiskError::Invalid(format!(
                "an export name must be VOLUME/BUCKET/DISK or VOLUME/BUCKET/DISK@SNAPSHOT, got {export:?}"
            ))),
        }
    }
}

/// One user's use of one disk.
#[derive(Default)]
struct Slot {
    /// Locked while the disk is opened or closed.
    open: tokio::sync::Mutex<Option<Arc<Disk>>>,
    users: Mutex<Users>,
}

#[derive(Default)]
struct Users {
    /// Connections that have the disk, or wait for it.
    count: usize,
    /// Cancelled when a connection arrives, so that a close does not keep it waiting for compaction.
    hurry: CancellationToken,
}

type SlotKey = (Option<String>, Path);

pub struct Exports {
    client: OzoneClient,
    audit: Option<Arc<AuditLog>>,
    metrics: Arc<DiskMetrics>,
    slots: Mutex<HashMap<SlotKey, Arc<Slot>>>,
    closing: TaskTracker,
    stop: CancellationToken,
}

/// Counts a connection as a user of a slot. The last one closes the disk.
struct Membership {
    exports: Arc<Exports>,
    key: SlotKey,
    slot: Arc<Slot>,
}

/// A connection's hold on a disk.
pub struct Attachment {
    pub disk: Arc<Disk>,
    _membership: Membership,
}

impl Drop for Membership {
    fn drop(&mut self) {
        let mut users = self.slot.users.lock();
        users.count -= 1;
        if users.count == 0 {
            users.hurry = self.exports.stop.child_token();
            let (exports, slot) = (Arc::clone(&self.exports), Arc::clone(&self.slot));
            self.exports.closing.spawn(exports.close(self.key.clone(), slot, users.hurry.clone()));
        }
    }
}

fn store_error(error: ClientError) -> DiskError {
    DiskError::Store(error.to_string())
}

impl Exports {
    pub fn new(
        client: OzoneClient,
        audit: Option<Arc<AuditLog>>,
        metrics: Arc<DiskMetrics>,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let (slots, closing) = Default::default();
        Arc::new(Self { client, audit, metrics, slots, closing, stop })
    }

    pub fn count(&self) -> usize {
        self.slots.lock().len()
    }

    fn client_of(&self, client: &Client) -> OzoneClient {
        let proxy = client.user.as_ref().map(|user| self.client.for_proxy_user(user));
        proxy.unwrap_or_else(|| self.client.clone())
    }

    async fn disks(client: OzoneClient, volume: &str, bucket: &str) -> Result<Disks, DiskError> {
        Ok(Disks::new(Arc::new(BucketStore::open(client, volume, bucket).await?)))
    }

    /// The size of an export, and whether it is read-only.
    pub async fn describe(&self, client: &Client, export: &str) -> Result<(u64, bool), DiskError> {
        let Path { volume, bucket, name } = Path::parse(export)?;
        let size = Self::disks(self.client_of(client), &volume, &bucket).await?.size(&name).await?;
        Ok((size, name.snapshot.is_some()))
    }

    /// The disks and snapshots in the buckets that the client may list.
    pub async fn list(&self, client: &Client) -> Result<Vec<String>, DiskError> {
        let (client, page) = (self.client_of(client), LISTED_MAX as u32);
        let (mut names, mut buckets) = (Vec::new(), Vec::new());
        for volume in client
            .list_volumes(&VolumeScope::Cluster, None, None, page)
            .await
            .map_err(store_error)?
        {
            if buckets.len() < LISTED_MAX {
                buckets.extend(
                    client
                        .list_buckets(&volume.name, None, None, page, false)
                        .await
                        .unwrap_or_default(),
                );
            }
        }
        for bucket in buckets.iter().take(LISTED_MAX) {
            let Ok(disks) = Self::disks(client.clone(), &bucket.volume, &bucket.name).await else {
                continue;
            };
            for disk in disks.list().await.unwrap_or_default() {
                let path = format!("{}/{}/{disk}", bucket.volume, bucket.name);
                let snapshots = disks.snapshot_names(&disk).await.unwrap_or_default();
                names.push(path.clone());
                names.extend(snapshots.iter().map(|snapshot| format!("{path}@{snapshot}")));
                if names.len() >= LISTED_MAX {
                    names.truncate(LISTED_MAX);
                    return Ok(names);
                }
            }
        }
        Ok(names)
    }

    /// Opens an export, unless this user has it open here already.
    pub async fn attach(
        self: &Arc<Self>,
        client: &Client,
        export: &str,
    ) -> Result<Attachment, DiskError> {
        let attached = self.try_attach(client, export).await;
        let (user, address) =
            (client.user.as_deref().unwrap_or(self.client.user()), client.address);
        match &attached {
            Ok(_) => tracing::info!(export, user, %address, "a client has attached a disk"),
            Err(error) => tracing::warn!(export, user, %address, %error, "failed to attach a disk"),
        }
        if let Some(audit) = &self.audit {
            audit.note(Entry {
                user: user.into(),
                ip: address.ip().to_string(),
                operation: "ATTACH_DISK".to_owned(),
                parameters: format!("export={}", export.escape_debug()),
                failure: attached.as_ref().err().map(ToString::to_string),
            });
        }
        attached
    }

    async fn try_attach(
        self: &Arc<Self>,
        client: &Client,
        export: &str,
    ) -> Result<Attachment, DiskError> {
        let path = Path::parse(export)?;
        let membership = self.join((client.user.clone(), path.clone()));
        let mut open = membership.slot.open.lock().await;
        let disk = match open.as_ref().filter(|disk| !disk.has_failed()) {
            Some(disk) => Arc::clone(disk),
            None => {
                let disks = Self::disks(self.client_of(client), &path.volume, &path.bucket).await?;
                let disk = disks.open(&path.name, Arc::clone(&self.metrics)).await?;
                Arc::clone(open.insert(Arc::new(disk)))
            }
        };
        drop(open);
        Ok(Attachment { disk, _membership: membership })
    }

    fn join(self: &Arc<Self>, key: SlotKey) -> Membership {
        let mut slots = self.slots.lock();
        let slot = Arc::clone(slots.entry(key.clone()).or_default());
        let mut users = slot.users.lock();
        users.count += 1;
        users.hurry.cancel();
        drop(users);
        Membership { exports: Arc::clone(self), key, slot }
    }

    async fn close(self: Arc<Self>, key: SlotKey, slot: Arc<Slot>, hurry: CancellationToken) {
        let mut open = slot.open.lock().await;
        let is_unused = || slot.users.lock().count == 0;
        if let Some(disk) = open.take_if(|_| is_unused()).filter(|disk| !disk.has_failed())
            && let Err(error) = disk.close(&hurry).await
        {
            let Path { volume, bucket, name } = &key.1;
            tracing::warn!(volume, bucket, disk = %name, %error, "failed to close a disk; writes since its last flush may be lost");
        }
        let mut slots = self.slots.lock();
        if open.is_none() && is_unused() && slots.get(&key).is_some_and(|it| Arc::ptr_eq(it, &slot))
        {
            slots.remove(&key);
        }
    }

    /// Waits until the disks without connections are closed.
    pub async fn closed(&self) {
        self.closing.close();
        self.closing.wait().await;
    }
}
