//! The plugin's own files beside the site files: `ranger-ozone-security.xml`, `ranger-ozone-audit.xml` and those for TLS.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use http::Uri;
use ozone_config::Configuration;
use ranger_policy::Principals;

use crate::admin::Document;
use crate::{audit, endpoint};

const PREFIX: &str = "ranger.plugin.ozone.";
const ADMIN_CLIENTS: [&str; 2] = ["RangerAdminRESTClient", "RangerAdminJersey2RESTClient"];

/// The plugin of Cloudera's distribution checks subdirectories with either value of this key.
const SUBTREES: &str = "optimized.subaccesspath.enabled";

/// The switches below [`PREFIX`] that change decisions and are not supported, each with what it asks for.
const UNSUPPORTED_SWITCHES: [(&str, &str); 10] = [
    ("use.rangerGroups", "groups from Ranger's user store"),
    ("convert.emailToUser", "user names from Ranger's user store"),
    ("supports.name.transformation", "transformed names of users and groups"),
    ("policy.refresh.synchronous", "a download before each request"),
    ("policyengine.option.disable.context.enrichers", "ignoring tags"),
    ("policyengine.option.disable.tagpolicy.evaluation", "ignoring tags"),
    ("policyengine.option.disable.tag.retriever", "ignoring tags"),
    ("policyengine.option.disable.custom.conditions", "ignoring conditions"),
    ("policyengine.option.disable.policy.refresher", "policies that the application supplies"),
    ("is.fallback.supported", "falling back to another authorizer"),
];

/// The other keys below [`PREFIX`] that are read.
const READ_KEYS: [&str; 20] = [
    "access.cluster.name",
    "ambari.cluster.name",
    "audit.exclude.groups",
    "audit.exclude.roles",
    "audit.exclude.users",
    "chained.services",
    "forceNonKerberos",
    "forceSecureEndpointAccess",
    SUBTREES,
    "policy.cache.dir",
    "policy.pollIntervalMs",
    "policy.rest.client.password",
    "policy.rest.client.read.timeoutMs",
    "policy.rest.client.username",
    "policy.rest.ssl.config.file",
    "policy.rest.url",
    "policy.source.impl",
    "service.name",
    "super.groups",
    "super.users",
];

/// The settings of the plugin.
#[derive(Debug)]
#[non_exhaustive]
pub struct Settings {
    /// `service.name`: the service in Ranger Admin.
    pub service: String,
    /// `policy.rest.url`, without trailing slashes.
    pub(crate) admins: Vec<String>,
    /// `policy.pollIntervalMs`.
    pub(crate) poll_interval: Duration,
    /// `policy.rest.client.read.timeoutMs`.
    pub(crate) read_timeout: Duration,
    /// `policy.cache.dir`.
    cache_directory: Option<PathBuf>,
    /// `access.cluster.name`.
    pub(crate) cluster: String,
    /// `super.users` and `super.groups`.
    pub superusers: Principals,
    /// Whether `optimized.subaccesspath.enabled` is set.
    pub checks_subtrees: bool,
    /// `audit.exclude.users`, `groups` and `roles`.
    pub(crate) unaudited: Principals,
    pub(crate) audit: audit::Settings,
    pub(crate) files: Files,
}

/// What the plugin's files set that is not supported.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct Review {
    /// Settings that keep the OM from starting.
    pub rejected: Vec<String>,
    /// Settings that have no effect.
    pub ignored: Vec<String>,
}

/// The settings of all of the plugin's files, merged. They include passwords, so `Debug` does not print them.
pub(crate) struct Files(pub Configuration);

impl std::fmt::Debug for Files {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Files")
    }
}

impl Files {
    /// Reads the files in Ranger's order, in which later ones override earlier ones.
    fn read(site: &Configuration) -> anyhow::Result<Self> {
        let mut files = Self(Configuration::default());
        files.add_all(site, "ranger-ozone")?;
        let service = files.text("service.name")?.with_context(|| {
            format!("{PREFIX}service.name is not set; put ranger-ozone-security.xml beside ozone-site.xml")
        })?;
        files.add_all(site, &format!("ranger-ozone-{service}"))?;
        if let Some(name) = files.text("policy.rest.ssl.config.file")? {
            files.add(site, &name)?;
        }
        Ok(files)
    }

    fn add_all(&mut self, site: &Configuration, stem: &str) -> anyhow::Result<()> {
        ["audit", "security", "policymgr-ssl"]
            .iter()
            .try_for_each(|kind| self.add(site, &format!("{stem}-{kind}.xml")))
    }

    fn add(&mut self, site: &Configuration, name: &str) -> anyhow::Result<()> {
        let file = site.of_file(name)?.unwrap_or_default();
        file.written().for_each(|(key, value)| self.0.set(key, value));
        Ok(())
    }

    /// A setting below [`PREFIX`].
    pub fn text(&self, name: &str) -> anyhow::Result<Option<String>> {
        Ok(self.0.get(&format!("{PREFIX}{name}"))?)
    }

    pub fn is_on(&self, name: &str) -> anyhow::Result<bool> {
        self.switch(&format!("{PREFIX}{name}"), false)
    }

    /// Reads a boolean setting. Ranger's installer leaves placeholders in such settings, so an unknown value counts as the default.
    pub fn switch(&self, key: &str, default: bool) -> anyhow::Result<bool> {
        let value = self.0.get(key)?.map(|value| value.to_ascii_lowercase());
        Ok(match value.as_deref() {
            Some("true" | "enable" | "enabled") => true,
            Some("false") => false,
            _ => default,
        })
    }

    pub fn millis(&self, key: &str, default: u64) -> anyhow::Result<Duration> {
        let millis = self.0.integer(key, default)?;
        ensure!(millis > 0, "{key} must be at least 1, got 0");
        Ok(Duration::from_millis(millis))
    }

    /// A list of `http` or `https` URLs, without trailing slashes.
    pub fn urls(&self, key: &str) -> anyhow::Result<Vec<String>> {
        let check = |url: String| {
            let is_valid = url.parse().is_ok_and(|uri: Uri| {
                let has_port = uri
                    .authority()
                    .is_some_and(|it| it.as_str() == it.host() || it.port().is_some());
                matches!(uri.scheme_str(), Some("http" | "https"))
                    && has_port
                    && uri.query().is_none()
            });
            ensure!(is_valid, "{key} must be a list of URLs such as http://host:6080, got {url}");
            Ok(url.trim_end_matches('/').to_owned())
        };
        self.0
            .list(key)?
            .into_iter()
            .filter(|url| !url.eq_ignore_ascii_case("none"))
            .map(check)
            .collect()
    }

    fn principals(&self, stem: &str, has_roles: bool) -> anyhow::Result<Principals> {
        let list = |kind: &str| self.0.list(&format!("{PREFIX}{stem}.{kind}"));
        let roles = if has_roles { list("roles")? } else { Vec::new() };
        Ok(Principals::new(&list("users")?, &list("groups")?, &roles))
    }

    fn ignored(&self) -> anyhow::Result<Vec<String>> {
        let summary = "xasecure.audit.provider.summary.enabled";
        let has_summary = self.switch(summary, false)?;
        let describe = |key: &str| {
            let reason = match key.strip_prefix(PREFIX) {
                Some(name) if READ_KEYS.contains(&name) => return None,
                Some(name) if UNSUPPORTED_SWITCHES.iter().any(|it| it.0 == name) => return None,
                Some(name) if name.contains(".jwt.") => "not supported: logging in with a JWT",
                Some(name) if name.starts_with("ugi.") => "the OM's own login is used",
                Some(_) => "not read",
                None if key.starts_with("xasecure.audit.jaas.") => "the OM's own login is used",
                None if key == summary && has_summary => "each request has a record of its own",
                None => return None,
            };
            Some(format!("{key} ({reason})"))
        };
        let set = self.0.written().filter(|(_, value)| !value.trim().is_empty());
        Ok(set.filter_map(|(key, _)| describe(key)).collect())
    }

    fn rejected(&self) -> anyhow::Result<Vec<String>> {
        let mut found = Vec::new();
        let mut reject =
            |name: &str, what: &str| found.push(format!("{PREFIX}{name} (not supported: {what})"));
        for (name, what) in UNSUPPORTED_SWITCHES {
            if self.is_on(name)? {
                reject(name, what);
            }
        }
        if self.text("chained.services")?.is_some() {
            reject("chained.services", "chained plugins");
        }
        let source = self.text("policy.source.impl")?;
        if source.is_some_and(|class| ADMIN_CLIENTS.iter().all(|known| !class.ends_with(known))) {
            reject("policy.source.impl", "a source of policies other than Ranger Admin");
        }
        let denies = "ranger.servicedef.enableDenyAndExceptionsInPolicies";
        if !self.switch(denies, true)? {
            found.push(format!("{denies} (not supported: ignoring deny items)"));
        }
        Ok(found)
    }
}

impl Settings {
    /// Reads the plugin's files from the directory of the `site` files.
    ///
    /// # Errors
    /// A setting is missing or malformed, or one that changes decisions is not supported.
    pub fn read(site: &Configuration) -> anyhow::Result<Self> {
        let (settings, review) = Self::review(site)?;
        if !review.rejected.is_empty() {
            bail!(
                "Ranger would decide differently with these settings; remove them if you can:\n  {}",
                review.rejected.join("\n  ")
            );
        }
        Ok(settings)
    }

    /// As [`Self::read`], but only reports the settings that are not supported.
    ///
    /// # Errors
    /// A setting is missing or malformed.
    pub fn review(site: &Configuration) -> anyhow::Result<(Self, Review)> {
        let files = Files::read(site)?;
        let key = |name: &str| format!("{PREFIX}{name}");
        let admins = files.urls(&key("policy.rest.url"))?;
        ensure!(!admins.is_empty(), "{} is not set", key("policy.rest.url"));
        let audit = audit::Settings::read(&files)?;
        let ignored = [audit.unsupported.clone(), files.ignored()?].concat();
        let review = Review { rejected: files.rejected()?, ignored };
        let cluster = files.text("access.cluster.name")?.or(files.text("ambari.cluster.name")?);
        let settings = Self {
            service: files.text("service.name")?.unwrap_or_default(),
            admins,
            poll_interval: files.millis(&key("policy.pollIntervalMs"), 30_000)?,
            read_timeout: files.millis(&key("policy.rest.client.read.timeoutMs"), 30_000)?,
            cache_directory: files.text("policy.cache.dir")?.map(PathBuf::from),
            cluster: cluster.unwrap_or_default(),
            checks_subtrees: files.text(SUBTREES)?.is_some(),
            superusers: files.principals("super", false)?,
            unaudited: files.principals("audit.exclude", true)?,
            audit,
            files,
        };
        Ok((settings, review))
    }

    /// Opens the stores for TLS, as a start does.
    ///
    /// # Errors
    /// A store is missing, or its password is wrong.
    pub fn check_tls(&self, site: &Configuration) -> anyhow::Result<()> {
        let urls = [&self.admins, self.audit.solr_urls()].concat();
        endpoint::client(site, &self.files, &urls).map(drop).context("TLS for Ranger")
    }

    /// Where a document is cached, under the name that Ranger's plugin uses.
    pub fn cache_file(&self, document: Document) -> Option<PathBuf> {
        let name = format!("ozone_{}{}.json", self.service, document.cache_suffix());
        Some(self.cache_directory.as_ref()?.join(name.replace(['/', ':'], "_")))
    }
}
