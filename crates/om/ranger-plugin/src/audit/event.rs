//! One audited decision, and its two forms: a line of an audit file, and a Solr document.

use std::net::IpAddr;

use chrono::{DateTime, Local, SecondsFormat, Utc};
use ranger_policy::{Access, Decision, Request};
use serde::Serialize;

/// What all records of this process have in common.
#[derive(Debug)]
pub(super) struct Source {
    service: String,
    cluster: String,
    pub host: String,
    /// Identifies this run of the process. Together with a sequence number it is the id of a record, so Solr stores a record that is sent twice
    /// only once.
    run: uuid::Uuid,
}

impl Source {
    pub fn new(settings: &crate::Settings) -> Self {
        let (service, cluster) = (settings.service.clone(), settings.cluster.clone());
        Self { service, cluster, host: ozone_daemon::host_name(), run: uuid::Uuid::new_v4() }
    }
}

/// The facts of a decision, as the request's thread copies them. All formatting is left to the destinations.
#[derive(Debug)]
pub(super) struct Event {
    sequence: u64,
    time_ms: i64,
    service_type: Option<i64>,
    user: Box<str>,
    address: Option<IpAddr>,
    access: Access,
    /// The path of the resource, with a leading slash.
    path: String,
    kind: &'static str,
    is_allowed: bool,
    policy: Option<(i64, Option<i64>)>,
    zone: Box<str>,
    tags: Vec<Box<str>>,
}

/// The fields that files and Solr name alike.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Common<'a> {
    repo_type: i64,
    repo: &'a str,
    req_user: &'a str,
    evt_time: String,
    access: &'static str,
    resource: &'a str,
    res_type: &'static str,
    action: &'static str,
    result: u8,
    agent: &'static str,
    policy: i64,
    enforcer: &'static str,
    #[serde(rename = "cliIP", skip_serializing_if = "Option::is_none")]
    client: Option<IpAddr>,
    req_data: &'a str,
    agent_host: &'a str,
    log_type: &'static str,
    id: String,
    #[serde(rename = "seq_num")]
    sequence: u64,
    #[serde(rename = "event_count")]
    count: u8,
    #[serde(rename = "event_dur_ms")]
    duration_ms: u8,
    tags: Vec<String>,
}

/// A line of an audit file.
#[derive(Serialize)]
pub(super) struct Record<'a> {
    #[serde(flatten)]
    common: Common<'a>,
    cluster_name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    zone_name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy_version: Option<i64>,
}

/// A document of Solr's collection `ranger_audits`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SolrDocument<'a> {
    #[serde(flatten)]
    common: Common<'a>,
    cluster: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    zone_name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy_version: Option<i64>,
}

impl Event {
    pub fn new(
        request: &Request<'_>,
        decision: &Decision<'_>,
        service_type: Option<i64>,
        sequence: u64,
    ) -> Self {
        Self {
            sequence,
            time_ms: *request.time_ms.end(),
            service_type,
            user: request.user.into(),
            address: request.address,
            access: request.access,
            path: format!("/{}", request.resource),
            kind: request.resource.kind(),
            is_allowed: decision.ground.allows(),
            policy: decision.ground.policy().map(|policy| (policy.id, policy.version)),
            zone: decision.zone.into(),
            tags: decision.tags.iter().map(|tag| Box::from(*tag)).collect(),
        }
    }

    pub fn time(&self) -> DateTime<Utc> {
        DateTime::from_timestamp_millis(self.time_ms).unwrap_or_default()
    }

    pub fn record<'a>(&'a self, source: &'a Source) -> Record<'a> {
        let time = self.time().with_timezone(&Local).naive_local().format("%Y-%m-%d %H:%M:%S%.3f");
        Record {
            common: self.common(source, time.to_string()),
            cluster_name: &source.cluster,
            zone_name: &self.zone,
            policy_version: self.policy.and_then(|(_, version)| version),
        }
    }

    pub fn solr_document<'a>(&'a self, source: &'a Source) -> SolrDocument<'a> {
        SolrDocument {
            common: self.common(source, self.time().to_rfc3339_opts(SecondsFormat::Millis, true)),
            cluster: &source.cluster,
            zone_name: &self.zone,
            policy_version: self.policy.and_then(|(_, version)| version),
        }
    }

    fn common<'a>(&'a self, source: &'a Source, evt_time: String) -> Common<'a> {
        Common {
            repo_type: self.service_type.unwrap_or(-1),
            repo: &source.service,
            req_user: &self.user,
            evt_time,
            access: self.access.name(),
            resource: &self.path[1..],
            res_type: self.kind,
            action: self.access.name(),
            result: self.is_allowed.into(),
            agent: "ozone",
            policy: self.policy.map_or(-1, |(id, _)| id),
            enforcer: "ranger-acl",
            client: self.address,
            req_data: &self.path,
            agent_host: &source.host,
            log_type: "RangerAudit",
            id: format!("{}-{}", source.run, self.sequence),
            sequence: self.sequence,
            count: 1,
            duration_ms: 0,
            // Ranger Admin's pages parse each tag as JSON.
            tags: self
                .tags
                .iter()
                .map(|tag| serde_json::json!({"type": tag}).to_string())
                .collect(),
        }
    }
}
