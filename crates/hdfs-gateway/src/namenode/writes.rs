//! The calls that write files or change the namespace.

use std::future::{Ready, ready};
use std::sync::Arc;

use ozone_client::fs::{CreateOptions, FileStatus};
use ozone_client::key::KeyWriter;
use ozone_daemon::now_ms;

use super::NamenodeCall;
use crate::exception::{Class, Exception, Result};
use crate::leases::{Holder, SOFT_LIMIT};
use crate::namespace::{being_written, normalize};
use crate::proto::{
    self, AbandonBlockRequest, AddBlockRequest, AppendReply, AppendRequest, BlockGrant, BlockReply,
    CompleteRequest, CreateRequest, DeleteRequest, Empty, Flag, FsyncRequest, MkdirsRequest,
    RenameRequest, SetTimesRequest, SnapshotRequest, StatusReply, Text, UpdateBlockRequest,
};

const OVERWRITE: u32 = 2;

impl NamenodeCall<'_> {
    fn holder(&self, client: &str) -> Holder {
        Holder { user: Arc::clone(&self.context.user), client: client.to_owned() }
    }

    /// Leases a file that was just opened to its client.
    async fn lease(
        &self,
        client: &str,
        path: &str,
        writer: KeyWriter,
        length: u64,
    ) -> Result<proto::FileStatus> {
        let now = now_ms().cast_signed();
        let user = self.namespace.user();
        let status = FileStatus {
            length,
            replication: writer.replication().required_nodes() as u32,
            modification_time: now,
            access_time: now,
            mode: 0o666,
            owner: user.to_owned(),
            group: user.to_owned(),
            ..FileStatus::default()
        };
        let id = self
            .shared
            .leases
            .open(self.holder(client), path, self.shared.memory.upload(writer), length)
            .await?;
        Ok(proto::FileStatus { file_id: Some(id), ..self.encode(status, "") })
    }

    /// The client's replication, block size and mode are ignored: the bucket decides.
    pub(super) async fn create(&self, request: CreateRequest) -> Result<StatusReply> {
        let path = normalize(&request.path)?;
        self.shared.leases.check_capacity()?;
        let options = CreateOptions::new(request.flags & OVERWRITE != 0, request.creates_parents);
        let writer = self.namespace.create(&path, options).await?;
        Ok(StatusReply { status: Some(self.lease(&request.client, &path, writer, 0).await?) })
    }

    /// The reply has no last block, so the client begins a new one.
    pub(super) async fn append(&self, request: AppendRequest) -> Result<AppendReply> {
        let (path, leases) = (normalize(&request.path)?, &self.shared.leases);
        leases.check_capacity()?;
        // The Ozone Manager does not see renewals, and would hand over the file of a writer that is alive.
        if !leases.matching(|file, age| file.path == path && age < SOFT_LIMIT).is_empty()
            && self.namespace.open(&path).await?.key().is_hsynced()
        {
            return Err(being_written(&path));
        }
        let (writer, length) = self.namespace.append(&path).await?;
        Ok(AppendReply { status: self.lease(&request.client, &path, writer, length).await? })
    }

    pub(super) async fn add_block(&self, request: AddBlockRequest) -> Result<BlockReply> {
        let file = self.shared.leases.held(
            &self.holder(&request.client),
            &normalize(&request.path)?,
            request.file_id(),
        )?;
        let block = file.add_block(request.previous.as_ref()).await?;
        let grant = BlockGrant { file_id: Some(file.id), ..BlockGrant::default() };
        let own = self.shared.blocks.own_datanode(self.context.remote);
        Ok(BlockReply {
            block: self.shared.blocks.located(block.id, (block.start, 0), vec![own], &grant),
        })
    }

    pub(super) async fn abandon_block(&self, request: AbandonBlockRequest) -> Result<Empty> {
        let file = self.shared.leases.held(
            &self.holder(&request.client),
            &normalize(&request.path)?,
            request.file_id(),
        )?;
        file.abandon_block(request.block.id).await.map(|()| Empty {})
    }

    /// The Go client calls this after each block. Pipelines are never recovered, so the block stays as it is.
    pub(super) fn update_block(&self, request: UpdateBlockRequest) -> Ready<Result<BlockReply>> {
        let own = vec![self.shared.blocks.own_datanode(self.context.remote)];
        let block = self.shared.blocks.located(
            request.block.id,
            (0, request.block.length()),
            own,
            &BlockGrant::default(),
        );
        ready(Ok(BlockReply { block }))
    }

    pub(super) async fn fsync(&self, request: FsyncRequest) -> Result<Empty> {
        let file = self.shared.leases.held(
            &self.holder(&request.client),
            &normalize(&request.path)?,
            request.file_id(),
        )?;
        file.sync().await.map(|()| Empty {})
    }

    pub(super) async fn complete(&self, request: CompleteRequest) -> Result<Flag> {
        let file = self.shared.leases.held(
            &self.holder(&request.client),
            &normalize(&request.path)?,
            request.file_id(),
        )?;
        self.shared
            .leases
            .complete(&file, request.last.as_ref())
            .await
            .map(|()| Flag { value: true })
    }

    pub(super) fn renew_lease(&self, client: Text) -> Ready<Result<Empty>> {
        self.shared.leases.renew(&self.holder(&client.text));
        ready(Ok(Empty {}))
    }

    /// Goes through the Ozone Manager even for a writer at this gateway: it authorizes the call, and the path may have changed.
    pub(super) async fn recover_lease(&self, path: Text) -> Result<Flag> {
        let path = normalize(&path.text)?;
        let writers = self.shared.leases.matching(|file, _| file.path == path);
        if self.namespace.open(&path).await?.key().is_hsynced() {
            Box::pin(self.namespace.fs.recover_lease(&path, true))
                .await
                .map_err(Exception::at(&path))?;
            writers.iter().for_each(|file| self.shared.leases.forget(file));
        }
        Ok(Flag { value: true })
    }

    pub(super) async fn mkdirs(&self, request: MkdirsRequest) -> Result<Flag> {
        self.namespace
            .mkdirs(&normalize(&request.path)?, request.creates_parents)
            .await
            .map(|()| Flag { value: true })
    }

    pub(super) async fn rename(&self, request: RenameRequest) -> Result<Flag> {
        Ok(Flag {
            value: self
                .namespace
                .rename(&normalize(&request.from)?, &normalize(&request.to)?)
                .await?,
        })
    }

    pub(super) async fn rename_exactly(&self, request: RenameRequest) -> Result<Empty> {
        self.namespace
            .move_to(&normalize(&request.from)?, &normalize(&request.to)?, request.overwrites())
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn delete(&self, request: DeleteRequest) -> Result<Flag> {
        Ok(Flag {
            value: self.namespace.delete(&normalize(&request.path)?, request.is_recursive).await?,
        })
    }

    pub(super) async fn set_times(&self, request: SetTimesRequest) -> Result<Empty> {
        self.namespace
            .set_times(&normalize(&request.path)?, request.modification_time, request.access_time)
            .await
            .map(|()| Empty {})
    }

    /// Jobs raise the replication of their jars and ignore the result. A key keeps its replication config.
    pub(super) async fn set_replication(&self, path: Text) -> Result<Flag> {
        let found = self.namespace.find(&normalize(&path.text)?).await?;
        Ok(Flag { value: found.is_some_and(|status| !status.is_directory) })
    }

    pub(super) async fn create_snapshot(&self, request: SnapshotRequest) -> Result<Text> {
        Ok(Text {
            text: self
                .namespace
                .create_snapshot(&normalize(&request.path)?, request.name.as_deref())
                .await?,
        })
    }

    pub(super) async fn rename_snapshot(&self, request: SnapshotRequest) -> Result<Empty> {
        let new_name = request
            .new_name
            .as_deref()
            .ok_or_else(|| Class::IllegalArgument.with("The new name is missing"))?;
        self.namespace
            .rename_snapshot(&normalize(&request.path)?, request.name(), new_name)
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn delete_snapshot(&self, request: SnapshotRequest) -> Result<Empty> {
        self.namespace
            .delete_snapshot(&normalize(&request.path)?, request.name())
            .await
            .map(|()| Empty {})
    }
}
