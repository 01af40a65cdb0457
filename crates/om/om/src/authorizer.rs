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
    /// Reads the setting.
    ///
    /// # Errors
    /// The setting names an unknown class.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let class =
            conf.string(CLASS, "org.apache.hadoop.ozone.security.acl.OzoneAccessAuthorizer")?;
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
    pub authorizer: Authorizer,
    /// Ranger's plugin, which is not started yet.
    pub ranger: Option<Arc<Plugin>>,
}

impl Authorization {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let (is_enforced, class) = (is_enforced(conf)?, AuthorizerClass::read(conf)?);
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
                let plugin =
                    ranger.insert(Arc::new(Plugin::new(ranger_plugin::Settings::read(conf)?)));
                Authorizer::Ranger(Ranger {
                    plugin: Arc::new(Connection(plugin.clone())),
                    checks_subtrees: conf.boolean("ozonide.ranger.subtrees.checked", false)?,
                    has_shared_tmp: conf.boolean("ozone.om.enable.ofs.shared.tmp.dir", false)?,
                })
            }
        };
        Ok(Self { is_enforced, authorizer, ranger })
    }
}

/// Whether ACLs and policies are enforced. As in Java Ozone, that requires a secure cluster: elsewhere a client can claim any name.
fn is_enforced(conf: &Configuration) -> anyhow::Result<bool> {
    if !conf.boolean("ozone.acl.enabled", false)?
        || !conf.boolean("ozone.authorization.enabled", true)?
    {
        return Ok(false);
    }
    let is_enforced = conf.boolean("ozone.security.enabled", false)?
        || conf.boolean("ozone.test.authorization.enabled", false)?;
    if !is_enforced {
        tracing::warn!(
            "ozone.acl.enabled has no effect without ozone.security.enabled: the Ozone Manager enforces neither ACLs nor policies"
        );
    }
    Ok(is_enforced)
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
