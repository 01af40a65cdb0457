//! The WebHDFS operations that stream file data.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use om_proto::inode::{Create, Lease};
use ozone_client::ClientError;
use ozone_gateway::Upload;
use ozone_http::OverTls;
use ozone_http::axum::body::Body;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{StatusCode, header};
use ozone_http::axum::response::{IntoResponse, Response};
use serde_json::json;

use super::call::PREFIX;
use super::{Server, WebHdfsRequest, json_response};
use crate::exception::{Class, Result};
use crate::memory::Memory;
use crate::namespace::{Namespace, Opened, Path};

/// An upload fails when its client sends nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_mins(8);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// The address by which the client knows this gateway.
pub fn authority(head: &Parts) -> Result<&str> {
    let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    host.ok_or_else(|| Class::IllegalArgument.with("The request has no Host header"))
}

/// Escapes a URL for a header. Java's client sends names as raw UTF-8, but reads a header as Latin-1.
fn in_ascii(url: &str) -> String {
    percent_encoding::utf8_percent_encode(url, percent_encoding::CONTROLS).to_string()
}

/// The URL of the request's second step.
fn data_url(head: &Parts) -> Result<String> {
    let scheme = if head.extensions.get::<OverTls>().is_some() { "https" } else { "http" };
    let is_step = |pair: &str| {
        ["noredirect=", "data="].iter().any(|name| pair.to_ascii_lowercase().starts_with(name))
    };
    let query: Vec<&str> =
        head.uri.query().unwrap_or_default().split('&').filter(|pair| !is_step(pair)).collect();
    Ok(in_ascii(&format!(
        "{scheme}://{}{}?{}&data=true",
        authority(head)?,
        head.uri.path(),
        query.join("&")
    )))
}

fn redirect(call: &WebHdfsRequest, head: &Parts) -> Result<Response> {
    let url = data_url(head)?;
    Ok(match call.flag("noredirect")? {
        Some(true) => json_response(StatusCode::OK, &json!({ "Location": url })),
        _ => (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, url)]).into_response(),
    })
}

pub async fn open(
    namespace: &Namespace,
    memory: &Memory,
    call: &WebHdfsRequest,
    head: &Parts,
) -> Result<Response> {
    let (offset, length) =
        (call.number("offset")?.unwrap_or(0), call.number("length")?.unwrap_or(u64::MAX));
    let file = namespace.open(&namespace.resolve(&call.path).await?).await?;
    file.key().check_size_is_exact()?;
    if offset > file.length() {
        return Err(Class::EndOfFile.with(format!(
            "Offset {offset} is past the end of {}, at {}",
            call.path,
            file.length()
        )));
    }
    if call.flag("noredirect")? == Some(true) {
        return redirect(call, head);
    }
    let reader = file.range(offset, length).await?;
    let (length, mut reader) = (reader.length(), memory.download(reader).await?);
    // The first piece is read before the response, because a later failure can only cut the body short of its Content-Length.
    let first = reader.next().await?.map(|piece| reader.attach(piece));
    let rest = stream::try_unfold(reader, |mut reader| async move {
        Ok::<_, ClientError>(reader.next().await?.map(|piece| (reader.attach(piece), reader)))
    });
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, length.to_string()),
    ];
    Ok((headers, Body::from_stream(stream::iter(first.map(Ok)).chain(rest))).into_response())
}

async fn copy(body: Body, writer: &mut Upload) -> Result<()> {
    let mut pieces = body.into_data_stream();
    loop {
        match writer.receive(tokio::time::timeout(STALL_TIMEOUT, pieces.next())).await? {
            Ok(Some(Ok(piece))) => writer.write(piece).await?,
            Ok(None) => return Ok(()),
            Ok(Some(Err(error))) => {
                return Err(Class::Io.with(format!("Failed to receive the data: {error}")));
            }
            Err(_) => return Err(Class::Io.with("Timed out receiving the data")),
        }
    }
}

fn upload(server: &Server, opened: Opened) -> Result<Upload> {
    opened
        .writer
        .map(|it| server.memory.upload(it))
        .ok_or_else(|| Class::Io.with("Another request has opened the file"))
}

async fn append(namespace: &Namespace, server: &Server, path: &Path, body: Body) -> Result<()> {
    let client = format!("WebHDFS_{:x}", rand::random::<u64>());
    let lease = Lease {
        client: client.clone(),
        hard_limit_ms: server.users.view.lease_hard_limit.as_millis() as u64,
        ..Lease::default()
    };
    let opened = namespace.append(path, lease, async { Ok(()) }).await?;
    let (has_quota, mut writer) = (opened.space_quota.is_some(), upload(server, opened)?);
    let write = async {
        copy(body, &mut writer).await?;
        writer.writer().finish_blocks().await?;
        // The close of a leased file is never rejected by a quota, so an hsync checks the quota first.
        if has_quota { Ok(writer.hsync().await?) } else { Ok(()) }
    };
    let renew = async {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let _ = namespace.renew_lease(&client).await;
        }
    };
    let written: Result<()> = tokio::select! { it = write => it, never = renew => never };
    if written.is_ok() {
        return Ok(writer.close().await.map(drop)?);
    }
    // The append is aborted through its writer. A lease recovery could close the file of another client that has opened this path meanwhile.
    if let Err(error) = writer.abort_append().await {
        tracing::warn!(path = path.text, %error, "failed to close a file after a failed append");
    }
    written
}

/// `CREATE` and `APPEND`. The data appear whole or not at all.
pub async fn write(
    namespace: &Namespace,
    server: &Server,
    call: &WebHdfsRequest,
    head: &Parts,
    body: Body,
) -> Result<Response> {
    // fsspec derives the URL of its appends from that of the create, so `data` alone marks the second step.
    if call.flag("data")? != Some(true) {
        return redirect(call, head);
    }
    let path = &namespace.resolve(&call.path).await?;
    if call.operation == "APPEND" {
        return append(namespace, server, path, body)
            .await
            .map(|()| StatusCode::OK.into_response());
    }
    let has_flag = call
        .text("createflag")
        .is_some_and(|flags| flags.to_ascii_lowercase().contains("overwrite"));
    let overwrites = has_flag || call.flag("overwrite")?.unwrap_or(false);
    let create = Create {
        creation: Some(call.creation(namespace.umask, false)?),
        overwrites,
        ..Create::default()
    };
    let mut writer = upload(server, namespace.create(path, create, false).await?)?;
    copy(body, &mut writer).await?;
    writer.close().await?;
    let location =
        format!("webhdfs://{}{}", authority(head)?, head.uri.path().trim_start_matches(PREFIX));
    // WebHDFS clients expect the location in the header, and HttpFS clients in the body.
    let body = json!({ "Location": data_url(head)?.split('?').next() });
    Ok(([(header::LOCATION, in_ascii(&location))], json_response(StatusCode::CREATED, &body))
        .into_response())
}

#[cfg(test)]
mod tests {
    use ozone_http::axum::http::Request;

    use super::*;

    #[test]
    fn a_redirect_escapes_a_name_that_came_as_raw_utf8() {
        let request = Request::put("/webhdfs/v1/ä%20b?op=CREATE").header(header::HOST, "gateway");
        let url = data_url(&request.body(()).unwrap().into_parts().0).unwrap();
        assert_eq!(url, "http://gateway/webhdfs/v1/%C3%A4%20b?op=CREATE&data=true");
    }
}
