//! Resolves directory object ids to paths. In an FSO bucket, the Ozone Manager reports only the
//! parent directory's id for an open file.

use std::collections::{BTreeSet, HashMap, VecDeque};

use om_proto::{InfoBucketRequest, ListStatusRequest, OmRequest, Status, Type};

use crate::key::key_args;
use crate::{ClientError, OzoneClient, paging};

impl OzoneClient {
    /// Returns the paths of the bucket's directories whose ids are in `wanted`, without a trailing
    /// slash; the bucket's own path is empty. There is no index by id, so this walks the tree with
    /// at most `requests_max` requests, and some ids may stay unresolved.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn directory_names(
        &self,
        volume: &str,
        bucket: &str,
        wanted: &BTreeSet<u64>,
        requests_max: u32,
    ) -> Result<HashMap<u64, String>, ClientError> {
        let mut found = HashMap::new();
        let top = self.bucket_id(volume, bucket).await?;
        found.extend(wanted.contains(&top).then(|| (top, String::new())));
        let mut queue = VecDeque::from([String::new()]);
        let mut requests = 0;
        while let Some(directory) = queue.pop_front() {
            let mut start = String::new();
            while found.len() < wanted.len() && requests < requests_max {
                requests += 1;
                let children = self.children(volume, bucket, &directory, &start).await?;
                let Some((last, ..)) = children.last() else { break };
                start = paging::behind(last);
                for (name, id) in children {
                    let Some(id) = id else { continue };
                    if wanted.contains(&id) {
                        found.insert(id, name.clone());
                    }
                    queue.push_back(name);
                }
            }
        }
        Ok(found)
    }

    async fn bucket_id(&self, volume: &str, bucket: &str) -> Result<u64, ClientError> {
        let info =
            InfoBucketRequest { volume_name: volume.to_owned(), bucket_name: bucket.to_owned() };
        let request = OmRequest {
            cmd_type: Type::InfoBucket.into(),
            info_bucket_request: Some(Box::new(info)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let info = response.info_bucket_response.take().and_then(|found| found.bucket_info);
        info.and_then(|info| info.object_id).ok_or(ClientError::Malformed("the id of the bucket"))
    }

    /// Lists one page of a directory, as full names with the object id of each subdirectory.
    async fn children(
        &self,
        volume: &str,
        bucket: &str,
        directory: &str,
        start: &str,
    ) -> Result<Vec<(String, Option<u64>)>, ClientError> {
        let request = |rows: u32| OmRequest {
            cmd_type: Type::ListStatus.into(),
            list_status_request: Some(Box::new(ListStatusRequest {
                key_args: key_args(volume, bucket, directory),
                recursive: false,
                start_key: start.to_owned(),
                num_entries: rows.into(),
                allow_partial_prefix: Some(false),
            })),
            ..Default::default()
        };
        let mut response = match self.om.submit_page(self.settings.list_page, request).await {
            // The directory was deleted during the walk.
            Err(error) if error.status() == Some(Status::FileNotFound) => return Ok(Vec::new()),
            other => other?,
        };
        let statuses =
            response.list_status_response.take().map(|page| page.statuses).unwrap_or_default();
        let child = |status: om_proto::OzoneFileStatusProto| {
            let is_directory = status.is_directory.unwrap_or_default();
            let info = status.key_info?;
            let name = info.key_name.trim_end_matches('/').to_owned();
            Some((name, info.object_id.filter(|_| is_directory)))
        };
        Ok(statuses.into_iter().filter_map(child).collect())
    }
}
