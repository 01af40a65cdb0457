//! Iterates over the fields of an encoded protobuf message, for rows that are copied without being
//! decoded.

use ozone_db::CodecError;
use prost::encoding::{WireType, decode_key, decode_varint};

/// One field of an encoded protobuf message.
pub(crate) struct Field<'a> {
    /// The field number.
    pub number: u32,
    /// The field's value.
    pub content: Content<'a>,
    /// The whole encoded field, including its tag and length.
    pub whole: &'a [u8],
}

/// The value of an encoded field.
pub(crate) enum Content<'a> {
    /// The raw value of a varint field.
    Number(u64),
    /// The value of a length-delimited field: a string, bytes or a message.
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    /// The value of a length-delimited field.
    ///
    /// # Errors
    /// The field is a varint.
    pub fn bytes(&self) -> Result<&'a [u8], CodecError> {
        match self.content {
            Content::Bytes(bytes) => Ok(bytes),
            Content::Number(_) => Err(CodecError(format!("field {} is a number", self.number))),
        }
    }
}

/// An iterator over the fields of an encoded message. It ends after the first error.
pub(crate) struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    pub fn of(message: &'a [u8]) -> Self {
        Self(message)
    }

    /// The part of the message that has not been read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    fn field(&mut self) -> Result<Field<'a>, CodecError> {
        let begin = self.0;
        let (number, kind) = match begin {
            // Fast path: most field numbers are below 16, so their tag is one byte.
            [key @ 8..0x80, rest @ ..] => {
                self.0 = rest;
                let kind = WireType::try_from(u64::from(key & 7));
                (u32::from(key >> 3), kind.map_err(|error| malformed(&error))?)
            }
            _ => decode_key(&mut self.0).map_err(|error| malformed(&error))?,
        };
        let content = match kind {
            WireType::Varint => Content::Number(self.varint()?),
            WireType::LengthDelimited => {
                let length = self.varint()?;
                let split =
                    usize::try_from(length).ok().and_then(|length| self.0.split_at_checked(length));
                let Some((bytes, rest)) = split else {
                    return Err(CodecError("a field is longer than the row".to_owned()));
                };
                self.0 = rest;
                Content::Bytes(bytes)
            }
            _ => return Err(CodecError(format!("field {number} has an unexpected wire type"))),
        };
        let whole = &begin[..begin.len() - self.0.len()];
        Ok(Field { number, content, whole })
    }

    fn varint(&mut self) -> Result<u64, CodecError> {
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        decode_varint(&mut self.0).map_err(|error| malformed(&error))
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<Field<'a>, CodecError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_err() {
            self.0 = &[];
        }
        Some(field)
    }
}

/// Converts a protobuf decoding error into the error for a corrupt row.
pub(crate) fn malformed(error: &prost::DecodeError) -> CodecError {
    CodecError(error.to_string())
}
