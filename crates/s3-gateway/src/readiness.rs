//! Whether this gateway is ready: an Ozone Manager responds to it.

use std::sync::Arc;
use std::time::Duration;

use om_proto::{OmRequest, ServiceListRequest, Type};
use ozone_client::OzoneClient;
use ozone_http::health::{Probe, Readiness};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// Below the default timeout of a Kubernetes probe.
const OM_TIMEOUT: Duration = Duration::from_millis(900);
/// Probes need no authentication, so they share one request for so long.
const CACHED: Duration = Duration::from_secs(1);

pub fn probe(client: OzoneClient) -> Probe {
    let last = Arc::new(Mutex::new(None::<(Instant, Readiness)>));
    Arc::new(move || {
        let (client, last) = (client.clone(), last.clone());
        Box::pin(async move {
            let mut last = last.lock().await;
            match &*last {
                Some((at, readiness)) if at.elapsed() < CACHED => readiness.clone(),
                _ => {
                    let readiness = Readiness::from(ask(&client).await);
                    last.insert((Instant::now(), readiness)).1.clone()
                }
            }
        })
    })
}

async fn ask(client: &OzoneClient) -> Result<String, String> {
    let request = OmRequest {
        cmd_type: Type::ServiceList.into(),
        service_list_request: Some(Box::new(ServiceListRequest {})),
        ..OmRequest::default()
    };
    match timeout(OM_TIMEOUT, client.om().exchange(request)).await {
        Ok(Ok(_)) => Ok("the Ozone Manager leader responds".to_owned()),
        Ok(Err(error)) => {
            tracing::warn!(%error, "the readiness probe failed");
            Err("the request to the Ozone Manager failed; see the log".to_owned())
        }
        Err(_) => Err("timed out waiting for an Ozone Manager leader".to_owned()),
    }
}
