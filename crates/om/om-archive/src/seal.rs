//! Authenticates labels and encrypts records.
//!
//! ```text
//!  label    Base64(Label, tag)                       AES-256-GCM with nonce 0 and no plaintext
//!  record   length (4 bytes), ciphertext, tag        AES-256-GCM with the record's number, from 1, as the nonce
//! ```
//! A block's key is derived by HKDF from the master key and the whole label, which has a random salt. Without a key file the master
//! key is all zeros: the tags then detect corruption, and nothing is secret.
//!
//! A master key may be derived from a cluster key. A cluster key is removed at once when it is rotated, so the labels of the log *pass on*
//! such a master key, encrypted with their own, for as long as a block needs it.

use std::collections::BTreeSet;

use anyhow::{Context, anyhow, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes, BytesMut};
use ozone_daemon::master_keys::MasterKeys;
use parking_lot::Mutex;
use prost::Message;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};

use crate::format::{FORMAT, Label};

const LENGTH_BYTES: usize = 4;
const PUBLIC_KEY: MasterKey = [0; 32];
/// The prefix of the name of a derived key.
const DERIVED: &str = "cluster key ";

pub(crate) type MasterKey = [u8; 32];

/// The master keys of an archive, if it is encrypted.
pub struct Keys {
    configured: Option<MasterKeys>,
    /// The former master keys that were found in labels.
    inherited: Mutex<BTreeSet<MasterKey>>,
    /// The former master keys that new labels pass on.
    passed_on: Mutex<BTreeSet<MasterKey>>,
}

impl Keys {
    /// The setting that names the key file.
    pub const SETTING: &str = "ozonide.om.archive.keys.file";

    /// `derived` has a master key for the id of each cluster key. Without a key file, the first derived key encrypts new blocks.
    pub fn new(mut file: Option<MasterKeys>, derived: Vec<(String, [u8; 32])>) -> Self {
        for (id, key) in derived {
            let name = format!("{DERIVED}{id}");
            let first = || MasterKeys { keys: Default::default(), usual: name.clone() };
            file.get_or_insert_with(first).keys.entry(name).or_insert(key);
        }
        Self { configured: file, inherited: Mutex::default(), passed_on: Mutex::default() }
    }

    /// Sets what new labels pass on. Unless the listing is complete, an unseen block may need any derived key.
    pub(crate) fn pass_on(&self, mut needed: BTreeSet<MasterKey>, is_complete: bool) {
        if !is_complete {
            let all = self.configured.iter().flat_map(|it| &it.keys);
            needed.extend(all.filter(|(name, _)| name.starts_with(DERIVED)).map(|(_, key)| *key));
            needed.extend(self.inherited.lock().iter());
        }
        needed.retain(|key| self.current_master().is_ok_and(|current| current != key));
        *self.passed_on.lock() = needed;
    }

    /// The number of keys found in labels. It grows when [`Self::open`] finds a key that may open further blocks.
    pub(crate) fn inherited_count(&self) -> usize {
        self.inherited.lock().len()
    }

    /// The name of the key for new blocks.
    pub(crate) fn current(&self) -> Option<&String> {
        self.configured.as_ref().map(|keys| &keys.usual)
    }

    /// Completes the label of a new block. Returns it as text, with the cipher for the block's records.
    pub(crate) fn seal(&self, label: Label) -> anyhow::Result<(String, Cipher)> {
        let (key, salt) = (self.current().cloned(), rand::random::<[u8; 16]>().to_vec());
        let (mut former_keys, mut wrapping) =
            (Vec::new(), Cipher::derive(self.current_master()?, &salt)?);
        if key.is_some() && label.log.is_some() {
            for former in &*self.passed_on.lock() {
                former_keys.extend_from_slice(&wrapping.seal(former)?);
            }
        }
        let mut encoded = Label { format: FORMAT, key, salt, former_keys, ..label }.encode_to_vec();
        let mut cipher = Cipher::derive(self.current_master()?, &encoded)?;
        encoded.extend_from_slice(&cipher.seal(&[])?[LENGTH_BYTES..]);
        Ok((STANDARD.encode(encoded), cipher))
    }

    /// Parses a label; `None` if it is not of this format. The label is intact only if the second value is
    /// `Ok`, and authentic only if it also names a key.
    pub(crate) fn open(&self, text: &str) -> Option<(Label, anyhow::Result<Unsealed>)> {
        let mut encoded = STANDARD.decode(text).ok()?;
        let tag = encoded.split_off(encoded.len().checked_sub(MAX_TAG_LEN)?);
        let label = Label::decode(&*encoded).ok().filter(|label| label.format == FORMAT)?;
        let unsealed = self.unseal(&label, &encoded, &tag);
        Some((label, unsealed))
    }

    /// Verifies a label. Every key is tried, whatever its name, because two keys that had the same name fit into one key file only if one is renamed.
    fn unseal(&self, label: &Label, encoded: &[u8], tag: &[u8]) -> anyhow::Result<Unsealed> {
        let (name, configured) =
            (label.key.as_ref(), self.configured.iter().flat_map(|it| it.keys.values()));
        let masters = match name {
            Some(_) => configured.chain(&*self.inherited.lock()).copied().collect(),
            None => vec![PUBLIC_KEY],
        };
        for master in &masters {
            let mut cipher = Cipher::derive(master, encoded)?;
            if cipher.open_one(tag.into()).is_none() {
                continue;
            }
            if name.is_some() && !label.former_keys.is_empty() {
                let former =
                    Cipher::derive(master, &label.salt)?.open(label.former_keys.clone().into())?;
                self.inherited
                    .lock()
                    .extend(former.iter().filter_map(|it| MasterKey::try_from(&it[..]).ok()));
            }
            let derived_key = name.is_some_and(|it| it.starts_with(DERIVED)).then_some(*master);
            return Ok(Unsealed {
                cipher,
                has_current_key: master == self.current_master()?,
                derived_key,
            });
        }
        match name
            .filter(|name| self.configured.as_ref().is_none_or(|it| !it.keys.contains_key(*name)))
        {
            Some(name) if name.starts_with(DERIVED) => {
                bail!("its key {name:?} is not in ozonide.security.key.file")
            }
            Some(name) => bail!("its key {name:?} is not in {}", Self::SETTING),
            None => bail!("its label is forged, or was written with another key of the same name"),
        }
    }

    fn current_master(&self) -> anyhow::Result<&MasterKey> {
        let Some(file) = &self.configured else { return Ok(&PUBLIC_KEY) };
        file.keys.get(&file.usual).with_context(|| format!("{} has no key", Self::SETTING))
    }
}

/// Access to a block whose label is intact.
pub(crate) struct Unsealed {
    pub cipher: Cipher,
    /// Whether new blocks get the same master key.
    pub has_current_key: bool,
    /// The block's master key, if that is derived from a cluster key.
    pub derived_key: Option<MasterKey>,
}

/// Encrypts or decrypts the records of one block, in order.
pub(crate) struct Cipher {
    key: Box<LessSafeKey>,
    records: u64,
}

impl Cipher {
    fn derive(master: &MasterKey, label: &[u8]) -> anyhow::Result<Self> {
        let (secret, info) = (Salt::new(HKDF_SHA256, b"ozonide archive").extract(master), [label]);
        let key =
            secret.expand(&info, &AES_256_GCM).map_err(|_| anyhow!("failed to derive a key"))?;
        Ok(Self { key: Box::new(LessSafeKey::new(key.into())), records: 0 })
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.records.to_le_bytes());
        self.records += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    pub fn seal(&mut self, plain: &[u8]) -> anyhow::Result<Bytes> {
        let length = u32::try_from(plain.len() + MAX_TAG_LEN).context("a record is too long")?;
        let mut record = Vec::with_capacity(LENGTH_BYTES + length as usize);
        record.extend_from_slice(&length.to_be_bytes());
        record.extend_from_slice(plain);
        let nonce = self.next_nonce();
        let tag =
            self.key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut record[LENGTH_BYTES..]);
        record.extend_from_slice(tag.map_err(|_| anyhow!("failed to encrypt a record"))?.as_ref());
        Ok(record.into())
    }

    /// The records of a block. Every append commits whole records, so a partial one is corruption.
    pub fn open(mut self, block: Bytes) -> anyhow::Result<Vec<Bytes>> {
        let (mut rest, mut records) = (BytesMut::from(block), Vec::new());
        while !rest.is_empty() {
            let length = rest.try_get_u32().map_or(usize::MAX, |length| length as usize);
            ensure!(length <= rest.len(), "it is truncated or corrupt");
            records.push(self.open_one(rest.split_to(length)).context("it is corrupt or forged")?);
        }
        Ok(records)
    }

    fn open_one(&mut self, mut sealed: BytesMut) -> Option<Bytes> {
        let nonce = self.next_nonce();
        let length = self.key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?.len();
        Some(sealed.freeze().slice(..length))
    }
}
