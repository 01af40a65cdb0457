//! The download API of Ranger Admin.

use std::fmt;

use anyhow::Context;
use bytes::Bytes;
use http::StatusCode;
use ozone_config::Configuration;
use ozone_daemon::tasks;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::Settings;
use crate::endpoint::{Credentials, Endpoint, Response, has_kerberos};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');
/// The text in the body of a 404 if the service was deleted or disabled. Any other 404 may come from a proxy.
const NO_SERVICE: &str = "RANGER_ERROR_SERVICE_NOT_FOUND";

/// The documents that Ranger Admin serves for a service. Each has a version of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Document {
    /// The policies, with zones and tag policies.
    Policies,
    /// The members of roles.
    Roles,
    /// The tags of resources.
    Tags,
}

impl Document {
    /// All documents in the order of their download, which makes roles and tags at least as new as the policies that name them.
    pub const ALL: [Self; 3] = [Self::Policies, Self::Roles, Self::Tags];

    pub(crate) fn cache_suffix(self) -> &'static str {
        match self {
            Self::Policies => "",
            Self::Roles => "_roles",
            Self::Tags => "_tag",
        }
    }
}

impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Policies => "policies",
            Self::Roles => "roles",
            Self::Tags => "tags",
        })
    }
}

/// The version of a document that was downloaded last. Ranger Admin shows both numbers as the plugin's status.
#[derive(Clone, Copy)]
pub(crate) struct Known {
    pub version: i64,
    /// When the version took effect, in milliseconds since 1970.
    pub activated_ms: u64,
}

pub(crate) enum Download<T> {
    Unchanged,
    /// The JSON, and what it compiles to.
    Changed(Bytes, T),
    NoService,
}

pub(crate) struct Admin {
    endpoint: Endpoint,
    /// `secure/` if the calls are authenticated.
    secure: &'static str,
    service: String,
    plugin_id: String,
    cluster: String,
}

impl Admin {
    /// Creates the client. `site` configures the daemon's Kerberos login.
    pub fn new(site: &Configuration, settings: &Settings) -> anyhow::Result<Self> {
        let files = &settings.files;
        let is_plain = files.is_on("forceNonKerberos")?;
        let (user, password) = (
            files.text("policy.rest.client.username")?,
            files.text("policy.rest.client.password")?,
        );
        let credentials = match Credentials::choose(site, user, password)? {
            Credentials::Kerberos(_) if is_plain => Credentials::None,
            credentials => credentials,
        };
        let is_secure =
            files.is_on("forceSecureEndpointAccess")? || !is_plain && has_kerberos(site)?;
        let endpoint =
            Endpoint::new(site, files, settings.admins.clone(), credentials, settings.read_timeout);
        Ok(Self {
            endpoint: endpoint.context("failed to set up TLS for Ranger Admin")?,
            secure: if is_secure { "secure/" } else { "" },
            service: settings.service.clone(),
            plugin_id: format!("ozone@{}-{}", ozone_daemon::host_name(), settings.service),
            cluster: settings.cluster.clone(),
        })
    }

    /// Downloads a document unless its version is `known`. If `compile` rejects the download, the next server is tried.
    pub async fn download<T: Send + 'static>(
        &mut self,
        document: Document,
        known: Option<Known>,
        compile: impl Fn(&[u8]) -> anyhow::Result<T> + Clone + Send + Sync + 'static,
    ) -> anyhow::Result<Download<T>> {
        let path = self.path(document, known);
        // Before the first role or tag exists, even the first download is "not modified".
        let empty =
            serde_json::json!({"serviceName": self.service, "roleVersion": -1, "tagVersion": -1})
                .to_string();
        let is_first = known.is_none();
        let accept = |response: Response| {
            let (compile, empty) = (compile.clone(), Bytes::from(empty.clone()));
            async move {
                let json = match response.status {
                    StatusCode::OK => response.body,
                    StatusCode::NOT_MODIFIED | StatusCode::NO_CONTENT if !is_first => {
                        return Ok(Download::Unchanged);
                    }
                    StatusCode::NOT_MODIFIED | StatusCode::NO_CONTENT
                        if document != Document::Policies =>
                    {
                        empty
                    }
                    StatusCode::NOT_FOUND
                        if String::from_utf8_lossy(&response.body).contains(NO_SERVICE) =>
                    {
                        return Ok(Download::NoService);
                    }
                    _ => return Err(response.unexpected()),
                };
                tasks::spawn_blocking(move || compile(&json).map(|it| Download::Changed(json, it)))
                    .await?
            }
        };
        self.endpoint.call(&path, None, accept).await
    }

    fn path(&self, document: Document, known: Option<Known>) -> String {
        let (secure, service) = (self.secure, utf8_percent_encode(&self.service, RESERVED));
        let (path, version) = match document {
            Document::Policies => (format!("plugins/{secure}policies"), "lastKnownVersion"),
            Document::Roles => (format!("roles/{secure}"), "lastKnownRoleVersion"),
            Document::Tags => (format!("tags/{secure}"), "lastKnownVersion"),
        };
        let mut query = form_urlencoded::Serializer::new(String::new());
        query
            .append_pair(version, &known.map_or(-1, |it| it.version).to_string())
            .append_pair("lastActivationTime", &known.map_or(0, |it| it.activated_ms).to_string())
            .append_pair("pluginId", &self.plugin_id)
            .append_pair("clusterName", &self.cluster);
        match document {
            Document::Policies => query.append_pair("supportsPolicyDeltas", "false"),
            Document::Tags => query.append_pair("supportsTagDeltas", "false"),
            Document::Roles => &mut query,
        };
        format!("/service/{}/download/{service}?{}", path.trim_end_matches('/'), query.finish())
    }
}
