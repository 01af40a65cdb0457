//! The calls of a NameNode ([`om_proto::inode`]), for Ozonide's own gateways and commands. They are no stable interface.

use compile_once::compile_once;
use hdds_types::ReplicationConfig;
use om_proto::extended::{Extended, read_result};
use om_proto::inode::{
    Action, CallOrigin, Change, Entry, Location, Query, Question, Reply, Resume,
};
use om_proto::{CreateFileRequest, CreateFileResponse, KeyArgs, OmResponse, Status, blocks};

use super::lease::until_fenced;
use super::writer::put_replication;
use super::{KeyWriter, key_args};
use crate::{ClientError, OzoneClient};

/// How often a request is sent while concurrent changes keep overtaking it.
pub(super) const ATTEMPTS_MAX: u32 = 32;

/// A file that was opened for writing.
#[non_exhaustive]
pub struct OpenedFile {
    /// The file. Its length is the offset at which the writer begins.
    pub entry: Entry,
    /// The writer; `None` if another gateway has served the same call first. [`OzoneClient::resume_inode`] then gives a writer.
    pub writer: Option<KeyWriter>,
    /// The smallest space quota above the file.
    pub space_quota: Option<u64>,
    /// See [`Resume`].
    pub lease_epoch: u64,
    /// The length of the file when the lease was granted.
    pub lease_start: u64,
}

impl OpenedFile {
    fn new(entry: Entry, writer: Option<KeyWriter>, reply: &Reply) -> Self {
        let Reply { space_quota, lease_epoch, lease_start, .. } = *reply;
        Self { entry, writer, space_quota, lease_epoch, lease_start }
    }
}

fn result(response: &OmResponse) -> Result<Reply, ClientError> {
    read_result(response).ok_or(ClientError::Malformed("the reply about an inode"))
}

fn writer_args(change: &Change) -> KeyArgs {
    KeyArgs {
        is_multipart_key: Some(false),
        sort_datanodes: Some(false),
        ..key_args(&change.volume, &change.bucket, &change.path)
    }
}

#[doc(hidden)]
impl OzoneClient {
    /// A client for one write, which takes effect once however many gateways send it with this origin.
    #[must_use]
    pub fn for_call(&self, origin: CallOrigin) -> Self {
        Self { om: self.om.for_call(Some(origin)), ..self.clone() }
    }

    pub async fn read_inode(&self, query: Query) -> Result<Reply, ClientError> {
        result(&self.om.submit(Extended::ReadInode(query).into_request()).await?)
    }

    /// The present path of a file or directory.
    pub async fn locate_inode(
        &self,
        volume: &str,
        bucket: &str,
        id: u64,
    ) -> Result<Location, ClientError> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            match self.read_inode(Query::new(volume, bucket, "", Question::Locate(id))).await {
                Err(error)
                    if error.status() == Some(Status::AtomicWriteConflict)
                        && attempts.next().is_some() => {}
                reply => {
                    return reply?.location.ok_or(ClientError::Malformed("the path of an inode"));
                }
            }
        }
    }

    pub async fn change_inode(
        &self,
        change: &Change,
        origin: Option<CallOrigin>,
    ) -> Result<(), ClientError> {
        self.submit_change(change, None, origin).await.map(drop)
    }

    /// Submits a change. It retries after a conflict, and after recovering an expired lease that is in the way.
    async fn submit_change(
        &self,
        change: &Change,
        file: Option<Box<CreateFileRequest>>,
        mut origin: Option<CallOrigin>,
    ) -> Result<OmResponse, ClientError> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let mut request = Extended::ChangeInode(change.clone()).into_request();
            request.create_file_request.clone_from(&file);
            let response = self.om.for_call(origin).submit(request).await;
            let status = response.as_ref().err().and_then(ClientError::status);
            match status.filter(|_| attempts.next().is_some()) {
                // The retry needs a new origin, since the conflict is in the retry cache too. Every gateway arrives at the same next origin.
                Some(Status::AtomicWriteConflict) => {
                    origin = origin.map(|it| CallOrigin(it.0.wrapping_add(1)))
                }
                Some(Status::KeyUnderLeaseRecovery) => {
                    let Change { volume, bucket, path, .. } = change;
                    Box::pin(self.recover_lease(volume, bucket, path, false)).await?;
                }
                _ => return response,
            }
        }
    }

    /// Creates a file with this replication config, or appends to one.
    #[compile_once]
    pub async fn open_inode(
        &self,
        mut change: Change,
        replication: ReplicationConfig,
        origin: Option<CallOrigin>,
    ) -> Result<OpenedFile, ClientError> {
        let (args, nonce) = (writer_args(&change), rand::random());
        let (lease, mut file) = match &mut change.action {
            Some(Action::Create(create)) => {
                (create.lease.as_mut(), Some(Box::<CreateFileRequest>::default()))
            }
            Some(Action::Append(lease)) => (Some(lease), None),
            _ => return Err(ClientError::Invalid("The change opens no file".to_owned())),
        };
        lease.into_iter().for_each(|it| (it.nonce, it.syncs_block_groups) = (nonce, true));
        file.iter_mut().for_each(|it| put_replication(&mut it.key_args, replication));
        let mut response = self.submit_change(&change, file, origin).await?;
        let mut reply = result(&response)?;
        let (entry, opened) = reply
            .entries
            .pop()
            .zip(response.create_file_response.take())
            .ok_or(ClientError::Malformed("the opened file"))?;
        let key = if !entry.is_open {
            let opening =
                self.opened(args, Default::default(), opened.key_info, opened.id, 0, None);
            Some(Box::pin(opening).await?)
        } else if reply.nonce == nonce {
            Some(Box::pin(self.reopened(args, *opened, true)).await?.0.following(entry.id))
        } else {
            None
        };
        Ok(OpenedFile::new(entry, key.map(KeyWriter::from), &reply))
    }

    /// Continues a file that another gateway was writing for the same client, behind all that has reached the datanodes.
    #[compile_once]
    pub async fn resume_inode(
        &self,
        last_seen: &Location,
        resume: Resume,
    ) -> Result<OpenedFile, ClientError> {
        until_fenced(|| Box::pin(self.try_to_resume(last_seen, resume.clone()))).await
    }

    /// Whether the file is known to have the name in `args` still, but a writer other than `session`, or none.
    pub(super) async fn is_fenced(&self, args: &KeyArgs, inode: u64, session: u64) -> bool {
        let args = key_args(&args.volume_name, &args.bucket_name, &args.key_name);
        let status = self.file_status(KeyArgs { head_op: Some(true), ..args }).await;
        status.ok().and_then(|status| status?.key_info).is_some_and(|file| {
            file.object_id() == inode
                && match om_proto::open_file::writer(&file) {
                    Some(writer) => writer != session,
                    None => om_proto::open_file::Holder::of(&file).is_none(),
                }
        })
    }

    async fn try_to_resume(
        &self,
        last_seen: &Location,
        resume: Resume,
    ) -> Result<OpenedFile, ClientError> {
        let (id, mut attempts) = (resume.id, 1..ATTEMPTS_MAX);
        let Location { volume, bucket, path, .. } = last_seen;
        let mut change = Change::new(volume, bucket, path, Action::Resume(resume));
        let mut response = loop {
            match self.submit_change(&change, None, None).await {
                Err(error)
                    if error.status() == Some(Status::FileNotFound)
                        && attempts.next().is_some() =>
                {
                    change.path = self.locate_inode(volume, bucket, id).await?.path;
                }
                response => break response?,
            }
        };
        let mut reply = result(&response)?;
        let halves =
            response.recover_lease_response.take().and_then(|it| it.key_info.zip(it.open_key_info));
        let (mut entry, (mut visible, open)) =
            reply.entries.pop().zip(halves).ok_or(ClientError::Malformed("the resumed file"))?;
        let key_locations = blocks::written(&visible, &open, |it| self.finalize(it)).await?;
        entry.length = key_locations.iter().map(|block| block.length).sum();
        let id_of_writer = om_proto::open_file::writer(&visible);
        (visible.data_size, visible.key_location_list) =
            (entry.length, vec![om_proto::KeyLocationList { key_locations, ..Default::default() }]);
        let opened =
            CreateFileResponse { key_info: Some(visible), id: id_of_writer, open_version: None };
        let mut key =
            Box::pin(self.reopened(writer_args(&change), opened, false)).await?.0.following(id);
        key.report_with_next_hsync();
        Ok(OpenedFile::new(entry, Some(key.into()), &reply))
    }
}
