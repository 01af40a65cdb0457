//! Port 9961: certificates (`SCMSecurityProtocol`) and secret keys (`SecretKeyProtocol…`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use ozone_daemon::tasks;

use hadoop_rpc::server::{CallContext, Protocol, RpcError};
use hdds_client::addresses::ScmPort;
use hdds_client::security::ScmSecurityClient;
use hdds_proto::hdds::NodeType;
use hdds_proto::security::scm_get_cert_response_proto::ResponseCode;
use hdds_proto::security::scm_list_certificate_response_proto::ResponseCode as ListCode;
use hdds_proto::security::symmetric::{
    ScmGetCheckAndRotateResponse, ScmGetCurrentSecretKeyResponse, ScmGetSecretKeyResponse,
    ScmSecretKeyRequest, ScmSecretKeyResponse, ScmSecretKeysListResponse, Status as KeyStatus,
    Type as KeyType,
};
use hdds_proto::security::{
    ScmGetAllRootCaCertificatesResponseProto, ScmGetCertResponseProto,
    ScmListCertificateResponseProto, ScmRemoveExpiredCertificatesResponseProto, ScmSecurityRequest,
    ScmSecurityResponse, Status, Type,
};
use hdds_security::certificate::{Role, about, from_pem, to_pem};
use ozone_db::Range;
use ozone_transport::rustls::pki_types::CertificateDer;
use prost::Message;
use scm_core::ledger::sequence;
use scm_core::log::Answer;
use scm_core::{ReplicatedCall, tables};
use uuid::Uuid;

use super::{Service, command_type, decode, need};
use crate::authorization::{self, Callers};
use crate::machine::Machine;
use crate::security::{self, Security, big_integer};

/// The RPC name of the certificate protocol.
pub const CERTIFICATES: &str = "org.apache.hadoop.hdds.protocol.SCMSecurityProtocol";
/// The RPC name of the secret key protocol for OMs. Datanodes and SCMs have their own names.
pub const SECRETS_OF_OM: &str = "org.apache.hadoop.hdds.protocol.SecretKeyProtocolOm";
pub const SECRETS_OF_DATANODE: &str = "org.apache.hadoop.hdds.protocol.SecretKeyProtocolDatanode";
pub const SECRETS_OF_SCM: &str = "org.apache.hadoop.hdds.protocol.SecretKeyProtocolScm";

/// The maximum number of attempts to allocate a certificate serial number against concurrent
/// requests.
const TRIES_MAX: usize = 100;
/// Serial numbers for certificates signed without a leader: far above the sequence, but within a
/// Java `long`.
const UNLOGGED_SERIALS: std::ops::Range<u64> = 1 << 61..1 << 62;

impl Service {
    /// Allocates the next certificate serial number through the Raft log.
    pub(crate) async fn next_serial(&self) -> Result<u64, RpcError> {
        for _ in 0..TRIES_MAX {
            let expected = self.shared.read(|core| core.ledger.last_id(sequence::CERTIFICATE_ID));
            let name = sequence::CERTIFICATE_ID.to_owned();
            let call = ReplicatedCall::AllocateBatch { name, expected, last: expected + 1 };
            if self.submit(call).await? == Answer::Boolean(true) {
                return Ok((expected + 1).cast_unsigned());
            }
        }
        Err(RpcError::io("failed to allocate a certificate serial number; retry"))
    }

    /// Stores a certificate on all SCMs through the Raft log.
    pub(crate) async fn note_certificate(
        &self,
        serial: u64,
        certificate: &CertificateDer<'_>,
        role: NodeType,
    ) -> Result<(), RpcError> {
        let certificate = to_pem(std::slice::from_ref(certificate)).into();
        let serial = big_integer(serial).into();
        self.submit(ReplicatedCall::StoreCertificate { serial, certificate, role: role.into() })
            .await?;
        Ok(())
    }
}

/// The RPC handler that signs and returns certificates.
pub struct CertificateProtocol {
    pub service: Service,
    pub security: Arc<Security>,
    pub machine: Arc<Machine>,
}

/// The status and message of an error that is returned inside the response.
type ErrorStatus = (Status, String);

#[async_trait]
impl Protocol for CertificateProtocol {
    fn methods(&self) -> &'static [&'static str] {
        &["submitRequest"]
    }

    async fn call(
        &self,
        context: CallContext,
        _method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let request: ScmSecurityRequest = decode(request)?;
        let is_about_this_one = request.cmd_type() == Type::GetAllRootCaCertificates
            && request.get_all_root_ca_certificates_request_proto.is_some_and(|asked| asked.own());
        if !is_about_this_one && !self.signs_without_leader(request.cmd_type()) {
            self.service.require_leader(ScmPort::Security).await?;
        }
        let mut response = ScmSecurityResponse {
            cmd_type: request.cmd_type,
            trace_id: request.trace_id.clone(),
            status: Status::Ok.into(),
            ..ScmSecurityResponse::default()
        };
        match self.serve(&context, request, &mut response).await? {
            Ok(()) => {}
            Err((status, message)) => {
                response.status = status.into();
                response.message = Some(message);
                response.success = Some(false);
            }
        }
        Ok(response.encode_to_vec().into())
    }
}

impl CertificateProtocol {
    /// Whether to sign an SCM's certificate without a leader. When a cluster becomes secure, its
    /// SCMs need certificates to elect one.
    fn signs_without_leader(&self, kind: Type) -> bool {
        kind == Type::GetScmCertificate
            && self.security.signers.keys().root.is_some()
            && !self.service.ha.has_leader()
    }

    async fn serve(
        &self,
        context: &CallContext,
        request: ScmSecurityRequest,
        response: &mut ScmSecurityResponse,
    ) -> Result<Result<(), ErrorStatus>, RpcError> {
        let signers = &self.security.signers;
        let kind = Type::try_from(request.cmd_type);
        match kind.map(authorization::certificates) {
            // A denied signing request is reported in the envelope, where daemons of Java Ozone expect it.
            Ok(callers @ Callers::AdministratorsOr(_)) => {
                if self.security.authorize(callers, context).await.is_err() {
                    let message = format!(
                        "access denied: {} is not the principal of this type of daemon",
                        context.principal
                    );
                    return Ok(Err((Status::UnableToIssueCertificate, message)));
                }
            }
            Ok(callers) => self.security.authorize(callers, context).await?,
            Err(_) => return Ok(Err((Status::InternalError, "unknown command type".to_owned()))),
        }
        let signed = match kind {
            Ok(Type::GetOmCertificate) => {
                let asked = missing(request.get_om_cert_request)?;
                self.sign(context, &asked.csr, NodeType::Om).await?
            }
            Ok(Type::GetDataNodeCertificate) => {
                let asked = missing(request.get_data_node_cert_request)?;
                self.sign(context, &asked.csr, NodeType::Datanode).await?
            }
            Ok(Type::GetScmCertificate) => {
                let asked = missing(request.get_scm_certificate_request)?;
                self.sign(context, &asked.csr, NodeType::Scm).await?
            }
            Ok(Type::GetCertificate) => {
                let asked = missing(request.get_certificate_request)?;
                self.flush().await?;
                self.stored(&asked.cert_serial_id)
            }
            Ok(Type::GetCaCertificate) => Ok(signers.keys().own.chain().to_vec()),
            Ok(Type::GetRootCaCertificate) => {
                Ok(signers.keys().own.chain().last().cloned().into_iter().collect())
            }
            Ok(Type::GetAllRootCaCertificates) => {
                let asked = request.get_all_root_ca_certificates_request_proto.unwrap_or_default();
                let roots = signers.roots(asked.announced());
                let roots = roots.chunks(1).map(to_pem);
                response.all_root_ca_certificates_response_proto =
                    Some(ScmGetAllRootCaCertificatesResponseProto {
                        all_x509_root_ca_certificates: roots.collect(),
                    });
                return Ok(Ok(()));
            }
            Ok(Type::ListCaCertificate | Type::ListCertificate) => {
                let asked = request.list_certificate_request.unwrap_or_default();
                let is_of_scm =
                    kind == Ok(Type::ListCaCertificate) || asked.role == Some(NodeType::Scm.into());
                let table =
                    if is_of_scm { &tables::SCM_CERTIFICATES } else { &tables::VALID_CERTIFICATES };
                // A certificate that was just issued is still in the transaction buffer.
                self.flush().await?;
                let rows = table.rows(&*self.machine.store(), Range::ALL);
                let mut rows = rows.map_err(|error| RpcError::io(error.to_string()))?;
                // A key is a serial number without leading zeros: the shorter one is the smaller.
                let start = big_integer(u64::try_from(asked.start_cert_id()).unwrap_or(0));
                rows.retain(|(serial, _)| (serial.len(), serial) >= (start.len(), &start));
                rows.sort_by_key(|(serial, _)| serial.len());
                let text =
                    |(_, pem): (Vec<u8>, Vec<u8>)| String::from_utf8_lossy(&pem).into_owned();
                let count = if asked.count == 0 { usize::MAX } else { asked.count as usize };
                response.list_certificate_response_proto = Some(ScmListCertificateResponseProto {
                    response_code: ListCode::Success.into(),
                    certificates: rows.into_iter().map(text).take(count).collect(),
                });
                return Ok(Ok(()));
            }
            Ok(Type::RemoveExpiredCertificates) => {
                response.remove_expired_certificates_response_proto =
                    Some(ScmRemoveExpiredCertificatesResponseProto {
                        removed_expired_certificates: self.remove_expired().await?,
                    });
                return Ok(Ok(()));
            }
            _ => Err((Status::InternalError, "this request is not supported".to_owned())),
        };
        Ok(signed.map(|chain| {
            let root = chain.last().cloned().into_iter().collect::<Vec<_>>();
            let signers = if chain.len() > 1 { &chain[1..] } else { &chain[..] };
            response.get_cert_response_proto = Some(ScmGetCertResponseProto {
                response_code: ResponseCode::Success.into(),
                x509_certificate: to_pem(&chain),
                x509_ca_certificate: Some(to_pem(signers)),
                x509_root_ca_certificate: Some(to_pem(&root)),
            });
        }))
    }

    /// Signs the certificate request of an authorized caller.
    async fn sign(
        &self,
        context: &CallContext,
        csr: &str,
        kind: NodeType,
    ) -> Result<Result<Vec<CertificateDer<'static>>, ErrorStatus>, RpcError> {
        let security = &self.security;
        let keys = security.signers.keys();
        let (authority, role, life) = match kind {
            NodeType::Scm => (
                keys.root.as_deref().unwrap_or(&keys.own),
                Role::Scm,
                security.settings.authority_life,
            ),
            _ => (&keys.own, Role::Daemon, security.settings.certificate_life),
        };
        // Without a log there is no sequence; the SCM records its certificate when it first leads.
        let is_logged =
            kind != NodeType::Scm || !self.signs_without_leader(Type::GetScmCertificate);
        let serial = match is_logged {
            true => self.service.next_serial().await?,
            false => rand::random_range(UNLOGGED_SERIALS),
        };
        let (now, at) =
            (self.service.shared.clock().now(), |ms| UNIX_EPOCH + Duration::from_millis(ms));
        let time = at(now.earliest_ms())..=at(now.latest_ms());
        let chain =
            match authority.sign_at(&time, csr, serial, role, security.settings.key_bits, life) {
                Ok(chain) => chain,
                Err(error) => return Ok(Err((Status::InvalidCsr, error.to_string()))),
            };
        if let Some(own) = chain.first() {
            let who = about(own).map(|about| about.common_name).unwrap_or_default();
            // The OMs recognize each other by the user in this name.
            let user = who.split('@').next();
            let names = [Some(&*context.user), context.principal.split(['/', '@']).next()];
            if kind == NodeType::Datanode && !names.contains(&user) {
                let message =
                    format!("{} may not request a certificate for {who}", context.principal);
                return Ok(Err((Status::InvalidCsr, message)));
            }
            if is_logged {
                self.service.note_certificate(serial, own, kind).await?;
            }
            tracing::info!(serial, who, by = %context.principal, "certificate signed");
        }
        Ok(Ok(chain))
    }

    /// Removes the expired certificates on every SCM, and returns them in PEM. One that cannot be parsed stays.
    async fn remove_expired(&self) -> Result<Vec<String>, RpcError> {
        let now = (self.service.shared.clock().now().earliest_ms() / 1000).cast_signed();
        let end = |pem: &str| Some(about(from_pem(pem).ok()?.first()?).ok()?.ends);
        self.flush().await?;
        let mut expired = BTreeMap::new();
        for table in [&tables::VALID_CERTIFICATES, &tables::SCM_CERTIFICATES] {
            let rows = table.rows(&*self.machine.store(), Range::ALL);
            for (serial, pem) in rows.map_err(|error| RpcError::io(error.to_string()))? {
                let pem = String::from_utf8_lossy(&pem).into_owned();
                if end(&pem).is_some_and(|end| end < now) {
                    expired.insert(Bytes::from(serial), pem);
                }
            }
        }
        if !expired.is_empty() {
            let serials = expired.keys().cloned().collect();
            self.service.submit(ReplicatedCall::RemoveCertificates(serials)).await?;
            self.flush().await?;
        }
        Ok(expired.into_values().collect())
    }

    /// Flushes applied entries to `scm.db`, because certificates are read from the tables.
    async fn flush(&self) -> Result<(), RpcError> {
        let machine = self.machine.clone();
        let flushed = tasks::spawn_blocking(move || machine.flush()).await;
        let flushed = flushed.map_err(|error| RpcError::io(error.to_string()))?;
        flushed.map(drop).map_err(|error| RpcError::io(error.to_string()))
    }

    fn stored(&self, serial: &str) -> Result<Vec<CertificateDer<'static>>, ErrorStatus> {
        let unknown = || (Status::CertificateNotFound, format!("certificate {serial} not found"));
        let number: u64 = serial.parse().map_err(|_| unknown())?;
        let row = tables::VALID_CERTIFICATES.get(&*self.machine.store(), &big_integer(number));
        let row = row.ok().flatten().ok_or_else(unknown)?;
        let found = from_pem(&String::from_utf8_lossy(&row));
        found.map_err(|error| (Status::GetCertificateFailed, error.to_string()))
    }
}

fn missing<T>(part: Option<T>) -> Result<T, RpcError> {
    need(part.map(Box::new))
}

/// The RPC handler that returns and rotates the secret keys that sign tokens.
pub struct SecretKeyProtocol {
    pub service: Service,
    pub security: Arc<Security>,
}

#[async_trait]
impl Protocol for SecretKeyProtocol {
    fn methods(&self) -> &'static [&'static str] {
        &["submitRequest", ScmSecurityClient::TIME_METHOD]
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        if method == ScmSecurityClient::TIME_METHOD {
            let callers = authorization::secret_keys(KeyType::GetCurrentSecretKey);
            self.security.authorize(callers, &context).await?;
            self.service.require_leader(ScmPort::Security).await?;
            return Ok(self.service.shared.clock().now().latest_ms().encode_to_vec().into());
        }
        let request: ScmSecretKeyRequest = decode(request)?;
        let kind = command_type(request.cmd_type)?;
        self.security.authorize(authorization::secret_keys(kind), &context).await?;
        self.service.require_leader(ScmPort::Security).await?;
        let mut response = ScmSecretKeyResponse {
            cmd_type: request.cmd_type,
            trace_id: request.trace_id.clone(),
            status: KeyStatus::Ok.into(),
            ..ScmSecretKeyResponse::default()
        };
        let known = self.service.secrets.known();
        let reject = |response: &mut ScmSecretKeyResponse, status: KeyStatus, message: &str| {
            response.status = status.into();
            response.success = Some(false);
            response.message = Some(message.to_owned());
        };
        if known.current().is_none() {
            let message = "Secret key initialization is not finished yet.";
            reject(&mut response, KeyStatus::SecretKeyNotInitialized, message);
            return Ok(response.encode_to_vec().into());
        }
        match kind {
            KeyType::GetCurrentSecretKey => {
                response.current_secret_key_response_proto = known
                    .current()
                    .map(|key| ScmGetCurrentSecretKeyResponse { secret_key: key.to_proto() });
            }
            KeyType::GetSecretKey => {
                let id = missing(request.get_secret_key_request)?.secret_key_id;
                let (most, least) =
                    (id.most_sig_bits.cast_unsigned(), id.least_sig_bits.cast_unsigned());
                let key = known.get(Uuid::from_u64_pair(most, least));
                let secret_key = key.map(|key| key.to_proto());
                response.get_secret_key_response_proto =
                    Some(ScmGetSecretKeyResponse { secret_key });
            }
            KeyType::GetAllSecretKeys => {
                let secret_keys = known.all().iter().map(|key| key.to_proto()).collect();
                response.secret_keys_list_response_proto =
                    Some(ScmSecretKeysListResponse { secret_keys });
            }
            KeyType::CheckAndRotate => {
                let force = request.check_and_rotate_request.is_some_and(|asked| asked.force());
                match security::rotate(&self.service, &self.security, force).await {
                    Ok(status) => {
                        response.check_and_rotate_response_proto =
                            Some(ScmGetCheckAndRotateResponse { status: Some(status) });
                    }
                    Err(error) => {
                        reject(&mut response, KeyStatus::InternalError, &format!("{error:#}"));
                    }
                }
            }
        }
        Ok(response.encode_to_vec().into())
    }
}

/// Returns the protocols of the security port, by RPC name.
pub fn protocols(
    service: &Service,
    security: &Arc<Security>,
    machine: &Arc<Machine>,
) -> Vec<(&'static str, Arc<dyn Protocol>)> {
    let (service, security, machine) = (service.clone(), security.clone(), machine.clone());
    let secrets: Arc<dyn Protocol> =
        Arc::new(SecretKeyProtocol { service: service.clone(), security: security.clone() });
    let certificates = Arc::new(CertificateProtocol { service, security, machine });
    vec![
        (CERTIFICATES, certificates),
        (SECRETS_OF_OM, secrets.clone()),
        (SECRETS_OF_DATANODE, secrets.clone()),
        (SECRETS_OF_SCM, secrets),
    ]
}
