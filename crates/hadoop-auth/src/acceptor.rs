//! The key of a service, against which tickets are checked.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use krb5::{KerberosContext, Keytab};
use parking_lot::Mutex;

use crate::AuthError;

/// What the principals of web servers begin with.
const HTTP: &str = "HTTP/";

/// A service that is spoken to with tickets. Its keytab is read again once it has changed: keys are replaced under running
/// services.
#[derive(Debug)]
pub struct Acceptor {
    principal: String,
    path: PathBuf,
    keytab: Mutex<(Option<SystemTime>, Arc<Keytab>)>,
}

impl Acceptor {
    /// The service `principal` with the keys in `path`.
    ///
    /// # Errors
    /// The file cannot be read or has no key of the service.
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

    /// A web server with the keys in `path`; without a `principal`, any `HTTP/` key will do.
    ///
    /// # Errors
    /// The file cannot be read or has no such key.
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

    /// Full name of the service.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The two parts before the realm: service and host.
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

    /// Checks a ticket, and that it is one for this service.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<(KerberosContext, Vec<u8>), AuthError> {
        let keytab = self.keytab();
        let (mut context, answer) = KerberosContext::accept_token(&keytab, token)?;
        self.check_service(&context.service_principal)?;
        context.client_principal = crate::ticket::client(&context, token, &keytab)?;
        Ok((context, answer))
    }

    /// A keytab may have keys of several services; each takes tickets for itself only.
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
