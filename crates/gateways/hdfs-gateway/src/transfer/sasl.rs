//! The SASL handshake of the data port: DIGEST-MD5, with a block token as user name and password.
//!
//! ```text
//!  client   0xdeadbeef, an empty message
//!  gateway  challenge
//!  client   response, the cipher suites that it accepts
//!  gateway  rspauth, wrapped keys if both sides accept AES
//! ```
//! The handshake grants no access. Clients reuse a connection for other blocks, so each operation has its token checked.

use std::io;

use anyhow::ensure;
use bytes::Bytes;
use futures_util::FutureExt;
use hadoop_auth::digest::{self, Accepted, DigestServer};
use hadoop_auth::{AuthError, Protection, Seal};
use ozone_config::Configuration;

use super::security_layer::{AesCtr, SecurityLayer};
use super::wire::{self, Operation, SUCCESS};
use super::{IDLE_TIMEOUT, Socket, within};
use crate::proto::SaslMessage;
use crate::proto::sasl_message::CipherOption;
use crate::settings::DATA_ADDRESS;
use crate::tokens::{Purpose, Tokens};

pub const PROTECTION: &str = "dfs.data.transfer.protection";
const CIPHER_SUITES: &str = "dfs.encrypt.data.transfer.cipher.suites";
const KEY_BITS: &str = "dfs.encrypt.data.transfer.cipher.key.bitlength";
const AES_CTR_NAME: &str = "AES/CTR/NoPadding";
const AES_CTR: i32 = 2;
const ERROR: i32 = 2;
/// The lowest port that can require SASL. Clients skip the handshake on privileged ports.
const PORT_MIN: u16 = 1024;

/// What the data port offers and requires.
#[derive(Clone, Copy, Default, Debug)]
pub struct Sasl {
    /// The weakest level that is served. `None` serves plain connections too.
    required: Option<Protection>,
    /// The length of the AES keys. With `None`, privacy uses the ciphers of DIGEST-MD5.
    aes_key_bytes: Option<usize>,
}

impl Sasl {
    pub fn read(conf: &Configuration, has_kerberos: bool, port: u16) -> anyhow::Result<Self> {
        ensure!(
            !conf.boolean("dfs.encrypt.data.transfer", false)?,
            "dfs.encrypt.data.transfer is not supported; set {PROTECTION}=privacy on the gateways and their clients instead"
        );
        let required = Protection::listed(conf, PROTECTION)?.into_iter().min();
        if !has_kerberos {
            ensure!(required.is_none(), "{PROTECTION} requires Kerberos");
            return Ok(Self::default());
        }
        ensure!(
            required.is_none() || port >= PORT_MIN,
            "with {PROTECTION}, the port of {DATA_ADDRESS} must be at least {PORT_MIN}, got {port}: clients skip SASL on privileged ports"
        );
        let aes_key_bytes = match conf.string(CIPHER_SUITES, "")?.as_str() {
            "" => None,
            AES_CTR_NAME => match conf.integer(KEY_BITS, 128_usize)? {
                bits @ (128 | 192 | 256) => Some(bits / 8),
                bits => anyhow::bail!("{KEY_BITS} must be 128, 192 or 256, got {bits}"),
            },
            other => {
                anyhow::bail!("{CIPHER_SUITES} must be {AES_CTR_NAME} or empty, got '{other}'")
            }
        };
        Ok(Self { required, aes_key_bytes })
    }

    pub fn is_required(self) -> bool {
        self.required.is_some()
    }

    fn server(self) -> DigestServer {
        let offered =
            Protection::ALL.into_iter().rev().filter(|level| Some(*level) >= self.required);
        DigestServer::for_data_transfer(offered.collect())
    }

    /// Runs the handshake after the client's first message, and returns the security layer. The level `authentication` has none.
    pub(super) async fn handshake(
        self,
        socket: &mut Socket,
        tokens: Option<&Tokens>,
    ) -> io::Result<Option<SecurityLayer>> {
        let Some(tokens) = tokens else {
            let reason =
                format!("this gateway runs without Kerberos; unset {PROTECTION} on the client");
            return Err(reject(socket, &reason, false).await);
        };
        let server = self.server();
        wire::send(socket, &success(server.challenge())).await?;
        let response: SaslMessage = within(IDLE_TIMEOUT, wire::receive(socket)).await?;
        if response.status != SUCCESS {
            return Err(io::Error::other(format!(
                "the client aborted the SASL handshake; check its {PROTECTION}: {:?}",
                response.message().chars().take(200).collect::<String>()
            )));
        }
        match self
            .accept(server, &response, |identifier| tokens.password(Purpose::Block, identifier))
        {
            Ok((reply, layer)) => wire::send(socket, &reply).await.map(|()| layer),
            Err(error) => Err(reject(socket, &error.to_string(), true).await),
        }
    }

    fn accept(
        self,
        server: DigestServer,
        response: &SaslMessage,
        password_of: impl FnOnce(&[u8]) -> Bytes,
    ) -> Result<(SaslMessage, Option<SecurityLayer>), AuthError> {
        let identifier = digest::decode(&DigestServer::user(response.payload())?)
            .ok_or_else(|| AuthError::new("the user name is not a block token"))?;
        let Accepted { answer, seal } =
            server.accept(response.payload(), &digest::encode(&password_of(&identifier)))?;
        let mut reply = success(answer);
        let Some(mut seal) = seal else { return Ok((reply, None)) };
        // AES needs a seal that encrypts, because one that only signs would send the keys in the clear.
        let wants_aes = matches!(&seal, Seal::Digest(seal) if seal.encrypts())
            && response.ciphers.iter().any(|option| option.suite == AES_CTR);
        let Some(key_bytes) = self.aes_key_bytes.filter(|_| wants_aes) else {
            return Ok((reply, Some(SecurityLayer::Wrapped(seal))));
        };
        let mut generate = || {
            let (key, iv): ([u8; 32], [u8; 16]) = rand::random();
            let key = &key[..key_bytes];
            let cipher =
                AesCtr::new(key, &iv).expect("the key length is checked with the settings");
            seal.wrap(key).map(|key| (cipher, Some(key.into()), Some(iv.to_vec().into())))
        };
        // The client unwraps the keys in this order.
        let (received, in_key, in_iv) = generate()?;
        let (sent, out_key, out_iv) = generate()?;
        reply.ciphers.push(CipherOption { suite: AES_CTR, in_key, in_iv, out_key, out_iv });
        Ok((reply, Some(SecurityLayer::Aes { received, sent })))
    }
}

fn success(payload: Vec<u8>) -> SaslMessage {
    SaslMessage { status: SUCCESS, payload: Some(payload.into()), ..SaslMessage::default() }
}

/// Sends the client a handshake error. After a token error the client fetches a new token, which helps if the secret has been replaced.
async fn reject(socket: &mut Socket, reason: &str, is_token_error: bool) -> io::Error {
    let message = format!("SASL handshake failed: {reason}");
    let reply = SaslMessage {
        status: ERROR,
        message: Some(message.clone()),
        is_token_error: Some(is_token_error),
        ..SaslMessage::default()
    };
    let _ = wire::send(socket, &reply).await;
    io::Error::other(message)
}

pub fn decode_anything(mut bytes: &[u8]) {
    if let Some(Ok(Operation::Sasl)) = Operation::read(&mut bytes).now_or_never()
        && let Some(Ok(response)) = wire::receive(&mut bytes).now_or_never()
    {
        let sasl = Sasl::default();
        let accepted = sasl.accept(sasl.server(), &response, Bytes::copy_from_slice);
        assert!(accepted.is_err(), "no input knows the nonce");
        super::security_layer::decode_anything(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_cannot_be_honoured_are_rejected() {
        for (key, value, has_kerberos, port, reason) in [
            (PROTECTION, "privacy", false, 9866, "requires Kerberos"),
            (PROTECTION, "privacy", true, 1004, "privileged ports"),
            (PROTECTION, "private", true, 9866, "private"),
            (CIPHER_SUITES, "SM4/CTR/NoPadding", true, 9866, "got 'SM4"),
            (KEY_BITS, "512", true, 9866, "got 512"),
            ("dfs.encrypt.data.transfer", "true", true, 9866, "not supported"),
        ] {
            let mut conf = Configuration::default();
            conf.set(CIPHER_SUITES, AES_CTR_NAME);
            conf.set(key, value);
            let error = Sasl::read(&conf, has_kerberos, port).unwrap_err().to_string();
            assert!(error.contains(key) && error.contains(reason), "{error}");
        }
    }
}
