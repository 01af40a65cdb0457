//! A file of master keys that only its owner reads: `name = Base64 of 32 bytes`, one on each line.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ozone_config::{Configuration, decode_text};

/// The master encryption keys read from a key file.
pub struct MasterKeys {
    /// The 256-bit keys, by name.
    pub keys: BTreeMap<String, [u8; 32]>,
    /// The name of the file's first key, which encrypts new data.
    pub usual: String,
}

impl MasterKeys {
    /// Loads the key file that `setting` names. Returns `None` if the setting is empty.
    ///
    /// # Errors
    /// The file is unreadable, accessible to other users, or holds no keys.
    pub fn load(conf: &Configuration, setting: &str) -> anyhow::Result<Option<Self>> {
        let Some(path) = conf.get(setting)?.filter(|path| !path.trim().is_empty()) else {
            return Ok(None);
        };
        let path = path.trim();
        let load = || {
            ensure!(
                std::fs::metadata(path)?.permissions().mode() & 0o077 == 0,
                "the file is accessible to other users; restrict it with chmod 600"
            );
            Self::read(&decode_text(&std::fs::read(path)?).map_err(|error| anyhow!(error))?)
        };
        load().map(Some).with_context(|| format!("{setting}: {path}"))
    }

    /// Parses the text of a key file.
    ///
    /// # Errors
    /// A line is invalid. The message has the line number but no key material.
    pub fn read(text: &str) -> anyhow::Result<Self> {
        let (mut keys, mut usual) = (BTreeMap::new(), None);
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (name, key) = line
                .split_once('=')
                .map(|(name, key)| (name.trim(), key.trim()))
                .with_context(|| format!("line {number} is not of the form name = key"))?;
            let key = STANDARD.decode(key).ok().and_then(|key| <[u8; 32]>::try_from(key).ok());
            let key = key.with_context(|| {
                format!(
                    "line {number}: a key must be 32 bytes, in Base64 (openssl rand -base64 32)"
                )
            })?;
            ensure!(
                keys.insert(name.to_owned(), key).is_none(),
                "line {number}: duplicate key name {name}"
            );
            usual.get_or_insert_with(|| name.to_owned());
        }
        Ok(Self { keys, usual: usual.context("the file contains no key")? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_have_any_line_end() {
        let key = STANDARD.encode([7; 32]);
        for end in ["\n", "\r\n", "\r"] {
            let read =
                MasterKeys::read(&format!("# keys{end}b = {key}{end}a = {key}{end}")).unwrap();
            assert_eq!((read.keys.len(), read.usual.as_str()), (2, "b"), "{end:?}");
        }
    }
}
