//! The client of SCM's security port (9961), which serves certificates and secret keys.

use bytes::Bytes;
use compile_once::compile_once;
use hadoop_auth::AuthError;
use hdds_proto::hdds::{
    DatanodeDetailsProto, NodeType, OzoneManagerDetailsProto, ScmNodeDetailsProto,
};
use hdds_proto::security::symmetric::{
    ScmGetCheckAndRotateRequest, ScmGetSecretKeyRequest, ScmSecretKeyRequest, ScmSecretKeyResponse,
    Status as KeyStatus, Type as KeyType,
};
use hdds_proto::security::{
    ScmGetAllRootCaCertificatesRequestProto, ScmGetCertificateRequestProto,
    ScmGetDataNodeCertRequestProto, ScmGetOmCertRequestProto, ScmGetScmCertRequestProto,
    ScmListCertificateRequestProto, ScmSecurityRequest, ScmSecurityResponse, Status, Type,
};
use hdds_security::certificate::{self, CertificateError};
use hdds_security::{SecretKey, SecretKeyError};
use ozone_config::{ConfigError, Configuration};
use ozone_transport::rustls::pki_types::CertificateDer;
use prost::Message;
use thiserror::Error;
use uuid::Uuid;

use super::Service;
use crate::addresses::{self, AddressError, HostPort, ScmPort};
use crate::scm::{Channel, ScmError};

const CERTIFICATES: &str = "org.apache.hadoop.hdds.protocol.SCMSecurityProtocol";
const METHOD: &str = "submitRequest";

/// A failure to set up a daemon's login, certificate or secret keys in a secure cluster.
#[derive(Clone, Debug, Error)]
pub enum SecurityError {
    /// The RPC call to SCM failed.
    #[error(transparent)]
    Scm(#[from] ScmError),
    /// A local configuration or credential error, or SCM's reason for rejecting the request.
    #[error("{0}")]
    Other(String),
}

impl SecurityError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self::Other(message.into())
    }
}

macro_rules! other {
    ($($error:ty),*) => {
        $(impl From<$error> for SecurityError {
            fn from(error: $error) -> Self {
                Self::Other(error.to_string())
            }
        })*
    };
}
other!(AuthError, ConfigError, AddressError, CertificateError, SecretKeyError);

/// A daemon's client for certificate and secret key requests to the SCM leader. Clones share
/// connections.
#[derive(Clone)]
pub struct ScmSecurityClient {
    certificates: Channel,
    secrets: Channel,
}

impl ScmSecurityClient {
    /// A client of the SCMs that the configuration names.
    ///
    /// # Errors
    /// Addresses are missing or a configuration value is malformed.
    pub fn from_conf(conf: &Configuration, service: Service) -> Result<Self, SecurityError> {
        let nodes = addresses::scm_nodes(conf)?;
        let nodes: Result<Vec<_>, _> =
            nodes.iter().map(|node| node.require(ScmPort::Security)).collect();
        Self::of_nodes(conf, &nodes?, service)
    }

    /// A client of one SCM.
    ///
    /// # Errors
    /// A configuration value is malformed.
    pub fn of_node(
        conf: &Configuration,
        node: HostPort,
        service: Service,
    ) -> Result<Self, SecurityError> {
        Self::of_nodes(conf, &[node], service)
    }

    fn of_nodes(
        conf: &Configuration,
        nodes: &[HostPort],
        service: Service,
    ) -> Result<Self, SecurityError> {
        let secrets = match service {
            Service::Scm => "org.apache.hadoop.hdds.protocol.SecretKeyProtocolScm",
            Service::Datanode => "org.apache.hadoop.hdds.protocol.SecretKeyProtocolDatanode",
            Service::OzoneManager | Service::S3Gateway => {
                "org.apache.hadoop.hdds.protocol.SecretKeyProtocolOm"
            }
        };
        // The user name is empty because it comes from the login.
        let channel = |protocol| Channel::configured(protocol, METHOD, nodes.to_vec(), conf, "");
        Ok(Self { certificates: channel(CERTIFICATES)?, secrets: channel(secrets)? })
    }

    #[compile_once]
    async fn certificate(
        &self,
        request: ScmSecurityRequest,
    ) -> Result<ScmSecurityResponse, SecurityError> {
        let bytes = self.certificates.call(Bytes::from(request.encode_to_vec())).await?;
        let answer = ScmSecurityResponse::decode(bytes)
            .map_err(|error| ScmError::Malformed(error.to_string()))?;
        if answer.status() == Status::Ok {
            return Ok(answer);
        }
        let message = answer.message.clone().unwrap_or_default();
        Err(SecurityError::new(format!("SCM: {}: {message}", answer.status().as_str_name())))
    }

    /// Extracts the certificate chain from a response, leaf first and root last.
    fn chain(answer: ScmSecurityResponse) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        let missing = || SecurityError::new("SCM sent no certificate");
        let answer = answer.get_cert_response_proto.ok_or_else(missing)?;
        let mut chain = certificate::from_pem(&answer.x509_certificate)?;
        // Older SCMs send only the leaf in that field, and the CA certificates separately.
        for more in [answer.x509_ca_certificate, answer.x509_root_ca_certificate] {
            for one in certificate::from_pem(&more.unwrap_or_default())? {
                if !chain.contains(&one) {
                    chain.push(one);
                }
            }
        }
        if chain.is_empty() { Err(missing()) } else { Ok(chain) }
    }

    /// Sends an Ozone Manager's certificate signing request, and returns the signed chain.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn for_ozone_manager(
        &self,
        details: OzoneManagerDetailsProto,
        csr: String,
    ) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::GetOmCertificate.into(),
            get_om_cert_request: Some(ScmGetOmCertRequestProto { om_details: details, csr }),
            ..ScmSecurityRequest::default()
        };
        Self::chain(self.certificate(request).await?)
    }

    /// Sends a datanode's certificate signing request, and returns the signed chain.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn for_datanode(
        &self,
        details: DatanodeDetailsProto,
        csr: String,
    ) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::GetDataNodeCertificate.into(),
            get_data_node_cert_request: Some(ScmGetDataNodeCertRequestProto {
                datanode_details: details,
                csr,
            }),
            ..ScmSecurityRequest::default()
        };
        Self::chain(self.certificate(request).await?)
    }

    /// Sends another SCM's certificate signing request, and returns the signed chain.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn for_scm(
        &self,
        details: ScmNodeDetailsProto,
        csr: String,
    ) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::GetScmCertificate.into(),
            get_scm_certificate_request: Some(ScmGetScmCertRequestProto {
                scm_details: details,
                csr,
                renew: None,
            }),
            ..ScmSecurityRequest::default()
        };
        Self::chain(self.certificate(request).await?)
    }

    /// Returns all root CA certificates of the cluster.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn roots(&self) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        self.ask_for_roots(false).await
    }

    /// Returns the root CA certificates that the contacted SCM trusts. A follower also serves this
    /// request.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn own_roots(&self) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        self.ask_for_roots(true).await
    }

    /// Returns the CA certificate with which the leader signs, followed by its issuers.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn signers(&self) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::GetCaCertificate.into(),
            ..ScmSecurityRequest::default()
        };
        Self::chain(self.certificate(request).await?)
    }

    /// The certificate with this decimal serial number, in PEM.
    ///
    /// # Errors
    /// SCM does not have it, or is unreachable.
    pub async fn certificate_of(&self, serial: &str) -> Result<String, SecurityError> {
        let cert_serial_id = serial.to_owned();
        let request = ScmSecurityRequest {
            cmd_type: Type::GetCertificate.into(),
            get_certificate_request: Some(ScmGetCertificateRequestProto { cert_serial_id }),
            ..ScmSecurityRequest::default()
        };
        let response = self.certificate(request).await?.get_cert_response_proto;
        Ok(response.ok_or_else(|| SecurityError::new("SCM sent no certificate"))?.x509_certificate)
    }

    /// Up to `count` certificates in PEM, from the serial number `start` on.
    ///
    /// # Errors
    /// SCM rejects the request, or is unreachable.
    pub async fn list_certificates(
        &self,
        role: NodeType,
        start: u64,
        count: u32,
    ) -> Result<Vec<String>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::ListCertificate.into(),
            list_certificate_request: Some(ScmListCertificateRequestProto {
                role: Some(role.into()),
                start_cert_id: Some(i64::try_from(start).unwrap_or(i64::MAX)),
                count,
                is_revoked: None,
            }),
            ..ScmSecurityRequest::default()
        };
        let response = self.certificate(request).await?.list_certificate_response_proto;
        Ok(response.unwrap_or_default().certificates)
    }

    /// Removes the expired certificates from SCM's database, and returns them in PEM.
    ///
    /// # Errors
    /// The caller is not an administrator, or SCM is unreachable.
    pub async fn remove_expired_certificates(&self) -> Result<Vec<String>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::RemoveExpiredCertificates.into(),
            remove_expired_certificates_request_proto: Some(Default::default()),
            ..ScmSecurityRequest::default()
        };
        let response = self.certificate(request).await?.remove_expired_certificates_response_proto;
        Ok(response.unwrap_or_default().removed_expired_certificates)
    }

    /// Has SCM generate a new secret key if one is due, or with `force`. Returns whether it did.
    ///
    /// # Errors
    /// The caller is not an administrator, or SCM is unreachable.
    pub async fn rotate_secret_key(&self, force: bool) -> Result<bool, SecurityError> {
        let request = ScmSecretKeyRequest {
            cmd_type: KeyType::CheckAndRotate.into(),
            check_and_rotate_request: Some(ScmGetCheckAndRotateRequest { force: Some(force) }),
            ..Default::default()
        };
        let response = self.secret(request).await?.check_and_rotate_response_proto;
        Ok(response.is_some_and(|response| response.status()))
    }

    async fn ask_for_roots(
        &self,
        own: bool,
    ) -> Result<Vec<CertificateDer<'static>>, SecurityError> {
        let request = ScmSecurityRequest {
            cmd_type: Type::GetAllRootCaCertificates.into(),
            get_all_root_ca_certificates_request_proto: Some(
                ScmGetAllRootCaCertificatesRequestProto { announced: Some(true), own: Some(own) },
            ),
            ..ScmSecurityRequest::default()
        };
        let answer = self.certificate(request).await?.all_root_ca_certificates_response_proto;
        let mut roots = Vec::new();
        for pem in answer.unwrap_or_default().all_x509_root_ca_certificates {
            roots.extend(certificate::from_pem(&pem)?);
        }
        Ok(roots)
    }

    async fn secret(
        &self,
        request: ScmSecretKeyRequest,
    ) -> Result<ScmSecretKeyResponse, SecurityError> {
        let bytes = self.secrets.call(Bytes::from(request.encode_to_vec())).await?;
        let answer = ScmSecretKeyResponse::decode(bytes)
            .map_err(|error| ScmError::Malformed(error.to_string()))?;
        if answer.status() == KeyStatus::Ok {
            return Ok(answer);
        }
        let message = answer.message.clone().unwrap_or_default();
        Err(SecurityError::new(format!("SCM: {}: {message}", answer.status().as_str_name())))
    }

    /// Returns the secret key with which new tokens are signed.
    ///
    /// # Errors
    /// SCM rejects the request, has no key yet, or does not respond.
    pub async fn current_secret_key(&self) -> Result<SecretKey, SecurityError> {
        let cmd_type = KeyType::GetCurrentSecretKey.into();
        let answer = self.secret(ScmSecretKeyRequest { cmd_type, ..Default::default() }).await?;
        let key = answer.current_secret_key_response_proto;
        let key = key.ok_or_else(|| SecurityError::new("SCM sent no secret key"))?.secret_key;
        Ok(SecretKey::from_proto(&key)?)
    }

    /// The method of the secret key protocols that tells SCM's time. Java Ozone lacks it.
    #[doc(hidden)]
    pub const TIME_METHOD: &str = "ozonideTime";

    /// Returns the latest time that it may be by SCM, in milliseconds since 1970.
    #[doc(hidden)]
    pub async fn time_ms(&self) -> Result<u64, ScmError> {
        let response = self.secrets.call_method(Self::TIME_METHOD, Bytes::new()).await?;
        u64::decode(response).map_err(|error| ScmError::Malformed(error.to_string()))
    }

    /// Returns the secret key with this id, or `None` if SCM no longer has it.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn secret_key(&self, id: Uuid) -> Result<Option<SecretKey>, SecurityError> {
        let (most, least) = id.as_u64_pair();
        let secret_key_id = hdds_proto::hdds::Uuid {
            most_sig_bits: most.cast_signed(),
            least_sig_bits: least.cast_signed(),
        };
        let request = ScmSecretKeyRequest {
            cmd_type: KeyType::GetSecretKey.into(),
            get_secret_key_request: Some(ScmGetSecretKeyRequest { secret_key_id }),
            ..Default::default()
        };
        let answer = self.secret(request).await?.get_secret_key_response_proto;
        let key = answer.and_then(|answer| answer.secret_key);
        Ok(key.as_ref().map(SecretKey::from_proto).transpose()?)
    }

    /// Returns all secret keys that SCM currently holds.
    ///
    /// # Errors
    /// SCM rejects the request or does not respond.
    pub async fn all_secret_keys(&self) -> Result<Vec<SecretKey>, SecurityError> {
        let cmd_type = KeyType::GetAllSecretKeys.into();
        let answer = self.secret(ScmSecretKeyRequest { cmd_type, ..Default::default() }).await?;
        let keys = answer.secret_keys_list_response_proto.unwrap_or_default().secret_keys;
        Ok(keys.iter().map(SecretKey::from_proto).collect::<Result<_, _>>()?)
    }
}
