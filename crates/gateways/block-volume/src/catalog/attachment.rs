//! Attaching and detaching. An attachment has a token, which gives one machine the right to write a disk.

use tokio::time::sleep;

use super::Disks;
use super::exclusive::{Exclusive, await_release};
use crate::Token;
use crate::control::{self, ControlKey};
use crate::disk::CLAIM_TIMEOUT;
use crate::error::{DiskError, Result};
use crate::format::{self, Control};
use crate::layout::Directory;

impl Disks {
    /// Attaches a disk and returns the new token. From then on, clients can write the disk only with a token.
    /// A disk that is attached or in use needs `force`. Once this returns, no earlier client can change the disk.
    pub async fn attach(&self, name: &str, force: bool) -> Result<Token> {
        let (directory, token) =
            (Directory::find(&self.store, name).await?, Token(format::random_number()));
        self.store.check_suitable().await?;
        self.adopt(&directory).await?;
        Exclusive::take(&directory, force, Some(token)).await?.close().await?;
        Ok(token)
    }

    /// Ends the attachment of `token`, once its client has disconnected.
    pub async fn detach(&self, name: &str, token: Token) -> Result<()> {
        let directory = Directory::find(&self.store, name).await?;
        control::read(&directory).await?.check_token(name, token)?;
        // This wait only gives the server time to release the disk. The conditional update below decides.
        let is_claimed = await_release(&directory).await.is_err();
        if is_claimed && !control::withdraw_claim(&directory, token).await?.is_in_use {
            sleep(CLAIM_TIMEOUT).await;
        }
        let detach = |key: ControlKey| {
            key.check_token(name, token)?;
            if key.control.is_in_use {
                return Err(DiskError::Invalid(format!(
                    "disk {name} is in use, or its server failed while it was; disconnect its clients, or run `ozone disk attach --force`"
                )));
            }
            Ok(Control { token: None, ..key.control })
        };
        control::update(&directory, detach).await?;
        // The server may be slow rather than dead, so it is fenced.
        if is_claimed {
            Exclusive::take(&directory, false, None).await?.close().await
        } else {
            Ok(())
        }
    }
}
