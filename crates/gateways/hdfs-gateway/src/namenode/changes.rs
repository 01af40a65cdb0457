//! The calls that change names and the content of closed files.

use om_proto::inode::Creation;

use super::NamenodeCall;
use crate::exception::Result;
use crate::proto::{
    ConcatRequest, DeleteRequest, Empty, Flag, MkdirsRequest, NumberRequest, RenameRequest,
};

impl NamenodeCall<'_> {
    pub(super) async fn mkdirs(&self, request: MkdirsRequest) -> Result<Flag> {
        let creation = Creation {
            mode: request.masked.mode,
            unmasked_mode: request.unmasked.map(|it| it.mode),
            creates_parents: request.creates_parents,
        };
        self.namespace
            .mkdirs(&self.path(&request.path).await?, creation)
            .await
            .map(|()| Flag { value: true })
    }

    pub(super) async fn rename(&self, request: RenameRequest) -> Result<Flag> {
        let (from, to) = (self.path(&request.from).await?, self.path(&request.to).await?);
        Ok(Flag { value: self.namespace.rename(&from, &to).await? })
    }

    pub(super) async fn rename_exactly(&self, request: RenameRequest) -> Result<Empty> {
        let (from, to) = (self.path(&request.from).await?, self.path(&request.to).await?);
        self.namespace
            .move_to(&from, &to, request.overwrites(), request.is_to_trash())
            .await
            .map(|()| Empty {})
    }

    pub(super) async fn delete(&self, request: DeleteRequest) -> Result<Flag> {
        Ok(Flag {
            value: self
                .namespace
                .delete(&self.path(&request.path).await?, request.is_recursive)
                .await?,
        })
    }

    /// Always returns true: no block has to be recovered, so the file is ready at once.
    pub(super) async fn truncate(&self, request: NumberRequest) -> Result<Flag> {
        self.namespace
            .truncate(&self.path(&request.path).await?, request.value.cast_signed())
            .await
            .map(|()| Flag { value: true })
    }

    pub(super) async fn concat(&self, request: ConcatRequest) -> Result<Empty> {
        self.namespace.concat(&request.target, &request.sources).await.map(|()| Empty {})
    }
}
