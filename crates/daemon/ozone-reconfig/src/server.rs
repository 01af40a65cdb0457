//! The daemon's side of the protocol.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use chrono::Utc;
use hadoop_rpc::class;
use hadoop_rpc::server::{CallContext, Placement, Protocol, RpcError};
use hdds_proto::hdds::{
    GetConfigurationChangeProto as Change, GetReconfigureStatusResponseProto as Status,
    GetServerNameResponseProto, ListReconfigurePropertiesResponseProto,
};
use ozone_config::{ConfigError, Configuration};
use parking_lot::Mutex;
use prost::Message;

use crate::{Reconfigurable, task};

/// Serves [`crate::PROTOCOL`] for a daemon. A task has finished when `startReconfigure` returns.
pub struct Server<D>(Arc<State<D>>);

struct State<D> {
    daemon: D,
    /// What the daemon started with.
    started: Configuration,
    /// That, with the accepted changes. It is locked while a task runs.
    current: Mutex<Configuration>,
    status: Mutex<Status>,
}

impl<D: Reconfigurable> Server<D> {
    /// For a daemon that started with `conf`.
    pub fn new(daemon: D, conf: &Configuration) -> Self {
        let (started, current) = (conf.clone(), Mutex::new(conf.clone()));
        Self(Arc::new(State { daemon, started, current, status: Mutex::default() }))
    }
}

impl<D: Reconfigurable> State<D> {
    /// Runs a task. It reads files.
    fn reconfigure(&self, user: &str) -> Result<(), RpcError> {
        let Some(mut current) = self.current.try_lock() else {
            return Err(RpcError::io("Another reconfiguration task is running."));
        };
        let start_time = Utc::now().timestamp_millis();
        *self.status.lock() = Status { start_time, ..Status::default() };
        let files = self.started.reloaded();
        let changes = match &files {
            Ok(files) => {
                for key in task::needing_restart::<D>(&self.started, files) {
                    tracing::warn!(key, "property is not reconfigurable; restart to change it");
                }
                task::run(&self.daemon, &mut current, files)
            }
            Err(error) => vec![unreadable(error)],
        };
        for change in &changes {
            let (key, from, to) = (&change.name, &change.old_value, change.new_value());
            match &change.error_message {
                None => tracing::info!(key, from, to, user, "reconfigured property"),
                Some(error) => tracing::error!(key, error, user, "failed to reconfigure property"),
            }
        }
        *self.status.lock() =
            Status { start_time, end_time: Some(Utc::now().timestamp_millis()), changes };
        files.map(drop).map_err(|error| RpcError::io(error.to_string()))
    }
}

/// The status has no other place for a file that cannot be read.
fn unreadable(error: &ConfigError) -> Change {
    let error_message = Some(error.to_string());
    Change { name: "ozone-site.xml".to_owned(), error_message, ..Change::default() }
}

#[async_trait]
impl<D: Reconfigurable> Protocol for Server<D> {
    fn methods(&self) -> &'static [&'static str] {
        &["getServerName", "getReconfigureStatus", "startReconfigure", "listReconfigureProperties"]
    }

    fn placement(&self, _: &str, _: &Bytes) -> Placement {
        Placement::Task
    }

    async fn call(&self, context: CallContext, method: &str, _: Bytes) -> Result<Bytes, RpcError> {
        if method == "getServerName" {
            let name = D::NAME.to_owned();
            return Ok(GetServerNameResponseProto { name }.encode_to_vec().into());
        }
        if !self.0.daemon.allows(&context).await {
            let user = &context.principal;
            tracing::warn!(%user, method, "reconfiguration request denied");
            let text = format!("Access denied for user {user}. Superuser privilege is required.");
            return Err(RpcError::new(class::ACCESS_CONTROL, text));
        }
        match method {
            "startReconfigure" => {
                let state = self.0.clone();
                let task = tokio::task::spawn_blocking(move || state.reconfigure(&context.user));
                task.await.map_err(|error| RpcError::io(error.to_string()))??;
                Ok(Bytes::new())
            }
            "getReconfigureStatus" => Ok(self.0.status.lock().encode_to_vec().into()),
            _ => {
                let mut name: Vec<_> = D::PROPERTIES.iter().map(|it| it.key.to_owned()).collect();
                name.sort();
                Ok(ListReconfigurePropertiesResponseProto { name }.encode_to_vec().into())
            }
        }
    }
}
