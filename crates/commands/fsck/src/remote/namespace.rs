//! The references of one consistent view of the OM's tables, page by page.

use om_proto::fsck::{METHOD, Referrer, ScanRequest, ScanResponse, ScanState, Scope};
use ozone_client::{ClientError, OmClient};
use prost::Message;

use crate::FsckError;
use crate::cluster::View;

/// `None` if the OM does not have the method.
pub(crate) async fn scan(
    om: &OmClient,
    scope: &Scope,
    visit: &mut dyn FnMut(Referrer),
) -> Result<Option<View>, FsckError> {
    let mut request = ScanRequest { scope: Some(scope.clone()), ..ScanRequest::default() };
    let mut view = View::default();
    loop {
        let answer = match om.call_admin(METHOD, request.encode_to_vec().into()).await {
            Err(error) if lacks_method(&error) && request.scan.is_none() => return Ok(None),
            // The new leader is a Java OM.
            Err(error) if lacks_method(&error) => return Err(FsckError::Interrupted),
            answer => answer?,
        };
        let page =
            ScanResponse::decode(answer).map_err(|_| ClientError::Malformed("ScanResponse"))?;
        let state = page.state();
        match state {
            ScanState::Running | ScanState::Finished => {}
            ScanState::Expired => return Err(FsckError::Interrupted),
            ScanState::NotFound => return Err(FsckError::NotFound(page.message)),
            ScanState::Failed => return Err(FsckError::Scan(page.message)),
        }
        view.service = view.service.or(page.service);
        view.problems.extend(page.problems.iter().map(|one| format!("failed to read {one}")));
        view.inconsistencies.extend(page.inconsistencies);
        page.referrers.into_iter().for_each(&mut *visit);
        if state == ScanState::Finished {
            return Ok(Some(view));
        }
        request = ScanRequest { scan: Some(page.scan), pages: request.pages + 1, scope: None };
    }
}

pub(crate) fn lacks_method(error: &ClientError) -> bool {
    let ClientError::Rpc(_, Some(cause)) = error else { return false };
    let cause = cause.to_string();
    cause.split(':').next().is_some_and(|class| class.ends_with("RpcNoSuchMethodException"))
}
