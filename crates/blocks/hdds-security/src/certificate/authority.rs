//! Certificate authorities (CAs). The root CA signs the certificates of SCMs, and each SCM signs
//! those of the other daemons.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ozone_transport::rustls::pki_types::CertificateDer;
use rcgen::string::PrintableString;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType, DnValue, IsCa,
    Issuer, KeyUsagePurpose, SanType, SerialNumber,
};

use super::request::{DAEMON_USES, Subject, name};
use super::{CertificateError, KeyPair};

/// The object identifier (OID) of the `serialNumber` attribute in distinguished names.
const SERIAL: &[u64] = &[2, 5, 4, 5];
/// How far the start of a new certificate's validity is backdated, to tolerate clock skew.
const BEGINS_BEFORE: Duration = Duration::from_secs(60);

/// 1 January 2025, as the time since 1970. A system clock that shows an earlier time was never set.
const PLAUSIBLE_SINCE: Duration = Duration::from_secs(1_735_689_600);

/// The kind of daemon that a certificate is issued to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// An SCM, which gets a CA certificate and signs other certificates.
    Scm,
    /// An Ozone Manager, datanode or Recon, which may not sign certificates.
    Daemon,
}

/// A certificate authority: a signing key and its certificate chain.
pub struct Authority {
    key: KeyPair,
    /// The CA's certificate chain, with its own certificate first and the root last.
    chain: Vec<CertificateDer<'static>>,
    scm_id: String,
    cluster_id: String,
}

impl Authority {
    /// Creates a CA from an existing key. `chain` has the key's certificate first and the root
    /// last.
    pub fn new(
        key: KeyPair,
        chain: Vec<CertificateDer<'static>>,
        scm_id: &str,
        cluster_id: &str,
    ) -> Self {
        Self { key, chain, scm_id: scm_id.to_owned(), cluster_id: cluster_id.to_owned() }
    }

    /// Creates the cluster's root CA, with a self-signed certificate.
    ///
    /// # Errors
    /// The host name is not valid in a certificate.
    pub fn root(
        (key, serial): (KeyPair, u64),
        host: &str,
        names: &[SanType],
        scm_id: &str,
        cluster_id: &str,
        life: Duration,
    ) -> Result<Self, CertificateError> {
        let subject = Subject {
            common_name: format!("scm@{host}"),
            scm_id: Some(scm_id.to_owned()),
            cluster_id: Some(cluster_id.to_owned()),
        };
        let mut params = params(&subject, serial, names, life)?;
        make_authority(&mut params, life);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let root = params.self_signed(key.signer())?;
        Ok(Self::new(key, vec![root.der().clone()], scm_id, cluster_id))
    }

    /// Returns the CA's certificate chain, with the root last.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// Returns the key pair with which the CA signs.
    pub fn key(&self) -> &KeyPair {
        &self.key
    }

    /// Signs a certificate signing request. Returns a chain that begins with the new certificate
    /// and ends with the root.
    ///
    /// # Errors
    /// The request is malformed, names another cluster, has too weak a key, or asks for a CA
    /// certificate that the role does not allow.
    pub fn sign(
        &self,
        pem: &str,
        serial: u64,
        role: Role,
        bits_min: usize,
        life: Duration,
    ) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let now = SystemTime::now();
        self.sign_at(&(now..=now), pem, serial, role, bits_min, life)
    }

    /// As [`Self::sign`], with a validity that also includes the `cluster_time`. Otherwise a wrong clock on this machine would date
    /// certificates that only its own daemons accept.
    ///
    /// # Errors
    /// As [`Self::sign`].
    pub fn sign_at(
        &self,
        cluster_time: &RangeInclusive<SystemTime>,
        pem: &str,
        serial: u64,
        role: Role,
        bits_min: usize,
        life: Duration,
    ) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let mut request = CertificateSigningRequestParams::from_pem(pem)?;
        let asked = &request.params;
        let text = |kind: DnType| match asked.distinguished_name.get(&kind) {
            Some(DnValue::Utf8String(text)) => Some(text.clone()),
            Some(DnValue::PrintableString(text)) => Some(text.as_str().to_owned()),
            _ => None,
        };
        let common_name = text(DnType::CommonName);
        let common_name = common_name.ok_or_else(|| {
            CertificateError::new("the certificate signing request has no subject name")
        })?;
        // A datanode does not know the SCM id and cluster id yet. An Ozone Manager may send the id
        // of a former SCM leader.
        let known = |kind: DnType| text(kind).filter(|id| id != "null");
        let scm_id = known(DnType::OrganizationalUnitName);
        let cluster = known(DnType::OrganizationName);
        if role == Role::Daemon && cluster.is_some_and(|cluster| cluster != self.cluster_id) {
            return Err(CertificateError::new("ScmId and ClusterId in CSR subject are incorrect."));
        }
        if !is_long_enough(pem, bits_min) {
            return Err(CertificateError::new(format!(
                "the key must be RSA of {bits_min} bits or more"
            )));
        }
        if role == Role::Daemon && asked.is_ca != IsCa::NoCa {
            return Err(CertificateError::new("only an SCM may request a CA certificate"));
        }
        let scm_id = scm_id.unwrap_or_else(|| self.scm_id.clone());
        let cluster_id = Some(self.cluster_id.clone());
        let subject = Subject { common_name, scm_id: Some(scm_id), cluster_id };
        let mut granted = params(&subject, serial, &asked.subject_alt_names, life)?;
        granted.not_before = granted.not_before.min((*cluster_time.start() - BEGINS_BEFORE).into());
        granted.not_after = granted.not_after.max((*cluster_time.end() + life).into());
        granted.key_usages = DAEMON_USES.to_vec();
        if role == Role::Scm {
            make_authority(&mut granted, life);
            granted.key_usages.extend([KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign]);
        }
        request.params = granted;
        let own = self.chain.first();
        let own = own.ok_or_else(|| CertificateError::new("this SCM has no certificate"))?;
        let issuer = Issuer::from_ca_cert_der(own, self.key.signer())?;
        let mut chain = vec![request.signed_by(&issuer)?.der().clone()];
        chain.extend(self.chain.iter().cloned());
        Ok(chain)
    }
}

fn params(
    subject: &Subject,
    serial: u64,
    names: &[SanType],
    life: Duration,
) -> Result<CertificateParams, CertificateError> {
    let number = PrintableString::try_from(serial.to_string())?;
    let mut params = CertificateParams::default();
    params.distinguished_name = name(subject);
    params
        .distinguished_name
        .push(DnType::CustomDnType(SERIAL.to_vec()), DnValue::PrintableString(number));
    params.serial_number = Some(SerialNumber::from(serial));
    params.subject_alt_names = names.to_vec();
    let now = SystemTime::now();
    params.not_before = (now - BEGINS_BEFORE).into();
    params.not_after = (now + life).into();
    Ok(params)
}

/// Makes the parameters those of a CA certificate, whose validity includes the present even if the
/// clock was ahead or never set. A daemon can replace its own misdated certificate, but replacing
/// that of a CA needs working TLS.
fn make_authority(params: &mut CertificateParams, life: Duration) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = UNIX_EPOCH.into();
    params.not_after = params.not_after.max((UNIX_EPOCH + PLAUSIBLE_SINCE + life).into());
}

fn is_long_enough(pem: &str, bits_min: usize) -> bool {
    use x509_parser::certification_request::X509CertificationRequest;
    use x509_parser::prelude::FromDer;
    use x509_parser::public_key::PublicKey;
    let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(pem.as_bytes()) else { return false };
    let Ok((_, request)) = X509CertificationRequest::from_der(&pem.contents) else { return false };
    let key = request.certification_request_info.subject_pki.parsed();
    matches!(key, Ok(PublicKey::RSA(key)) if key.key_size() >= bits_min)
}
