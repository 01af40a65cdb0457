//! `mkdirs` and `create`.

use hdds_proto::hdds::KeyValue;
use hdds_types::ReplicationConfig;
use om_proto::inode::{Access, Action, Change, Create, Creation, property};
use om_proto::open_file::Holder;
use om_proto::{CommitKeyRequest, CreateFileRequest, CreateFileResponse, KeyArgs, Status};

use super::{Call, Edit, leases, rejected};
use crate::command::key::open;
use crate::command::{Caller, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::{Inode, InodePath};
use crate::namespace::layout::{Bucket, Walk};
use crate::rows::{acl, attributes, replication, tables};
use crate::rules::object_model::{self, ObjectOperation};
use crate::rules::permissions::{self, Derivation};
use crate::rules::quota::{self, Amount};
use crate::rules::{implicit_directories, inheritance};

fn check_parent(path: &InodePath, creation: &Creation) -> Result<(), Failure> {
    if creation.creates_parents || path.missing() <= 1 {
        return Ok(());
    }
    rejected(
        Status::FileNotFound,
        format!("Parent directory doesn't exist: {}", path.text_at(path.depth - 1)),
    )
}

impl Call<'_> {
    pub(super) fn check_directory(
        &self,
        name: &str,
        creation: &Creation,
    ) -> Result<InodePath, Failure> {
        let path = self.resolve_new(name)?;
        match path.leaf() {
            Some(Inode::File(_)) => {
                rejected(Status::FileAlreadyExists, format!("Path is not a directory: {path}"))?
            }
            Some(_) => self.may.status(&path)?,
            None => self.may.link(&path).and(check_parent(&path, creation))?,
        }
        Ok(path)
    }

    pub(super) fn check_create(&self, name: &str, create: &Create) -> Result<InodePath, Failure> {
        let path = self.resolve_new(name)?;
        self.may.link(&path)?;
        check_parent(&path, &create.creation.unwrap_or_default())?;
        match path.leaf() {
            Some(Inode::File(_)) if create.overwrites => self.may.leaf(&path, Access::WRITE)?,
            Some(Inode::File(_)) => {
                // An Ozone client renews no lease, so it would lose its file to a call that fails anyway.
                if path.file().and_then(Holder::of).is_some() {
                    self.check_closed(&path, "CREATE_FILE")?;
                }
                return rejected(Status::FileAlreadyExists, format!("{path} already exists"));
            }
            Some(_) => rejected(
                Status::FileAlreadyExists,
                format!("{path} already exists as a directory"),
            )?,
            None if create.must_exist => {
                rejected(Status::FileNotFound, format!("Can't overwrite non-existent {path}"))?
            }
            None => {}
        }
        Ok(path)
    }
}

/// Returns the `CreateFileRequest` to log with a change. Only the replication config is taken from the one that the client has sent.
pub(super) fn prepare(
    change: &mut Change,
    sent: Option<Box<CreateFileRequest>>,
    bucket: &Bucket,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Option<Box<CreateFileRequest>>, Failure> {
    let Some(Action::Create(create)) = &mut change.action else { return Ok(None) };
    let KeyArgs { r#type, factor, ec_replication_config, .. } = sent.unwrap_or_default().key_args;
    let mut key_args = KeyArgs {
        volume_name: change.volume.clone(),
        bucket_name: change.bucket.clone(),
        key_name: change.path.clone(),
        owner_name: Some(caller.user.to_owned()),
        expected_data_generation: (!create.overwrites).then_some(open::MUST_BE_ABSENT),
        r#type,
        factor,
        ec_replication_config,
        ..KeyArgs::default()
    };
    open::prepare(&mut key_args, ns, caller, 0)?;
    let is_striped = matches!(
        replication::of_key(&key_args, &bucket.info, ns.agreed)?,
        ReplicationConfig::Ec(_)
    );
    create.lease.take_if(|_| is_striped && !caller.rules.hsync);
    create.lease.iter().try_for_each(|lease| leases::grant(lease, ns, caller))?;
    Ok(Some(Box::new(CreateFileRequest {
        key_args,
        client_id: Some(caller.unique_id),
        ..CreateFileRequest::default()
    })))
}

impl Edit<'_, '_, '_> {
    /// The metadata with the permission of a new inode. New directories pass on the group and the default ACL that they inherit, so the last
    /// existing directory decides for the whole path.
    fn inherited(
        &self,
        path: &InodePath,
        creation: Option<Creation>,
        is_directory: bool,
    ) -> Vec<KeyValue> {
        let model = path
            .ancestors()
            .last()
            .map(|it| inheritance::model(it, &self.bucket))
            .unwrap_or_default();
        let creation =
            creation.unwrap_or(Creation { mode: model.mode, ..Creation::default() }.of_parents());
        vec![KeyValue {
            key: property::PERMISSION.to_owned(),
            value: Some(model.of_child(self.tx.user, creation, is_directory)),
        }]
    }

    /// Creates the missing parents of a path. Without a `creation`, they get the mode of the directory above them.
    fn create_parents(
        &mut self,
        path: &InodePath,
        creation: Option<Creation>,
        args: &KeyArgs,
    ) -> Result<Walk, Failure> {
        let walk = self.bucket.walk(self.tx.ns, &path.name, true)?;
        walk.check_depth()?;
        quota::check(
            self.tx.ns,
            &self.bucket.info,
            Amount::new(0, path.missing() as u64),
            Amount::default(),
        )?;
        if !walk.missing.is_empty() {
            let metadata = self.inherited(path, creation, true);
            walk.put_missing(self.tx.ns, &self.bucket, self.tx.user, args, &metadata, self.tx.at)?;
        }
        Ok(walk)
    }

    pub(super) fn make_directory(
        &mut self,
        path: &InodePath,
        creation: Creation,
    ) -> Result<(), Failure> {
        if let Some(directory) = path.leaf() {
            if implicit_directories::is_marked(directory.metadata()) {
                self.put_edited(directory.clone());
            }
            return Ok(());
        }
        let (user, group) = (self.tx.user, &self.stamp.primary_group);
        let acls = [acl::of_user(user)]
            .into_iter()
            .chain((!group.is_empty()).then(|| acl::of_group(group)))
            .collect();
        let args = KeyArgs { acls, owner_name: Some(user.to_owned()), ..self.args(path) };
        let walk = self.create_parents(path, Some(creation.of_parents()), &args)?;
        let metadata = self.inherited(path, Some(creation), true);
        walk.put_folder(self.tx.ns, &self.bucket, user, &args, &metadata, self.tx.at)
    }

    /// Opens a new file. With a lease, the file is left as a first hsync leaves it. An overwrite creates a new inode.
    pub(super) fn create(
        &mut self,
        path: &InodePath,
        create: &Create,
        request: CreateFileRequest,
    ) -> Result<(), Failure> {
        let (client_id, mut args, at) = (request.client_id(), request.key_args, self.tx.at);
        open::check_encrypted(&self.bucket.info, &args)?;
        let config = replication::of_key(&args, &self.bucket.info, self.tx.ns.agreed)?;
        let walk = self.create_parents(path, None, &args)?;
        args.metadata = self.inherited(path, Some(create.creation.unwrap_or_default()), false);
        create.lease.iter().for_each(|it| self.holder(it, 0).write_to(&mut args.metadata));
        let own = path.file().filter(|it| it.owner_name() == self.tx.user);
        let acls = match own {
            Some(_) => Vec::new(),
            None => object_model::new_acls(self.tx.ns, &self.bucket, &walk, self.tx.user, &args)?,
        };
        let (mut key, _) = open::new_key(args, acls, at);
        if let Some(own) = own {
            let derivation = Derivation::Replacement(ObjectOperation::OverwriteOwn);
            permissions::derive(&self.bucket, &mut key, own, derivation);
            // The creation time stays, as after an owner's overwrite through any API, and so cannot serve as the access time.
            attributes::set(
                &mut key.metadata,
                property::ACCESS_TIME,
                Some(key.creation_time.to_string()),
            );
            key.creation_time = own.creation_time;
        }
        (key.object_id, key.parent_id) =
            (Some(walk.object_id(&self.bucket, at)), Some(walk.parent_id(at)));
        replication::write_to(config, &mut key);
        self.tx.ns.put_new(
            &tables::OPEN_FILE,
            tables::with_id(&walk.row(&self.bucket, at), client_id),
            &key,
        );
        if create.lease.is_some() {
            CommitKeyRequest {
                key_args: self.args(path),
                client_id,
                hsync: Some(true),
                ..CommitKeyRequest::default()
            }
            .apply(self.tx)?;
        }
        self.reply_opened(path, &key, create.lease.as_ref().map_or(0, |it| it.nonce));
        // The retry cache keeps only short replies through a restart.
        (key.acls, key.metadata) = (Vec::new(), Vec::new());
        self.tx.reply.create_file_response = Some(Box::new(CreateFileResponse {
            key_info: Some(key),
            id: Some(client_id),
            open_version: Some(0),
        }));
        Ok(())
    }
}
