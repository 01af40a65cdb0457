//! `truncate` and `concat`. Both edit only lists of blocks: a block can be longer on its datanodes than in a file, so a snapshot
//! keeps reading all that it had.

use om_proto::inode::{Access, property};
use om_proto::{KeyInfo, Status, open_file};
use rustc_hash::FxHashSet;

use super::{Call, Edit, existing_file, rejected};
use crate::FeatureLevel;
use crate::command::file::append::{self, BLOCKS_MAX};
use crate::error::{Failure, OmError};
use crate::namespace::inodes::{Inode, InodePath};
use crate::rows::key::{self, block_of, location_list};
use crate::rows::{attributes, replication, tables};
use crate::rules::conversion::runs;
use crate::rules::reclaim::{self, DeletedRow, ReclaimReason};
use crate::rules::{inheritance, snapshots};

impl Call<'_> {
    fn check_editable(
        &self,
        path: &InodePath,
        verb: &str,
        obstacle: Option<&str>,
    ) -> Result<(), Failure> {
        let file = existing_file(path)?;
        let corrupt = (!key::is_whole(file)).then_some("it is corrupt; run `ozone admin fsck`");
        match obstacle.or(append::content_obstacle(self.bucket, file)).or(corrupt) {
            Some(reason) => {
                rejected(Status::FeatureNotEnabled, format!("Failed to {verb} {path}: {reason}"))
            }
            None => Ok(()),
        }
    }

    pub(super) fn check_truncate(&self, name: &str, length: u64) -> Result<InodePath, Failure> {
        let path = self.resolve(name)?;
        self.may.leaf(&path, Access::WRITE)?;
        self.check_closed(&path, "TRUNCATE_FILE")?;
        let file = existing_file(&path)?;
        self.check_editable(&path, "truncate", append::striping_obstacle(self.ns, file))?;
        if length > file.data_size {
            let message = format!(
                "Cannot truncate to a larger file size. Current size: {}, truncate size: {length}.",
                file.data_size
            );
            return rejected(Status::InvalidRequest, message);
        }
        Ok(path)
    }

    /// Whether `file` can be joined to the `earlier` files of a concat. If only some are erasure-coded, the leader converts them, so only files
    /// of the same kind must have equal replication configs.
    fn can_join(&self, earlier: &[InodePath], file: &KeyInfo) -> bool {
        let is_like = |other: &&KeyInfo| {
            other.ec_replication_config.is_some() == file.ec_replication_config.is_some()
                || !self.ns.has_level(FeatureLevel::ACCOUNT)
        };
        let like = earlier.iter().filter_map(InodePath::file).find(is_like);
        like.is_none_or(|it| replication::of_stored(it) == replication::of_stored(file))
    }

    pub(super) fn check_concat(
        &self,
        name: &str,
        sources: &[String],
    ) -> Result<Vec<InodePath>, Failure> {
        let invalid = |message: String| rejected(Status::InvalidRequest, message);
        let target = self.resolve(name)?;
        self.may.leaf(&target, Access::WRITE)?;
        let head = existing_file(&target)?;
        if open_file::writer(head).is_some() {
            return invalid(format!("concat: target file {target} is under construction"));
        }
        if !(1..BLOCKS_MAX).contains(&sources.len()) {
            return invalid(format!(
                "concat takes 1 to {} sources, got {}",
                BLOCKS_MAX - 1,
                sources.len()
            ));
        }
        let (mut paths, mut count) = (vec![target.clone()], key::blocks(head).count());
        for name in sources {
            let source = self.resolve(name)?;
            self.may.leaf(&source, Access::READ).and_then(|()| self.may.unlink(&source))?;
            let file = existing_file(&source)?;
            count += key::blocks(file).count();
            if file.parent_id != head.parent_id {
                return invalid(format!(
                    "Source file {source} is not in the same directory with the target {target}"
                ));
            } else if source.name == target.name {
                return invalid(format!(
                    "concat: the src file {source} is the same with the target file {target}"
                ));
            } else if open_file::writer(file).is_some() || file.data_size == 0 {
                return invalid(format!(
                    "concat: source file {source} is invalid or empty or underConstruction"
                ));
            } else if !self.can_join(&paths, file) {
                return invalid(format!(
                    "Source file {source} and target file {target} have different replication configs"
                ));
            } else if count > BLOCKS_MAX {
                return invalid(format!(
                    "concat: {target} would have more than {BLOCKS_MAX} blocks"
                ));
            }
            paths.push(source);
        }
        if paths.iter().map(|path| &path.name).collect::<FxHashSet<_>>().len() < paths.len() {
            return invalid("concat: at least two of the source files are the same".to_owned());
        }
        let mut seen = FxHashSet::default();
        for path in &paths {
            let file = existing_file(path)?;
            self.check_editable(
                path,
                "concat",
                file.file_encryption_info.as_ref().map(|_| "it is encrypted"),
            )?;
            if !key::blocks(file).all(|block| seen.insert(block_of(block))) {
                return invalid(format!(
                    "concat: {path} was restored with the blocks of another of the files"
                ));
            }
        }
        Ok(paths)
    }
}

impl Edit<'_, '_, '_> {
    /// Begins the migration of the bucket's snapshots. References to blocks are counted only from the next transaction on, so the client has to
    /// retry its change.
    pub(super) fn begin_migration(&mut self) -> Result<(), Failure> {
        snapshots::migration::begin(self.tx, &self.bucket)?;
        let message = "The bucket has begun to convert its snapshots; retry the request";
        crate::command::set_error(
            self.tx.reply,
            OmError::new(Status::AtomicWriteConflict, message),
        );
        Ok(())
    }

    fn put_content(&mut self, mut file: KeyInfo) -> Result<(), Failure> {
        // As after a restore, Java Ozone would not see that a snapshot has these blocks.
        if snapshots::state_of(self.tx.ns, &self.bucket)?.is_some() {
            snapshots::blocks::share(self.tx.ns, &self.bucket, &file, None)?;
        }
        append::forget_content(&mut file);
        (file.data_size, file.modification_time) =
            (key::length_of(file.latest_blocks()), self.stamp.now);
        self.put_edited(Inode::File(file.into()));
        Ok(())
    }

    pub(super) fn truncate(&mut self, path: &InodePath, length: u64) -> Result<(), Failure> {
        let (mut file, mut left) = (existing_file(path)?.clone(), length);
        if runs::block_to_split(self.tx.ns, &self.bucket, &file, length)?.is_some() {
            return super::conflict(path);
        }
        let Some(list) = file.key_location_list.last_mut().filter(|_| length < file.data_size)
        else {
            return Ok(());
        };
        let cut = Vec::from_iter(list.key_locations.extract_if(.., |block| {
            let is_cut = left == 0;
            if !is_cut {
                block.length = block.length.min(left);
                left -= block.length;
            }
            is_cut
        }));
        if !cut.is_empty() {
            // The removed blocks are queued for deletion under a new object id, because the file keeps its own.
            let (id, data_size) = (self.tx.at.object_id(0), key::length_of(&cut));
            let (key_name, key_location_list) = (path.name.clone(), vec![location_list(0, cut)]);
            let tail = KeyInfo {
                key_name,
                data_size,
                key_location_list,
                object_id: Some(id),
                ..file.clone()
            };
            let row = DeletedRow::new(&self.bucket, &path.name, id);
            reclaim::retire(
                self.tx.ns,
                &row,
                vec![tail],
                ReclaimReason::SupersededBy(&file),
                self.tx.at,
            )?;
        }
        attributes::set(&mut file.metadata, property::GROWTH, None);
        key::set_metadata(&mut file, property::TRUNCATED, &self.tx.at.index.to_string());
        self.put_content(file)
    }

    pub(super) fn concat(
        &mut self,
        target: &InodePath,
        sources: &[InodePath],
    ) -> Result<(), Failure> {
        let mut file = existing_file(target)?.clone();
        for source in sources {
            let source = existing_file(source)?;
            if key::length_of(file.latest_blocks()) == 0 {
                replication::write_to(replication::of_stored(source), &mut file);
            }
            if replication::of_stored(source) != replication::of_stored(&file) {
                return super::conflict(target);
            }
            crate::command::key::open::append(&mut file, source.latest_blocks().to_vec());
            self.tx.ns.remove(&tables::FILE, self.bucket.row_of(source));
        }
        // The growth ends here: a restore of the OM may have cut bytes from the file, and the joined blocks then take their place.
        attributes::set(&mut file.metadata, property::GROWTH, None);
        key::set_metadata(&mut file, property::CONCATENATED, &self.tx.at.index.to_string());
        inheritance::touch(
            self.tx.ns,
            &self.bucket,
            file.parent_id(),
            &file.metadata,
            self.stamp.now,
        )?;
        self.put_content(file)
    }
}
