//! Passwords from Hadoop's credential providers (`Configuration.getPassword`).

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, bail};
use ozone_config::Configuration;

use crate::{jceks, store};

const PROVIDER_PATH: &str = "hadoop.security.credential.provider.path";
const FALLBACK: &str = "hadoop.security.credential.clear-text-fallback";
const PASSWORD_FILE: &str = "hadoop.security.credstore.java-keystore-provider.password-file";
const PASSWORD_VARIABLE: &str = "HADOOP_CREDSTORE_PASSWORD";
const DEFAULT_PASSWORD: &str = "none";

/// The password `key`: from the first credential provider that has it, else its clear text in `file`. The providers are those
/// that `file` names, such as `ssl-server.xml`, else those of the `site` files.
///
/// # Errors
/// A provider cannot be read, and neither another provider nor clear text has the password.
pub fn password(
    site: &Configuration,
    file: &Configuration,
    key: &str,
) -> anyhow::Result<Option<String>> {
    let variable = std::env::var(PASSWORD_VARIABLE).ok();
    Providers { site, file, variable }.password(key)
}

struct Providers<'a> {
    site: &'a Configuration,
    file: &'a Configuration,
    /// The value of [`PASSWORD_VARIABLE`].
    variable: Option<String>,
}

impl Providers<'_> {
    fn source_of(&self, setting: &str) -> &Configuration {
        if self.file.is_set(setting) { self.file } else { self.site }
    }

    fn password(&self, key: &str) -> anyhow::Result<Option<String>> {
        let mut failure = None;
        for provider in self.source_of(PROVIDER_PATH).list(PROVIDER_PATH)? {
            match self.read(&provider, key) {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => {}
                Err(error) => {
                    let what = format!("failed to read {key} from credential provider {provider}");
                    failure.get_or_insert(error.context(what));
                }
            }
        }
        let has_fallback = self.source_of(FALLBACK).boolean(FALLBACK, true)?;
        let clear = if has_fallback { self.file.get(key)? } else { None };
        match (failure, clear) {
            (Some(error), None) => Err(error),
            // Shared site files often name providers of other services, on HDFS or for other users.
            (Some(error), clear) => {
                tracing::warn!("{error:#}; using the password in the configuration");
                Ok(clear)
            }
            (None, clear) => Ok(clear),
        }
    }

    fn read(&self, provider: &str, alias: &str) -> anyhow::Result<Option<String>> {
        let bytes = match store::read_file(local_path(provider)?) {
            // Hadoop treats a missing file as an empty store.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                tracing::warn!(provider, "the file of a credential provider does not exist");
                return Ok(None);
            }
            read => read?,
        };
        let (password, source) = self.store_password()?;
        let secret = jceks::secret(&bytes, &password, alias);
        let secret = secret.with_context(|| format!("opening it with {source}"))?;
        secret.map(|bytes| String::from_utf8(bytes).context("the entry is not UTF-8")).transpose()
    }

    /// The password of the stores, and where it is from.
    fn store_password(&self) -> anyhow::Result<(String, String)> {
        if let Some(password) = &self.variable {
            return Ok((password.clone(), format!("the password in {PASSWORD_VARIABLE}")));
        }
        let name = self.source_of(PASSWORD_FILE).get(PASSWORD_FILE)?;
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            let source = format!("the default password, as {PASSWORD_VARIABLE} is not set");
            return Ok((DEFAULT_PASSWORD.to_owned(), source));
        };
        // Hadoop finds it on its class path, which begins with the configuration directory.
        let path = self.site.directory().unwrap_or(Path::new("")).join(name);
        let text = std::fs::read_to_string(&path);
        let text = text.with_context(|| format!("reading {} ({PASSWORD_FILE})", path.display()))?;
        Ok((text.trim().to_owned(), format!("the password in {}", path.display())))
    }
}

/// `/etc/a.jceks` of `jceks://file/etc/a.jceks`.
fn local_path(provider: &str) -> anyhow::Result<&Path> {
    let rest =
        ["jceks://file", "localjceks://file"].iter().find_map(|it| provider.strip_prefix(it));
    match rest.map(|rest| rest.strip_prefix('@').unwrap_or(rest)) {
        Some(path) if path.starts_with('/') => Ok(Path::new(path)),
        _ => bail!("only jceks://file/PATH and localjceks://file/PATH are supported"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRUST: &str = "ssl.client.truststore.password";

    fn provider(scheme: &str, name: &str) -> String {
        format!("{scheme}://file{}/../../../golden/credentials/{name}", env!("CARGO_MANIFEST_DIR"))
    }

    fn find(
        settings: &[(&str, &str)],
        variable: Option<&str>,
        key: &str,
    ) -> Result<Option<String>, String> {
        let mut site = Configuration::default();
        settings.iter().for_each(|(key, value)| site.set(*key, *value));
        let providers = Providers { site: &site, file: &site, variable: variable.map(Into::into) };
        providers.password(key).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn a_provider_wins_over_clear_text_which_is_the_fallback() {
        let both = format!("jceks://file/absent, {}", provider("localjceks", "default.jceks"));
        let settings = [(PROVIDER_PATH, &*both), ("Mixed.Case", "clear"), ("other", "clear")];
        assert_eq!(find(&settings, None, "Mixed.Case"), Ok(Some("pässwörd €".into())));
        assert_eq!(find(&settings, None, "other"), Ok(Some("clear".into())));
        assert_eq!(find(&[settings[0], settings[2], (FALLBACK, "false")], None, "other"), Ok(None));
    }

    #[test]
    fn the_password_of_a_store_is_in_the_environment_or_else_in_a_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "secret\n").unwrap();
        let path = provider("jceks", "protected.jceks");
        let settings = [(PROVIDER_PATH, &*path), (PASSWORD_FILE, file.path().to_str().unwrap())];
        assert_eq!(find(&settings, None, TRUST), Ok(Some("storepass".into())));
        assert_eq!(find(&settings[..1], Some("secret"), "absent"), Ok(None));
        let error = find(&settings, Some("wrong"), TRUST).unwrap_err();
        assert!(error.contains("the password in HADOOP_CREDSTORE_PASSWORD"), "{error}");
        let error = find(&settings[..1], None, TRUST).unwrap_err();
        assert!(error.contains("protected.jceks") && error.contains("default password"), "{error}");
    }

    #[test]
    fn an_unsupported_provider_is_an_error_only_without_clear_text() {
        let settings = [(PROVIDER_PATH, "jceks://hdfs@namenode/a.jceks"), (TRUST, "clear")];
        assert_eq!(find(&settings, None, TRUST), Ok(Some("clear".into())));
        assert!(find(&settings[..1], None, TRUST).unwrap_err().contains("only jceks://file/"));
    }
}
