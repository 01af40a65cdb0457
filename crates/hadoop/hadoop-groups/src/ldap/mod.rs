//! Groups from LDAP (`LdapGroupsMapping`): servers, credentials and connections.

mod search;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use hadoop_keystore::Store;
use ldap3::asn1::StructureTag;
use ldap3::controls::{Control, ControlType, PagedResults};
use ldap3::{LdapConn, LdapConnSettings, Scope, SearchResult};
use ozone_config::{Configuration, Unit};

use crate::LookupError;
use search::{Entries, Entry, Search};

/// The value of `hadoop.security.group.mapping`.
pub(crate) const CLASS: &str = "org.apache.hadoop.security.LdapGroupsMapping";

/// Entries per page of a search (RFC 2696), below the limits of OpenLDAP and Active Directory.
const PAGE_ENTRIES: i32 = 500;
/// Pages of one search.
const PAGES_MAX: usize = 200;
/// Result codes (RFC 4511, appendix A).
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const ADMIN_LIMIT_EXCEEDED: u32 = 11;
const BUSY: u32 = 51;
const UNAVAILABLE: u32 = 52;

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
        // Hadoop separates servers with commas, and Java's LDAP client with spaces.
        let urls = conf.list(&key("url"))?;
        let mut urls: Vec<_> =
            urls.iter().flat_map(|it| it.split_whitespace()).map(str::to_owned).collect();
        ensure!(!urls.is_empty(), "{} is not set", key("url"));
        for url in &mut urls {
            ensure!(is_url(url), "{} must be ldap[s]://HOST[:PORT], got {url}", key("url"));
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
    pub fn groups_of(&self, user: &str) -> Result<Vec<String>, LookupError> {
        let first = self.current.load(Ordering::Relaxed);
        let mut failure = LookupError::Unavailable(anyhow::anyhow!("no server was tried"));
        for attempt in 0..self.attempts {
            let at = (first + attempt) % self.urls.len();
            let url = &self.urls[at];
            let mut ldap = match self.connect(url) {
                Ok(ldap) => ldap,
                Err(error) => {
                    // It is an outage only if no server is available.
                    if matches!(failure, LookupError::Unavailable(_)) {
                        failure = LookupError::Unavailable(error.context(url.clone()));
                    }
                    continue;
                }
            };
            let found = self.search.groups_of(user, |base, filter, attributes| {
                let found = self.all_pages(&mut ldap, base, filter, attributes);
                found.with_context(|| format!("search {filter:.200} in {base}"))
            });
            match found {
                Ok(found) => {
                    // The connection is closed whether or not the server gets this.
                    let _ = ldap.with_timeout(self.read_timeout).unbind();
                    self.current.store(at, Ordering::Relaxed);
                    return Ok(found);
                }
                Err(error) => failure = LookupError::User(error.context(url.clone())),
            }
        }
        Err(failure)
    }

    /// Binds anonymously if no user is configured, because only a response shows that the server is available.
    fn connect(&self, url: &str) -> anyhow::Result<LdapConn> {
        let mut ldap = LdapConn::with_settings(self.connection.clone(), url).context("connect")?;
        let (dn, password) = self.bind.clone().unwrap_or_default();
        let bound = ldap.with_timeout(self.read_timeout).simple_bind(&dn, &password);
        // A server may reject anonymous binds, and still allow searches.
        let checked = bound.and_then(|result| match result.rc {
            code if self.bind.is_none() && ![BUSY, UNAVAILABLE].contains(&code) => Ok(result),
            _ => result.success(),
        });
        checked.with_context(|| format!("bind as {dn:?}"))?;
        Ok(ldap)
    }

    fn all_pages(
        &self,
        ldap: &mut LdapConn,
        base: &str,
        filter: &str,
        attributes: &[&str],
    ) -> anyhow::Result<Entries> {
        let (mut entries, mut cookie) = (Vec::new(), Some(Vec::new()));
        for number in 0..PAGES_MAX {
            let paging = cookie.take().map(|cookie| PagedResults { size: PAGE_ENTRIES, cookie });
            let is_paged = paging.is_some();
            if let Some(paging) = paging {
                ldap.with_controls(paging);
            }
            let timeout = self.search_timeout.min(self.read_timeout);
            let SearchResult(page, result) =
                ldap.with_timeout(timeout).search(base, Scope::Subtree, filter, attributes)?;
            // OpenLDAP's response if paging is disabled, or limited to smaller pages.
            if result.rc == ADMIN_LIMIT_EXCEEDED && number == 0 {
                continue;
            }
            for found in page {
                entries.push(entry(found.0).context("malformed search result")?);
            }
            if result.rc == SIZE_LIMIT_EXCEEDED {
                return Ok(Entries { entries, is_truncated: true });
            }
            cookie = result.success()?.ctrls.into_iter().find_map(|control| match control {
                Control(Some(ControlType::PagedResults), raw) if is_paged => {
                    Some(raw.parse::<PagedResults>().cookie).filter(|cookie| !cookie.is_empty())
                }
                _ => None,
            });
            if cookie.is_none() {
                return Ok(Entries { entries, is_truncated: false });
            }
        }
        anyhow::bail!("the result has more than {PAGES_MAX} pages")
    }
}

fn is_url(url: &str) -> bool {
    let Some(("ldap" | "ldaps", rest)) = url.split_once("://") else { return false };
    let authority = rest.split('/').next().unwrap_or_default();
    match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => !host.is_empty() && port.parse::<u16>().is_ok(),
        None => !authority.is_empty(),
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
