//! Replaces the metadata and tags of a key without rewriting its data.

use std::collections::BTreeMap;

use hdds_proto::hdds::KeyValue;
use om_proto::s3::{COMMIT_TIME, VERSION_ID};
use om_proto::{KeyArgs, OmRequest, SetKeyPropertiesRequest, Type};

use super::{Key, key_args};
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient};

impl OzoneClient {
    /// Changes properties (those without a value are removed), replaces the tags and sets the key's times to now, in
    /// one step and only if the key is unchanged. No data move.
    ///
    /// # Errors
    /// `ATOMIC_WRITE_CONFLICT`; `NOT_SUPPORTED_OPERATION` in a bucket with versioning; older Ozone Managers reject
    /// the request. Or see [`ClientError`].
    pub async fn replace_properties(
        &self,
        key: &Key,
        mut changes: BTreeMap<String, Option<String>>,
        tags: BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        // Marks the request. Older Ozone Managers reject this property, and so cannot ignore the generation.
        changes.insert(VERSION_ID.to_owned(), None);
        changes.remove(COMMIT_TIME);
        let summary = &key.summary;
        let replace = SetKeyPropertiesRequest {
            key_args: KeyArgs {
                expected_data_generation: Some(key.generation),
                tags: pairs(tags),
                ..key_args(&summary.volume, &summary.bucket, &summary.name)
            },
            properties: changes.into_iter().map(|(key, value)| KeyValue { key, value }).collect(),
            replaces_tags: Some(true),
            bypass_governance: None,
        };
        let request = OmRequest {
            cmd_type: Type::SetKeyProperties.into(),
            set_key_properties_request: Some(Box::new(replace)),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }
}
