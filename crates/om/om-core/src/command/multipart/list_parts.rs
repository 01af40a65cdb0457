//! `ListMultiPartUploadParts`: the parts of an upload, by number.

use om_proto::{
    MultipartUploadListPartsRequest, MultipartUploadListPartsResponse, OmResponse, PartInfo,
    PartKeyInfo, Status,
};

use crate::command::Read;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::uploads;
use crate::rows::tables;
use crate::rules::limits::PAGE_BYTES_MAX;
use crate::rules::parts;
use om_proto::s3::CHECKSUM;

pub(crate) fn read(
    request: &MultipartUploadListPartsRequest,
    ns: &Namespace<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let bucket = ns.resolve(&request.volume, &request.bucket)?;
    let name = bucket.key_name(&request.key);
    uploads::check_id(&request.upload_id)?;
    let row = super::row_of(&bucket, &name, &request.upload_id);
    let Some(upload) = ns.get(&tables::MULTIPART_INFO, &row)? else {
        return Err(Failure::new(
            Status::NoSuchMultipartUploadError,
            "No Such Multipart upload exists for this key.",
        ));
    };
    let marker = request.part_numbermarker.unwrap_or(0);
    let max = request.max_parts.unwrap_or(0) as usize;
    let separate = parts::separate(ns, &row, &upload, marker, max.saturating_add(2))?;
    let all = upload.part_key_info_list.iter().chain(&separate);
    let mut later: Vec<&PartKeyInfo> = all.filter(|part| part.part_number > marker).collect();
    later.sort_by_key(|part| part.part_number);
    let mut bytes = 0;
    let fitting = later.iter().take_while(|part| {
        bytes += part.part_name.len() + super::etag(&part.part_key_info).map_or(0, str::len);
        bytes <= PAGE_BYTES_MAX
    });
    // The byte limit always admits one part, so that the client makes progress.
    let page = &later[..later.len().min(max).min(fitting.count().max(1))];
    // If `maxParts` is 0, Java Ozone ignores the marker and reports truncation if any part exists.
    let unseen = if max == 0 { &upload.part_key_info_list[..] } else { &[] };
    let is_truncated = page.len() < later.len() || !unseen.is_empty();
    let returns_all = request.tell_all == Some(true);
    let parts_list = page.iter().map(|part| info(part, returns_all)).collect();
    let next = page.last().filter(|_| is_truncated).map_or(0, |part| part.part_number);
    let mut response = MultipartUploadListPartsResponse {
        next_part_number_marker: Some(next),
        is_truncated: Some(is_truncated),
        parts_list,
        ..MultipartUploadListPartsResponse::default()
    };
    if returns_all {
        let open = uploads::open_key(ns, &bucket, &name, &request.upload_id)?;
        response.upload_properties = open.metadata;
        response.owner = open.owner_name;
    }
    // Report the replication config of the last listed part, or the upload's if the page is empty.
    (response.r#type, response.factor, response.ec_replication_config) = match page.last() {
        Some(part) => {
            let part = &part.part_key_info;
            (Some(part.r#type), part.factor, part.ec_replication_config.clone())
        }
        None => (Some(upload.r#type), upload.factor, upload.ec_replication_config),
    };
    reply.list_multipart_upload_parts_response = Some(Box::new(response));
    Ok(Read::Reply)
}

fn info(part: &PartKeyInfo, with_checksums: bool) -> PartInfo {
    let properties = part.part_key_info.metadata.iter();
    let checksums = properties.filter(|pair| with_checksums && pair.key.starts_with(CHECKSUM));
    PartInfo {
        part_number: part.part_number,
        part_name: part.part_name.clone(),
        modification_time: part.part_key_info.modification_time,
        size: part.part_key_info.data_size,
        e_tag: super::etag(&part.part_key_info).map(str::to_owned),
        checksums: checksums.cloned().collect(),
    }
}
