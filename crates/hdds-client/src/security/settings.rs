//! What a secure cluster's configuration says.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hadoop_auth::keys::{KEY_FILE, Keys};
use hadoop_auth::{
    Acceptor, LOGIN_KEYTAB, LOGIN_PRINCIPAL, Method, NameRules, Protection, ServicePrincipal,
};
use hadoop_rpc::sasl::{Policy, Rule, ServerSecurity, TokenPasswords};
use hdds_security::rotation::{KeyRotation, RootRotation};
use ozone_config::{ConfigError, Configuration, Unit};

use super::SecurityError;

/// Kinds of daemons, each with a principal of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Service {
    /// Storage Container Manager.
    Scm,
    /// Ozone Manager.
    OzoneManager,
    /// Datanode.
    Datanode,
    /// S3 gateway.
    S3Gateway,
}

impl Service {
    /// Settings of principal and keytab.
    pub const fn keys(self) -> (&'static str, &'static str) {
        match self {
            Self::Scm => ("hdds.scm.kerberos.principal", "hdds.scm.kerberos.keytab.file"),
            Self::OzoneManager => ("ozone.om.kerberos.principal", "ozone.om.kerberos.keytab.file"),
            Self::Datanode => {
                ("hdds.datanode.kerberos.principal", "hdds.datanode.kerberos.keytab.file")
            }
            Self::S3Gateway => ("ozone.s3g.kerberos.principal", "ozone.s3g.kerberos.keytab.file"),
        }
    }
}

/// What has to be on where names prove themselves with keys.
const WHOLE: [&str; 5] = [
    "ozone.security.enabled",
    "hdds.grpc.tls.enabled",
    "hdds.block.token.enabled",
    "hdds.container.token.enabled",
    "ozone.acl.enabled",
];

/// The switches and times of a secure cluster.
#[derive(Clone, Debug)]
pub struct SecuritySettings {
    /// `hdds.grpc.tls.enabled`: TLS on all gRPC ports.
    pub tls: bool,
    /// `hdds.block.token.enabled`.
    pub block_tokens: bool,
    /// `hdds.container.token.enabled`.
    pub container_tokens: bool,
    /// `hdds.block.token.expiry.time`, 1 day: life of both.
    pub token_life: Duration,
    /// `hdds.key.len`: bits of RSA keys.
    pub key_bits: usize,
    /// `hdds.x509.default.duration`: life of a daemon's certificate.
    pub certificate_life: Duration,
    /// `hdds.x509.max.duration`: life of the certificates of SCMs.
    pub authority_life: Duration,
    /// `hdds.x509.renew.grace.duration`: a certificate is renewed so long before its end.
    pub renew_before: Duration,
    /// `hdds.x509.rootca.certificate.polling.interval`, 2 hours.
    pub root_poll: Duration,
    /// `hdds.secret.key.algorithm`.
    pub secret_algorithm: String,
    /// `hdds.secret.key.expiry.duration`, 9 days.
    pub secret_life: Duration,
    /// `hdds.secret.key.rotate.duration`, 1 day: age at which a successor is made.
    pub secret_rotation: Duration,
    /// `hdds.secret.key.rotate.check.duration`, 10 minutes.
    pub secret_check: Duration,
}

impl SecuritySettings {
    /// When the keys that sign tokens change.
    pub fn key_rotation(&self) -> KeyRotation {
        KeyRotation { interval: self.secret_rotation, check: self.secret_check }
    }

    /// When the root certificate changes.
    pub fn root_rotation(&self) -> RootRotation {
        RootRotation { grace: self.renew_before, poll: self.root_poll }
    }

    /// `None` for an open cluster (`ozone.security.enabled`).
    ///
    /// # Errors
    /// A value is not understood, or the cluster would be secure in part only.
    pub fn read(conf: &Configuration) -> Result<Option<Self>, ConfigError> {
        const ENABLED: &str = "ozone.security.enabled";
        let method = hadoop_auth::method(conf)?;
        let is_enabled = conf.boolean(ENABLED, false)?;
        if method == Method::Keys {
            // Whoever chose keys wants a closed cluster: half of one does not start.
            for key in WHOLE {
                if !conf.boolean(key, false)? {
                    let value = conf.get(key)?.unwrap_or_else(|| "nothing".to_owned());
                    let accepted = "true, since ozonide.security.key.file is set";
                    return Err(conf.malformed(key, &value, accepted));
                }
            }
        } else if is_enabled != (method == Method::Kerberos) {
            let (key, accepted) = match is_enabled {
                true => (
                    "hadoop.security.authentication",
                    "kerberos, since ozone.security.enabled is true; or set ozonide.security.key.file",
                ),
                false => (ENABLED, "true, since hadoop.security.authentication is kerberos"),
            };
            let value = conf.get(key)?.unwrap_or_else(|| "nothing".to_owned());
            return Err(conf.malformed(key, &value, accepted));
        }
        if !is_enabled {
            return Ok(None);
        }
        let duration = |key, days: u64| {
            conf.duration(key, Duration::from_secs(days * 86_400), Unit::Milliseconds)
        };
        let iso = |key, days: u64| conf.iso_duration(key, Duration::from_secs(days * 86_400));
        let token_life = duration("hdds.block.token.expiry.time", 1)?;
        let renew_before = iso("hdds.x509.renew.grace.duration", 28)?;
        // Java clients of such a cluster cannot write, and do not say why.
        let is_checked = conf.boolean("hdds.x509.grace.duration.token.checks.enabled", true)?;
        if is_checked && token_life > renew_before {
            let (key, accepted) =
                ("hdds.block.token.expiry.time", "at most hdds.x509.renew.grace.duration");
            let value = conf.get(key)?.unwrap_or_else(|| "1d".to_owned());
            return Err(conf.malformed(key, &value, accepted));
        }
        Ok(Some(Self {
            tls: conf.boolean("hdds.grpc.tls.enabled", false)?,
            block_tokens: conf.boolean("hdds.block.token.enabled", false)?,
            container_tokens: conf.boolean("hdds.container.token.enabled", false)?,
            token_life,
            key_bits: conf.integer("hdds.key.len", 2048)?,
            certificate_life: iso("hdds.x509.default.duration", 365)?,
            authority_life: iso("hdds.x509.max.duration", 1865)?,
            renew_before,
            root_poll: conf.iso_duration(
                "hdds.x509.rootca.certificate.polling.interval",
                Duration::from_secs(2 * 3600),
            )?,
            secret_algorithm: conf.string("hdds.secret.key.algorithm", "HmacSHA256")?,
            secret_life: duration("hdds.secret.key.expiry.duration", 9)?,
            secret_rotation: duration("hdds.secret.key.rotate.duration", 1)?,
            secret_check: conf.duration(
                "hdds.secret.key.rotate.check.duration",
                Duration::from_secs(600),
                Unit::Milliseconds,
            )?,
        }))
    }

    /// Principal and keytab of a daemon on `host`.
    ///
    /// # Errors
    /// One is not set.
    pub fn principal(
        conf: &Configuration,
        service: Service,
        host: &str,
    ) -> Result<(String, PathBuf), SecurityError> {
        let (principal, keytab) = service.keys();
        let keytab = match hadoop_auth::method(conf)? {
            Method::Keys => KEY_FILE,
            _ => keytab,
        };
        let named = ServicePrincipal::exact(conf, principal)?;
        let named = named.ok_or_else(|| SecurityError::new(format!("{principal} is not set")))?;
        let path = conf.get_or_default(keytab)?.filter(|path| !path.is_empty());
        let path = path.ok_or_else(|| SecurityError::new(format!("{keytab} is not set")))?;
        Ok((named.on(host)?, PathBuf::from(path)))
    }

    /// The configuration with which a daemon's clients log in as the daemon.
    ///
    /// # Errors
    /// The daemon has no principal or keytab.
    pub fn logged_in(
        conf: &Configuration,
        service: Service,
        host: &str,
    ) -> Result<Configuration, SecurityError> {
        let mut conf = conf.clone();
        let method = hadoop_auth::method(&conf)?;
        if method != Method::Claim {
            let (principal, keytab) = Self::principal(&conf, service, host)?;
            conf.set(LOGIN_PRINCIPAL, principal);
            if method == Method::Kerberos {
                conf.set(LOGIN_KEYTAB, keytab.display().to_string());
            }
        }
        Ok(conf)
    }

    /// What a daemon's RPC ports ask of who connects; `None` in an open cluster.
    ///
    /// # Errors
    /// The keytab is missing or lacks the daemon's key, or a rule is malformed.
    pub fn server_security(
        conf: &Configuration,
        service: Service,
        host: &str,
        rules: &[Rule],
        tokens: Option<Arc<dyn TokenPasswords>>,
    ) -> Result<Option<Arc<ServerSecurity>>, SecurityError> {
        let method = hadoop_auth::method(conf)?;
        if method == Method::Claim {
            if Policy::read(conf, rules)?.restricts() {
                return Err(SecurityError::new(
                    "hadoop.security.authorization is true and a service ACL restricts access, which is supported only with \
                     authentication; enable ozone.security.enabled, or set hadoop.security.authorization to false",
                ));
            }
            return Ok(None);
        }
        let (principal, keytab) = Self::principal(conf, service, host)?;
        let acceptor = match method {
            Method::Kerberos => Some(Arc::new(Acceptor::open(&principal, Path::new(&keytab))?)),
            _ => None,
        };
        Ok(Some(Arc::new(ServerSecurity {
            acceptor,
            keys: Keys::of_conf(conf)?,
            protections: Protection::read(conf)?,
            names: Arc::new(NameRules::read(conf)?),
            tokens,
            policy: Policy::read(conf, rules)?,
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(entries: &[(&str, &str)]) -> Result<Option<SecuritySettings>, ConfigError> {
        let mut conf = Configuration::default();
        entries.iter().for_each(|(key, value)| conf.set(*key, *value));
        SecuritySettings::read(&conf)
    }

    #[test]
    fn a_cluster_is_secure_or_open_and_nothing_between() {
        let (on, kerberos) =
            (("ozone.security.enabled", "true"), ("hadoop.security.authentication", "kerberos"));
        assert!(read(&[]).unwrap().is_none());
        assert!(read(&[("hdds.grpc.tls.enabled", "true")]).unwrap().is_none(), "as Java has it");
        let found =
            read(&[on, kerberos, ("hdds.x509.renew.grace.duration", "P3D")]).unwrap().unwrap();
        assert!(!found.tls && !found.block_tokens);
        assert_eq!(found.renew_before.as_secs(), 3 * 86_400);
        for half in [on, kerberos] {
            let text = read(&[half]).unwrap_err().to_string();
            assert!(
                text.contains("hadoop.security.authentication")
                    && text.contains("ozone.security.enabled"),
                "{text}"
            );
        }
    }
}
