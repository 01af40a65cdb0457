//! Signs the tokens with which an Ozone Manager reaches the blocks of its archive.

use hdds_client::security::{SecretKeySource, SecuritySettings};
use hdds_security::token::{self, Access};
use hdds_types::archive::OWNER_SUFFIX;
use hdds_types::{BlockId, ContainerId};

use crate::ids::now_ms;

pub(super) struct ArchiveTokens {
    secrets: SecretKeySource,
    life_ms: u64,
}

impl ArchiveTokens {
    pub fn new(secrets: SecretKeySource, settings: &SecuritySettings) -> Self {
        Self { secrets, life_ms: settings.token_life.as_millis() as u64 }
    }
}

impl om_archive::Tokens for ArchiveTokens {
    fn for_block(&self, block: BlockId) -> Option<String> {
        let (key, access) = (self.secrets.known().current()?, [Access::Read, Access::Write]);
        let (bytes_max, expires_ms) = (u32::MAX.into(), now_ms() + self.life_ms);
        Some(token::encode(&token::for_block(
            &key,
            OWNER_SUFFIX,
            block,
            &access,
            bytes_max,
            expires_ms,
        )))
    }

    fn for_container(&self, container: ContainerId) -> Option<String> {
        let key = self.secrets.known().current()?;
        Some(token::encode(&token::for_container(
            &key,
            OWNER_SUFFIX,
            container,
            now_ms() + self.life_ms,
        )))
    }
}
