//! Remembers that the Ozone Manager does not support a kind of request. It logs each such request, so a rejected kind is retried only every
//! two seconds.

use std::sync::atomic::{AtomicU64, Ordering};

use om_proto::Status;
use ozone_client::ClientError;
use ozone_daemon::now_ms;

use crate::exception::{Class, Exception, Result};

const CHECK_INTERVAL_MS: u64 = 2000;
const UPGRADE_REQUIRED: &str = "This call requires that all Ozone Managers run this release of Ozonide, and that the upgrade is finalized";

/// The support for each kind of request. Renewals are separate, because an Ozone Manager serves them even at a feature level that lacks the others.
#[derive(Default)]
pub struct Supported {
    pub calls: Support,
    pub renewals: Support,
}

/// Whether the Ozone Manager supports one kind of request, for all users.
#[derive(Default)]
pub struct Support {
    rejected_at: AtomicU64,
}

impl Support {
    /// Sends a request. If the Ozone Manager does not support it, the error is [`Class::Unsupported`], or [`Class::Io`] if the caller must
    /// not fall back to other requests.
    pub async fn send<T>(
        &self,
        request: impl Future<Output = std::result::Result<T, ClientError>>,
        may_fall_back: bool,
    ) -> Result<T> {
        let class = if may_fall_back { Class::Unsupported } else { Class::Io };
        if now_ms().abs_diff(self.rejected_at.load(Ordering::Relaxed)) < CHECK_INTERVAL_MS {
            return Err(class.with(UPGRADE_REQUIRED));
        }
        Box::pin(request).await.map_err(|error| {
            if error.status() != Some(Status::NotSupportedOperation) {
                return Exception::of_inode(error);
            }
            self.rejected_at.store(now_ms(), Ordering::Relaxed);
            class.with(Exception::of_inode(error).message)
        })
    }
}

#[cfg(test)]
mod tests {
    use ozone_client::OmError;

    use super::*;

    #[tokio::test]
    async fn a_call_that_must_not_fall_back_fails_also_while_the_rejection_is_remembered() {
        let support = Support::default();
        let rejected = || async {
            Err::<(), _>(ClientError::from(OmError::new(Status::NotSupportedOperation, "level")))
        };
        for (may_fall_back, class) in
            [(false, Class::Io), (false, Class::Io), (true, Class::Unsupported)]
        {
            assert_eq!(support.send(rejected(), may_fall_back).await.unwrap_err().class, class);
        }
    }
}
