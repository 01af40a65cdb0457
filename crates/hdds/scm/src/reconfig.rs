//! The properties that `ozone admin reconfig` changes in a running SCM.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hadoop_rpc::server::CallContext;
use ozone_config::Configuration;
use ozone_http::HttpSettings;
use ozone_reconfig::{Interval, Property, Reconfigurable};
use scm_core::Rules;

use crate::rpc::Service;
use crate::settings;

/// Reconfigures an SCM. None of the properties affects how a log entry is applied, so members may differ in them.
pub struct Handler {
    pub service: Service,
    pub http: HttpSettings,
    pub safe_mode_log_interval: Interval,
}

/// The parsed values of SCM's reconfigurable properties.
pub struct Values {
    rules: Rules,
    samples_max: usize,
    safe_mode_log_interval: Duration,
}

impl Reconfigurable for Handler {
    const NAME: &'static str = "SCM";
    const PROPERTIES: &'static [Property] = &[
        Property::any("ozone.administrators"),
        Property::any("ozone.readonly.administrators"),
        Property::positive("hdds.scm.block.deletion.per-interval.max"),
        Property::positive("hdds.scm.safemode.log.interval"),
        Property::positive("hdds.scm.replication.thread.interval"),
        Property::positive("hdds.scm.replication.event.timeout"),
        Property::any("hdds.scm.replication.event.timeout.datanode.offset"),
        Property::any("hdds.scm.replication.maintenance.replica.minimum"),
        Property::any("hdds.scm.replication.maintenance.remaining.redundancy"),
        Property::positive("hdds.scm.replication.datanode.replication.limit"),
        Property::any("hdds.scm.replication.datanode.delete.container.limit"),
        Property::any("hdds.scm.replication.inflight.limit.factor"),
        Property::any("hdds.scm.replication.container.sample.limit"),
        Property::positive("hdds.scm.replication.quasi.closed.stuck.best.origin.copies"),
        Property::positive("hdds.scm.replication.quasi.closed.stuck.other.origin.copies"),
    ];
    type Values = Values;

    async fn allows(&self, context: &CallContext) -> bool {
        let Some(security) = &self.service.security else { return true };
        security.is_admin(&context.user).await
    }

    fn read(&self, conf: &Configuration) -> anyhow::Result<Values> {
        Ok(Values {
            rules: settings::rules(conf)?,
            samples_max: settings::samples_max(conf)?,
            safe_mode_log_interval: settings::safe_mode_log_interval(conf)?,
        })
    }

    fn apply(&self, values: Values, conf: &Configuration) {
        self.service.shared.with(|core, _| {
            // All other rules were read from the values that this SCM started with.
            core.rules = Rules { network: core.rules.network.clone(), ..values.rules };
        });
        self.service.samples_max.store(values.samples_max, Ordering::Relaxed);
        self.safe_mode_log_interval.set(values.safe_mode_log_interval);
        if let Some(security) = &self.service.security
            && let Err(error) = security.admins.reload(conf)
        {
            tracing::error!(%error, "failed to reload the administrators");
        }
        self.http.reconfigure(conf);
    }
}
