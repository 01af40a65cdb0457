//! Reads a key of any volume with Ozone's client, as the visitor.

use futures_util::stream;
use om_proto::object::is_encrypted;
use ozone_client::key::Key;
use ozone_client::{ClientError, OzoneClient};
use ozone_gateway::{Download, Share};
use ozone_http::axum::body::Body;
use ozone_http::axum::http::{HeaderMap, StatusCode, header};
use ozone_http::axum::response::IntoResponse;
use s3s::dto::Range;
use serde_json::{Value, json};

use crate::manager::{ask, split};
use crate::reply::{Failure, Reply};

async fn find(client: &OzoneClient, path: &str) -> Result<Key, Failure> {
    let [volume, bucket, name] = split(path);
    let key = ask(client.key(volume, bucket, name, false)).await?;
    if is_encrypted(key.metadata.keys()) {
        let message = format!("{path} has S3's server-side encryption, so only S3 can read it");
        return Err(Failure::bad_request(message));
    }
    Ok(key)
}

pub async fn describe(client: &OzoneClient, path: &str) -> Result<Value, Failure> {
    let Key { summary, metadata, tags, .. } = find(client, path).await?;
    Ok(json!({
        "bytes": summary.data_size,
        "modifiedMs": summary.modification_time,
        "owner": summary.owner,
        "replication": summary.replication.map(|it| it.to_string()),
        "type": metadata.get("Content-Type"),
        "tags": tags,
    }))
}

/// Returns the key's data, or the range that `request` names. `If-Range` and `If-Match` detect a key that has changed.
pub async fn read(client: &OzoneClient, path: &str, request: &HeaderMap, share: Share) -> Reply {
    let key = find(client, path).await?;
    let size = key.summary.data_size;
    let etag = format!("\"{}-{}-{size}\"", key.generation, key.summary.modification_time);
    let is_other = |name| request.get(name).is_some_and(|known| *known != *etag);
    if is_other(header::IF_MATCH) {
        return Err(Failure(StatusCode::PRECONDITION_FAILED, format!("{path} has changed")));
    }
    let wanted = request.get(header::RANGE).filter(|_| !is_other(header::IF_RANGE));
    let wanted = wanted.and_then(|it| Range::parse(it.to_str().ok()?).ok());
    let part = wanted.map(|it| it.check(size)).transpose().map_err(|_| {
        Failure(StatusCode::RANGE_NOT_SATISFIABLE, format!("{path} has only {size} bytes"))
    })?;
    let range = part.clone().unwrap_or(0..size);
    let length = range.end - range.start;
    let reader = ask(client.read(key, range.start, length)).await?;
    let download = Download::new(reader, share, &client.settings().blocks).await?;
    let chunks = stream::try_unfold(download, |mut download| async move {
        let chunk = Box::pin(download.next()).await?;
        Ok::<_, ClientError>(chunk.map(|chunk| (download.attach(chunk), download)))
    });
    let status = if part.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let last = range.end.saturating_sub(1);
    let part =
        part.map(|it| [(header::CONTENT_RANGE, format!("bytes {}-{last}/{size}", it.start))]);
    let headers = [
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
        (header::ETAG, etag),
    ];
    Ok((status, part, headers, Body::from_stream(chunks)).into_response())
}
