//! `ListMultipartUploads`: uploads in progress, by key name and then by upload id.
//!
//! Their rows are `NAME/ID`, which sort differently: the rows of `a` follow those of `a-b` and lie
//! among those of `a/b`. So a page keeps the uploads that sort first so far, and the scan continues
//! until no later row can sort before them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use om_proto::{
    ListMultipartUploadsRequest, ListMultipartUploadsResponse, MultipartUploadInfo, OmResponse,
};
use ozone_db::DbError;

use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::namespace::uploads;
use crate::rows::{names, tables};
use crate::rules::limits::PAGE_BYTES_MAX;
use crate::rules::rights;

/// Bytes of an upload in a response, without its name and id.
const UPLOAD_BYTES: usize = 160;

pub(crate) fn read(
    request: &ListMultipartUploadsRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let bucket = ns.resolve(&request.volume, &request.bucket)?;
    let front = bucket.flat_row("");
    let row_of = |name: &str| [front.as_slice(), name.as_bytes()].concat();
    let (prefix, start) = (row_of(&request.prefix), row_of(request.key_marker()));
    let (mut page, mut malformed) = (Page::new(request), None);
    ns.scan_prefix(tables::MULTIPART_INFO.slot, &prefix, Some(&start), &mut |row, value| {
        let text = row.get(front.len()..).and_then(|text| std::str::from_utf8(text).ok());
        let Some(text) = text else { return ControlFlow::Continue(()) };
        if page.end.as_deref().is_some_and(|end| text >= end) {
            return ControlFlow::Break(());
        }
        let Some((name, id)) = text.rsplit_once('/') else { return ControlFlow::Continue(()) };
        if page.wants(key_name(name), id) {
            match upload(&bucket, (key_name(name), id), row, value) {
                Ok(upload) => page.insert(upload),
                Err(error) => {
                    malformed = Some(error);
                    return ControlFlow::Break(());
                }
            }
        }
        ControlFlow::Continue(())
    })?;
    if let Some(error) = malformed {
        return Err(error.into());
    }
    let is_truncated = page.next.is_some();
    let mut uploads: Vec<MultipartUploadInfo> = page.uploads.into_values().collect();
    if caller.rules.checks_modes(&bucket) {
        let directories = uploads.iter().map(|it| names::parent(&it.key_name).unwrap_or_default());
        rights::check_listable(directories.collect(), &bucket, ns, caller)?;
    }
    if request.tell_owners == Some(true) {
        for upload in &mut uploads {
            let open = uploads::open_key(ns, &bucket, &upload.key_name, &upload.upload_id);
            upload.owner = open.ok().and_then(|open| open.owner_name);
        }
    }
    let last = uploads.last().filter(|_| is_truncated);
    reply.list_multipart_uploads_response = Some(Box::new(ListMultipartUploadsResponse {
        is_truncated: Some(is_truncated),
        next_key_marker: Some(last.map_or_else(String::new, |last| last.key_name.clone())),
        next_upload_id_marker: Some(last.map_or_else(String::new, |last| last.upload_id.clone())),
        uploads_list: uploads,
    }));
    Ok(Read::Reply)
}

/// The key `/` is stored under the empty name.
fn key_name(stored: &str) -> &str {
    if stored.is_empty() { "/" } else { stored }
}

fn upload(
    bucket: &Bucket,
    (name, id): (&str, &str),
    row: &[u8],
    value: &[u8],
) -> Result<MultipartUploadInfo, DbError> {
    let upload = tables::MULTIPART_INFO.decode(row, value.to_vec().into())?;
    Ok(MultipartUploadInfo {
        volume_name: bucket.info.volume_name.clone(),
        bucket_name: bucket.info.bucket_name.clone(),
        key_name: name.to_owned(),
        upload_id: id.to_owned(),
        creation_time: upload.creation_time,
        r#type: upload.r#type,
        factor: upload.factor,
        ec_replication_config: upload.ec_replication_config,
        owner: None,
    })
}

/// The first uploads after the request's markers, in listing order, among the rows scanned so far.
struct Page<'a> {
    request: &'a ListMultipartUploadsRequest,
    /// The uploads, keyed by key name and upload id.
    uploads: BTreeMap<(String, String), MultipartUploadInfo>,
    bytes: usize,
    /// The first upload, in listing order, that did not fit into the page.
    next: Option<(String, String)>,
    /// The row at which the scan can stop, without volume and bucket.
    end: Option<String>,
}

impl<'a> Page<'a> {
    fn new(request: &'a ListMultipartUploadsRequest) -> Self {
        Self { request, uploads: BTreeMap::new(), bytes: 0, next: None, end: None }
    }

    fn wants(&self, name: &str, id: &str) -> bool {
        let marker = (self.request.key_marker(), self.request.upload_id_marker().trim());
        let is_behind = if marker.1.is_empty() { name > marker.0 } else { (name, id) > marker };
        let fits = self.next.as_ref().is_none_or(|next| (name, id) < (&*next.0, &*next.1));
        is_behind && fits && name.starts_with(&self.request.prefix)
    }

    fn insert(&mut self, upload: MultipartUploadInfo) {
        let bytes = |(name, id): &(String, String)| name.len() + id.len() + UPLOAD_BYTES;
        let position = (upload.key_name.clone(), upload.upload_id.clone());
        self.bytes += bytes(&position);
        self.uploads.insert(position, upload);
        while self.is_overfull()
            && let Some((last, _)) = self.uploads.pop_last()
        {
            self.bytes -= bytes(&last);
            self.end = Some(self.end_of_scan(&last.0));
            self.next = Some(last);
        }
    }

    /// Whether the page exceeds its row or byte limit. Clients that do not paginate get all
    /// uploads.
    fn is_overfull(&self) -> bool {
        let count_max = usize::try_from(self.request.max_uploads()).unwrap_or(0);
        let count = self.uploads.len();
        self.request.with_pagination()
            && (count > count_max || count > 1 && self.bytes > PAGE_BYTES_MAX)
    }

    /// The row before which all uploads of `name` and of smaller names lie. A smaller name has rows
    /// after those of `name` only if `name` extends it with a character up to `/`.
    fn end_of_scan(&self, name: &str) -> String {
        let stems = name.match_indices(|c| c <= '/').map(|(end, _)| &name[..end]);
        let mut listed = stems.filter(|stem| {
            key_name(stem).starts_with(&self.request.prefix)
                && key_name(stem) >= self.request.key_marker()
        });
        // `0` is the byte after `/`, so this bound follows all rows of the name.
        format!("{}0", listed.next().unwrap_or(name))
    }
}
