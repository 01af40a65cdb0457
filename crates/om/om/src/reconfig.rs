//! The properties that `ozone admin reconfig` changes in a running Ozone Manager.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use hadoop_rpc::server::CallContext;
use om_core::Rules;
use ozone_config::{Configuration, Unit};
use ozone_reconfig::{Interval, Property, Reconfigurable};

use crate::security::AccessControl;
use crate::settings;

const KEY_DELETING_LIMIT: &str = "ozone.key.deleting.limit.per.task";
const DIRECTORY_DELETING_INTERVAL: &str = "ozone.directory.deleting.service.interval";

/// The current values of the reconfigurable properties.
#[derive(Debug)]
pub(crate) struct Live {
    /// The rules since the last reconfiguration. They are leaked, a few hundred bytes for each reconfiguration that changes
    /// something, so that a request borrows them without a lock or a reference count.
    rules: ArcSwapOption<&'static Rules>,
    /// `ozone.key.deleting.limit.per.task`, 50,000 keys.
    pub key_deleting_limit: AtomicUsize,
    /// `ozone.directory.deleting.service.interval`, 1 min.
    pub directory_deleting_interval: Interval,
}

impl Live {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let (limit, interval) = deletion(conf)?;
        Ok(Self {
            rules: ArcSwapOption::empty(),
            key_deleting_limit: AtomicUsize::new(limit),
            directory_deleting_interval: Interval::new(interval),
        })
    }

    /// The rules, if they were reconfigured.
    pub fn rules(&self) -> Option<&'static Rules> {
        self.rules.load().as_deref().copied()
    }
}

fn deletion(conf: &Configuration) -> anyhow::Result<(usize, Duration)> {
    let minute = Duration::from_secs(60);
    Ok((
        conf.integer(KEY_DELETING_LIMIT, 50_000)?,
        conf.duration(DIRECTORY_DELETING_INTERVAL, minute, Unit::Milliseconds)?,
    ))
}

/// Reconfigures an Ozone Manager. None of the properties affects how a log entry is applied, so members may differ in them.
pub(crate) struct Handler(pub Arc<AccessControl>);

impl Reconfigurable for Handler {
    const NAME: &'static str = "OM";
    const PROPERTIES: &'static [Property] = &[
        Property::any("ozone.administrators"),
        Property::any("ozone.readonly.administrators"),
        Property::any("ozone.blacklist.users"),
        Property::any("ozone.blacklist.groups"),
        Property::any("ozone.read.blacklist.users"),
        Property::any("ozone.read.blacklist.groups"),
        Property::any("ozone.om.volume.listall.allowed"),
        Property::positive("ozone.om.server.list.max.size"),
        Property::any(KEY_DELETING_LIMIT),
        Property::positive(DIRECTORY_DELETING_INTERVAL),
    ];
    type Values = (Rules, (usize, Duration));

    async fn allows(&self, context: &CallContext) -> bool {
        self.0.resolve_groups(&context.user).await;
        let caller = self.0.caller(&context.user);
        let authorizes = caller.rules.checks_admins() || self.0.secured.is_some();
        !authorizes || caller.rules.is_admin(&caller)
    }

    fn read(&self, conf: &Configuration) -> anyhow::Result<Self::Values> {
        let rules = settings::with_reconfigurable_rules(conf, self.0.settings.rules.clone())?;
        Ok((rules, deletion(conf)?))
    }

    fn apply(&self, (rules, (limit, interval)): Self::Values, conf: &Configuration) {
        let settings = &self.0.settings;
        let rules: &'static Rules = Box::leak(Box::new(rules));
        settings.live.rules.store(Some(Arc::new(rules)));
        settings.live.key_deleting_limit.store(limit, Ordering::Relaxed);
        settings.live.directory_deleting_interval.set(interval);
        settings.http_server.reconfigure(conf);
    }
}
