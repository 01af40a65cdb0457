//! Encodes and decodes `OMRequest` and `OMResponse` in one place. The methods of [`Message`] are generic, so each calling crate would otherwise
//! compile them again, for all the hundreds of messages that these two can hold.

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::{OmRequest, OmResponse};

impl OmRequest {
    /// As [`Message::encode_to_vec`].
    pub fn encoded(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// As [`Message::decode`].
    pub fn decoded(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut request = Self::default();
        request.merge_from(bytes).map(|()| request)
    }

    /// As [`Message::merge`].
    pub fn merge_from(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        self.merge(bytes)
    }
}

impl OmResponse {
    /// As [`Message::encode_to_vec`].
    pub fn encoded(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// As [`Message::decode`].
    pub fn decoded(bytes: Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }
}
