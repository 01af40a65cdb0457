//! Secrets of S3 users, encrypted before they reach the log, and so in rows, kept replies and copies of the database.
//!
//! ```text
//!  ozonide-sealed:<name of the master key>:<hex of nonce, ciphertext and tag>        AES-256-GCM, bound to the access id
//! ```

use std::sync::Arc;

use bytes::Bytes;
use om_core::OmError;
use om_core::rules::{Rules, Vault};
use om_proto::{OmRequest, OmResponse, Type};
use ozone_config::Configuration;
use ozone_daemon::master_keys::MasterKeys;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::ids::random_bytes;
use crate::submit::encode;

struct FileVault(MasterKeys);

/// Loads the master keys that encrypt S3 secrets, if `ozonide.om.s3.secret.keys.file` is set.
pub(crate) fn load(conf: &Configuration) -> anyhow::Result<Option<Arc<dyn Vault>>> {
    Ok(MasterKeys::load(conf, "ozonide.om.s3.secret.keys.file")?
        .map(|keys| Arc::new(FileVault(keys)) as _))
}

impl std::fmt::Debug for FileVault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys.keys()).finish()
    }
}

impl FileVault {
    fn key(&self, name: &str) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, self.0.keys.get(name)?).ok().map(LessSafeKey::new)
    }
}

impl Vault for FileVault {
    fn seal(&self, access_id: &str, secret: &str) -> Option<String> {
        let (name, nonce) = (&self.0.usual, *random_bytes().first_chunk::<NONCE_LEN>()?);
        let mut data = secret.as_bytes().to_vec();
        self.key(name)?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(access_id),
                &mut data,
            )
            .ok()?;
        Some(format!("{name}:{}{}", hex::encode(nonce), hex::encode(data)))
    }

    fn open(&self, access_id: &str, sealed: &str) -> Option<String> {
        let (name, data) = sealed.rsplit_once(':')?;
        let mut data = hex::decode(data).ok()?;
        let (nonce, data) = data.split_first_chunk_mut()?;
        let plain = self
            .key(name)?
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(access_id), data)
            .ok()?;
        String::from_utf8(plain.to_vec()).ok()
    }
}

/// Whether a request and its reply have a secret.
pub(crate) fn has_secret(request: &OmRequest) -> bool {
    matches!(
        request.cmd_type(),
        Type::GetS3Secret | Type::SetS3Secret | Type::TenantAssignUserAccessId
    )
}

/// Encrypts the secret of a prepared request.
pub(crate) fn seal(rules: &Rules, request: &mut OmRequest) -> Result<(), OmError> {
    let drawn = request
        .update_get_s3_secret_request
        .as_deref_mut()
        .map(|it| (&it.kerberos_id, &mut it.aws_secret));
    let given = request
        .set_s3_secret_request
        .as_deref_mut()
        .and_then(|it| it.access_id.as_ref().zip(it.secret_key.as_mut()));
    drawn
        .into_iter()
        .chain(given)
        .try_for_each(|(access_id, secret)| rules.seal_secret(access_id, secret))
}

/// Decrypts the S3 secret in an encoded response, for the client.
pub(crate) fn open(rules: &Rules, bytes: Bytes) -> Bytes {
    let Ok(mut reply) = OmResponse::decoded(bytes.clone()) else { return bytes };
    let made = reply.get_s3_secret_response.as_deref_mut().map(|it| &mut it.s3_secret);
    let assigned = reply
        .tenant_assign_user_access_id_response
        .as_deref_mut()
        .and_then(|it| it.s3_secret.as_mut());
    let set = reply
        .set_s3_secret_response
        .as_deref_mut()
        .and_then(|it| it.access_id.as_ref().zip(it.secret_key.as_mut()));
    if let Some((access_id, secret)) =
        made.or(assigned).map(|it| (&it.kerberos_id, &mut it.aws_secret)).or(set)
    {
        match rules.open_secret(access_id, std::mem::take(secret)) {
            Ok(plain) => *secret = plain,
            Err(error) => om_core::command::set_error(&mut reply, error),
        }
    }
    encode(&reply)
}

#[cfg(test)]
mod tests {
    use om_core::rules::SEALED;

    use super::*;

    fn vault(keys: &[(&str, u8)]) -> FileVault {
        FileVault(MasterKeys {
            usual: keys[0].0.to_owned(),
            keys: keys.iter().map(|(name, byte)| ((*name).to_owned(), [*byte; 32])).collect(),
        })
    }

    #[test]
    fn a_secret_opens_for_its_access_id_as_long_as_its_key_is_kept() {
        let sealed = vault(&[("old", 1)]).seal("ann", "her secret").unwrap();
        let rotated = vault(&[("new", 2), ("old", 1)]);
        assert_eq!(rotated.open("ann", &sealed).as_deref(), Some("her secret"));
        assert_eq!(rotated.open("bob", &sealed), None);
        assert_eq!(vault(&[("old", 3)]).open("ann", &sealed), None);
        assert!((0..sealed.len()).all(|length| rotated.open("ann", &sealed[..length]).is_none()));
        let lost = Rules::default().open_secret("ann", format!("{SEALED}{sealed}")).unwrap_err();
        assert!(lost.message.unwrap().contains("ozonide.om.s3.secret.keys.file"));
    }
}
