//! The disks that this server has open.
//!
//! All connections of one user to one export share an open [`Disk`], so a flush on any of them covers the writes of all.
//! Another user opens the disk separately with their own permissions, as another server would.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use block_volume::{
    BucketStore, Disk, DiskError, DiskMetrics, Disks, JournalFile, JournalOwner, OpenOptions,
    Token, VolumeName,
};
use ozone_client::volume::VolumeScope;
use ozone_client::{ClientError, OzoneClient};
use ozone_daemon::audit::{AuditLog, Entry};
use ozone_gateway::MemoryBudget;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::service::Tasks;

/// A listing ends after this many exports, or buckets.
pub const LISTED_MAX: usize = 1_000;
const RECOVERY_PAUSE: Duration = Duration::from_secs(2);

/// The other end of a connection.
pub struct Client {
    pub address: SocketAddr,
    /// The user from the client's certificate. Without TLS, the client has the permissions of the server's own user.
    pub user: Option<String>,
}

struct Path<'a> {
    volume: &'a str,
    bucket: &'a str,
    name: VolumeName,
    token: Option<Token>,
}

impl<'a> Path<'a> {
    /// `nbd://host/a/b/c` names `a/b/c`, and `nbd://host//a/b/c` names `/a/b/c`.
    fn parse(export: &'a str) -> Result<Self, DiskError> {
        let (path, token) =
            export.split_once(':').map_or((export, None), |(path, token)| (path, Some(token)));
        match path.trim_start_matches('/').split('/').collect::<Vec<_>>()[..] {
            [volume, bucket, name] if token.is_none() || !name.contains('@') => Ok(Self {
                volume,
                bucket,
                name: name.parse()?,
                token: token.map(str::parse).transpose()?,
            }),
            _ => Err(DiskError::Invalid(format!(
                "an export name must be VOLUME/BUCKET/DISK, with :TOKEN or @SNAPSHOT or neither, got {export:?}"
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
    write_order: tokio::sync::Mutex<()>,
    trim_order: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Users {
    /// The number of connections that have the disk open, or wait for it.
    count: usize,
    /// Whether a client has attached. False while only the recovery of its journal has opened the disk.
    has_had_client: bool,
    /// Cancelled when a connection arrives, so that a close does not keep it waiting for compaction.
    hurry: CancellationToken,
}

/// The user with the export's name in its source bucket, and the id of the disk or snapshot, since names can be reused.
type SlotKey = (JournalOwner, String);

pub struct Exports {
    client: OzoneClient,
    audit: Option<Arc<AuditLog>>,
    metrics: Arc<DiskMetrics>,
    slots: Mutex<HashMap<SlotKey, Arc<Slot>>>,
    journals: Option<PathBuf>,
    budget: MemoryBudget,
    tasks: Tasks,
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
    membership: Membership,
}

impl Attachment {
    /// The lock that is held during a write. It is fair, so a waiting write is not overtaken by one on another connection.
    pub fn write_order(&self) -> &tokio::sync::Mutex<()> {
        &self.membership.slot.write_order
    }

    /// The lock that is held during a trim. Trims overtake writes, because the writes may be waiting for the space that a trim frees.
    pub fn trim_order(&self) -> &tokio::sync::Mutex<()> {
        &self.membership.slot.trim_order
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        let mut users = self.slot.users.lock();
        users.count -= 1;
        if users.count == 0 {
            users.hurry = self.exports.tasks.stop.child_token();
            let (exports, slot) = (Arc::clone(&self.exports), Arc::clone(&self.slot));
            self.exports.tasks.spawn(exports.close(self.key.clone(), slot, users.hurry.clone()));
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
        journals: Option<PathBuf>,
        budget: MemoryBudget,
        tasks: Tasks,
    ) -> Arc<Self> {
        Arc::new(Self { client, audit, metrics, slots: Mutex::default(), journals, budget, tasks })
    }

    pub fn count(&self) -> usize {
        self.slots.lock().len()
    }

    fn client_of(&self, user: Option<&str>) -> OzoneClient {
        let proxy = user.map(|user| self.client.for_proxy_user(user));
        proxy.unwrap_or_else(|| self.client.clone())
    }

    async fn disks(client: OzoneClient, volume: &str, bucket: &str) -> Result<Disks, DiskError> {
        Ok(Disks::new(Arc::new(BucketStore::open(client, volume, bucket).await?)))
    }

    /// The size of an export, and whether it is read-only.
    pub async fn describe(&self, client: &Client, export: &str) -> Result<(u64, bool), DiskError> {
        let Path { volume, bucket, name, token } = Path::parse(export)?;
        Self::disks(self.client_of(client.user.as_deref()), volume, bucket)
            .await?
            .find(&name)
            .await?
            .describe(token)
            .await
    }

    /// The disks and snapshots in the buckets that the client may list.
    pub async fn list(&self, client: &Client) -> Result<Vec<String>, DiskError> {
        let (client, page) = (self.client_of(client.user.as_deref()), LISTED_MAX as u32);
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
        let attached = self.try_attach(client.user.as_deref(), export).await;
        let (user, address) =
            (client.user.as_deref().unwrap_or(self.client.user()), client.address);
        match &attached {
            Ok(attachment) => {
                attachment.membership.slot.users.lock().has_had_client = true;
                tracing::info!(export, user, %address, "a client has attached a disk");
            }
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

    /// Opens or joins an export. The lookup checks the user's permissions for each connection, even if the disk is already open.
    async fn try_attach(
        self: &Arc<Self>,
        user: Option<&str>,
        export: &str,
    ) -> Result<Attachment, DiskError> {
        let Path { volume, bucket, name, token } = Path::parse(export)?;
        let store = BucketStore::open(self.client_of(user).for_job(), volume, bucket).await?;
        let export = format!(
            "{}/{name}{}",
            store.path(),
            token.map(|it| format!(":{it}")).unwrap_or_default()
        );
        let volume = Disks::new(Arc::new(store)).find(&name).await?;
        let key = (JournalOwner::new(export, user.map(str::to_owned)), volume.id().to_owned());
        loop {
            let membership = self.join(key.clone());
            let slot = Arc::clone(&membership.slot);
            let mut open = slot.open.lock().await;
            let Some(disk) = open.clone() else {
                let mut options = OpenOptions::default();
                (options.token, options.metrics) = (token, Arc::clone(&self.metrics));
                options.budget = Some(self.budget.clone());
                options.journal =
                    self.journals.as_ref().map(|it| JournalFile::new(it, &key.1, key.0));
                let disk = Arc::clone(open.insert(Arc::new(volume.open(options).await?)));
                return Ok(Attachment { disk, membership });
            };
            let admitted = disk.admit().await;
            if !disk.has_failed() {
                return admitted.map(|()| Attachment { disk, membership });
            }
            // The failed disk gets a new slot. Its existing connections keep the old one, and get errors.
            self.slots.lock().retain(|_, other| !Arc::ptr_eq(other, &slot));
        }
    }

    /// Stores the writes that the previous process has acknowledged, whether or not their clients come back.
    pub fn recover_journals(self: &Arc<Self>) -> std::io::Result<()> {
        for journal in self.journals.as_deref().map_or(Ok(Vec::new()), JournalFile::list)? {
            let recovery = self
                .tasks
                .stop
                .clone()
                .run_until_cancelled_owned(Box::pin(Arc::clone(self).recover(journal)));
            self.tasks.spawn(async { recovery.await.unwrap_or_default() });
        }
        Ok(())
    }

    async fn recover(self: Arc<Self>, journal: JournalFile) {
        let JournalOwner { export, user, .. } = journal.owner();
        loop {
            match self.try_attach(user.as_deref(), export).await {
                Ok(attachment) if journal.is_of(&attachment.membership.key.1) => return,
                Ok(_) | Err(DiskError::NotFound(_)) => return journal.remove_if_empty(),
                Err(error) if error.is_transient() => tokio::time::sleep(RECOVERY_PAUSE).await,
                Err(error) => {
                    return tracing::warn!(export, %error, "failed to recover the journal of a disk");
                }
            }
        }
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
        let may_return = self.tasks.stop.is_cancelled()
            || !slot.users.lock().has_had_client
            || open.as_ref().is_some_and(|disk| disk.awaits_writer());
        let is_unused = || slot.users.lock().count == 0;
        if let Some(disk) = open.take_if(|_| is_unused()).filter(|disk| !disk.has_failed())
            && let Err(error) = disk.close(&hurry, may_return).await
        {
            tracing::warn!(export = key.0.export, %error, "failed to close a disk; the cluster may lack the writes since its last flush");
        }
        let mut slots = self.slots.lock();
        if open.is_none() && is_unused() && slots.get(&key).is_some_and(|it| Arc::ptr_eq(it, &slot))
        {
            slots.remove(&key);
        }
    }

    /// Stops all disks without closing them.
    pub async fn abandon(&self) {
        let slots = std::mem::take(&mut *self.slots.lock());
        for slot in slots.into_values() {
            slot.open.lock().await.take().inspect(|disk| disk.abandon());
        }
    }
}
