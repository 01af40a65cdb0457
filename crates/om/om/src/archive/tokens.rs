//! Signs the tokens with which an Ozone Manager reaches the blocks of its archive.

use cluster_clock::ClusterClock;
use hdds_client::security::{SecretKeySource, SecuritySettings};
use hdds_security::token::{self, Access};
use hdds_types::archive::OWNER_SUFFIX;
use hdds_types::{BlockId, ContainerId};

pub(super) struct ArchiveTokens {
    secrets: SecretKeySource,
    life_ms: u64,
    clock: ClusterClock,
}

impl ArchiveTokens {
    pub fn new(secrets: SecretKeySource, settings: &SecuritySettings, clock: ClusterClock) -> Self {
        Self { secrets, life_ms: settings.token_life.as_millis() as u64, clock }
    }
}

impl om_archive::Tokens for ArchiveTokens {
    fn for_block(&self, block: BlockId) -> Option<String> {
        let (key, access) = (self.secrets.known().current()?, [Access::Read, Access::Write]);
        let (bytes_max, expires_ms) =
            (u32::MAX.into(), self.clock.now().latest_ms() + self.life_ms);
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
            self.clock.now().latest_ms() + self.life_ms,
        )))
    }
}
