//! Chooses the authorizer by `ozone.acl.authorizer.class`, and connects Ranger's plugin to the namespace.

use std::sync::Arc;

use om_core::rights::{Ranger, RangerPlugin};
use om_core::rules::Authorizer;
use ozone_config::Configuration;
use ranger_plugin::Plugin;
use ranger_policy::{Decision, Engine, Request};

const CLASS: &str = "ozone.acl.authorizer.class";

/// The authorizers that `ozone.acl.authorizer.class` can name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AuthorizerClass {
    /// `OzoneAccessAuthorizer` allows everything.
    Permissive,
    /// `OzoneNativeAuthorizer`.
    Native,
    /// `RangerOzoneAuthorizer`.
    Ranger,
}

impl AuthorizerClass {
    /// Reads the setting. Java Ozone's default allows everything, with which `ozone.acl.enabled` alone would enforce nothing.
    ///
    /// # Errors
    /// The setting names an unknown class.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let class =
            conf.string(CLASS, "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer")?;
        match class.rsplit('.').next() {
            Some("OzoneAccessAuthorizer") => Ok(Self::Permissive),
            Some("OzoneNativeAuthorizer") => Ok(Self::Native),
            Some("RangerOzoneAuthorizer") => Ok(Self::Ranger),
            _ => {
                let accepted =
                    "OzoneNativeAuthorizer, RangerOzoneAuthorizer or OzoneAccessAuthorizer";
                Err(conf.malformed(CLASS, &class, accepted).into())
            }
        }
    }
}

/// Whether and how this OM authorizes requests.
pub(crate) struct Authorization {
    pub is_enforced: bool,
    /// Whether administrators are checked also without ACLs.
    pub checks_admins: bool,
    pub authorizer: Authorizer,
    /// Ranger's plugin, which is not started yet.
    pub ranger: Option<Arc<Plugin>>,
}

impl Authorization {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let (is_on, class) =
            (conf.boolean("ozone.authorization.enabled", true)?, AuthorizerClass::read(conf)?);
        let is_enforced = is_on && conf.boolean("ozone.acl.enabled", false)?;
        let knows_users = conf.boolean("ozone.security.enabled", false)?
            || conf.boolean("ozone.test.authorization.enabled", false)?;
        let mut ranger = None;
        let authorizer = match class {
            _ if !is_enforced => Authorizer::Permissive,
            AuthorizerClass::Permissive => {
                tracing::warn!(
                    "ozone.acl.enabled is set, but ozone.acl.authorizer.class allows every user everything; set it to OzoneNativeAuthorizer"
                );
                Authorizer::Permissive
            }
            AuthorizerClass::Native => Authorizer::Native,
            AuthorizerClass::Ranger => {
                let settings = ranger_plugin::Settings::read(conf)?;
                let checks_subtrees = settings.checks_subtrees
                    || conf.boolean("ozonide.ranger.subtrees.checked", true)?;
                let plugin = ranger.insert(Arc::new(Plugin::new(settings)));
                Authorizer::Ranger(Ranger {
                    plugin: Arc::new(Connection(plugin.clone())),
                    checks_subtrees,
                    has_shared_tmp: conf.boolean("ozone.om.enable.ofs.shared.tmp.dir", false)?,
                })
            }
        };
        Ok(Self { is_enforced, checks_admins: is_on && knows_users, authorizer, ranger })
    }
}

#[derive(Debug)]
struct Connection(Arc<Plugin>);

impl RangerPlugin for Connection {
    fn engine(&self) -> Arc<Engine> {
        self.0.engine()
    }

    fn record(&self, request: &Request<'_>, decision: &Decision<'_>) {
        self.0.record(request, decision);
    }
}
