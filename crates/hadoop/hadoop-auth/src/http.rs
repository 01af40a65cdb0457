//! Kerberos over HTTP: SPNEGO (`Negotiate`), and the signed cookie that authenticates later
//! requests without a ticket.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dns_lookup::AddrInfoHints;
use hmac::{Hmac, KeyInit, Mac};
use krb5::spnego::SpnegoAcceptor;
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::{Acceptor, AuthError, Login};

/// The result of a successful SPNEGO authentication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Negotiated {
    /// The client's full principal name.
    pub principal: String,
    /// The token to send after `Negotiate ` in the response, if any.
    pub answer: Option<String>,
    /// The end of the ticket, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
}

impl Acceptor {
    /// Verifies the SPNEGO token that follows `Negotiate ` in an HTTP request.
    ///
    /// # Errors
    /// The token does not authenticate a user.
    pub fn negotiate(&self, token: &str) -> Result<Negotiated, AuthError> {
        let token = STANDARD.decode(token.trim());
        let token =
            token.map_err(|_| AuthError::new("Negotiate: the token is not valid Base64"))?;
        let keytab = self.keytab();
        let mut acceptor = SpnegoAcceptor::new(&keytab);
        let answer = acceptor.step(&token)?;
        let context = acceptor.context().filter(|_| acceptor.is_established());
        let context = context
            .ok_or_else(|| AuthError::new("Negotiate: the token contains no Kerberos ticket"))?;
        self.check_http_service(&context.service_principal)?;
        Ok(Negotiated {
            principal: crate::ticket::client(context, &token, &keytab)?,
            expires_ms: crate::ticket::end_ms(context, &token, &keytab),
            answer: answer.map(|answer| STANDARD.encode(answer)),
        })
    }
}

/// Who gets a header. That of a key file is valid on every daemon, unlike a Kerberos ticket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Audience {
    /// A daemon that has the cluster key anyway.
    Trusted,
    /// A datanode. It gets a header for only the requested page.
    Datanode,
    /// Any daemon, so it may be a datanode.
    Unknown,
}

impl Login {
    /// Returns the `Authorization` header for a server on `host`. Blocks if the KDC must be
    /// contacted.
    ///
    /// # Errors
    /// See [`Login::ticket`].
    pub fn authorization(&self, host: &str) -> Result<String, AuthError> {
        self.authorization_for(host, Audience::Trusted, "")
    }

    /// The same for a request for `page`, a path with its query.
    ///
    /// # Errors
    /// See [`Login::ticket`].
    pub fn authorization_for(
        &self,
        host: &str,
        audience: Audience,
        page: &str,
    ) -> Result<String, AuthError> {
        if let Some(header) = self.key_header(audience, page) {
            return header;
        }
        let ticket_for = |host: &str| {
            let realm = self.service_realms(host, None)?.swap_remove(0);
            self.ticket(&format!("HTTP/{host}@{realm}"))
        };
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        let ticket = ticket_for(&host).or_else(|error| {
            let canonical = canonical_name(&host).filter(|name| *name != host);
            canonical.map_or(Err(error), |name| ticket_for(&name))
        })?;
        let flags = krb5::initiator::GSS_C_MUTUAL_FLAG | krb5::initiator::GSS_C_INTEG_FLAG;
        let (_, token) = krb5::InitiatorContext::new(&ticket, flags)?;
        Ok(format!("Negotiate {}", STANDARD.encode(token)))
    }
}

/// The fully qualified name of a short name, an alias or an address.
fn canonical_name(host: &str) -> Option<String> {
    let name = match host.parse() {
        Ok(address) => dns_lookup::lookup_addr(&address).ok()?,
        Err(_) => {
            let hints = AddrInfoHints { flags: libc::AI_CANONNAME, ..AddrInfoHints::default() };
            let found = dns_lookup::getaddrinfo(Some(host), None, Some(hints)).ok()?;
            found.flatten().find_map(|info| info.canonname)?
        }
    };
    Some(name.to_ascii_lowercase())
}

/// Signs and verifies the `hadoop.auth` cookie. All daemons that share the secret accept the
/// cookie.
#[derive(Clone)]
pub struct CookieSigner(Vec<u8>);

impl std::fmt::Debug for CookieSigner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CookieSigner")
    }
}

impl Default for CookieSigner {
    /// Creates a signer with a random secret, so that only this process accepts its cookies.
    fn default() -> Self {
        Self(rand::random::<[u8; 32]>().to_vec())
    }
}

impl CookieSigner {
    /// Creates a signer with the secret read from
    /// `hadoop.http.authentication.signature.secret.file`.
    pub fn new(secret: Vec<u8>) -> Self {
        Self(secret)
    }

    fn signature(&self, text: &str) -> String {
        let Ok(mut mac) = <Hmac<Sha256> as KeyInit>::new_from_slice(&self.0) else {
            unreachable!("a key of any length will do")
        };
        mac.update(text.as_bytes());
        STANDARD.encode(mac.finalize().into_bytes())
    }

    /// Returns the signed cookie value for a user, or `None` if a name contains a separator and
    /// would be parsed back as a different name.
    pub fn sign(&self, name: &str, principal: &str, expires_ms: u64) -> Option<String> {
        if [name, principal].iter().any(|name| name.contains(['&', ';', '"'])) {
            return None;
        }
        let text = format!("u={name}&p={principal}&t=kerberos&e={expires_ms}");
        let signature = self.signature(&text);
        Some(format!("{text}&s={signature}"))
    }

    /// Returns the short and full user name from an authentication cookie, if the cookie is signed
    /// with this signer's secret and has not expired.
    pub fn read(&self, value: &str, now_ms: u64) -> Option<(String, String)> {
        let (text, signature) = value.trim_matches('"').rsplit_once("&s=")?;
        let expected = self.signature(text);
        let is_same = bool::from(expected.as_bytes().ct_eq(signature.as_bytes()));
        let find =
            |key: &str| text.split('&').find_map(|part| part.strip_prefix(key)?.strip_prefix('='));
        let is_valid = is_same
            && find("t") == Some("kerberos")
            && find("e").and_then(|end| end.parse::<u64>().ok()).is_some_and(|end| now_ms < end);
        is_valid.then(|| Some((find("u")?.to_owned(), find("p")?.to_owned())))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_good_until_it_expires_and_for_who_has_the_secret() {
        let signer = CookieSigner::new(b"secret".to_vec());
        let value = signer.sign("admin", "admin@R", 100).unwrap();
        let who = Some(("admin".to_owned(), "admin@R".to_owned()));
        assert_eq!(signer.read(&format!("\"{value}\""), 99), who);
        assert_eq!(signer.read(&value, 100), None);
        assert_eq!(CookieSigner::default().read(&value, 0), None);
        assert_eq!(signer.read(&value.replace("u=admin", "u=root"), 0), None);
        for odd in ["", "&s=", "u=admin", "s=&s=&s="] {
            assert_eq!(signer.read(odd, 0), None, "{odd}");
        }
    }

    #[test]
    fn a_name_that_would_be_read_back_as_another_gets_no_cookie() {
        let signer = CookieSigner::default();
        assert_eq!(signer.sign("admin&x", "admin&x@R", 100), None);
        assert_eq!(signer.sign("bob", "bob/x&e=9@R", 100), None);
    }
}
