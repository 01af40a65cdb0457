//! Keeps access control on while the cluster cannot store it, which is until an upgrade is finalized.
//!
//! Each member records in a file of its own that a gateway has enabled access control. Earlier releases ignore the file, so a rollback still
//! works. The file counts only while the stored guards say nothing about access control.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use om_core::command::Caller;
use om_core::command::server::guards;
use om_core::{Failure, FeatureLevel, Namespace};
use om_proto::gateways::{Gateway, Kind};
use om_proto::guards::{Advertisement, Query, Response};
use ozone_daemon::{durable, tasks};
use prost::Message;

const FILE: &str = "om.access-control";

pub(crate) struct ProvisionalGuard {
    path: PathBuf,
    is_noted: AtomicBool,
    writing: tokio::sync::Mutex<()>,
}

impl ProvisionalGuard {
    /// `directory` contains `om.db`.
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.join(FILE);
        let is_noted =
            path.try_exists().with_context(|| format!("failed to read {}", path.display()))?;
        Ok(Self { path, is_noted: is_noted.into(), writing: tokio::sync::Mutex::default() })
    }

    /// Writes the file if a gateway's heartbeat shows that it has access control on. After a failure, the next heartbeat tries again.
    pub async fn note(&self, gateway: &Gateway, level: FeatureLevel) {
        let enables = level < FeatureLevel::ACCOUNT
            && gateway.kind() == Kind::S3
            && Advertisement::decode(&*gateway.advertisement).is_ok_and(|it| it.access_control());
        if !enables {
            return;
        }
        let _writing = self.writing.lock().await;
        if self.is_noted.load(Ordering::Relaxed) {
            return;
        }
        let path = self.path.clone();
        let written = tasks::spawn_blocking(move || durable::replace(&path, b"")).await;
        match written.map_err(std::io::Error::other).and_then(|result| result) {
            Ok(()) => self.is_noted.store(true, Ordering::Relaxed),
            Err(error) => tracing::warn!(
                "failed to write {}: {error}; a gateway that starts without access control will be open",
                self.path.display()
            ),
        }
    }

    /// The guards that are in force.
    pub fn read(
        &self,
        query: &Query,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Response, Failure> {
        let mut response = guards::read(query, ns, caller)?;
        let stored = response.guards.get_or_insert_default();
        if stored.access_control.is_none() && self.is_noted.load(Ordering::Relaxed) {
            stored.access_control = Some(true);
            response.is_provisional = true;
            response.deny.clear();
        }
        Ok(response)
    }
}
