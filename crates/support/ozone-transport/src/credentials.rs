//! Key, certificates and trust of this process, and the TLS configurations that use them.

use std::sync::Arc;

use arc_swap::ArcSwap;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, verify_server_name};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::chain;
use crate::trust_store::{Presented, TrustStore};

/// HTTP/2, which gRPC speaks.
const ALPN: &[u8] = b"h2";

/// The authentication mode of a TLS connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Peers {
    /// Mutual TLS between daemons: both sides present a certificate, and names are not checked
    /// against SCM-issued ones.
    Daemons,
    /// As [`Self::Daemons`], between the members of one service: the peer's certificate must have the role of the own one.
    Members,
    /// Server-only TLS: the server accepts any client, and the client verifies the server's host
    /// name.
    Anybody,
}

/// The TLS key, certificate chain and trusted roots of a process, shared by clones. A renewal
/// replaces them in place and applies from the next handshake.
#[derive(Clone, Default)]
pub struct Credentials(Arc<ArcSwap<Held>>);

#[derive(Clone, Default)]
struct Held {
    own: Option<Arc<CertifiedKey>>,
    roots: Arc<Vec<CertificateDer<'static>>>,
    /// The roots are those of a trust store, and not SCM's.
    is_external: bool,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let held = self.0.load();
        let own = held.own.as_ref().map(|own| own.cert.len());
        write!(f, "Credentials {{ chain: {own:?}, roots: {} }}", held.roots.len())
    }
}

impl Credentials {
    /// Sets the key and certificate chain to present, with the end-entity certificate first.
    ///
    /// # Errors
    /// The key type is unsupported, or the key does not match the certificate.
    pub fn set_own(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<(), Error> {
        let key = ring::sign::any_supported_type(&key)?;
        let own = CertifiedKey::new(chain, key);
        own.keys_match()?;
        let own = Some(Arc::new(own));
        self.0.rcu(|held| Held { own: own.clone(), ..Held::clone(held) });
        Ok(())
    }

    /// Trusts what these roots of SCM have signed from now on, and nothing else.
    pub fn set_roots(&self, roots: Vec<CertificateDer<'static>>) {
        self.trust(roots, false);
    }

    /// Trusts the certificates of a trust store from now on, by the rules of RFC 5280, and nothing else.
    pub fn set_trust_store(&self, trusted: Vec<CertificateDer<'static>>) {
        self.trust(trusted, true);
    }

    fn trust(&self, roots: Vec<CertificateDer<'static>>, is_external: bool) {
        let roots = Arc::new(roots);
        self.0.rcu(|held| Held { own: held.own.clone(), roots: roots.clone(), is_external });
    }

    /// The certificates in use, the own one first; empty before there are any.
    pub fn own_chain(&self) -> Vec<CertificateDer<'static>> {
        self.0.load().own.as_ref().map(|own| own.cert.clone()).unwrap_or_default()
    }

    /// Returns whether any trusted root is set.
    pub fn has_roots(&self) -> bool {
        !self.0.load().roots.is_empty()
    }

    /// Builds a TLS server configuration that uses these credentials.
    ///
    /// # Errors
    /// The crypto provider of this build lacks a required feature, which is a bug.
    pub fn server(&self, peers: Peers) -> Result<Arc<ServerConfig>, Error> {
        self.server_with_versions(peers, rustls::DEFAULT_VERSIONS)
    }

    /// Builds a TLS server configuration that accepts only the given protocol versions.
    ///
    /// # Errors
    /// As for [`Self::server`].
    pub fn server_with_versions(
        &self,
        peers: Peers,
        versions: &[&'static rustls::SupportedProtocolVersion],
    ) -> Result<Arc<ServerConfig>, Error> {
        let verifier = Arc::new(PeerVerifier::new(self.clone(), peers));
        let versions = ServerConfig::builder_with_provider(verifier.provider.clone())
            .with_protocol_versions(versions)?;
        let verified = match peers {
            Peers::Daemons | Peers::Members => versions.with_client_cert_verifier(verifier.clone()),
            Peers::Anybody => versions.with_no_client_auth(),
        };
        let mut config = verified.with_cert_resolver(verifier);
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(Arc::new(config))
    }

    /// Builds a TLS client configuration that uses these credentials.
    ///
    /// # Errors
    /// As for [`Self::server`].
    pub fn client(&self, peers: Peers) -> Result<Arc<ClientConfig>, Error> {
        let verifier = Arc::new(PeerVerifier::new(self.clone(), peers));
        let verified = ClientConfig::builder_with_provider(verifier.provider.clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone());
        let mut config = match peers {
            Peers::Daemons | Peers::Members => verified.with_client_cert_resolver(verifier),
            Peers::Anybody => verified.with_no_client_auth(),
        };
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(Arc::new(config))
    }
}

/// Verifies peers and supplies the local certificate, using the current credentials at each
/// handshake.
struct PeerVerifier {
    credentials: Credentials,
    peers: Peers,
    provider: Arc<CryptoProvider>,
}

impl PeerVerifier {
    #[expect(deprecated, reason = "the other provider needs a build of several minutes")]
    fn new(credentials: Credentials, peers: Peers) -> Self {
        Self { credentials, peers, provider: Arc::new(ring::default_provider()) }
    }

    /// Verifies a peer's certificate chain. `name` is the expected name of a server, or `None` if
    /// the peer is a client.
    fn check(&self, peer: &Presented<'_>, name: Option<&ServerName<'_>>) -> Result<(), Error> {
        let held = self.credentials.0.load();
        if held.is_external {
            let store = TrustStore { trusted: &held.roots, provider: &self.provider };
            return name
                .map_or_else(|| store.verify_client(peer), |it| store.verify_server(peer, it));
        }
        chain::check(peer.end, peer.intermediates, &held.roots, peer.now)?;
        if self.peers == Peers::Members {
            let own = held.own.as_ref().ok_or(Error::NoCertificatesPresented)?;
            chain::check_role(peer.end, own.end_entity_cert()?)?;
        }
        match name.filter(|_| self.peers == Peers::Anybody) {
            Some(name) => verify_server_name(&ParsedCertificate::try_from(peer.end)?, name),
            None => Ok(()),
        }
    }
}

impl std::fmt::Debug for PeerVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Judge").field(&self.credentials).field(&self.peers).finish()
    }
}

/// Implements the signature methods that the client and server certificate verifiers share.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls12_signature(message, certificate, signature, algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signature, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.provider.signature_verification_algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(&Presented { end, intermediates: between, now }, Some(name))?;
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // The roots can change at run time, so send no hints. Clients then present the certificate
        // they have.
        &[]
    }

    fn verify_client_cert(
        &self,
        end: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(&Presented { end, intermediates: between, now }, None)?;
        Ok(ClientCertVerified::assertion())
    }

    signatures!();
}

impl ResolvesServerCert for PeerVerifier {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.credentials.0.load().own.clone()
    }
}

impl ResolvesClientCert for PeerVerifier {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.credentials.0.load().own.clone()
    }

    fn has_certs(&self) -> bool {
        self.credentials.0.load().own.is_some()
    }
}

/// The certificates in a text of PEM blocks.
///
/// # Errors
/// A block is no certificate.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    use rustls::pki_types::pem::PemObject;
    let bad = || Error::from(rustls::CertificateError::BadEncoding);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let found = found.map_err(|_| bad())?;
    if found.iter().any(|one| X509Certificate::from_der(one).is_err()) {
        return Err(bad());
    }
    Ok(found)
}
