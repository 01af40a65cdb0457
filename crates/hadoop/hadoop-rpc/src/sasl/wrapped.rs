//! SASL wrapping, which gives a connection integrity or privacy protection.

use bytes::Bytes;
use hadoop_auth::{AuthError, Seal};
use prost::Message;

use super::frames;
use crate::frame::{BadLength, FrameBuffer};
use crate::out::OutQueue;
use crate::proto::RpcSaslProto;
use crate::proto::rpc_sasl_proto::SaslState;
use crate::wire;

/// The limit on wrapped bytes awaiting a write. Further output stays in the plaintext queue.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The local side of the connection, which determines the header format of wrapped frames.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    /// The local side sends requests.
    Client,
    /// The local side sends responses.
    Server,
}

/// The layer that wraps and unwraps frames between a socket and its RPC connection.
pub(crate) struct Wrapped {
    seal: Seal,
    direction: Direction,
    /// The unwrapped input.
    pub(crate) input: FrameBuffer,
    /// The wrapped output that awaits a write.
    pub(crate) out: OutQueue,
}

impl Wrapped {
    pub(crate) fn new(seal: Seal, direction: Direction, input: FrameBuffer) -> Self {
        Self { seal, direction, input, out: OutQueue::default() }
    }

    /// Unwraps received SASL tokens until a complete frame is available.
    pub(crate) fn open(&mut self, raw: &mut FrameBuffer) -> Result<(), AuthError> {
        while !self.input.is_ready() {
            let broken = |error: BadLength| AuthError::new(error.to_string());
            let Some(frame) = raw.next().map_err(broken)? else { return Ok(()) };
            let token = self.token(frame)?;
            let plain = self.seal.unwrap(&token)?;
            self.input.read_buffer().extend_from_slice(&plain);
            self.input.arrived(plain.len());
        }
        Ok(())
    }

    fn token(&self, mut frame: Bytes) -> Result<Bytes, AuthError> {
        let malformed = |error: wire::Malformed| AuthError::new(error.to_string());
        let header = wire::delimited(&mut frame).map_err(malformed)?;
        let call = match self.direction {
            Direction::Server => wire::RequestHeader::decode(&header).map_err(malformed)?.call_id,
            Direction::Client => {
                let header = crate::proto::RpcResponseHeaderProto::decode(header);
                header.map_err(|error| AuthError::new(error.to_string()))?.call_id.cast_signed()
            }
        };
        let message = wire::delimited(&mut frame).map_err(malformed)?;
        let message = RpcSaslProto::decode(message);
        let message = message.map_err(|error| AuthError::new(error.to_string()))?;
        if call != wire::SASL_CALL || message.state != i32::from(SaslState::Wrap) {
            return Err(AuthError::new(
                "received a message without the negotiated SASL protection",
            ));
        }
        message.token.ok_or_else(|| AuthError::new("a SASL-wrapped message has no token"))
    }

    /// Wraps the bytes queued in `plain`, up to the limit on unsent bytes.
    pub(crate) fn close(&mut self, plain: &mut OutQueue) -> Result<(), AuthError> {
        while !plain.is_empty() && self.out.bytes() < UNSENT_BYTES_MAX {
            let token = self.seal.wrap(&plain.take(Seal::PLAIN_BYTES_MAX))?;
            let message = frames::message(SaslState::Wrap, Some(token));
            self.out.push(match self.direction {
                Direction::Client => frames::request(&message),
                Direction::Server => frames::response(&message),
            });
        }
        Ok(())
    }
}
