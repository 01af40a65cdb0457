//! Opens a key at the OM, and builds its writer from the response.

use std::collections::BTreeMap;

use compile_once::compile_once;
use hdds_client::{Chunk, ExcludeList};
use om_proto::abort::OpenKeyId;
use om_proto::inode::property;
use om_proto::{
    CreateFileRequest, CreateFileResponse, CreateKeyRequest, KeyArgs, KeyInfo, OmRequest, Type,
};

use super::{OpenKey, Secret};
use crate::key::abort::AbortOnDrop;
use crate::key::encryption::Cipher;
use crate::key::gdpr::Encryptor;
use crate::key::location;
use crate::key::retries::Retries;
use crate::key::writer::put_replication;
use crate::{ClientError, OzoneClient};

impl OzoneClient {
    /// Opens a key with the `CreateKey` arguments `create`. `args` is reused in all later requests
    /// for the key.
    #[compile_once]
    pub(in crate::key) async fn open_key(
        &self,
        args: KeyArgs,
        create: KeyArgs,
        metadata: BTreeMap<String, String>,
        gdpr: Option<Encryptor>,
    ) -> Result<OpenKey, ClientError> {
        let request = OmRequest {
            cmd_type: Type::CreateKey.into(),
            create_key_request: Some(Box::new(CreateKeyRequest {
                key_args: KeyArgs {
                    knows_encryption: create.is_multipart_key().then_some(true),
                    ..create
                },
                ..Default::default()
            })),
            ..Default::default()
        };
        let mut response = self.om.submit_patiently(request).await?;
        let created =
            response.create_key_response.take().ok_or(ClientError::Malformed("createKey"))?;
        let version = created.open_version.unwrap_or_default();
        let opened = self.opened(args, metadata, created.key_info, created.id, version, gdpr);
        let upload_properties = crate::volume::metadata(created.upload_properties);
        Ok(OpenKey { upload_properties, ..opened.await? })
    }

    /// Opens a file for writing with a `CreateFile` request.
    #[compile_once]
    pub(in crate::key) async fn open_file(
        &self,
        args: KeyArgs,
        create: CreateFileRequest,
        metadata: BTreeMap<String, String>,
    ) -> Result<OpenKey, ClientError> {
        let request = OmRequest {
            cmd_type: Type::CreateFile.into(),
            create_file_request: Some(Box::new(create)),
            ..Default::default()
        };
        let mut response = self.om.submit_patiently(request).await?;
        let created =
            response.create_file_response.take().ok_or(ClientError::Malformed("createFile"))?;
        let version = created.open_version.unwrap_or_default();
        self.opened(args, metadata, created.key_info, created.id, version, None).await
    }

    /// Builds the writer of a file that the OM has opened for append, and returns the file's
    /// length. The existing blocks count as already synced by this writer.
    ///
    /// If the KMS fails, a file with a new lease is closed: its client would otherwise renew the lease along with its others.
    pub(in crate::key) async fn reopened(
        &self,
        args: KeyArgs,
        opened: CreateFileResponse,
        is_new_lease: bool,
    ) -> Result<(OpenKey, u64), ClientError> {
        let version = opened.open_version();
        let mut info = opened.key_info.ok_or(ClientError::Malformed("keyInfo"))?;
        let blocks = info.key_location_list.pop().unwrap_or_default().key_locations;
        let (length, encryption) = (info.data_size, info.file_encryption_info.take());
        let is_merged = info.metadata.iter().any(|pair| pair.key == property::GROWTH);
        let mut key =
            self.opened(args, BTreeMap::new(), Some(info), opened.id, version, None).await?;
        if let Some(abort) = key.abort.take() {
            abort.unless_committed(async { Ok(()) }).await?;
        }
        key.done = blocks.iter().map(|block| (location(block).block, block.length)).collect();
        key.length = blocks.iter().map(|block| block.length).sum();
        key.synced_blocks = Some(key.done.len());
        (key.blocks_before_append, key.is_merged) = (key.synced_blocks, is_merged);
        if let Some(encryption) = encryption {
            let data_key = Box::pin(self.data_key(&encryption)).await;
            let cipher = data_key.and_then(|key| Cipher::new(&key, &encryption.iv));
            if cipher.is_err()
                && is_new_lease
                && let Err(error) = Box::pin(key.close()).await
            {
                tracing::warn!(%error, "failed to close a file whose key the KMS did not decrypt");
            }
            let mut cipher = Box::new(cipher?);
            cipher.seek(length);
            key.secret = Secret::Bucket(cipher);
        }
        Ok((key, length))
    }

    /// Builds the writer of a key from the OM's response to opening it.
    pub(in crate::key) async fn opened(
        &self,
        mut args: KeyArgs,
        metadata: BTreeMap<String, String>,
        info: Option<KeyInfo>,
        session: Option<u64>,
        version: u64,
        gdpr: Option<Encryptor>,
    ) -> Result<OpenKey, ClientError> {
        let info = info.ok_or(ClientError::Malformed("keyInfo"))?;
        let session = session.ok_or(ClientError::Malformed("the session of the open key"))?;
        let abort = Some(Box::new(AbortOnDrop::new(self, OpenKeyId::new(&info, session))));
        let ec = info.ec_replication_config.as_ref();
        let replication = hdds_proto::convert::replication(info.r#type, info.factor, ec)
            .ok_or(ClientError::Malformed("a known replication config"))?;
        crate::replication::check_writable(replication)?;
        put_replication(&mut args, replication);
        let secret = match &info.file_encryption_info {
            Some(file) => {
                let iv = info.part_iv.as_ref().unwrap_or(&file.iv);
                Secret::Bucket(Box::new(Cipher::new(&Box::pin(self.data_key(file)).await?, iv)?))
            }
            None => gdpr.map(Box::new).map_or(Secret::None, Secret::Gdpr),
        };
        let newest = info.key_location_list.last();
        // Blocks of other versions are those of the key that is overwritten.
        let reserved = newest
            .map(|list| &list.key_locations[..])
            .unwrap_or_default()
            .iter()
            .filter(|block| block.create_version.unwrap_or_default() == version)
            .map(location)
            .collect();
        Ok(OpenKey {
            session,
            secret,
            reserved,
            abort,
            client: self.clone(),
            args,
            replication,
            metadata,
            current: None,
            done: Vec::new(),
            length: 0,
            to_sync: None,
            buffer: Chunk::default(),
            upload_properties: BTreeMap::new(),
            exclude: ExcludeList::default(),
            retries: Retries::default(),
            synced_blocks: None,
            epoch_changes: self.om.epoch_changes(),
            watch: None,
            blocks_before_append: None,
            is_merged: false,
            inode: None,
            is_incomplete: false,
        })
    }
}
