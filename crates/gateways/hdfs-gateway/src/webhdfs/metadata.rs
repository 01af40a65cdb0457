//! The WebHDFS operations that take and return no file data.

use futures_util::{StreamExt, stream};
use om_proto::inode::{Access, Action, Entry, Owner, STICKY};
use ozone_http::axum::body::Body;
use ozone_http::axum::http::header;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::call::invalid;
use super::{WebHdfsRequest, blocks, directories};
use crate::checksum;
use crate::exception::{Class, Exception, Result};
use crate::namespace::{Listing, Namespace, Path, split};

/// Words in the names of the specified operations that Ozone has no equivalent for.
const UNSUPPORTED: [&str; 5] = ["SYMLINK", "POLIC", "QUOTA", "SNAPSHOT", "ECCODECS"];

/// Returns the error for an operation that is not served. Hadoop's client falls back to older operations after an `IllegalArgumentException`.
fn unknown(method: &str, operation: &str) -> Exception {
    match UNSUPPORTED.iter().any(|word| operation.contains(word)) {
        true => Class::Unsupported
            .with(format!("{operation} is not supported by the Ozonide HttpFS gateway")),
        false => Class::IllegalArgument.with(format!(
            "Invalid value for webhdfs parameter \"op\": {method} has no operation {operation}"
        )),
    }
}

pub(super) fn status_json(namespace: &Namespace, entry: &Entry) -> Value {
    let mut status = json!({
        "pathSuffix": entry.name,
        "type": if entry.is_directory { "DIRECTORY" } else { "FILE" },
        "length": entry.length,
        "owner": entry.owner,
        "group": entry.group,
        "permission": format!("{:o}", entry.mode),
        "accessTime": entry.access_time,
        "modificationTime": entry.modification_time,
        "blockSize": if entry.is_directory { 0 } else { namespace.block_bytes },
        "replication": entry.replication,
        "fileId": namespace.file_id(entry).cast_signed(),
        "childrenNum": entry.children.map_or(-1, i64::from),
        "storagePolicy": 0,
    });
    for (flag, _) in [("aclBit", !entry.acl.is_empty()), ("snapshotEnabled", entry.is_root)]
        .into_iter()
        .filter(|it| it.1)
    {
        status[flag] = true.into();
    }
    status
}

/// Serves `LISTSTATUS`. It has no pagination, so the response is streamed.
pub async fn list(namespace: Namespace, call: WebHdfsRequest) -> Result<Response> {
    let filter = call.text("filter").map(glob::Pattern::new).transpose();
    let filter =
        filter.map_err(|error| Class::IllegalArgument.with(format!("Invalid filter: {error}")))?;
    let path = namespace.resolve(&call.path).await?;
    let first = namespace.list(&path, "").await?;
    let pages = stream::try_unfold(
        (Some(Ok(first)), ""),
        move |(next, mut separator): (Option<std::result::Result<Listing, String>>, _)| {
            let (namespace, path, filter) = (namespace.clone(), path.clone(), filter.clone());
            async move {
                let page = match next {
                    None => return Ok::<_, Exception>(None),
                    Some(Ok(page)) => page,
                    Some(Err(after)) => namespace.list(&path, &after).await?,
                };
                let mut text = String::new();
                for entry in page.entries.iter().filter(|entry| {
                    filter.as_ref().is_none_or(|pattern| {
                        pattern.matches(if entry.name.is_empty() {
                            split(&path.text).1
                        } else {
                            &entry.name
                        })
                    })
                }) {
                    text += std::mem::replace(&mut separator, ",");
                    text += &status_json(&namespace, entry).to_string();
                }
                let after = page
                    .entries
                    .last()
                    .filter(|_| page.has_more)
                    .map(|last| Err(last.name.clone()));
                Ok(Some((text, (after, separator))))
            }
        },
    );
    let text = |text: &str| stream::iter([Ok(text.to_owned())]);
    let body = text(r#"{"FileStatuses":{"FileStatus":["#).chain(pages).chain(text("]}}"));
    Ok(([(header::CONTENT_TYPE, "application/json")], Body::from_stream(body)).into_response())
}

async fn usage(namespace: &Namespace, path: &Path, call: &WebHdfsRequest) -> Result<Value> {
    let summary = namespace.summary(path).await?;
    let mut body = json!({"quota": summary.name_quota, "spaceConsumed": summary.replicated_length, "spaceQuota": summary.space_quota, "typeQuota": {}});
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

/// Serves a `GET`. `None` means a response without a body.
pub async fn read(
    namespace: &Namespace,
    call: &WebHdfsRequest,
    head: &Parts,
) -> Result<Option<Value>> {
    let path = &namespace.resolve(&call.path).await?;
    Ok(Some(match call.operation.as_str() {
        "GETFILESTATUS" | "GETFILELINKSTATUS" => {
            json!({"FileStatus": status_json(namespace, &namespace.status(path).await?)})
        }
        "LISTSTATUS_BATCH" => {
            let page = namespace.list(path, call.text("startafter").unwrap_or_default()).await?;
            let entries: Vec<Value> =
                page.entries.iter().map(|entry| status_json(namespace, entry)).collect();
            let partial = json!({"FileStatuses": {"FileStatus": entries}});
            json!({"DirectoryListing": {"partialListing": partial, "remainingEntries": u8::from(page.has_more)}})
        }
        "GETCONTENTSUMMARY" | "GETQUOTAUSAGE" => usage(namespace, path, call).await?,
        "GETFILEBLOCKLOCATIONS" | "GET_BLOCK_LOCATIONS" => {
            blocks::locations(namespace, path, call, head).await?
        }
        "GETSNAPSHOTLIST" => directories::snapshots(namespace, path).await?,
        "GETSNAPSHOTTABLEDIRECTORYLIST" => directories::snapshottable(namespace).await?,
        "GETTRASHROOTS" => {
            directories::trash_roots(namespace, call.flag("allusers")?.unwrap_or(false)).await?
        }
        // The gateway does the erasure coding, so clients never see a policy.
        "GETECPOLICY" => namespace.status(path).await.map(|_| Value::Null)?,
        "GETFILECHECKSUM" => {
            let (algorithm, bytes) =
                checksum::of_file(&namespace.open(path).await?, namespace.block_bytes).await?;
            json!({"FileChecksum": {"algorithm": algorithm, "bytes": hex::encode(&bytes), "length": bytes.len()}})
        }
        "GETHOMEDIRECTORY" => json!({"Path": format!("/user/{}", namespace.user())}),
        "GETTRASHROOT" => json!({"Path": namespace.trash_root(path).await?}),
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
            let Entry { owner, group, mode, acl, .. } =
                namespace.access(path, Access::default()).await?;
            let (entries, is_sticky) =
                (Vec::from_iter(acl.split_terminator(',')), mode & STICKY != 0);
            json!({"AclStatus": {"owner": owner, "group": group, "permission": format!("{mode:o}"), "stickyBit": is_sticky, "entries": entries}})
        }
        "GETXATTRS" => call.xattrs_json(namespace.xattrs(path, call.xattr_names()?).await?)?,
        "LISTXATTRS" => {
            let names: Value =
                namespace.xattrs(path, Vec::new()).await?.into_iter().map(|it| it.name).collect();
            json!({ "XAttrNames": names.to_string() })
        }
        "CHECKACCESS" => {
            let symbol = call.text("fsaction").unwrap_or("---");
            let access = Access::from_symbol(symbol)
                .ok_or_else(|| invalid("fsaction", symbol, "like r-x"))?;
            return namespace.access(path, access).await.map(|_| None);
        }
        "GETSNAPSHOTDIFF" => {
            let [from, to] =
                ["oldsnapshotname", "snapshotname"].map(|name| call.text(name).unwrap_or_default());
            let entries = namespace.snapshot_diff(path, from, to).await?.into_iter().map(|difference| {
                let mut entry = json!({"type": difference.kind().as_str_name(), "sourcePath": difference.path});
                difference.target.into_iter().for_each(|target| entry["targetPath"] = target.into());
                entry
            });
            json!({"SnapshotDiffReport": {"snapshotRoot": path.text, "fromSnapshot": from, "toSnapshot": to, "diffList": Vec::from_iter(entries)}})
        }
        "GETLINKTARGET" => {
            return namespace
                .status(path)
                .await
                .and(Err(Class::Io.with(format!("Path {} is not a symbolic link", path.text))));
        }
        other => return Err(unknown("GET", other)),
    }))
}

/// Serves a `PUT`, `POST` or `DELETE`.
pub async fn change(
    namespace: &Namespace,
    method: &str,
    call: &WebHdfsRequest,
) -> Result<Option<Value>> {
    let path = &namespace.resolve(&call.path).await?;
    let boolean = |value: bool| Some(json!({ "boolean": value }));
    match (method, call.operation.as_str()) {
        ("PUT", "MKDIRS") => namespace
            .mkdirs(path, call.creation(namespace.umask, true)?)
            .await
            .map(|()| boolean(true)),
        ("PUT", "RENAME") => {
            let to = namespace.resolve(call.required("destination")?).await?;
            match call.text("renameoptions").map(str::to_ascii_uppercase) {
                Some(options) => namespace
                    .move_to(path, &to, options.contains("OVERWRITE"), options.contains("TO_TRASH"))
                    .await
                    .map(|()| None),
                None => namespace.rename(path, &to).await.map(boolean),
            }
        }
        ("DELETE", "DELETE") => {
            namespace.delete(path, call.flag("recursive")?.unwrap_or(false)).await.map(boolean)
        }
        ("PUT", "SETTIMES") => namespace
            .set_times(path, call.signed("modificationtime", -1)?, call.signed("accesstime", -1)?)
            .await
            .map(|()| None),
        ("PUT", "SETPERMISSION") => namespace
            .set_permission(path, Action::SetMode(call.mode("permission")?.unwrap_or(0o755)))
            .await
            .map(|()| None),
        ("PUT", "SETOWNER") => {
            match ["owner", "group"].map(|name| call.text(name).map(str::to_owned)) {
                [None, None] => Err(Class::IllegalArgument.with("Both owner and group are empty.")),
                [user, group] => namespace
                    .set_permission(path, Action::SetOwner(Owner { user, group }))
                    .await
                    .map(|()| None),
            }
        }
        ("PUT", "SETREPLICATION") => namespace
            .set_replication(path, call.number("replication")?.unwrap_or(3))
            .await
            .map(boolean),
        ("PUT", "SETQUOTA") => {
            let [names, bytes] =
                ["namespacequota", "storagespacequota"].map(|name| call.signed(name, i64::MAX));
            namespace.set_quota(path, names?, bytes?).await.map(|()| None)
        }
        ("POST", "TRUNCATE") => namespace
            .truncate(path, call.required("newlength").and(call.signed("newlength", 0))?)
            .await
            .map(|()| boolean(true)),
        ("POST", "CONCAT") => {
            let sources = Vec::from_iter(call.required("sources")?.split(',').map(str::to_owned));
            namespace.concat(&call.path, &sources).await.map(|()| None)
        }
        ("PUT", "ALLOWSNAPSHOT") => namespace.allow_snapshot(path).await.map(|()| None),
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
        (_, other) => match call.attribute_change()?.filter(|_| method == "PUT") {
            Some(action) => namespace.change(path, action).await.map(|()| None),
            None => Err(unknown(method, other)),
        },
    }
}
