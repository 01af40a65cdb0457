//! Adds block tokens to the block locations in responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hdds_security::SecretKey;
use hdds_security::token::{self, Access};
use hdds_types::{BlockId, ContainerId, LocalId};
use om_core::command;
use om_proto::{KeyLocation, OmResponse, Type};

use super::Security;

/// How long a request waits for the first secret key after a start. A failover of SCM takes less.
const FIRST_KEY_TIMEOUT: Duration = Duration::from_secs(5);

impl Security {
    /// Adds read and write tokens for `owner` to `blocks`.
    pub async fn let_write(&self, owner: &str, blocks: &mut [KeyLocation]) {
        self.grant(owner, blocks.iter_mut().collect(), &[Access::Read, Access::Write]).await;
    }

    /// Returns the key for new tokens. After a start, it waits for the first one from SCM.
    pub(super) async fn signing_key(&self) -> Option<Arc<SecretKey>> {
        self.secrets.current_within(FIRST_KEY_TIMEOUT).await
    }

    /// Whether clients would get blocks without the tokens that they need.
    pub fn lacks_signing_key(&self) -> bool {
        self.settings.block_tokens && self.secrets.known().current().is_none()
    }

    /// Issues an encoded container token for this OM's own use, if container tokens are enabled.
    pub fn container_token(&self, owner: &str, container: ContainerId) -> Option<String> {
        let key = self.secrets.known().current().filter(|_| self.settings.container_tokens)?;
        let expires = self.clock.now().latest_ms() + self.settings.token_life.as_millis() as u64;
        Some(token::encode(&token::for_container(&key, owner, container, expires)))
    }

    async fn grant(&self, owner: &str, blocks: Vec<&mut KeyLocation>, access: &[Access]) {
        if !self.settings.block_tokens || blocks.is_empty() {
            return;
        }
        let Some(key) = self.signing_key().await else {
            tracing::warn!(
                "failed to issue block tokens: no secret key from SCM yet; clients will retry"
            );
            return;
        };
        let expires = self.clock.now().latest_ms() + self.settings.token_life.as_millis() as u64;
        for block in blocks {
            let id = &block.block_id.container_block_id;
            let id = BlockId {
                container: ContainerId(id.container_id.cast_unsigned()),
                local: LocalId(id.local_id.cast_unsigned()),
                bcsid: 0,
            };
            block.token = Some(token::for_block(&key, owner, id, access, block.length, expires));
        }
    }

    /// Adds a read token for `owner` to each block in an encoded lookup response.
    pub async fn let_read(&self, owner: &str, answer: Bytes) -> Bytes {
        if !self.settings.block_tokens {
            return answer;
        }
        let Ok(mut reply) = OmResponse::decoded(answer.clone()) else { return answer };
        let names_blocks = matches!(
            Type::try_from(reply.cmd_type),
            Ok(Type::LookupKey | Type::GetKeyInfo | Type::LookupFile | Type::GetFileStatus)
        );
        if !names_blocks {
            return answer;
        }
        let keys = command::keys_in(&mut reply);
        let blocks = keys.into_iter().flat_map(|key| &mut key.key_location_list);
        let blocks = blocks.flat_map(|list| &mut list.key_locations);
        self.grant(owner, blocks.collect(), &[Access::Read]).await;
        reply.encoded().into()
    }

    /// Adds write tokens to the last blocks of a file under lease recovery.
    pub async fn let_recover(&self, owner: &str, reply: &mut OmResponse, may_read: bool) {
        let access: &[_] = if may_read { &[Access::Read, Access::Write] } else { &[Access::Write] };
        self.grant(owner, command::blocks_under_recovery(reply), access).await;
    }
}
