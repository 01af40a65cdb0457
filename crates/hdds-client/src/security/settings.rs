//! The security settings of a cluster, and a daemon's login and RPC authentication.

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
    /// Returns the configuration keys of this daemon's Kerberos principal and keytab.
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

/// The settings that must all be true when authentication uses a key file.
const WHOLE: [&str; 5] = [
    "ozone.security.enabled",
    "hdds.grpc.tls.enabled",
    "hdds.block.token.enabled",
    "hdds.container.token.enabled",
    "ozone.acl.enabled",
];

/// The TLS, token, certificate and secret key settings of a secure cluster.
#[derive(Clone, Debug)]
pub struct SecuritySettings {
    /// `hdds.grpc.tls.enabled`: TLS on all gRPC ports.
    pub tls: bool,
    /// Whether block access requires a token (`hdds.block.token.enabled`).
    pub block_tokens: bool,
    /// Whether container operations require a token (`hdds.container.token.enabled`).
    pub container_tokens: bool,
    /// The lifetime of block and container tokens (`hdds.block.token.expiry.time`, default 1 day).
    pub token_life: Duration,
    /// `hdds.key.len`: bits of RSA keys.
    pub key_bits: usize,
    /// `hdds.x509.default.duration`: life of a daemon's certificate.
    pub certificate_life: Duration,
    /// `hdds.x509.max.duration`: life of the certificates of SCMs.
    pub authority_life: Duration,
    /// How long before its expiry a certificate is renewed (`hdds.x509.renew.grace.duration`).
    pub renew_before: Duration,
    /// How often a daemon polls for new root certificates
    /// (`hdds.x509.rootca.certificate.polling.interval`, default 2 hours).
    pub root_poll: Duration,
    /// The HMAC algorithm of the secret keys that sign tokens (`hdds.secret.key.algorithm`).
    pub secret_algorithm: String,
    /// The lifetime of a secret key (`hdds.secret.key.expiry.duration`, default 9 days).
    pub secret_life: Duration,
    /// The age at which a secret key is rotated (`hdds.secret.key.rotate.duration`, default 1 day).
    pub secret_rotation: Duration,
    /// How often to check whether rotation is due (`hdds.secret.key.rotate.check.duration`, default
    /// 10 minutes).
    pub secret_check: Duration,
}

impl SecuritySettings {
    /// Returns the rotation schedule of the secret keys that sign tokens.
    pub fn key_rotation(&self) -> KeyRotation {
        KeyRotation { interval: self.secret_rotation, check: self.secret_check }
    }

    /// Returns the rotation schedule of the root certificate.
    pub fn root_rotation(&self) -> RootRotation {
        RootRotation { grace: self.renew_before, poll: self.root_poll }
    }

    /// Reads the security settings. Returns `None` if `ozone.security.enabled` is false.
    ///
    /// # Errors
    /// A value is malformed, or security is only partly enabled.
    pub fn read(conf: &Configuration) -> Result<Option<Self>, ConfigError> {
        const ENABLED: &str = "ozone.security.enabled";
        let method = hadoop_auth::method(conf)?;
        let is_enabled = conf.boolean(ENABLED, false)?;
        if method == Method::Keys {
            // Key file authentication implies a fully secured cluster, so a partly secured one must
            // not start.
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
        // If tokens outlive the renewal grace period, Java clients fail to write without reporting
        // why.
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
    /// The principal or the keytab is not configured.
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

    /// Returns the authentication and authorization settings of a daemon's RPC servers, or `None`
    /// if security is disabled.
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
