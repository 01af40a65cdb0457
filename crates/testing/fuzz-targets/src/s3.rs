//! What clients send to the S3 gateway.

use s3_gateway::parsers;

use crate::{byte, piece};

/// A body in chunks, a signature, or a text.
pub fn requests(mut data: &[u8]) {
    match byte(&mut data) % 3 {
        0 => {
            let length = usize::from(byte(&mut data));
            parsers::body(data, length);
        }
        1 => {
            let uri = String::from_utf8_lossy(piece(&mut data)).into_owned();
            parsers::signed(&uri, data);
        }
        _ => parsers::text(&String::from_utf8_lossy(data)),
    }
}
