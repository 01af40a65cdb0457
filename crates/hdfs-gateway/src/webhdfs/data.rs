//! The WebHDFS operations that stream file data.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use ozone_client::ClientError;
use ozone_client::fs::CreateOptions;
use ozone_gateway::Upload;
use ozone_http::OverTls;
use ozone_http::axum::body::Body;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{StatusCode, header};
use ozone_http::axum::response::{IntoResponse, Response};
use serde_json::json;

use super::call::PREFIX;
use super::{WebHdfsRequest, json_response};
use crate::exception::{Class, Result};
use crate::memory::Memory;
use crate::namespace::Namespace;

/// An upload fails when its client sends nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_mins(8);

/// The address by which the client knows this gateway.
pub fn authority(head: &Parts) -> Result<&str> {
    let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    host.ok_or_else(|| Class::IllegalArgument.with("The request has no Host header"))
}

/// The URL of the request's second step.
fn data_url(head: &Parts) -> Result<String> {
    let scheme = if head.extensions.get::<OverTls>().is_some() { "https" } else { "http" };
    let is_step = |pair: &str| {
        ["noredirect=", "data="].iter().any(|name| pair.to_ascii_lowercase().starts_with(name))
    };
    let query: Vec<&str> =
        head.uri.query().unwrap_or_default().split('&').filter(|pair| !is_step(pair)).collect();
    Ok(format!("{scheme}://{}{}?{}&data=true", authority(head)?, head.uri.path(), query.join("&")))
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
    let file = namespace.open(&call.path).await?;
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
    // A later failure can only cut the response short of its Content-Length.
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

/// `CREATE` and `APPEND`. The data appear whole or not at all.
pub async fn write(
    namespace: &Namespace,
    memory: &Memory,
    call: &WebHdfsRequest,
    head: &Parts,
    body: Body,
) -> Result<Response> {
    // fsspec derives the URL of its appends from that of the create, so `data` alone marks the second step.
    if call.flag("data")? != Some(true) {
        return redirect(call, head);
    }
    if call.operation == "APPEND" {
        let mut writer = memory.upload(namespace.append(&call.path).await?.0);
        let written = async {
            copy(body, &mut writer).await?;
            Ok(writer.writer().finish_blocks().await?)
        };
        if let Err(error) = written.await {
            // Not a lease recovery, which would close the file of whoever writes at this path now.
            if let Err(error) = writer.abort_append().await {
                tracing::warn!(path = call.path, %error, "failed to close a file after a failed append");
            }
            return Err(error);
        }
        writer.close().await?;
        return Ok(StatusCode::OK.into_response());
    }
    let has_flag = call
        .text("createflag")
        .is_some_and(|flags| flags.to_ascii_lowercase().contains("overwrite"));
    let options = CreateOptions::new(
        has_flag || call.flag("overwrite")?.unwrap_or(false),
        call.flag("createparent")?.unwrap_or(true),
    );
    let mut writer = memory.upload(namespace.create(&call.path, options).await?);
    copy(body, &mut writer).await?;
    writer.close().await?;
    let location =
        format!("webhdfs://{}{}", authority(head)?, head.uri.path().trim_start_matches(PREFIX));
    Ok((StatusCode::CREATED, [(header::LOCATION, location)]).into_response())
}
