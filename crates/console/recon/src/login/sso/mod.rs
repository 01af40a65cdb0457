//! Single sign-on: OpenID Connect's authorization code flow, whose ID token is exchanged for a session of a role.
//!
//! An attempt is a random secret that the browser keeps. `state`, `nonce` and PKCE's verifier are derived from it, so the console stores
//! nothing for a visitor who has not logged in, and only the browser that began an attempt can complete it.
//!
//! [`provider`] sends the requests to the provider, and [`session`] creates and renews a login.

mod provider;
mod session;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ozone_http::axum::http::StatusCode;
use sha2::{Digest, Sha256};

pub use self::provider::{Page, Provider};
pub use self::session::{Need, Session};
use crate::reply::Failure;

fn derive(purpose: &str, attempt: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(format!("{purpose}{attempt}")))
}

fn rejected(message: impl Into<String>) -> Failure {
    Failure(StatusCode::FORBIDDEN, message.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_the_example_of_rfc_7636() {
        assert_eq!(
            derive("", "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"),
            "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
        );
    }
}
