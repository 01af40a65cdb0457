//! The guards of S3 access, by the console's own setting or as the Ozone Managers store them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ozone_client::OzoneClient;
use ozone_config::Configuration;
use ozone_gateway::GuardWatch;
use tokio::time::timeout;

use crate::manager::ask;
use crate::reply::Failure;

/// How long to wait for an Ozone Manager. It is short, because some pages are meant to examine an outage of the Ozone Managers.
const OM_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Guards {
    /// `None` if the configuration names no Ozone Manager.
    watch: Option<GuardWatch>,
    is_set: bool,
    last: AtomicBool,
}

impl Guards {
    pub fn new(client: Option<OzoneClient>, conf: &Configuration) -> anyhow::Result<Self> {
        Ok(Self {
            watch: client.map(|client| GuardWatch::new(client, conf)).transpose()?,
            is_set: conf.boolean("ozonide.s3.access.control", false)?,
            last: AtomicBool::default(),
        })
    }

    /// Whether the cluster has access control, for authorization decisions. It fails while no Ozone Manager responds.
    pub async fn has_access_control(&self) -> Result<bool, Failure> {
        match &self.watch {
            Some(watch) if !self.is_set => Ok(ask(watch.current()).await?.access_control),
            _ => Ok(self.is_set),
        }
    }

    /// Whether the cluster may have access control, for a decision that must not wait for an Ozone Manager. True if none has ever responded.
    pub async fn may_have_access_control(&self) -> bool {
        let Some(watch) = self.watch.as_ref().filter(|_| !self.is_set) else { return self.is_set };
        drop(timeout(OM_TIMEOUT, watch.current()).await);
        watch.known().access_control
    }

    /// A guess that only decides what the pages offer. Without a response, it is the last answer of an Ozone Manager, or else the setting.
    pub async fn presumes_access_control(&self) -> bool {
        if let Ok(Ok(found)) = timeout(OM_TIMEOUT, self.has_access_control()).await {
            self.last.store(found, Ordering::Relaxed);
        }
        self.last.load(Ordering::Relaxed)
    }

    /// The key that proves a visitor's address to the gateway; empty if no Ozone Manager has told it.
    pub async fn relay_key(&self) -> Vec<u8> {
        let Some(watch) = &self.watch else { return Vec::new() };
        drop(timeout(OM_TIMEOUT, watch.current()).await);
        watch.relay_key()
    }

    /// See [`GuardWatch::excuse`].
    pub async fn excuse(&self, audience: std::io::Result<()>) -> std::io::Result<()> {
        match &self.watch {
            Some(watch) => watch.excuse(audience).await,
            None => audience,
        }
    }

    pub async fn is_single_account(&self) -> Result<bool, Failure> {
        match &self.watch {
            Some(watch) => Ok(ask(watch.current()).await?.single_account),
            None => Ok(false),
        }
    }

    /// Whether the Ozone Manager counts this user as an administrator, which includes the administrator that the cluster stores.
    pub async fn is_administrator(&self, user: &str) -> Result<bool, Failure> {
        match &self.watch {
            Some(watch) => ask(watch.is_administrator(user)).await,
            None => Ok(false),
        }
    }
}
