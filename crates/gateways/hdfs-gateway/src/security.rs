//! How a gateway logs in to a Kerberos cluster, and what it requires of its RPC clients.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use hadoop_auth::{
    Acceptor, LOGIN_KEYTAB, LOGIN_PRINCIPAL, Method, NameRules, Protection, ServicePrincipal,
};
use hadoop_rpc::sasl::{Policy, Rule, ServerSecurity};
use ozone_config::{Configuration, Unit};

use crate::namenode::PROTOCOL;
use crate::tokens::Tokens;

const SECRET_FILE: &str = "ozonide.hdfs.token.secret.file";
const SECRET_BYTES_MIN: usize = 32;
const RULES: [Rule; 1] =
    [Rule { protocol: PROTOCOL, list: "security.client.protocol.acl", caller: None }];

pub struct Security {
    /// The configuration with which the gateway's clients log in as the gateway.
    pub logged_in: Configuration,
    principal: String,
    keytab: String,
    pub tokens: Arc<Tokens>,
}

impl Security {
    /// `None` in a cluster without security. The arguments name the settings of the gateway's principal and keytab.
    pub fn read(
        conf: &Configuration,
        principal_key: &str,
        keytab_key: &str,
    ) -> anyhow::Result<Option<Self>> {
        match hadoop_auth::method(conf)? {
            Method::Claim if !conf.boolean("ozone.security.enabled", false)? => return Ok(None),
            Method::Kerberos => {}
            _ => bail!(
                "in a secure cluster, HDFS clients require hadoop.security.authentication=kerberos; they cannot use key files"
            ),
        }
        let required = |key: &str| {
            conf.get(key)?
                .filter(|value| !value.is_empty())
                .with_context(|| format!("{key} is not set"))
        };
        let principal = ServicePrincipal::exact(conf, principal_key)?
            .with_context(|| format!("{principal_key} is not set"))?;
        let (principal, keytab, path) = (
            principal.on(&ozone_daemon::host_name())?,
            required(keytab_key)?,
            required(SECRET_FILE)?,
        );
        let secret = std::fs::read(&path)
            .with_context(|| format!("failed to read {path} ({SECRET_FILE})"))?;
        let secret = secret.trim_ascii();
        ensure!(
            secret.len() >= SECRET_BYTES_MIN,
            "{path} ({SECRET_FILE}) must have at least {SECRET_BYTES_MIN} bytes"
        );
        let lifetime = conf.duration(
            "ozonide.hdfs.token.lifetime",
            Duration::from_hours(7 * 24),
            Unit::Seconds,
        )?;
        let mut logged_in = conf.clone();
        logged_in.set(LOGIN_PRINCIPAL, &principal);
        logged_in.set(LOGIN_KEYTAB, &keytab);
        Ok(Some(Self {
            logged_in,
            principal,
            keytab,
            tokens: Arc::new(Tokens::new(secret, lifetime, NameRules::read(conf)?)),
        }))
    }
}

/// What the NameNode port requires. Settings that promise more protection than the gateway gives are rejected.
pub fn of_rpc(
    conf: &Configuration,
    security: Option<&Security>,
) -> anyhow::Result<Option<Arc<ServerSecurity>>> {
    let policy = Policy::read(conf, &RULES)?;
    let Some(security) = security else {
        ensure!(
            !policy.restricts(),
            "a service ACL restricts {PROTOCOL}, which is supported only with Kerberos"
        );
        return Ok(None);
    };
    Ok(Some(Arc::new(ServerSecurity {
        acceptor: Some(Arc::new(Acceptor::open(&security.principal, security.keytab.as_ref())?)),
        keys: None,
        protections: Protection::read(conf)?,
        names: Arc::new(NameRules::read(conf)?),
        tokens: Some(security.tokens.clone()),
        policy,
    })))
}
