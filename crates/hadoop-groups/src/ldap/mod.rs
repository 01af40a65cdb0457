//! Groups from LDAP (`LdapGroupsMapping`): servers, credentials and connections.

mod search;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use hadoop_keystore::Store;
use ldap3::asn1::StructureTag;
use ldap3::{LdapConn, LdapConnSettings, Scope};
use ozone_config::{Configuration, Unit};

use search::{Entry, Search};

/// The value of `hadoop.security.group.mapping`.
pub(crate) const CLASS: &str = "org.apache.hadoop.security.LdapGroupsMapping";

pub(crate) struct Ldap {
    urls: Vec<String>,
    /// Index of the server that responded last.
    current: AtomicUsize,
    /// DN and password; `None` for anonymous searches.
    bind: Option<(String, String)>,
    connection: LdapConnSettings,
    read_timeout: Duration,
    search_timeout: Duration,
    attempts: usize,
    search: Search,
}

impl Ldap {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let key = |name: &str| format!("hadoop.security.group.mapping.ldap.{name}");
        let mut urls = conf.list(&key("url"))?;
        ensure!(!urls.is_empty(), "{} is not set", key("url"));
        for url in &mut urls {
            let is_ldap = url.starts_with("ldap://") || url.starts_with("ldaps://");
            ensure!(is_ldap, "{} must begin with ldap:// or ldaps://, got {url}", key("url"));
            if conf.boolean(&key("ssl"), false)? {
                *url = url.replacen("ldap://", "ldaps://", 1);
            }
        }
        let timeout = |name, default| {
            let default = Duration::from_secs(default);
            // For Hadoop, 0 means no limit; here there always is one.
            let found = conf.duration(&key(name), default, Unit::Milliseconds);
            found.map(|found| if found.is_zero() { default } else { found })
        };
        let mut connection =
            LdapConnSettings::new().set_conn_timeout(timeout("connection.timeout.ms", 60)?);
        if urls.iter().any(|url| url.starts_with("ldaps://")) {
            let store = |name: &str| -> anyhow::Result<Option<Store>> {
                let Some(path) = value(conf, &key(name))? else { return Ok(None) };
                Ok(Some(Store::new(path.into(), password(conf, &key(name))?)))
            };
            let (trusted, own) = (store("ssl.truststore")?, store("ssl.keystore")?);
            let tls = hadoop_keystore::tls_client(trusted.as_ref(), own.as_ref())?;
            connection = connection.set_config(Arc::new(tls));
        }
        let bind = match value(conf, &key("bind.user"))? {
            Some(user) => Some((user, password(conf, &key("bind"))?)),
            None => None,
        };
        Ok(Self {
            current: AtomicUsize::new(0),
            bind,
            connection,
            read_timeout: timeout("read.timeout.ms", 60)?,
            search_timeout: timeout("directory.search.timeout", 10)?,
            attempts: conf.integer(&key("num.attempts"), 3_usize)?.max(urls.len()),
            search: Search::read(conf)?,
            urls,
        })
    }

    /// Blocks, and must not run on a thread of an async runtime. Each failed attempt moves on to the next server.
    pub fn groups_of(&self, user: &str) -> anyhow::Result<Vec<String>> {
        let (first, mut failures) = (self.current.load(Ordering::Relaxed), 0);
        loop {
            let at = (first + failures) % self.urls.len();
            let found = self.query(&self.urls[at], user).context(self.urls[at].clone());
            failures += 1;
            if found.is_ok() || failures >= self.attempts {
                self.current.store(at, Ordering::Relaxed);
                return found;
            }
        }
    }

    fn query(&self, url: &str, user: &str) -> anyhow::Result<Vec<String>> {
        let mut ldap = LdapConn::with_settings(self.connection.clone(), url).context("connect")?;
        if let Some((dn, password)) = &self.bind {
            let bound = ldap.with_timeout(self.read_timeout).simple_bind(dn, password);
            bound.and_then(|result| result.success()).with_context(|| format!("bind as {dn}"))?;
        }
        let found = self.search.groups_of(user, |base, filter, attributes| {
            let timeout = self.search_timeout.min(self.read_timeout);
            let result =
                ldap.with_timeout(timeout).search(base, Scope::Subtree, filter, attributes);
            let result = result.and_then(|result| result.success());
            let (entries, _) = result.with_context(|| format!("search {filter} in {base}"))?;
            let entries = entries.into_iter().map(|found| entry(found.0));
            entries.collect::<Option<_>>().context("malformed search result")
        })?;
        // The connection is closed whether or not the server gets this.
        let _ = ldap.with_timeout(self.read_timeout).unbind();
        Ok(found)
    }
}

fn value(conf: &Configuration, key: &str) -> anyhow::Result<Option<String>> {
    Ok(conf.get(key)?.filter(|value| !value.is_empty()))
}

/// From the credential that `<prefix>.password.alias` names, else `<prefix>.password`, else `<prefix>.password.file`.
fn password(conf: &Configuration, prefix: &str) -> anyhow::Result<String> {
    let alias = value(conf, &[prefix, ".password.alias"].concat())?;
    let file = value(conf, &[prefix, ".password.file"].concat())?;
    for key in alias.into_iter().chain([[prefix, ".password"].concat()]) {
        match hadoop_keystore::password(conf, conf, &key) {
            Ok(Some(found)) if !found.is_empty() => return Ok(found),
            Ok(_) => {}
            Err(error) if file.is_some() => tracing::warn!("{error:#}; using the password file"),
            Err(error) => return Err(error),
        }
    }
    let Some(file) = file else { return Ok(String::new()) };
    let text = std::fs::read_to_string(&file).with_context(|| format!("reading {file}"))?;
    Ok(text.trim().to_owned())
}

/// A `SearchResultEntry`; the library's own conversion panics on a malformed one.
fn entry(tag: StructureTag) -> Option<Entry> {
    let text =
        |tag: StructureTag| Some(String::from_utf8_lossy(&tag.expect_primitive()?).into_owned());
    let mut parts = tag.expect_constructed()?.into_iter();
    let mut entry = Entry { dn: text(parts.next()?)?, values: Vec::new() };
    for attribute in parts.next()?.expect_constructed()? {
        let mut parts = attribute.expect_constructed()?.into_iter();
        let name = text(parts.next()?)?;
        for value in parts.next()?.expect_constructed()? {
            entry.values.push((name.clone(), text(value)?));
        }
    }
    Some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_never_responds_times_out() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("ldap://{}", silent.local_addr().unwrap());
        let mut conf = Configuration::default();
        conf.set("hadoop.security.group.mapping.ldap.url", &url);
        conf.set("hadoop.security.group.mapping.ldap.read.timeout.ms", "20");
        let error = format!("{:#}", Ldap::read(&conf).unwrap().groups_of("alice").unwrap_err());
        assert!(error.starts_with(&url) && error.contains("timeout"), "{error}");
    }
}
