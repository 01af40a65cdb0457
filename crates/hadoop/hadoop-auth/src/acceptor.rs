//! Server-side verification of Kerberos tickets against a service's keytab.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use krb5::{KerberosContext, Keytab};
use parking_lot::Mutex;

use crate::AuthError;

/// The prefix of the Kerberos principals of web servers.
const HTTP: &str = "HTTP/";

/// Verifies Kerberos tickets for one service. The keytab is reloaded when the file changes, because
/// keys are rotated while services run.
#[derive(Debug)]
pub struct Acceptor {
    principal: String,
    path: PathBuf,
    keytab: Mutex<(Option<SystemTime>, Arc<Keytab>)>,
}

impl Acceptor {
    /// Creates an acceptor for the service `principal` from the keytab at `path`.
    ///
    /// # Errors
    /// The keytab cannot be read or has no key for the service.
    pub fn open(principal: &str, path: &Path) -> Result<Self, AuthError> {
        let keytab = load(path)?;
        if !keytab.keys().iter().any(|key| is_of(key, principal)) {
            return Err(AuthError::new(format!(
                "the keytab {} has no key for {principal}; it contains: {}",
                path.display(),
                principals(&keytab)
            )));
        }
        let keytab = Mutex::new((modified(path), Arc::new(keytab)));
        Ok(Self { principal: principal.to_owned(), path: path.to_owned(), keytab })
    }

    /// Creates an acceptor for a web server from the keytab at `path`. Without a `principal`, the
    /// first `HTTP/` key is used.
    ///
    /// # Errors
    /// The keytab cannot be read or has no matching key.
    pub fn for_http(principal: Option<&str>, path: &Path) -> Result<Self, AuthError> {
        let keytab = load(path)?;
        let mut names = keytab.keys().iter().map(|key| key.principal.as_str());
        let any = names.find(|name| name.starts_with(HTTP)).unwrap_or("HTTP/*");
        Self::open(principal.unwrap_or(any), path)
    }

    /// As in Hadoop, a web server accepts tickets for every `HTTP/` key of its keytab, such as that of a load balancer.
    pub(crate) fn check_http_service(&self, found: &str) -> Result<(), AuthError> {
        if found.starts_with(HTTP) { Ok(()) } else { self.check_service(found) }
    }

    /// Returns the full principal name of the service.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// Returns the service and host parts of the principal `service/host@REALM`.
    pub fn parts(&self) -> (&str, &str) {
        let name = self.principal.split('@').next().unwrap_or_default();
        name.split_once('/').unwrap_or((name, ""))
    }

    pub(crate) fn keytab(&self) -> Arc<Keytab> {
        let mut known = self.keytab.lock();
        let now = modified(&self.path);
        if now.is_some() && now != known.0 {
            match load(&self.path) {
                Ok(keytab) => *known = (now, Arc::new(keytab)),
                Err(error) => {
                    tracing::warn!(%error, "failed to reload keys; the previous keys remain in use")
                }
            }
        }
        known.1.clone()
    }

    /// Verifies a client's ticket and checks that it was issued for this service.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<(KerberosContext, Vec<u8>), AuthError> {
        let keytab = self.keytab();
        let (mut context, answer) = KerberosContext::accept_token(&keytab, token)?;
        self.check_service(&context.service_principal)?;
        context.client_principal = crate::ticket::client(&context, token, &keytab)?;
        Ok((context, answer))
    }

    /// Rejects a ticket issued for another service, because one keytab may hold the keys of several
    /// services.
    pub(crate) fn check_service(&self, found: &str) -> Result<(), AuthError> {
        if found == self.principal {
            return Ok(());
        }
        Err(AuthError::new(format!("a ticket for {found} was sent to {}", self.principal)))
    }
}

fn is_of(key: &krb5::ServiceKey, principal: &str) -> bool {
    key.principal == principal || format!("{}@{}", key.principal, key.realm) == principal
}

fn principals(keytab: &Keytab) -> String {
    let mut names: Vec<&str> = keytab.keys().iter().map(|key| key.principal.as_str()).collect();
    names.dedup();
    names.join(", ")
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|metadata| metadata.modified()).ok()
}

pub(crate) fn load(path: &Path) -> Result<Keytab, AuthError> {
    Keytab::load(path).map_err(|error| {
        AuthError::new(format!("failed to read keytab {}: {error}", path.display()))
    })
}
