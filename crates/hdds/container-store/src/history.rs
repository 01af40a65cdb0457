//! Lifecycle events of replicas, for the datanode's container log (`ContainerLogger`).

use tracing::Level;

use crate::{Container, ContainerLog, ContainerStore};

impl ContainerStore {
    /// Sends all further events to `log`. Only the first call has an effect.
    pub fn log_events_to(&self, log: ContainerLog) {
        let _ = self.container_log.set(log);
    }

    /// Logs the present state of a replica. May be called while its descriptor is locked.
    pub(crate) fn log_event(&self, container: &Container, level: Level, message: Option<&str>) {
        let Some(log) = self.container_log.get() else { return };
        let mut fields = vec![
            format!("ID={}", container.id()),
            format!("Index={}", container.replica_index()),
            format!("BCSID={}", container.bcsid()),
            format!("State={}", container.state()),
            format!("Volume={}", container.volume().root().join("hdds").display()),
            format!("DataChecksum={:x}", container.data_checksum().unwrap_or(0)),
        ];
        fields.extend(message.map(str::to_owned));
        log(level, fields);
    }
}
