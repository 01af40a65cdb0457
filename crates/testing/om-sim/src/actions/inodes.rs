//! The calls of a NameNode, as an HDFS gateway sends them.

use anyhow::{Context, Result, ensure};
use om_proto::inode::{
    Access, AclEdit, Action, Change, Create, Creation, Delete, Lease, Location, Names, Owner,
    Query, Question, Quota, Rename, Resume, SetXattr, Xattr, acl_edit,
};
use ozone_client::QUOTA_RESET;
use ozone_client::key::OpenedFile;

use super::{Writer, index_of};
use crate::cluster::config_of;
use crate::oracle::{Id, Leased};
use crate::step::{Nth, Path, Replication, Slot, Units};
use crate::world::{BUCKET, READER, VOLUME, World};

/// The name of a task's HDFS client. Each task has a client of its own.
fn client_of(task: u64) -> String {
    format!("client-{task}")
}

impl World {
    pub async fn change(&self, path: &str, action: Action) -> Result<()> {
        let change = Change::new(VOLUME, BUCKET, path, action);
        self.make_way(&change).await?;
        Ok(self.owner.change_inode(&change, None).await?)
    }

    /// Returns a lease whose hard limit is so short that the next search finds it abandoned.
    fn lease(&self) -> Lease {
        Lease { client: client_of(self.oracle().task), hard_limit_ms: 1, ..Lease::default() }
    }

    async fn open_inode(
        &self,
        path: Path,
        action: Action,
        replication: Replication,
    ) -> Result<OpenedFile> {
        let change = Change::new(VOLUME, BUCKET, path, action);
        Ok(self.owner.open_inode(change, config_of(replication), None).await?)
    }

    fn keep_opened(&self, slot: Slot, opened: OpenedFile, stream: Id) -> Result<()> {
        let key = opened.writer.context("the reply is that of another gateway")?;
        let writer = Writer { sent: opened.entry.length as usize, ..self.writer(key, stream) };
        self.writers.borrow_mut().insert(slot, writer);
        Ok(())
    }

    pub(super) async fn create_inode(
        &self,
        slot: Slot,
        path: Path,
        replication: Replication,
        is_leased: bool,
    ) -> Result<()> {
        let create = Create {
            creation: Some(Creation::standard(false)),
            overwrites: true,
            must_exist: false,
            lease: is_leased.then(|| self.lease()),
        };
        // An erasure-coded file does not support hsync, so its writer is not protected.
        if is_leased && replication != Replication::Ec {
            self.oracle().protect_writer();
        }
        let opened = self.open_inode(path, Action::Create(create), replication).await?;
        let stream = self.oracle().open_with_mode(path);
        if replication == Replication::Ec {
            self.oracle().note_erasure_coded(stream);
        }
        if is_leased {
            self.oracle().acknowledge(stream, 0, false)?;
            self.oracle().lease(stream, path, opened.entry.id, opened.lease_epoch);
        }
        self.keep_opened(slot, opened, stream)
    }

    pub(super) async fn append_inode(&self, slot: Slot, path: Path) -> Result<()> {
        self.oracle().protect_writer();
        let opened =
            self.open_inode(path, Action::Append(self.lease()), Replication::Three).await?;
        let stream = self.oracle().append(path, opened.entry.length)?;
        self.oracle().lease(stream, path, opened.entry.id, opened.lease_epoch);
        self.keep_opened(slot, opened, stream)
    }

    pub(super) async fn resume(&self, slot: Slot, nth: Nth) -> Result<()> {
        let leases = self.oracle().open_leases();
        let (stream, Leased { path, inode, epoch, task }) = leases[index_of(nth, leases.len())?];
        let [volume, bucket, path] = [VOLUME, BUCKET, path].map(str::to_owned);
        let resume = Resume {
            client: client_of(task),
            id: inode,
            lease_epoch: epoch,
            is_first_block: false,
            gateway: epoch,
        };
        self.oracle().protect_writer();
        // A gateway in the Ozone Manager forwards a writer's calls to the one that the lease names.
        let query = Query::new(&volume, &bucket, &path, Question::Writer(inode));
        let is_handed_over = self.oracle().bucket.handed_over.contains(&stream);
        if is_handed_over && self.owner.read_inode(query).await.is_ok_and(|it| it.gateway == 0) {
            let oracle = self.oracle();
            oracle.check_goes_on(oracle.task, stream, Some("the lease has lost its gateway"))?;
        }
        let resumed = self.owner.resume_inode(&Location { volume, bucket, path }, resume).await?;
        self.oracle().check_resumed(stream, resumed.entry.length as usize)?;
        self.oracle().hand_over(stream);
        self.keep_opened(slot, resumed, stream)
    }

    pub(super) async fn truncate(&self, path: Path, length: u64) -> Result<()> {
        self.change(path, Action::Truncate(length)).await?;
        Ok(self.oracle().truncate(path, length as usize)?)
    }

    pub(super) async fn truncate_before_block(&self, path: Path, nth: Nth) -> Result<()> {
        let blocks = self.owner.stored_key(VOLUME, BUCKET, path, false).await?.locations;
        let kept = &blocks[..index_of(nth, blocks.len())?];
        self.truncate(path, kept.iter().map(|block| block.length).sum()).await
    }

    pub(super) async fn concat(
        &self,
        target: Path,
        first: Path,
        second: Option<Path>,
    ) -> Result<()> {
        let names = Vec::from_iter([first].into_iter().chain(second).map(str::to_owned));
        self.change(target, Action::Concat(Names { names: names.clone() })).await?;
        Ok(self.oracle().concat(target, &names)?)
    }

    pub(super) async fn rename_inode(&self, from: Path, to: Path, overwrites: bool) -> Result<()> {
        let rename =
            Rename { to: to.to_owned(), is_exact: overwrites, overwrites, is_to_trash: false };
        self.change(from, Action::Rename(rename)).await?;
        Ok(self.oracle().rename(from, to, overwrites)?)
    }

    pub(super) async fn delete_inode(&self, path: Path) -> Result<()> {
        self.change(path, Action::Delete(Delete { is_recursive: true })).await?;
        self.oracle().delete(path);
        Ok(())
    }

    pub(super) async fn set_mode(&self, path: Path, mode: u32) -> Result<()> {
        self.change(path, Action::SetMode(mode)).await?;
        self.oracle().edit(path, |file| file.mode = Some(mode));
        self.oracle().change_permission(path);
        Ok(())
    }

    /// Changes the owner of a directory. Files are excluded, because the oracle assumes that they belong to their writer, whose overwrites keep their ACLs.
    pub(super) async fn set_owner(&self, path: Path) -> Result<()> {
        ensure!(self.oracle().bucket.live.directories.contains(path), "it is no directory");
        let owner = Owner { user: Some(READER.to_owned()), group: None };
        self.change(path, Action::SetOwner(owner)).await?;
        self.oracle().change_permission(path);
        Ok(())
    }

    pub(super) async fn set_acl(&self, path: Path, bits: u32) -> Result<()> {
        let entries = vec![format!("user:{READER}:{}", Access::from_bits(bits).symbol())];
        let edit = AclEdit { kind: acl_edit::Kind::Modify.into(), entries };
        self.change(path, Action::EditAcl(edit)).await?;
        // With an ACL, the mode shows the mask, so the oracle does not predict it.
        self.oracle().edit(path, |file| file.mode = None);
        self.oracle().change_permission(path);
        Ok(())
    }

    pub(super) async fn enforce_modes(&self, enforces: bool) -> Result<()> {
        self.change("", Action::Enforce(enforces)).await?;
        self.oracle().enforce_modes(enforces);
        Ok(())
    }

    pub(super) async fn limit_names(&self, path: Path, more: u64) -> Result<()> {
        let names = self.oracle().bucket.live.usage(path).names + more;
        let quota = Quota { names: Some(names.cast_signed()), bytes: None };
        self.change(path, Action::SetQuota(quota)).await
    }

    pub(super) async fn limit_space(&self, path: Path, more: Units) -> Result<()> {
        let bytes = self.oracle().bucket.live.usage(path).bytes + more * self.setup.unit_bytes;
        let quota = Quota { names: None, bytes: Some(bytes.cast_signed()) };
        self.change(path, Action::SetQuota(quota)).await
    }

    pub async fn clear_directory_quota(&self, path: &str) -> Result<()> {
        let quota = Quota { names: Some(QUOTA_RESET), bytes: Some(QUOTA_RESET) };
        self.change(path, Action::SetQuota(quota)).await
    }

    pub(super) async fn set_xattr(&self, path: Path, value: Option<u8>) -> Result<()> {
        let name = "user.label".to_owned();
        let action = match value {
            Some(value) => {
                let xattr = Some(Xattr { name, value: Some(vec![value]) });
                Action::SetXattr(SetXattr { xattr, may_create: true, may_replace: true })
            }
            None => Action::RemoveXattr(name),
        };
        self.change(path, action).await?;
        self.oracle().edit(path, |file| file.xattr = value);
        Ok(())
    }
}
