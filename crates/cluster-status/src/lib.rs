//! The state of a cluster as an operator needs it: problems first, each with what the cluster does and what to type.
//!
//! ```text
//!  members: every OM and SCM at once, one try each ─┐
//!  storage: the leading SCM ────────────────────────┴─► problems (pure) ─► Report: text or JSON
//! ```
//! Nothing is retried, so that a report comes quickly when it is needed most. Start reading at [`report`].

mod members;
mod problems;
mod storage;
mod text;

use ozone_config::Configuration;
use serde::Serialize;

pub use members::{Member, Members, Role};
pub use problems::{Problem, Severity};
pub use storage::{Datanode, Storage};

/// What was observed, and what follows from it.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Report {
    /// That of the worst problem.
    pub status: Severity,
    /// The worst first.
    pub problems: Vec<Problem>,
    /// Ozone Managers and SCMs.
    #[serde(flatten)]
    pub members: Members,
    /// Datanodes and containers; `None` without a leading SCM.
    pub storage: Option<Storage>,
}

/// Examines the cluster, with the Ozone Managers of `om_service` or the only ones, as `user`.
///
/// # Errors
/// The configuration is malformed. What does not respond is a problem of the report.
pub async fn report(
    conf: &Configuration,
    om_service: Option<&str>,
    user: &str,
) -> anyhow::Result<Report> {
    let members = Members::probe(conf, om_service, user).await?;
    let storage = match members.scms.iter().find(|scm| scm.role == Role::Leader) {
        Some(leader) => Some(Storage::query(conf, &leader.rpc, user).await),
        None => None,
    };
    let problems = problems::of(&members, storage.as_ref());
    let status = problems.first().map_or(Severity::Ok, |worst| worst.severity);
    Ok(Report { status, problems, members, storage: storage.and_then(Result::ok) })
}
