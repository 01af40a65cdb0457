//! The WebHDFS operations that take and return no file data.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use ozone_client::fs::FileStatus;
use ozone_http::axum::body::Body;
use ozone_http::axum::http::header;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::WebHdfsRequest;
use crate::checksum;
use crate::exception::{Class, Exception, Result};
use crate::namespace::{Listing, Namespace, Usage, normalize, split};

const BLOCK_LOCATIONS_MAX: usize = 100_000;
/// Operations of the specification that Ozone has nothing for, by the words in their names.
const UNSUPPORTED: [&str; 9] =
    ["CONCAT", "TRUNCATE", "SYMLINK", "ACL", "XATTR", "POLIC", "QUOTA", "SNAPSHOT", "ECCODECS"];

/// Hadoop's client falls back to older operations after an `IllegalArgumentException`.
fn unknown(method: &str, operation: &str) -> Exception {
    match UNSUPPORTED.iter().any(|word| operation.contains(word)) {
        true => Class::Unsupported
            .with(format!("{operation} is not supported by the Ozonide HttpFS gateway")),
        false => Class::IllegalArgument.with(format!(
            "Invalid value for webhdfs parameter \"op\": {method} has no operation {operation}"
        )),
    }
}

/// `listed` is the path of the request: the suffix of its own status is empty.
fn status_json(namespace: &Namespace, status: &FileStatus, listed: &str) -> Value {
    let of_file = |value: u64| if status.is_directory { 0 } else { value };
    json!({
        "pathSuffix": if status.path == listed { "" } else { split(&status.path).1 },
        "type": if status.is_directory { "DIRECTORY" } else { "FILE" },
        "length": of_file(status.length),
        "owner": status.owner,
        "group": status.group,
        "permission": format!("{:o}", status.mode),
        "accessTime": status.access_time,
        "modificationTime": status.modification_time,
        "blockSize": of_file(namespace.block_bytes),
        "replication": of_file(status.replication.into()),
    })
}

/// `LISTSTATUS` has no pages, so it is streamed.
pub async fn list(namespace: Arc<Namespace>, call: WebHdfsRequest) -> Result<Response> {
    let filter = call.text("filter").map(glob::Pattern::new).transpose();
    let filter =
        filter.map_err(|error| Class::IllegalArgument.with(format!("Invalid filter: {error}")))?;
    let first = namespace.list(&call.path, "").await?;
    let pages = stream::try_unfold(
        (Some(Ok(first)), ""),
        move |(next, mut separator): (Option<std::result::Result<Listing, String>>, _)| {
            let (namespace, path, filter) =
                (Arc::clone(&namespace), call.path.clone(), filter.clone());
            async move {
                let page = match next {
                    None => return Ok::<_, Exception>(None),
                    Some(Ok(page)) => page,
                    Some(Err(after)) => namespace.list(&path, &after).await?,
                };
                let mut text = String::new();
                for entry in page.entries.iter().filter(|entry| {
                    filter.as_ref().is_none_or(|it| it.matches(split(&entry.path).1))
                }) {
                    text += std::mem::replace(&mut separator, ",");
                    text += &status_json(&namespace, entry, &path).to_string();
                }
                let after = page
                    .entries
                    .last()
                    .filter(|_| page.has_more)
                    .map(|last| Err(split(&last.path).1.to_owned()));
                Ok(Some((text, (after, separator))))
            }
        },
    );
    let text = |text: &str| stream::iter([Ok(text.to_owned())]);
    let body = text(r#"{"FileStatuses":{"FileStatus":["#).chain(pages).chain(text("]}}"));
    Ok(([(header::CONTENT_TYPE, "application/json")], Body::from_stream(body)).into_response())
}

async fn block_locations(
    namespace: &Namespace,
    call: &WebHdfsRequest,
    head: &Parts,
) -> Result<Value> {
    let (file, size) = (namespace.open(&call.path).await?, namespace.block_bytes);
    let offset = call.number("offset")?.unwrap_or(0);
    let end =
        offset.saturating_add(call.number("length")?.unwrap_or(u64::MAX).max(1)).min(file.length());
    let name = super::data::authority(head)?;
    let host = name.rsplit_once(':').map_or(name, |(host, _)| host);
    let indexes = if offset < end { offset / size..end.div_ceil(size) } else { 0..0 };
    let blocks = indexes.take(BLOCK_LOCATIONS_MAX).map(|index| {
        json!({
            "offset": index * size, "length": size.min(file.length() - index * size), "corrupt": false,
            "hosts": [host], "names": [name], "topologyPaths": [format!("/default-rack/{name}")], "storageTypes": ["DISK"], "cachedHosts": [],
        })
    });
    Ok(json!({"BlockLocations": {"BlockLocation": blocks.collect::<Vec<_>>()}}))
}

async fn usage(namespace: &Namespace, call: &WebHdfsRequest) -> Result<Value> {
    let Usage { summary, name_quota, space_quota } = namespace.usage(&call.path).await?;
    let mut body = json!({"quota": name_quota, "spaceConsumed": summary.disk_consumed, "spaceQuota": space_quota, "typeQuota": {}});
    if call.operation == "GETQUOTAUSAGE" {
        body["fileAndDirectoryCount"] = (summary.files + summary.directories).into();
        return Ok(json!({ "QuotaUsage": body }));
    }
    body["directoryCount"] = summary.directories.into();
    body["fileCount"] = summary.files.into();
    body["length"] = summary.length.into();
    body["ecPolicy"] = "".into();
    Ok(json!({ "ContentSummary": body }))
}

/// A `GET`. `None` is a response without a body.
pub async fn read(
    namespace: &Namespace,
    call: &WebHdfsRequest,
    head: &Parts,
) -> Result<Option<Value>> {
    let path = &call.path;
    Ok(Some(match call.operation.as_str() {
        "GETFILESTATUS" | "GETFILELINKSTATUS" => {
            json!({"FileStatus": status_json(namespace, &namespace.status(path).await?, path)})
        }
        "LISTSTATUS_BATCH" => {
            let page = namespace.list(path, call.text("startafter").unwrap_or_default()).await?;
            let entries: Vec<Value> =
                page.entries.iter().map(|entry| status_json(namespace, entry, path)).collect();
            let partial = json!({"FileStatuses": {"FileStatus": entries}});
            json!({"DirectoryListing": {"partialListing": partial, "remainingEntries": u8::from(page.has_more)}})
        }
        "GETCONTENTSUMMARY" | "GETQUOTAUSAGE" => usage(namespace, call).await?,
        "GETFILEBLOCKLOCATIONS" => block_locations(namespace, call, head).await?,
        "GETFILECHECKSUM" => {
            let (algorithm, bytes) =
                checksum::of_file(&namespace.open(path).await?, namespace.block_bytes).await?;
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            json!({"FileChecksum": {"algorithm": algorithm, "bytes": hex, "length": bytes.len()}})
        }
        "GETHOMEDIRECTORY" => json!({"Path": format!("/user/{}", namespace.user())}),
        "GETTRASHROOT" => json!({"Path": namespace.trash_root(path)?}),
        "GETSTATUS" => {
            let (capacity, used) = namespace.space().await?;
            json!({"FsStatus": {"capacity": capacity, "used": used, "remaining": capacity.saturating_sub(used)}})
        }
        "GETSERVERDEFAULTS" => json!({"FsServerDefaults": {
            "blockSize": namespace.block_bytes, "bytesPerChecksum": checksum::CHUNK_BYTES, "checksumType": checksum::CRC32C,
            "writePacketSize": 65_536, "replication": 3, "fileBufferSize": 4096, "encryptDataTransfer": false, "keyProviderUri": "",
            "trashInterval": namespace.fs.settings().trash_interval_ms.max(0).cast_unsigned().div_ceil(60_000),
        }}),
        "GETACLSTATUS" => {
            let FileStatus { owner, group, mode, .. } = namespace.status(path).await?;
            json!({"AclStatus": {"owner": owner, "group": group, "permission": format!("{mode:o}"), "stickyBit": false, "entries": []}})
        }
        "GETXATTRS" => namespace.status(path).await.map(|_| json!({ "XAttrs": [] }))?,
        "LISTXATTRS" => namespace.status(path).await.map(|_| json!({ "XAttrNames": "[]" }))?,
        "CHECKACCESS" => return namespace.status(path).await.map(|_| None),
        "GETLINKTARGET" => {
            return namespace
                .status(path)
                .await
                .and(Err(Class::Io.with(format!("Path {path} is not a symbolic link"))));
        }
        other => return Err(unknown("GET", other)),
    }))
}

/// A `PUT`, `POST` or `DELETE`.
pub async fn change(
    namespace: &Namespace,
    method: &str,
    call: &WebHdfsRequest,
) -> Result<Option<Value>> {
    let path = &call.path;
    let boolean = |value: bool| Some(json!({ "boolean": value }));
    match (method, call.operation.as_str()) {
        ("PUT", "MKDIRS") => namespace.mkdirs(path, true).await.map(|()| boolean(true)),
        ("PUT", "RENAME") => {
            let to = normalize(call.required("destination")?)?;
            match call.text("renameoptions").map(str::to_ascii_uppercase) {
                Some(options) => {
                    namespace.move_to(path, &to, options.contains("OVERWRITE")).await.map(|()| None)
                }
                None => namespace.rename(path, &to).await.map(boolean),
            }
        }
        ("DELETE", "DELETE") => {
            namespace.delete(path, call.flag("recursive")?.unwrap_or(false)).await.map(boolean)
        }
        ("PUT", "SETTIMES") => namespace
            .set_times(path, call.time("modificationtime")?, call.time("accesstime")?)
            .await
            .map(|()| None),
        // As over ofs://, these have no effect.
        ("PUT", "SETPERMISSION" | "SETOWNER") => namespace.status(path).await.map(|_| None),
        ("PUT", "SETREPLICATION") => {
            Ok(boolean(namespace.find(path).await?.is_some_and(|status| !status.is_directory)))
        }
        ("PUT", "CREATESNAPSHOT") => Ok(Some(
            json!({"Path": namespace.create_snapshot(path, call.text("snapshotname")).await?}),
        )),
        ("PUT", "RENAMESNAPSHOT") => namespace
            .rename_snapshot(
                path,
                call.required("oldsnapshotname")?,
                call.required("snapshotname")?,
            )
            .await
            .map(|()| None),
        ("DELETE", "DELETESNAPSHOT") => {
            namespace.delete_snapshot(path, call.required("snapshotname")?).await.map(|()| None)
        }
        (_, other) => Err(unknown(method, other)),
    }
}
