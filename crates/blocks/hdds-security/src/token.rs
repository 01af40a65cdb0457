//! Block and container tokens, which authorize clients on datanodes.
//!
//! The Ozone Manager signs a token for each block that it returns. The datanode verifies the
//! signature and then trusts the token's owner, block id, access modes and expiry time.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use hadoop_auth::writable::{put_part, take_part};
use hdds_proto::common::TokenProto as CommonToken;
use hdds_proto::container::ContainerTokenSecretProto;
use hdds_proto::hdds::{BlockTokenSecretProto, ContainerId as ContainerIdProto, Uuid as UuidProto};
use hdds_types::{BlockId, ContainerId};
use prost::Message;
use uuid::Uuid;

use crate::SecretKey;
use crate::secret_key::id_of;

/// The values of a Hadoop token's `kind` field for block tokens and container tokens.
const BLOCK: &str = "HDDS_BLOCK_TOKEN";
const CONTAINER: &str = "HDDS_CONTAINER_TOKEN";

/// A URL-safe Base64 decoder that accepts input with or without padding.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::URL_SAFE,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// An access mode that a block token grants, such as read or write.
pub use hdds_proto::hdds::block_token_secret_proto::AccessModeProto as Access;

/// Formats a block id as Java Ozone does in block tokens.
pub fn block_name(block: BlockId) -> String {
    format!("conID: {} locID: {}", block.container.0, block.local.0)
}

fn sign(key: &SecretKey, identifier: Vec<u8>, kind: &str, service: String) -> CommonToken {
    CommonToken {
        password: key.sign(&identifier).into(),
        identifier: identifier.into(),
        kind: kind.to_owned(),
        service,
    }
}

fn id_proto(id: Uuid) -> UuidProto {
    let (most, least) = id.as_u64_pair();
    UuidProto { most_sig_bits: most.cast_signed(), least_sig_bits: least.cast_signed() }
}

/// Creates and signs a block token that grants `access` to `block` until `expires_ms`.
pub fn for_block(
    key: &SecretKey,
    owner: &str,
    block: BlockId,
    access: &[Access],
    bytes_max: u64,
    expires_ms: u64,
) -> CommonToken {
    let name = block_name(block);
    let identifier = BlockTokenSecretProto {
        owner_id: owner.to_owned(),
        block_id: name.clone(),
        expiry_date: expires_ms,
        modes: access.iter().map(|access| i32::from(*access)).collect(),
        max_length: bytes_max,
        secret_key_id: Some(id_proto(key.id)),
        ..BlockTokenSecretProto::default()
    };
    sign(key, identifier.encode_to_vec(), BLOCK, name)
}

/// Creates and signs a container token that is valid until `expires_ms`.
pub fn for_container(
    key: &SecretKey,
    owner: &str,
    container: ContainerId,
    expires_ms: u64,
) -> CommonToken {
    let identifier = ContainerTokenSecretProto {
        owner_id: owner.to_owned(),
        container_id: ContainerIdProto { id: container.0 },
        expiry_date: expires_ms,
        secret_key_id: Some(id_proto(key.id)),
        ..ContainerTokenSecretProto::default()
    };
    sign(key, identifier.encode_to_vec(), CONTAINER, format!("#{}", container.0))
}

/// Encodes a token as the string that requests carry (Hadoop's `Token.encodeToUrlString`).
pub fn encode(token: &CommonToken) -> String {
    let mut bytes = Vec::new();
    for part in
        [&token.identifier[..], &token.password, token.kind.as_bytes(), token.service.as_bytes()]
    {
        put_part(&mut bytes, part);
    }
    URL_SAFE_NO_PAD.encode(&bytes)
}

/// Decodes a token string written by [`encode`]; `None` if it is malformed.
pub fn decode(text: &str) -> Option<CommonToken> {
    let bytes = LENIENT.decode(text.trim()).ok()?;
    let mut rest = &bytes[..];
    let mut part = || take_part(&mut rest).map(<[u8]>::to_vec);
    let (identifier, password) = (part()?, part()?);
    let (kind, service) = (String::from_utf8(part()?).ok()?, String::from_utf8(part()?).ok()?);
    Some(CommonToken { identifier: identifier.into(), password: password.into(), kind, service })
}

/// The token that a datanode requires for a container command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Needed {
    /// A block token for this block that grants this access mode.
    Block(BlockId, Access),
    /// A container token for this container.
    Container(ContainerId),
    /// Any token that can be decoded; its signature is not verified.
    Any,
}

/// A token that a datanode has decoded from a request but not verified yet.
#[derive(Clone, Debug)]
pub struct Presented {
    token: CommonToken,
    /// The user to whom the token was issued.
    owner: String,
    subject: String,
    expires_ms: u64,
    access: Vec<i32>,
    key: Option<Uuid>,
}

impl Presented {
    /// Decodes the token string of a container command as the kind of token that is `needed`.
    ///
    /// # Errors
    /// The token is missing or malformed. The message matches Java Ozone's.
    pub fn read(text: Option<&str>, needed: &Needed) -> Result<Self, String> {
        let text = text.filter(|text| !text.is_empty());
        let text = text.ok_or_else(|| "Failed to find any token (empty or null.)".to_owned())?;
        let undecodable = || format!("Failed to decode token : {text}");
        let token = decode(text).ok_or_else(undecodable)?;
        let identifier = token.identifier.clone();
        if let Needed::Container(_) = needed {
            let found = ContainerTokenSecretProto::decode(identifier).map_err(|_| undecodable())?;
            return Ok(Self {
                token,
                owner: found.owner_id,
                subject: found.container_id.id.to_string(),
                expires_ms: found.expiry_date,
                access: Vec::new(),
                key: found.secret_key_id.as_ref().map(id_of),
            });
        }
        if *needed == Needed::Any {
            let (owner, subject) = (String::new(), String::new());
            return Ok(Self {
                token,
                owner,
                subject,
                expires_ms: 0,
                access: Vec::new(),
                key: None,
            });
        }
        let found = BlockTokenSecretProto::decode(identifier).map_err(|_| undecodable())?;
        Ok(Self {
            token,
            owner: found.owner_id,
            subject: found.block_id,
            expires_ms: found.expiry_date,
            access: found.modes,
            key: found.secret_key_id.as_ref().map(id_of),
        })
    }

    /// Returns the id of the secret key that the token claims to be signed with.
    pub fn key(&self) -> Option<Uuid> {
        self.key
    }

    /// The user to whom the token was issued.
    pub fn owner(&self) -> &str {
        &self.owner
    }

    /// Verifies the token's signature and expiry, and that it grants what is `needed`.
    ///
    /// # Errors
    /// The token is rejected. The message gives the reason in Java Ozone's wording.
    pub fn check(
        &self,
        key: Option<&Arc<SecretKey>>,
        needed: &Needed,
        now_ms: u64,
    ) -> Result<(), String> {
        let (subject, access) = match needed {
            Needed::Any => return Ok(()),
            Needed::Container(container) => (container.0.to_string(), None),
            Needed::Block(block, access) => (block_name(*block), Some(*access)),
        };
        // Error messages show the user in Java Ozone's format.
        let user = format!("{} (auth:SIMPLE)", self.owner);
        let Some(key) = key else {
            let id = self.key.map_or_else(|| "null".to_owned(), |id| id.to_string());
            return Err(format!(
                "Can't find the signing secret key {id} of the token for user: {user}"
            ));
        };
        if key.is_expired(now_ms) {
            return Err(format!("Token can't be verified due to expired secret key {}", key.id));
        }
        if !key.verify(&self.token.identifier, &self.token.password) {
            return Err(format!("Invalid token for user: {user}"));
        }
        if now_ms >= self.expires_ms {
            return Err(format!("Expired token for user: {user}"));
        }
        if self.subject != subject {
            return Err(format!(
                "ID mismatch. Token for ID: {} can't be used to access: {subject} by user: {user}",
                self.subject
            ));
        }
        match access {
            Some(access) if !self.access.contains(&i32::from(access)) => Err(format!(
                "Block token with {subject} doesn't have {} permission",
                access.as_str_name()
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
