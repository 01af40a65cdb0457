//! Divides the memory for transfers among the gateways of a local cluster, which share one process.

use ozone_config::ConfigError;
use ozone_gateway::{BudgetSetting, process_budget_bytes};

use crate::local::site::Sites;

/// Sets the budgets that the user has not set. The S3 gateway gets a half, and each of the four others an eighth.
pub fn divide(sites: &mut Sites) -> Result<(), ConfigError> {
    let all = process_budget_bytes();
    for (conf, setting, bytes) in [
        (Some(&mut sites.gateway), BudgetSetting::S3, all / 2),
        // The gateways for `hdfs://` and WebHDFS both read this setting, and each takes that much.
        (sites.hdfs.as_mut(), BudgetSetting::HDFS, all / 8),
        (sites.nbd.as_mut(), BudgetSetting::NBD, all / 8),
        (sites.console.as_mut(), BudgetSetting::CONSOLE, all / 8),
    ] {
        if let Some(conf) = conf
            && conf.get(setting.key)?.is_none()
        {
            conf.set(setting.key, format!("{}B", setting.default_within(bytes)));
        }
    }
    Ok(())
}
