//! SASL around Hadoop RPC: how a connection proves whose it is, and what protects it afterwards.
//!
//! ```text
//!  client                       server
//!  NEGOTIATE          ────────►
//!                     ◄──────── NEGOTIATE: TOKEN with a challenge, KERBEROS with the service's principal
//!  INITIATE, RESPONSE ◄───────► CHALLENGE, …, SUCCESS
//!  WRAP(context, calls, …) ◄──► WRAP(answers)      if both chose more than authentication
//! ```

pub mod client;
mod frames;
mod policy;
pub mod server;
mod tokens;
mod wrapped;

pub use client::ClientSecurity;
pub(crate) use frames::response;
pub use policy::{Policy, Rule};
pub use server::{InvalidToken, ServerSecurity, TokenOwner, TokenPasswords};
pub use tokens::{Token, decode_tokens, read_tokens};
pub(crate) use wrapped::{Direction, Wrapped};

/// Method and mechanism of Kerberos.
const KERBEROS: (&str, &str) = ("KERBEROS", "GSSAPI");
/// The authentication method and SASL mechanism of delegation tokens.
const TOKEN: (&str, &str) = ("TOKEN", "DIGEST-MD5");

/// The method by which a caller was authenticated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Proof {
    /// SIMPLE authentication: the server trusts the claimed user name.
    #[default]
    Claimed,
    /// A Kerberos ticket.
    Kerberos,
    /// A delegation token.
    Token,
    /// A user's shared key, in a cluster without Kerberos.
    Key,
}

impl Proof {
    /// Returns whether the caller used its own credential (Kerberos or a shared key) rather than a
    /// delegation token.
    pub fn is_own(self) -> bool {
        matches!(self, Self::Kerberos | Self::Key)
    }
}
