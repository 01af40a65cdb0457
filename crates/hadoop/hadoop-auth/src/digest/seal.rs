//! The DIGEST-MD5 security layer: message integrity and encryption (RFC 2831, sections 2.3 and
//! 2.4).

use des::TdesEde2;
use des::cipher::{Block, BlockCipherDecrypt, BlockCipherEncrypt, KeyInit, StreamCipher};
use hmac::{Hmac, Mac};
use md5::Md5;
use rc4::Rc4;

use super::{is_same, md5};
use crate::{AuthError, Protection, Seal};

/// Sizes in bytes of a message's MAC, and of the version and sequence number that follow it.
const CODE_BYTES: usize = 10;
const TAIL_BYTES: usize = 6;
/// The message format version, which is always 1.
const VERSION: [u8; 2] = [0, 1];
const BLOCK_BYTES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

/// A cipher that client and server can negotiate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cipher {
    TripleDes,
    Rc4,
}

impl Cipher {
    const ALL: [Self; 2] = [Self::TripleDes, Self::Rc4];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::TripleDes => "3des",
            Self::Rc4 => "rc4",
        }
    }

    pub(super) fn named(name: &str) -> Result<Self, AuthError> {
        let found = Self::ALL.into_iter().find(|cipher| cipher.name() == name);
        found.ok_or_else(|| AuthError::new(format!("DIGEST-MD5: cipher {name} was not offered")))
    }

    pub(super) fn best_of(offered: &str) -> Result<Self, AuthError> {
        let is_offered =
            |cipher: &Self| offered.split(',').any(|name| name.trim() == cipher.name());
        let found = Self::ALL.into_iter().find(is_offered);
        found.ok_or_else(|| {
            AuthError::new(format!(
                "DIGEST-MD5: none of the offered ciphers is supported: {offered}"
            ))
        })
    }
}

/// The cipher state for one direction of a connection. The state carries over from one message to
/// the next.
enum Running {
    TripleDes { cipher: Box<TdesEde2>, last: [u8; BLOCK_BYTES] },
    Rc4(Box<Rc4>),
}

impl Running {
    fn new(cipher: Cipher, key: [u8; 16]) -> Self {
        match cipher {
            Cipher::TripleDes => {
                let mut wide = [0; 16];
                wide[..8].copy_from_slice(&spread(&key[..7]));
                wide[8..].copy_from_slice(&spread(&key[7..14]));
                let mut last = [0; BLOCK_BYTES];
                last.copy_from_slice(&key[8..]);
                Self::TripleDes { cipher: Box::new(TdesEde2::new(&wide.into())), last }
            }
            Cipher::Rc4 => {
                let cipher = Rc4::new_from_slice(&key);
                Self::Rc4(Box::new(cipher.unwrap_or_else(|_| unreachable!("a key of 16 bytes"))))
            }
        }
    }

    fn block_bytes(&self) -> usize {
        match self {
            Self::TripleDes { .. } => BLOCK_BYTES,
            Self::Rc4(_) => 1,
        }
    }

    fn encrypt(&mut self, bytes: &mut [u8]) {
        match self {
            Self::Rc4(cipher) => cipher.apply_keystream(bytes),
            Self::TripleDes { cipher, last } => {
                for block in bytes.chunks_exact_mut(BLOCK_BYTES) {
                    block.iter_mut().zip(*last).for_each(|(byte, before)| *byte ^= before);
                    let mut work = Block::<TdesEde2>::default();
                    work.copy_from_slice(block);
                    cipher.encrypt_block(&mut work);
                    block.copy_from_slice(&work);
                    last.copy_from_slice(&work);
                }
            }
        }
    }

    fn decrypt(&mut self, bytes: &mut [u8]) {
        match self {
            Self::Rc4(cipher) => cipher.apply_keystream(bytes),
            Self::TripleDes { cipher, last } => {
                for block in bytes.chunks_exact_mut(BLOCK_BYTES) {
                    let mut work = Block::<TdesEde2>::default();
                    work.copy_from_slice(block);
                    let sealed = work;
                    cipher.decrypt_block(&mut work);
                    work.iter_mut().zip(*last).for_each(|(byte, before)| *byte ^= before);
                    block.copy_from_slice(&work);
                    last.copy_from_slice(&sealed);
                }
            }
        }
    }
}

/// Expands a 56-bit DES key to 8 bytes of 7 bits each. DES ignores the lowest bit of each byte.
fn spread(key: &[u8]) -> [u8; 8] {
    let bits = key.iter().fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte));
    let mut wide = [0; 8];
    for (at, byte) in wide.iter_mut().enumerate() {
        *byte = ((bits >> (49 - 7 * at)) as u8 & 0x7f) << 1;
    }
    wide
}

struct Direction {
    code_key: [u8; 16],
    cipher: Option<Running>,
    number: u32,
}

impl Direction {
    fn new(secret: &[u8; 16], cipher: Option<Cipher>, from: Side) -> Self {
        let (codes, ciphers): (&[u8], &[u8]) = match from {
            Side::Client => (
                b"Digest session key to client-to-server signing key magic constant",
                b"Digest H(A1) to client-to-server sealing key magic constant",
            ),
            Side::Server => (
                b"Digest session key to server-to-client signing key magic constant",
                b"Digest H(A1) to server-to-client sealing key magic constant",
            ),
        };
        Self {
            code_key: md5(&[secret, codes]),
            cipher: cipher.map(|cipher| Running::new(cipher, md5(&[secret, ciphers]))),
            number: 0,
        }
    }

    fn code(&self, plain: &[u8]) -> [u8; CODE_BYTES] {
        let Ok(mut mac) = <Hmac<Md5> as hmac::KeyInit>::new_from_slice(&self.code_key) else {
            unreachable!("a key of any length will do");
        };
        mac.update(&self.number.to_be_bytes());
        mac.update(plain);
        let mut code = [0; CODE_BYTES];
        code.copy_from_slice(&mac.finalize().into_bytes()[..CODE_BYTES]);
        code
    }
}

/// Signs or encrypts messages with keys derived from a token's password.
pub struct DigestSeal {
    sent: Direction,
    received: Direction,
}

impl DigestSeal {
    /// Creates the security layer for one side, or returns `None` if the protection level is
    /// authentication only.
    pub(super) fn between(
        secret: &[u8; 16],
        protection: Protection,
        cipher: Option<Cipher>,
        side: Side,
    ) -> Option<Seal> {
        let other = if side == Side::Client { Side::Server } else { Side::Client };
        let seal = || Self {
            sent: Direction::new(secret, cipher, side),
            received: Direction::new(secret, cipher, other),
        };
        (protection != Protection::Authentication).then(|| Seal::Digest(Box::new(seal())))
    }

    /// Whether messages are encrypted, and not only signed.
    pub fn encrypts(&self) -> bool {
        self.sent.cipher.is_some()
    }

    pub(crate) fn wrap(&mut self, plain: &[u8]) -> Vec<u8> {
        let sent = &mut self.sent;
        let code = sent.code(plain);
        let mut token = Vec::with_capacity(plain.len() + CODE_BYTES + BLOCK_BYTES + TAIL_BYTES);
        token.extend_from_slice(plain);
        if let Some(cipher) = &mut sent.cipher {
            if cipher.block_bytes() > 1 {
                let padding = BLOCK_BYTES - (plain.len() + CODE_BYTES) % BLOCK_BYTES;
                token.resize(plain.len() + padding, padding as u8);
            }
            token.extend_from_slice(&code);
            cipher.encrypt(&mut token);
        } else {
            token.extend_from_slice(&code);
        }
        token.extend_from_slice(&VERSION);
        token.extend_from_slice(&sent.number.to_be_bytes());
        sent.number = sent.number.wrapping_add(1);
        token
    }

    pub(crate) fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, AuthError> {
        let bad = |what: &str| AuthError::new(format!("DIGEST-MD5: {what}"));
        let received = &mut self.received;
        let (body, tail) = token
            .split_last_chunk::<TAIL_BYTES>()
            .ok_or_else(|| bad("the SASL token is too short"))?;
        if tail[..2] != VERSION || tail[2..] != received.number.to_be_bytes() {
            return Err(bad("the SASL token is out of sequence"));
        }
        let mut plain = body.to_vec();
        let mut padding = 0;
        if let Some(cipher) = &mut received.cipher {
            if plain.len() % cipher.block_bytes() != 0 {
                return Err(bad("the SASL token is not a multiple of the cipher's block size"));
            }
            cipher.decrypt(&mut plain);
            if cipher.block_bytes() > 1 {
                let last = plain.len().checked_sub(CODE_BYTES + 1).and_then(|at| plain.get(at));
                padding = last.copied().unwrap_or_default().into();
                if !(1..=BLOCK_BYTES).contains(&padding) {
                    return Err(bad("the SASL token failed its integrity check"));
                }
            }
        }
        let length = plain.len().checked_sub(CODE_BYTES + padding);
        let length = length.ok_or_else(|| bad("the SASL token is too short"))?;
        let code = plain[plain.len() - CODE_BYTES..].to_vec();
        plain.truncate(length);
        if !is_same(&received.code(&plain), &code) {
            return Err(bad("the SASL token failed its integrity check"));
        }
        received.number = received.number.wrapping_add(1);
        Ok(plain)
    }
}
