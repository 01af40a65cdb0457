//! GSSAPI as a mechanism of SASL (RFC 4752), over Kerberos.
//!
//! ```text
//!  client                                   server
//!  ticket and authenticator       ────────►
//!                                 ◄────────  proof that the key is known
//!  (empty)                        ────────►
//!                                 ◄────────  protections on offer
//!  the one that is wanted         ────────►
//! ```

use std::sync::Arc;

use krb5::initiator::{
    GSS_C_CONF_FLAG, GSS_C_INTEG_FLAG, GSS_C_MUTUAL_FLAG, GSS_C_REPLAY_FLAG, GSS_C_SEQUENCE_FLAG,
};
use krb5::token::{ContextKey, PerMessageTokens, Verified};
use krb5::{Credentials, InitiatorContext, KerberosContext};

use crate::{Acceptor, AuthError, Protection, Seal};

/// The maximum token size that both sides announce: 64 KiB, as a big-endian 24-bit number.
const TOKEN_BYTES_MAX: [u8; 3] = [1, 0, 0];

/// Signs or encrypts messages with the Kerberos session key.
pub struct GssSeal {
    tokens: PerMessageTokens<ContextKey>,
    protection: Protection,
    /// The next sequence number in each direction, used to detect dropped or replayed tokens.
    next_sent: u64,
    next_received: u64,
}

impl GssSeal {
    pub(crate) fn wrap(&mut self, plain: &[u8]) -> Result<Vec<u8>, AuthError> {
        let number = self.next_sent;
        self.next_sent = following(number);
        Ok(match self.protection {
            Protection::Privacy => self.tokens.emit_wrap(number, plain)?,
            _ => self.tokens.emit_wrap_unsealed(number, plain, 0)?,
        })
    }

    pub(crate) fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, AuthError> {
        let Verified { seq, message, .. } = match self.protection {
            Protection::Privacy => self.tokens.unwrap(token)?,
            _ => self.tokens.verify_wrap_unsealed(token)?,
        };
        if seq != self.next_received {
            return Err(AuthError::new(format!(
                "token out of sequence: got {seq}, expected {}",
                self.next_received
            )));
        }
        self.next_received = following(seq);
        Ok(message)
    }

    fn finish(self) -> Option<Seal> {
        (self.protection != Protection::Authentication).then(|| Seal::Gss(Box::new(self)))
    }
}

/// Returns the next sequence number. Initial numbers are 32-bit, but counting continues in 64 bits.
fn following(number: u64) -> u64 {
    number.wrapping_add(1)
}

/// The result of one server step in the SASL negotiation.
#[derive(Debug)]
pub enum Step {
    /// The server must send this challenge and wait for the client's response.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Proven {
        /// The client's full principal name.
        name: String,
        /// The security layer for all later messages, or `None` for authentication only.
        seal: Option<Seal>,
    },
}

/// The server side of a SASL GSSAPI negotiation.
pub struct GssapiServer {
    acceptor: Arc<Acceptor>,
    offered: Vec<Protection>,
    state: State,
}

enum State {
    /// The server is waiting for the client's ticket.
    New,
    /// The server has sent its response to the ticket.
    Accepted(String, GssSeal),
    /// The server has sent the protection levels that it offers.
    Offered(String, GssSeal),
    Ended,
}

impl GssapiServer {
    /// Starts a negotiation for the acceptor's service, offering the given protection levels.
    pub fn new(acceptor: Arc<Acceptor>, offered: Vec<Protection>) -> Self {
        Self { acceptor, offered, state: State::New }
    }

    /// Processes the next token from the client.
    ///
    /// # Errors
    /// Authentication failed, and the negotiation cannot continue.
    pub fn step(&mut self, token: &[u8]) -> Result<Step, AuthError> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::New => {
                let (context, answer) = self.acceptor.accept(token)?;
                let name = context.client_principal.clone();
                let seal = acceptor_seal(&context)?;
                if answer.is_empty() {
                    return self.offer(name, seal);
                }
                self.state = State::Accepted(name, seal);
                Ok(Step::Challenge(answer))
            }
            State::Accepted(name, seal) if token.is_empty() => self.offer(name, seal),
            State::Accepted(..) => Err(AuthError::new("expected an empty response")),
            State::Offered(name, mut seal) => {
                let choice = seal.unwrap(token)?;
                let [chosen, _max @ ..] = choice.first_chunk::<4>().copied().unwrap_or_default();
                let found = self.offered.iter().find(|offer| offer.bit() == chosen).copied();
                seal.protection = found.ok_or_else(|| {
                    AuthError::new(format!(
                        "{name} chose protection {chosen}, which is not offered"
                    ))
                })?;
                Ok(Step::Proven { name, seal: seal.finish() })
            }
            State::Ended => Err(AuthError::new("the negotiation is already complete")),
        }
    }

    fn offer(&mut self, name: String, mut seal: GssSeal) -> Result<Step, AuthError> {
        let mask = self.offered.iter().fold(0, |mask, offer| mask | offer.bit());
        let [high, middle, low] = TOKEN_BYTES_MAX;
        let offer = seal.wrap(&[mask, high, middle, low])?;
        self.state = State::Offered(name, seal);
        Ok(Step::Challenge(offer))
    }
}

fn acceptor_seal(context: &KerberosContext) -> Result<GssSeal, AuthError> {
    Ok(GssSeal {
        tokens: context.per_message_tokens()?,
        protection: Protection::Authentication,
        next_sent: context.acceptor_seq.into(),
        next_received: context.initiator_seq.into(),
    })
}

/// The client side of a SASL GSSAPI negotiation.
pub struct GssapiClient {
    context: InitiatorContext,
    wanted: Vec<Protection>,
    seal: Option<GssSeal>,
    is_decided: bool,
}

impl GssapiClient {
    /// Starts a negotiation with a service ticket. Also returns the first token to send.
    ///
    /// # Errors
    /// No security context can be created from the ticket.
    pub fn new(
        ticket: &Credentials,
        wanted: Vec<Protection>,
    ) -> Result<(Self, Vec<u8>), AuthError> {
        let flags = GSS_C_MUTUAL_FLAG
            | GSS_C_INTEG_FLAG
            | GSS_C_CONF_FLAG
            | GSS_C_REPLAY_FLAG
            | GSS_C_SEQUENCE_FLAG;
        let (context, token) = InitiatorContext::new(ticket, flags)?;
        Ok((Self { context, wanted, seal: None, is_decided: false }, token))
    }

    /// Answers a challenge.
    ///
    /// # Errors
    /// The server does not know the key of the service, or offers no protection that is wanted.
    pub fn step(&mut self, challenge: &[u8]) -> Result<Vec<u8>, AuthError> {
        let Some(seal) = &mut self.seal else {
            self.context.step(challenge)?;
            self.seal = Some(GssSeal {
                tokens: self.context.per_message_tokens()?,
                protection: Protection::Authentication,
                next_sent: self.context.send_seq(),
                next_received: self.context.recv_seq().unwrap_or_default(),
            });
            return Ok(Vec::new());
        };
        if self.is_decided {
            return Err(AuthError::new("unexpected challenge after the negotiation completed"));
        }
        let offer = seal.unwrap(challenge)?;
        let mask = offer.first().copied().unwrap_or_default();
        let chosen = self.wanted.iter().find(|wanted| wanted.bit() & mask != 0).copied();
        let chosen = chosen.ok_or_else(|| {
            AuthError::new("the server offers no quality of protection that this client's hadoop.rpc.protection allows")
        })?;
        let [high, middle, low] = match chosen {
            Protection::Authentication => [0; 3],
            _ => TOKEN_BYTES_MAX,
        };
        let answer = seal.wrap(&[chosen.bit(), high, middle, low])?;
        seal.protection = chosen;
        self.is_decided = true;
        Ok(answer)
    }

    /// Ends the negotiation after the server reports success. Returns the security layer for later
    /// messages, if any.
    ///
    /// # Errors
    /// The server reported success before mutual authentication was complete.
    pub fn finish(self) -> Result<Option<Seal>, AuthError> {
        match self.seal {
            Some(seal) if self.is_decided => Ok(seal.finish()),
            _ => Err(AuthError::new(
                "mutual authentication failed: the server did not authenticate itself",
            )),
        }
    }
}
