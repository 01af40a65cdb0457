//! The properties that `ozone admin reconfig` changes in a running datanode.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use container_store::settings::{DELETING_LIMIT, DELETING_LIMIT_DEFAULT};
use hadoop_rpc::server::CallContext;
use ozone_config::{Configuration, Unit};
use ozone_reconfig::{Property, Reconfigurable};
use parking_lot::Mutex;

use crate::node::Node;
use crate::replication::{ReplicationSupervisor, STREAMS_LIMIT, STREAMS_LIMIT_DEFAULT};

/// As in Java Ozone, a datanode ignores this key at its start, but a change of it replaces
/// `hdds.datanode.block.deleting.service.interval` until the next start.
const DELETING_INTERVAL: &str = "ozone.block.deleting.service.interval";

/// Reconfigures a datanode.
pub struct Handler {
    node: Weak<Node>,
    /// The last value of [`DELETING_INTERVAL`].
    interval: Mutex<Option<Duration>>,
}

/// The parsed values of the datanode's reconfigurable properties.
pub struct Values {
    streams_max: usize,
    deleting_limit: usize,
    deleting_interval: Duration,
}

impl Handler {
    pub fn new(node: &Arc<Node>, conf: &Configuration) -> Self {
        Self { node: Arc::downgrade(node), interval: Mutex::new(deleting_interval(conf).ok()) }
    }
}

fn deleting_interval(conf: &Configuration) -> anyhow::Result<Duration> {
    Ok(conf.duration(DELETING_INTERVAL, Duration::from_secs(60), Unit::Milliseconds)?)
}

impl Reconfigurable for Handler {
    const NAME: &'static str = "DN";
    const PROPERTIES: &'static [Property] = &[
        Property::positive(STREAMS_LIMIT),
        Property::positive(DELETING_LIMIT),
        Property::positive(DELETING_INTERVAL),
    ];
    type Values = Values;

    async fn allows(&self, context: &CallContext) -> bool {
        match self.node.upgrade().map(|node| node.security.clone()) {
            Some(Some(security)) => security.admins.is_admin(&context.user).await,
            Some(None) => true,
            None => false,
        }
    }

    fn read(&self, conf: &Configuration) -> anyhow::Result<Values> {
        Ok(Values {
            streams_max: conf.integer(STREAMS_LIMIT, STREAMS_LIMIT_DEFAULT)?,
            deleting_limit: conf.integer(DELETING_LIMIT, DELETING_LIMIT_DEFAULT)?,
            deleting_interval: deleting_interval(conf)?,
        })
    }

    fn apply(&self, values: Values, conf: &Configuration) {
        let Some(node) = self.node.upgrade() else { return };
        ReplicationSupervisor::set_streams_max(&node, values.streams_max);
        node.block_deleting_limit.store(values.deleting_limit, Ordering::Relaxed);
        let interval = values.deleting_interval;
        if self.interval.lock().replace(interval) != Some(interval) {
            node.block_deleting_interval.set(interval);
        }
        node.settings.http.reconfigure(conf);
    }
}
