//! Short names of principals, for the authorizer.

use std::sync::Arc;

use hadoop_auth::NameRules;
use om_core::rights::UserNames;
use ozone_config::Configuration;

#[derive(Debug)]
struct AuthToLocal(NameRules);

impl UserNames for AuthToLocal {
    fn short(&self, principal: &str) -> String {
        self.0.short(principal).unwrap_or_else(|_| principal.to_owned())
    }
}

/// Loads the rules that map principals to short names. Returns `None` without security, where names
/// are used as they are.
pub(crate) fn load(conf: &Configuration) -> anyhow::Result<Option<Arc<dyn UserNames>>> {
    if !hadoop_auth::is_proven(conf)? {
        return Ok(None);
    }
    Ok(Some(Arc::new(AuthToLocal(NameRules::read(conf)?))))
}
