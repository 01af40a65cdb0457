//! TLS with client certificates, from a directory with the file names that QEMU and libnbd use.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::negotiation::{Duplex, violation};

/// The files are read for each handshake, so renewed certificates and revocations need no restart.
pub struct Tls {
    directory: PathBuf,
}

fn read_all<T: PemObject>(path: &Path) -> anyhow::Result<Vec<T>> {
    let read = || {
        let text = ozone_config::decode_text(&std::fs::read(path)?)
            .map_err(anyhow::Error::msg)?
            .replace('\u{feff}', "");
        anyhow::Ok(T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, _>>()?)
    };
    let items = read().with_context(|| format!("failed to read {}", path.display()))?;
    anyhow::ensure!(!items.is_empty(), "{} has no PEM block of the expected kind", path.display());
    Ok(items)
}

#[expect(deprecated, reason = "the other provider needs a build of several minutes")]
fn load(directory: &Path) -> anyhow::Result<ServerConfig> {
    let provider = Arc::new(ring::default_provider());
    let mut roots = RootCertStore::empty();
    for root in read_all(&directory.join("ca-cert.pem"))? {
        roots.add(root).context("ca-cert.pem has an invalid certificate")?;
    }
    let revoked = directory.join("ca-crl.pem");
    let revoked = if revoked.try_exists()? { read_all(&revoked)? } else { Vec::new() };
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let verifier = verifier.with_crls(revoked).only_check_end_entity_revocation().build()?;
    let chain = read_all(&directory.join("server-cert.pem"))?;
    let key = read_all::<PrivateKeyDer>(&directory.join("server-key.pem"))?.remove(0);
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let config = builder.with_client_cert_verifier(verifier).with_single_cert(chain, key);
    config.context("server-key.pem does not fit server-cert.pem")
}

/// The only common name of the subject.
fn user_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let mut names = certificate.subject().iter_common_name();
    let name = names.next()?.as_str().ok()?;
    let is_valid = names.next().is_none() && !name.is_empty() && !name.contains(char::is_control);
    is_valid.then(|| name.to_owned())
}

impl Tls {
    /// Fails unless the files can be used now.
    pub fn new(directory: PathBuf) -> anyhow::Result<Self> {
        load(&directory)?;
        Ok(Self { directory })
    }

    /// Returns the encrypted stream, and the user that the client's certificate names.
    pub async fn accept(&self, stream: Box<dyn Duplex>) -> io::Result<(Box<dyn Duplex>, String)> {
        let directory = self.directory.clone();
        let config = tokio::task::spawn_blocking(move || load(&directory)).await?;
        let config = config.map_err(|error| io::Error::other(format!("{error:#}")))?;
        let stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let user = certificate.and_then(user_of);
        let user = user.ok_or_else(|| {
            violation("the client's certificate must have exactly one common name")
        })?;
        Ok((Box::new(stream), user))
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::pki_types::CertificateDer;

    #[test]
    fn a_byte_order_mark_hides_no_block() {
        let (file, block) = (
            tempfile::NamedTempFile::new().unwrap(),
            "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n",
        );
        std::fs::write(&file, block.repeat(2)).unwrap();
        assert_eq!(super::read_all::<CertificateDer<'_>>(file.path()).unwrap().len(), 2);
    }
}
