//! Fetches the root CA certificates for TLS to datanodes from the Ozone Manager, which the client
//! has already authenticated.

use std::io;

use futures_util::future::BoxFuture;
use om_proto::{OmRequest, ServiceListRequest, Type};
use ozone_config::{ConfigError, Configuration};
use ozone_transport::rustls::pki_types::CertificateDer;
use ozone_transport::{Trust, certificates};

use crate::OmClient;

/// Whether datanodes speak TLS (`hdds.grpc.tls.enabled`, which counts in secure clusters only).
pub(crate) fn is_needed(conf: &Configuration) -> Result<bool, ConfigError> {
    Ok(conf.boolean("ozone.security.enabled", false)?
        && conf.boolean("hdds.grpc.tls.enabled", false)?)
}

pub(crate) struct OmTrust(pub OmClient);

impl Trust for OmTrust {
    fn roots(&self) -> BoxFuture<'_, io::Result<Vec<CertificateDer<'static>>>> {
        Box::pin(async {
            let request = OmRequest {
                cmd_type: Type::ServiceList.into(),
                service_list_request: Some(Box::new(ServiceListRequest {})),
                ..OmRequest::default()
            };
            let mut answer = self.0.submit(request).await.map_err(io::Error::other)?;
            let list = answer.service_list_response.take().unwrap_or_default();
            // Older Ozone Managers return a single CA certificate in a separate field.
            let one = list.ca_certificate.filter(|_| list.ca_certs.is_empty());
            let mut roots = Vec::new();
            for pem in list.ca_certs.into_iter().chain(one) {
                roots.extend(certificates(&pem).map_err(io::Error::other)?);
            }
            if roots.is_empty() {
                return Err(io::Error::other("the Ozone Manager returned no root CA certificate"));
            }
            Ok(roots)
        })
    }
}
