//! Asks the leading Ozone Manager to check its service's archive. The check needs the archive's encryption keys, which fsck does not have.

use om_proto::archive::{METHOD, Request, Response};
use ozone_client::{ClientError, OmClient};
use prost::Message;

use crate::remote::namespace::lacks_method;
use crate::{FsckError, Report};

/// Sends a request about the archive.
///
/// # Errors
/// The leader has no archive or has rejected the request.
pub async fn ask_archive(om: &OmClient, request: &Request) -> Result<Response, FsckError> {
    let response = ask_archive_unchecked(om, request).await?;
    response.error.clone().map_or(Ok(response), |error| Err(FsckError::Scan(error)))
}

/// As [`ask_archive`], but also returns a response with an error, which has what the leader knows without the archive.
///
/// # Errors
/// No leader responded, or it has no archive.
pub async fn ask_archive_unchecked(
    om: &OmClient,
    request: &Request,
) -> Result<Response, FsckError> {
    match om.call_admin(METHOD, request.encode_to_vec().into()).await {
        Err(error) if lacks_method(&error) => {
            let message = "the leading Ozone Manager is Java Ozone or an earlier release, which has no archive";
            Err(FsckError::Scan(message.to_owned()))
        }
        response => {
            Ok(Response::decode(response?)
                .map_err(|_| ClientError::Malformed("archive response"))?)
        }
    }
}

pub(crate) async fn check(om: &OmClient, report: &mut Report) {
    match ask_archive(om, &Request::default()).await {
        Err(error) => report.problems.push(format!("failed to check the archive: {error}")),
        Ok(response) => {
            let live = || response.streams.iter().filter(|it| it.is_live && it.has_checkpoint);
            let damaged = live().filter_map(|it| Some((&it.node, it.problem.as_ref()?)));
            report.problems.extend(
                damaged.map(|(node, problem)| {
                    format!("the archive of {node} is incomplete: {problem}")
                }),
            );
            let complete: Vec<_> =
                live().filter(|it| it.problem.is_none()).map(|it| &*it.node).collect();
            report.notes.push(match complete.is_empty() {
                true => "no Ozone Manager has a complete archive yet".to_owned(),
                false => format!("the archive of {} is complete", complete.join(", ")),
            });
        }
    }
    report.conclude();
}
