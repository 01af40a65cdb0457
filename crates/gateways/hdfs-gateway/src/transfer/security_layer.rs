//! Integrity and privacy of a data connection after its SASL handshake.
//!
//! ```text
//!  client ◄── TCP ──► relay ◄── pipe in memory ──► operations
//! ```
//! The operations use the pipe as they use a plain socket, and need not flush.

use std::io;

use aes::cipher::{KeyIvInit, StreamCipher};
use aes::{Aes128, Aes192, Aes256};
use bytes::Bytes;
use ctr::Ctr128BE;
use futures_util::FutureExt;
use hadoop_auth::digest::{DigestClient, DigestServer};
use hadoop_auth::{AuthError, Protection, Seal};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

use super::{STALL_TIMEOUT, wire, within};

/// The capacity of the pipe in each direction. When it is full, the sender waits.
pub const PIPE_BYTES: usize = 128 << 10;
const PIECE_BYTES: usize = Seal::PLAIN_BYTES_MAX;
/// The largest SASL token. Hadoop's client wraps a whole packet and its header in one token, whatever buffer size was negotiated.
const TOKEN_BYTES_MAX: usize = wire::PACKET_BYTES_MAX + (64 << 10);

/// One direction of `AES/CTR/NoPadding`.
pub struct AesCtr(Box<dyn StreamCipher + Send>);

impl AesCtr {
    pub fn new(key: &[u8], iv: &[u8]) -> Option<Self> {
        Some(Self(match key.len() {
            16 => Box::new(Ctr128BE::<Aes128>::new_from_slices(key, iv).ok()?),
            24 => Box::new(Ctr128BE::<Aes192>::new_from_slices(key, iv).ok()?),
            _ => Box::new(Ctr128BE::<Aes256>::new_from_slices(key, iv).ok()?),
        }))
    }
}

pub enum SecurityLayer {
    /// SASL tokens, each preceded by its length as a u32.
    Wrapped(Seal),
    /// An AES-CTR stream without frames.
    Aes { received: AesCtr, sent: AesCtr },
}

impl SecurityLayer {
    fn encode(&mut self, mut plain: Vec<u8>) -> Result<Vec<u8>, AuthError> {
        match self {
            Self::Wrapped(seal) => {
                let token = seal.wrap(&plain)?;
                Ok([&(token.len() as u32).to_be_bytes(), &token[..]].concat())
            }
            Self::Aes { sent, .. } => {
                sent.0.apply_keystream(&mut plain);
                Ok(plain)
            }
        }
    }

    fn decode(&mut self, input: Bytes) -> Result<Vec<u8>, AuthError> {
        match self {
            Self::Wrapped(seal) => seal.unwrap(&input),
            Self::Aes { received, .. } => {
                let mut plain = Vec::from(input);
                received.0.apply_keystream(&mut plain);
                Ok(plain)
            }
        }
    }

    /// Runs until the other end of `pipe` is dropped and all that it wrote is sent, or the connection fails.
    pub async fn relay(
        self,
        client: impl AsyncRead + AsyncWrite,
        pipe: DuplexStream,
    ) -> io::Result<()> {
        let is_framed = matches!(self, Self::Wrapped(_));
        let layer = Mutex::new(self);
        let (mut from_client, mut to_client) = tokio::io::split(client);
        let (mut from_pipe, mut to_pipe) = tokio::io::split(pipe);
        let inbound = async {
            while let Some(input) = match is_framed {
                true => read_token(&mut from_client).await?,
                false => read_piece(&mut from_client).await?.map(Bytes::from),
            } {
                let plain = layer.lock().decode(input).map_err(io::Error::other)?;
                if to_pipe.write_all(&plain).await.is_err() {
                    // The operations have ended, but their last reply may still be in the pipe.
                    break;
                }
            }
            to_pipe.shutdown().await
        };
        let outbound = async {
            while let Some(plain) = read_piece(&mut from_pipe).await? {
                let output = layer.lock().encode(plain).map_err(io::Error::other)?;
                within(STALL_TIMEOUT, to_client.write_all(&output)).await?;
            }
            Ok(())
        };
        tokio::select! {
            Err(error) = inbound => Err(error),
            sent = outbound => sent,
        }
    }
}

async fn read_piece(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    Ok((from.read_buf(&mut piece).await? > 0).then_some(piece))
}

async fn read_token(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Bytes>> {
    let length = match from.read_u32().await {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        length => length? as usize,
    };
    if length > TOKEN_BYTES_MAX {
        return Err(wire::invalid(format!(
            "a SASL token has {length} bytes; the limit is {TOKEN_BYTES_MAX}"
        )));
    }
    wire::read_bytes(from, length).await.map(Some)
}

/// The layers of a client and of its server, for fuzzing and tests.
fn pair(level: Protection) -> Option<[SecurityLayer; 2]> {
    let server = DigestServer::new(vec![level]);
    let (client, response) =
        DigestClient::new(&server.challenge(), "user", "password", &[level]).ok()?;
    let accepted = server.accept(&response, "password").ok()?;
    Some([client.finish(&accepted.answer).ok()??, accepted.seal?].map(SecurityLayer::Wrapped))
}

pub fn decode_anything(mut bytes: &[u8]) {
    let Some(Ok(Some(token))) = read_token(&mut bytes).now_or_never() else { return };
    for [_, mut server] in Protection::ALL.into_iter().filter_map(pair) {
        assert!(server.decode(token.clone()).is_err(), "no input knows the keys");
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn nothing_is_delivered_from_a_modified_replayed_or_oversized_token_on() {
        for level in [Protection::Integrity, Protection::Privacy] {
            for reason in ["integrity check", "out of sequence", "the limit is"] {
                let [mut client, server] = pair(level).unwrap();
                let mut tokens =
                    [b"one", b"two", b"end"].map(|text| client.encode(text.to_vec()).unwrap());
                match reason {
                    "integrity check" => tokens[1][4] ^= 1,
                    "out of sequence" => tokens[1] = tokens[0].clone(),
                    _ => tokens[1][0] = 0xff,
                }
                let (input, (pipe, mut operations)) = (tokens.concat(), duplex(PIPE_BYTES));
                let error =
                    server.relay(tokio::io::join(&input[..], Vec::new()), pipe).await.unwrap_err();
                assert!(error.to_string().contains(reason), "{error}");
                let mut delivered = String::new();
                operations.read_to_string(&mut delivered).await.unwrap();
                assert_eq!(delivered, "one");
            }
        }
    }

    #[tokio::test]
    async fn the_last_reply_reaches_a_slow_client_that_is_still_sending() {
        let [mut client, server] = pair(Protection::Integrity).unwrap();
        let input = client.encode(b"packet".to_vec()).unwrap();
        let ((pipe, mut operations), (output, mut slow)) = (duplex(PIPE_BYTES), duplex(1));
        operations.write_all(b"reply").await.unwrap();
        drop(operations);
        let relay = server.relay(tokio::io::join(&input[..], output), pipe);
        let ((), token) = tokio::try_join!(relay, read_token(&mut slow)).unwrap();
        assert_eq!(client.decode(token.unwrap()).unwrap(), b"reply");
    }
}
