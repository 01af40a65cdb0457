//! The calls of a client that writes a file.

use std::sync::Arc;

use om_proto::inode::{Action, Create, Creation, Lease, Location};
use ozone_client::fs::ResolvedPath;

use super::NamenodeCall;
use crate::exception::{Class, Result, found};
use crate::leases::SOFT_LIMIT;
use crate::namespace::{HSYNC_REQUIRED, Opened, Path, being_written};
use crate::open_file::{FileRef, Holder, OpenFile, Step};
use crate::proto::{
    self, AddBlockRequest, AdditionalNodeRequest, AppendReply, AppendRequest, Block, BlockReply,
    CompleteRequest, CreateRequest, Datanode, Empty, Flag, FsyncRequest, StatusReply, Text,
    UpdateBlockRequest,
};

const CREATE: u32 = 1;
const OVERWRITE: u32 = 2;
/// The create flag that rules out erasure coding. Write-ahead logs set it, because `hflush` does nothing for an erasure-coded file.
const SHOULD_REPLICATE: u32 = 0x80;
/// The limit of failed nodes for one block. Without it, a client would replace failed nodes for as long as it gets new ones.
const FAILED_NODES_MAX: usize = 100;
/// The ids of open files that have no lease in the Ozone Manager. Only this gateway knows these ids.
const LOCAL_IDS: std::ops::Range<u64> = 1 << 62..1 << 63;

impl NamenodeCall<'_> {
    pub(super) fn holder(&self, client: &str) -> Holder {
        Holder { user: Arc::clone(&self.context.user), client: client.to_owned() }
    }

    fn new_lease(&self, client: &str) -> Result<Lease> {
        self.shared.leases.check_capacity()?;
        Ok(Lease {
            client: client.to_owned(),
            hard_limit_ms: self.shared.users.view.lease_hard_limit.as_millis() as u64,
            ..Lease::default()
        })
    }

    /// Adds a file that was just opened to the lease table, and returns its status for the client.
    async fn keep(&self, client: &str, path: Path, opened: Opened) -> Result<proto::FileStatus> {
        let mut status = self.encode(opened.entry.clone());
        if opened.leased.is_none() {
            status.file_id = rand::random_range(LOCAL_IDS);
        }
        let reference = FileRef {
            holder: self.holder(client),
            id: status.file_id,
            path: path.text,
            leased: opened.leased.clone(),
        };
        let file = OpenFile::new(self.shared, reference, Some(opened));
        if file.reference.leased.is_none() {
            file.sync(None, 0, false).await.map_err(|error| match error.class {
                Class::Unsupported => Class::Io.with(HSYNC_REQUIRED),
                _ => error,
            })?;
        }
        self.shared.leases.insert(file);
        Ok(status)
    }

    async fn held(&self, client: &str, path: &str, id: u64) -> Result<Arc<OpenFile>> {
        self.shared.leases.file(self.shared, self.file_ref(client, path, id).await?)
    }

    /// Identifies the caller's open file. Clients name it by the path under which they opened it, and old clients send no id.
    pub(super) async fn file_ref(&self, client: &str, path: &str, mut id: u64) -> Result<FileRef> {
        let (holder, leases) = (self.holder(client), &self.shared.leases);
        let path = match found(self.namespace.resolve(path).await)? {
            Some(path) => path,
            // The path is below `/.reserved/.inodes/ID`, and that inode has been replaced or deleted since.
            None => Path { text: self.namespace.path_of(id).await?, is_raw: false },
        };
        leases.renew(&holder);
        if id == 0 {
            id = match leases
                .matching(|it, _| it.reference.path == path.text && it.reference.holder == holder)
                .pop()
            {
                Some(file) => file.reference.id,
                None => self.namespace.file_id(&self.namespace.status(&path).await?),
            };
        }
        let leased = match self.namespace.fs.resolve_path(&path.text)? {
            ResolvedPath::Key { volume, bucket, key, .. } => {
                Some(Location { volume, bucket, path: key })
            }
            _ => None,
        };
        Ok(FileRef { holder, id, path: path.text, leased })
    }

    /// Creates a file. The client's replication and block size are ignored, because the bucket decides.
    pub(super) async fn create(&self, request: CreateRequest) -> Result<StatusReply> {
        let path = self.namespace.resolve(&request.path).await?;
        let create = Create {
            creation: Some(Creation {
                mode: request.masked.mode,
                unmasked_mode: request.unmasked.map(|it| it.mode),
                creates_parents: request.creates_parents,
            }),
            overwrites: request.flags & OVERWRITE != 0,
            must_exist: request.flags & (CREATE | OVERWRITE) == OVERWRITE,
            lease: Some(self.new_lease(&request.client)?),
        };
        let must_replicate = request.flags & SHOULD_REPLICATE != 0;
        let opened = match self.shared.forwarder {
            Some(_) => {
                self.namespace.open_leased(&path, Action::Create(create), must_replicate).await?
            }
            None => self.namespace.create(&path, create, must_replicate).await?,
        };
        Ok(StatusReply { status: Some(self.keep(&request.client, path, opened).await?) })
    }

    /// Opens a file for appending. The reply has no last block, so the client begins a new one.
    pub(super) async fn append(&self, request: AppendRequest) -> Result<AppendReply> {
        let path = self.namespace.resolve(&request.path).await?;
        let lease = self.new_lease(&request.client)?;
        if self.shared.forwarder.is_some() {
            let opened = self.namespace.open_leased(&path, Action::Append(lease), false).await?;
            return Ok(AppendReply { status: self.keep(&request.client, path, opened).await? });
        }
        let check_unleased = async {
            let writers = self
                .shared
                .leases
                .matching(|file, age| file.reference.path == path.text && age < SOFT_LIMIT);
            if !writers.is_empty() && self.namespace.is_open(&path).await? {
                Err(being_written(&path.text))
            } else {
                Ok(())
            }
        };
        let opened = self.namespace.append(&path, lease, check_unleased).await?;
        Ok(AppendReply { status: self.keep(&request.client, path, opened).await? })
    }

    pub(super) async fn add_block(&self, request: AddBlockRequest) -> Result<BlockReply> {
        let file = self.held(&request.client, &request.path, request.file_id()).await?;
        let start = file.run(self.shared, Step::AddBlock, request.previous.as_ref()).await?;
        Ok(BlockReply {
            block: self
                .shared
                .new_block(&file, start, self.context.remote, &request.excluded)
                .await?,
        })
    }

    /// Returns the block with a replacement node and a token that any gateway accepts. Fails with the cause if the write cannot continue.
    async fn recover_block(
        &self,
        client: &str,
        block: Block,
        mut nodes: Vec<Datanode>,
    ) -> Result<BlockReply> {
        let holder = self.holder(client);
        let file = self.shared.leases.file(self.shared, block.file(holder.clone())?)?;
        file.check(block.epoch())?;
        let others = if file.is_resumable() { &nodes[..] } else { &[] };
        nodes.push(self.shared.replacement(others, self.context.remote).await?);
        Ok(BlockReply { block: self.shared.writable(block, &holder, nodes, None) })
    }

    /// Gives a block a new generation stamp for a pipeline recovery. The Go client also calls this after each block.
    pub(super) async fn update_block(&self, request: UpdateBlockRequest) -> Result<BlockReply> {
        let block =
            Block { generation: request.block.generation.saturating_add(1), ..request.block };
        self.recover_block(&request.client, block, Vec::new()).await
    }

    pub(super) async fn additional_node(
        &self,
        request: AdditionalNodeRequest,
    ) -> Result<BlockReply> {
        match request.failed.len() < FAILED_NODES_MAX {
            true => self.recover_block(&request.client, request.block, request.nodes).await,
            false => Err(Class::Io.with(format!(
                "The data connection for {} has failed {FAILED_NODES_MAX} times",
                request.path
            ))),
        }
    }

    /// Acknowledged data are durable already, so only an hsync with `UPDATE_LENGTH` has work to do.
    pub(super) async fn fsync(&self, request: FsyncRequest) -> Result<Empty> {
        let file = self.held(&request.client, &request.path, request.file_id()).await?;
        // Hadoop's client sends this call with the first hflush in each block.
        file.begin_syncing().await?;
        if request.last_block_length() >= 0 {
            file.update_length(self.shared).await?;
        }
        file.check(None).map(|()| Empty {})
    }

    pub(super) async fn complete(&self, request: CompleteRequest) -> Result<Flag> {
        let file = self.held(&request.client, &request.path, request.file_id()).await?;
        let length = request.last.as_ref().and_then(Block::end);
        let closed = file.run(self.shared, Step::Close, request.last.as_ref()).await;
        if file.is_closed_here() {
            self.shared.leases.forget(&file);
        }
        match closed {
            Err(error)
                if error.class == Class::LeaseExpired
                    && self.is_complete(&file.reference, length).await =>
            {
                Ok(Flag { value: true })
            }
            closed => closed.map(|_| Flag { value: true }),
        }
    }

    /// Whether an earlier attempt of this `complete` call has closed the file. As in HDFS, a first attempt is accepted too if the file is empty.
    async fn is_complete(&self, file: &FileRef, length: Option<u64>) -> bool {
        let text = self.namespace.path_of(file.id).await.unwrap_or_else(|_| file.path.clone());
        self.namespace.file_status(&Path { text, is_raw: false }).await.is_ok_and(|entry| {
            let is_same = [0, file.id].contains(&self.namespace.file_id(&entry))
                && length.is_none_or(|length| length == entry.length);
            !LOCAL_IDS.contains(&file.id)
                && is_same
                && !entry.is_open
                && (self.context.retry_count > 0 || entry.length == 0)
        })
    }

    pub(super) async fn renew_lease(&self, client: Text) -> Result<Empty> {
        self.shared.leases.renew(&self.holder(&client.text));
        self.namespace.renew_lease(&client.text).await.map(|()| Empty {})
    }

    pub(super) async fn recover_lease(&self, path: Text) -> Result<Flag> {
        let path = self.namespace.resolve(&path.text).await?;
        let writers = self.shared.leases.matching(|file, _| {
            file.reference.path == path.text && file.reference.leased.is_none()
        });
        if self.namespace.recover_lease(&path).await? {
            writers.iter().for_each(|file| self.shared.leases.forget(file));
        }
        Ok(Flag { value: true })
    }
}
