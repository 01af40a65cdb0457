//! Directory markers of LEGACY buckets: empty keys whose names end with a slash.

use om_proto::{OmRequest, RenameKeysArgs, RenameKeysMap, RenameKeysRequest, Status, Type};

use crate::{Bucket, ClientError, OzoneClient};

impl OzoneClient {
    /// Renames a marker; `false` if it is gone or its new name is taken. With `ozone.om.enable.filesystem.paths`,
    /// `RenameKey` removes the slash and finds nothing. `RenameKeys` takes names as they are.
    pub(crate) async fn rename_marker(
        &self,
        bucket: &Bucket,
        from: &str,
        to: &str,
    ) -> Result<bool, ClientError> {
        let pair = RenameKeysMap { from_key_name: from.to_owned(), to_key_name: to.to_owned() };
        let rename_keys_args = RenameKeysArgs {
            volume_name: bucket.volume.clone(),
            bucket_name: bucket.name.clone(),
            rename_keys_map: vec![pair],
        };
        let rename = RenameKeysRequest { rename_keys_args, ..RenameKeysRequest::default() };
        let request = OmRequest {
            cmd_type: Type::RenameKeys.into(),
            rename_keys_request: Some(Box::new(rename)),
            ..Default::default()
        };
        match self.om.submit(request).await {
            Err(error) if error.status() == Some(Status::PartialRename) => Ok(false),
            done => done.map(|_| true),
        }
    }
}
