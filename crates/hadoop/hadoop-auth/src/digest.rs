//! DIGEST-MD5 as Hadoop uses it (RFC 2831, `md5-sess`): both sides know the password of a token, and neither sends it.

mod seal;
mod text;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use subtle::ConstantTimeEq;

use crate::{AuthError, Protection, Seal};
use seal::{Cipher, Side};
use text::Directives;

pub use seal::DigestSeal;

/// The DIGEST-MD5 realm that Hadoop RPC servers use.
const REALM: &str = "default";
const URI: &str = "/default";
/// The ciphers that the server offers, best first. Java clients choose the first.
const CIPHERS: &str = "3des,rc4";

/// Encodes a token's identifier or password as Base64, for use as the DIGEST-MD5 user name or
/// password.
pub fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// The reverse of [`encode`].
pub fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

fn random_text() -> String {
    encode(&rand::random::<[u8; 30]>())
}

fn md5(parts: &[&[u8]]) -> [u8; 16] {
    let mut hash = Md5::new();
    for part in parts {
        hash.update(part);
    }
    hash.finalize().into()
}

/// The handshake parameters from which both sides compute their digests, together with the
/// password.
#[derive(Clone)]
struct Exchange {
    user: String,
    /// Whether the client names itself in `authzid` too, as it does in HDFS's data transfer protocol.
    has_authzid: bool,
    realm: String,
    nonce: String,
    cnonce: String,
    uri: String,
    protection: Protection,
}

impl Exchange {
    /// Computes the session secret, H(A1) in RFC 2831.
    fn secret(&self, password: &str) -> [u8; 16] {
        let known =
            md5(&[self.user.as_bytes(), b":", self.realm.as_bytes(), b":", password.as_bytes()]);
        let authzid = if self.has_authzid { format!(":{}", self.user) } else { String::new() };
        md5(&[
            &known,
            b":",
            self.nonce.as_bytes(),
            b":",
            self.cnonce.as_bytes(),
            authzid.as_bytes(),
        ])
    }

    /// Computes the client's `response` digest, or the server's `rspauth` digest if `method` is
    /// empty.
    fn proof(&self, secret: &[u8; 16], method: &str) -> String {
        let zeros = match self.protection {
            Protection::Authentication => "",
            _ => ":00000000000000000000000000000000",
        };
        let asked = md5(&[method.as_bytes(), b":", self.uri.as_bytes(), zeros.as_bytes()]);
        let text = format!(
            "{}:{}:00000001:{}:{}:{}",
            hex::encode(secret),
            self.nonce,
            self.cnonce,
            self.protection.qop(),
            hex::encode(asked)
        );
        hex::encode(md5(&[text.as_bytes()]))
    }
}

const CLIENT_METHOD: &str = "AUTHENTICATE";

/// The server side of a DIGEST-MD5 negotiation.
pub struct DigestServer {
    realm: &'static str,
    uri: &'static str,
    nonce: String,
    offered: Vec<Protection>,
}

/// The result of authenticating a client that knew the password.
#[derive(Debug)]
pub struct Accepted {
    /// The `rspauth` message, which proves to the client that the server also knows the password.
    pub answer: Vec<u8>,
    /// The security layer for all later messages, or `None` for authentication only.
    pub seal: Option<Seal>,
}

impl DigestServer {
    /// Starts a negotiation with a random nonce, offering the given protection levels.
    pub fn new(offered: Vec<Protection>) -> Self {
        Self { realm: REALM, uri: URI, nonce: random_text(), offered }
    }

    /// Like [`Self::new`], with the realm and service name of HDFS's data transfer protocol.
    pub fn for_data_transfer(offered: Vec<Protection>) -> Self {
        Self { realm: "0", uri: "hdfs/0", ..Self::new(offered) }
    }

    /// The challenge, which goes out with the list of mechanisms.
    pub fn challenge(&self) -> Vec<u8> {
        let offered: Vec<&str> = self.offered.iter().map(|offer| offer.qop()).collect();
        let mut text = format!(
            "realm=\"{}\",nonce=\"{}\",qop=\"{}\",charset=utf-8,algorithm=md5-sess",
            self.realm,
            self.nonce,
            offered.join(",")
        );
        if self.offered.contains(&Protection::Privacy) {
            text = format!("{text},cipher=\"{CIPHERS}\"");
        }
        text.into_bytes()
    }

    /// Returns the user name in a client's response. The name is not yet authenticated.
    ///
    /// # Errors
    /// The response is malformed.
    pub fn user(response: &[u8]) -> Result<String, AuthError> {
        Ok(Directives::parse(response)?.need("username")?.to_owned())
    }

    /// Checks a response against the user's password.
    ///
    /// # Errors
    /// It was made with another password, for another challenge or service.
    pub fn accept(self, response: &[u8], password: &str) -> Result<Accepted, AuthError> {
        let given = Directives::parse(response)?;
        let qop = given.get("qop").unwrap_or("auth");
        let protection = self.offered.iter().find(|offer| offer.qop() == qop).copied();
        let protection =
            protection.ok_or_else(|| malformed(&format!("qop {qop} was not offered")))?;
        if given.need("nonce")? != self.nonce || given.need("nc")? != "00000001" {
            return Err(malformed("Mismatched nonce."));
        }
        if given.get("realm").unwrap_or_default() != self.realm
            || given.need("digest-uri")? != self.uri
        {
            return Err(malformed("Mismatched URI."));
        }
        let (user, authzid) = (given.need("username")?, given.get("authzid"));
        if authzid.is_some_and(|authzid| authzid != user) {
            return Err(malformed("authzid must be the user name."));
        }
        let exchange = Exchange {
            user: user.to_owned(),
            has_authzid: authzid.is_some(),
            realm: self.realm.to_owned(),
            nonce: self.nonce,
            cnonce: given.need("cnonce")?.to_owned(),
            uri: self.uri.to_owned(),
            protection,
        };
        let secret = exchange.secret(password);
        let expected = exchange.proof(&secret, CLIENT_METHOD);
        if !is_same(expected.as_bytes(), given.need("response")?.as_bytes()) {
            return Err(malformed("Mismatched response."));
        }
        let cipher = match protection {
            Protection::Privacy => Some(Cipher::named(given.need("cipher")?)?),
            _ => None,
        };
        let answer = format!("rspauth={}", exchange.proof(&secret, "")).into_bytes();
        let seal = DigestSeal::between(&secret, protection, cipher, Side::Server);
        Ok(Accepted { answer, seal })
    }
}

fn malformed(what: &str) -> AuthError {
    AuthError::new(format!("DIGEST-MD5: digest response format violation. {what}"))
}

/// Compares two byte strings in constant time, so that timing does not reveal where they differ.
fn is_same(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

/// The client side of a DIGEST-MD5 negotiation.
pub struct DigestClient {
    exchange: Exchange,
    secret: [u8; 16],
    cipher: Option<Cipher>,
}

impl DigestClient {
    /// Answers a challenge with user and password. Returns the response to send.
    ///
    /// # Errors
    /// The challenge is malformed, or offers no protection that is wanted.
    pub fn new(
        challenge: &[u8],
        user: &str,
        password: &str,
        wanted: &[Protection],
    ) -> Result<(Self, Vec<u8>), AuthError> {
        Self::with(challenge, user, password, wanted, random_text())
    }

    fn with(
        challenge: &[u8],
        user: &str,
        password: &str,
        wanted: &[Protection],
        cnonce: String,
    ) -> Result<(Self, Vec<u8>), AuthError> {
        let given = Directives::parse(challenge)?;
        let offered: Vec<&str> = given.get("qop").unwrap_or("auth").split(',').collect();
        let chosen = wanted.iter().find(|wanted| offered.iter().any(|o| o.trim() == wanted.qop()));
        let protection = *chosen.ok_or_else(|| {
            AuthError::new("the server offers no quality of protection that this client's hadoop.rpc.protection allows")
        })?;
        let cipher = match protection {
            Protection::Privacy => Some(Cipher::best_of(given.need("cipher")?)?),
            _ => None,
        };
        let exchange = Exchange {
            user: user.to_owned(),
            has_authzid: false,
            realm: given.get("realm").unwrap_or_default().to_owned(),
            nonce: given.need("nonce")?.to_owned(),
            cnonce,
            uri: URI.to_owned(),
            protection,
        };
        // The realm and nonce are sent back in quotes without escaping.
        if [&exchange.realm, &exchange.nonce].iter().any(|text| text.contains(['"', '\\'])) {
            return Err(AuthError::new("DIGEST-MD5: the challenge has quotes within its values"));
        }
        let secret = exchange.secret(password);
        let mut response = format!(
            "charset=utf-8,username=\"{user}\",realm=\"{}\",nonce=\"{}\",nc=00000001,cnonce=\"{}\",\
             digest-uri=\"{URI}\",maxbuf=65536,response={},qop={}",
            exchange.realm,
            exchange.nonce,
            exchange.cnonce,
            exchange.proof(&secret, CLIENT_METHOD),
            protection.qop()
        );
        if let Some(cipher) = &cipher {
            response = format!("{response},cipher=\"{}\"", cipher.name());
        }
        Ok((Self { exchange, secret, cipher }, response.into_bytes()))
    }

    /// Verifies the server's final message. Returns the security layer for later messages, if any.
    ///
    /// # Errors
    /// The server does not know the password.
    pub fn finish(self, answer: &[u8]) -> Result<Option<Seal>, AuthError> {
        let given = Directives::parse(answer)?;
        let expected = self.exchange.proof(&self.secret, "");
        if !is_same(expected.as_bytes(), given.need("rspauth")?.as_bytes()) {
            return Err(AuthError::new(
                "server authentication failed: its response does not match the token's password",
            ));
        }
        let protection = self.exchange.protection;
        Ok(DigestSeal::between(&self.secret, protection, self.cipher, Side::Client))
    }
}

#[cfg(test)]
mod tests;
