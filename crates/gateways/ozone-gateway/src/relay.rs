//! The header with which a console tells an S3 gateway for whom it sends a request: `ADDRESS MAC`, and then `stranger` if the visitor is
//! outside the console's trusted networks.
//!
//! The MAC covers the address and the request's signature. Both daemons get its key from the Ozone Manager.

use std::net::IpAddr;

use ring::hmac;

/// The name of the header.
pub const HEADER: &str = "x-ozonide-visitor";
const STRANGER: &str = "stranger";

/// The visitor of a console.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Relayed {
    /// `None` if the header's MAC is wrong.
    pub address: Option<IpAddr>,
    /// Whether the visitor needs credentials. That only restricts, and so needs no MAC.
    pub is_stranger: bool,
}

fn signed_text(address: IpAddr, authorization: &[u8]) -> Vec<u8> {
    [format!("{address} ").as_bytes(), authorization].concat()
}

/// Returns the header for a request with this `Authorization` header.
pub fn header(key: &[u8], address: IpAddr, is_stranger: bool, authorization: &[u8]) -> String {
    let mac =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &signed_text(address, authorization));
    format!("{address} {} {}", hex::encode(mac), if is_stranger { STRANGER } else { "-" })
}

impl Relayed {
    /// Reads the header of a request with this `Authorization` header.
    pub fn read(key: &[u8], header: &[u8], authorization: &[u8]) -> Self {
        let mut words = str::from_utf8(header).unwrap_or_default().split(' ');
        let address = words.next().and_then(|word| word.parse().ok());
        let mac = words.next().and_then(|word| hex::decode(word).ok()).unwrap_or_default();
        let is_proven = |address: &IpAddr| {
            let text = signed_text(*address, authorization);
            !key.is_empty()
                && hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, key), &text, &mac).is_ok()
        };
        Self { address: address.filter(is_proven), is_stranger: words.next() == Some(STRANGER) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_counts_only_with_the_key_and_the_request_that_it_was_signed_for() {
        let address: IpAddr = "192.0.2.7".parse().unwrap();
        let read = |key: &[u8], header: &str, request: &[u8]| {
            Relayed::read(key, header.as_bytes(), request)
        };
        let signed = header(b"key", address, true, b"request");
        assert_eq!(
            read(b"key", &signed, b"request"),
            Relayed { address: Some(address), is_stranger: true }
        );
        assert_eq!(
            read(b"other", &signed, b"request"),
            Relayed { address: None, is_stranger: true }
        );
        assert_eq!(read(b"key", &signed, b"other").address, None);
        assert_eq!(read(b"key", &signed.replace("2.7", "2.8"), b"request").address, None);
        assert_eq!(read(b"", &header(b"", address, false, b""), b"").address, None);
    }
}
