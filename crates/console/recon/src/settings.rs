//! The settings of `ozone recon`, under the keys of Java Ozone's Recon.

use anyhow::{Context, ensure};
use hadoop_auth::keys::Keys;
use hadoop_auth::{LOGIN_KEYTAB, LOGIN_PRINCIPAL, Method};
use ozone_config::Configuration;
use ozone_http::{Administrators, AuthKeys, HttpKeys, HttpSettings};

const HTTP_ADDRESS: &str = "ozone.recon.http-address";
const HTTPS_ADDRESS: &str = "ozone.recon.https-address";
const KEYTAB: &str = "ozone.recon.kerberos.keytab.file";
const AUTH: AuthKeys = AuthKeys {
    kind: "ozone.recon.http.auth.type",
    principal: "ozone.recon.http.auth.kerberos.principal",
    keytab: "ozone.recon.http.auth.kerberos.keytab",
    daemon: "ozone.recon.kerberos.principal",
};

/// The ports. In a secure cluster they must authenticate, because the console shows what SCM returns only to administrators.
pub fn http(conf: &Configuration) -> anyhow::Result<HttpSettings> {
    let keys = HttpKeys {
        address: HTTP_ADDRESS.to_owned(),
        bind_host: "ozone.recon.http-bind-host".to_owned(),
        https_address: HTTPS_ADDRESS.to_owned(),
        https_bind_host: "ozone.recon.https-bind-host".to_owned(),
        enabled: "ozone.recon.http.enabled",
        port: 9888,
        auth: Some(AUTH),
    };
    let http = HttpSettings::read(conf, &keys)?;
    ensure!(
        http.guard.is_some() || !hadoop_auth::is_proven(conf)?,
        "in a secure cluster, the console requires ozone.security.http.kerberos.enabled=true and {}=kerberos",
        AUTH.kind
    );
    Ok(http)
}

/// The cluster's administrators, with those of Recon as further read-only ones.
pub fn administrators(conf: &Configuration) -> anyhow::Result<Administrators> {
    let mut merged = conf.clone();
    for (common, own) in [
        ("ozone.readonly.administrators", "ozone.recon.administrators"),
        ("ozone.readonly.administrators.groups", "ozone.recon.administrators.groups"),
    ] {
        merged.set(common, [conf.list(common)?, conf.list(own)?].concat().join(","));
    }
    Ok(Administrators::read(&merged, "")?)
}

/// The configuration with which the console logs in to the daemons.
pub fn logged_in(conf: &Configuration, host: &str) -> anyhow::Result<Configuration> {
    let mut conf = conf.clone();
    let has_own_key = Keys::of_conf(&conf)?.is_some_and(|keys| keys.only_name().is_some());
    if has_own_key || conf.get(LOGIN_PRINCIPAL)?.is_some() {
        return Ok(conf);
    }
    match hadoop_auth::method(&conf)? {
        Method::Keys => conf.set(LOGIN_PRINCIPAL, "recon"),
        Method::Kerberos => {
            let required = |key: &str| conf.get(key)?.with_context(|| format!("{key} is not set"));
            let (principal, keytab) = (required(AUTH.daemon)?, required(KEYTAB)?);
            conf.set(LOGIN_PRINCIPAL, principal.replace("_HOST", &host.to_lowercase()));
            conf.set(LOGIN_KEYTAB, keytab);
        }
        Method::Claim => {}
    }
    Ok(conf)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conf(entries: &[(&str, &str)]) -> Configuration {
        let mut conf = Configuration::default();
        entries.iter().for_each(|(key, value)| conf.set(*key, *value));
        conf
    }

    #[test]
    fn a_kerberos_cluster_gets_no_console_without_spnego() {
        let error = http(&conf(&[("hadoop.security.authentication", "kerberos")])).unwrap_err();
        assert!(error.to_string().contains(AUTH.kind), "{error}");
    }

    #[test]
    fn with_kerberos_the_console_logs_in_as_recon_on_its_host() {
        let kerberos = ("hadoop.security.authentication", "kerberos");
        let complete = conf(&[kerberos, (AUTH.daemon, "recon/_HOST@R"), (KEYTAB, "/k")]);
        let login = logged_in(&complete, "Node1").unwrap();
        assert_eq!(login.get(LOGIN_PRINCIPAL).unwrap().as_deref(), Some("recon/node1@R"));
        assert!(logged_in(&conf(&[kerberos]), "node1").is_err());
    }

    #[tokio::test]
    async fn all_three_kinds_of_administrators_are_admitted() {
        let admins = administrators(&conf(&[
            ("ozone.administrators", "alice"),
            ("ozone.readonly.administrators", "bob"),
            ("ozone.recon.administrators", "carol"),
        ]))
        .unwrap();
        for (user, expected) in [("alice", true), ("bob", true), ("carol", true), ("dave", false)] {
            assert_eq!(admins.is_read_only_admin(user).await, expected, "{user}");
        }
    }
}
