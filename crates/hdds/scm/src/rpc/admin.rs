//! Port 9860: administrative requests about datanodes, safe mode and SCM itself.

use hadoop_rpc::server::RpcError;
use hdds_proto::container::*;
use hdds_proto::hdds::{GetScmInfoResponseProto, TokenProto};
use hdds_types::{ContainerId, DatanodeId};
use ozone_daemon::tasks;
use scm_core::container::NotComparable;
use scm_core::convert;
use serde_json::json;

use super::location::no_container;
use super::{LocationProtocol, finalize, need, permanent_error, view};
use crate::availability;

/// The query prefix of Ozonide's extra beans, which explain SCM's decisions about a container, a
/// datanode or the pipelines.
const EXPLAIN: &str = "Ozonide:explain=";

impl LocationProtocol {
    /// Returns the beans that match `query` as JSON, in the format of `/jmx`.
    pub(super) async fn metrics(&self, query: String) -> Result<String, RpcError> {
        if let Some(what) = query.strip_prefix(EXPLAIN) {
            let lines = self.explain(what)?;
            return Ok(json!({ "beans": [{ "name": query, "lines": lines }] }).to_string());
        }
        if query == availability::BEAN {
            let found = self.0.shared.availability.lock().clone();
            let duplicates = self.0.shared.with(|core, now| core.duplicate_datanodes(now));
            return Ok(json!({ "beans": [found.bean(&duplicates)] }).to_string());
        }
        let pages = self.0.pages.lock().clone();
        let pages = pages.ok_or_else(|| permanent_error("SCM is still starting"))?;
        let found = tasks::spawn_blocking(move || pages.beans_like(&query).to_string());
        found.await.map_err(|error| permanent_error(error.to_string()))
    }

    fn explain(&self, what: &str) -> Result<Vec<String>, RpcError> {
        let shared = &self.0.shared;
        match what.split_once(",id=") {
            None if what == "pipelines" => Ok(shared.with(|core, _| core.explain_pipelines())),
            Some(("container", id)) => {
                let id = ContainerId(
                    id.parse().map_err(|_| permanent_error("the container id must be a number"))?,
                );
                let found = shared.availability.lock().clone();
                let lines = shared.with(|core, now| found.explain_container(core, id, now));
                lines.ok_or_else(|| no_container(id))
            }
            Some(("datanode", id)) => {
                let id =
                    id.parse().map_err(|_| permanent_error("the datanode id must be a UUID"))?;
                let lines = shared.with(|core, now| core.explain_datanode(id, now));
                lines.ok_or_else(|| permanent_error(format!("datanode {id} not found")))
            }
            _ => Err(permanent_error(format!(
                "cannot explain '{what}': only containers, datanodes and pipelines are supported"
            ))),
        }
    }

    /// Serves the requests that concern neither containers nor pipelines.
    pub(super) fn serve_admin(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        let shared = &self.0.shared;
        match kind {
            Type::QueryNode => {
                let part = need(request.node_query_request)?;
                let nodes =
                    shared.with(|core, now| view::nodes(core, part.state, part.op_state, now));
                response.node_query_response =
                    Some(Box::new(NodeQueryResponseProto { datanodes: nodes }));
            }
            Type::SingleNodeQuery => {
                let id = DatanodeId(convert::uuid(&need(request.single_node_query_request)?.uuid));
                let datanode =
                    shared.with(|core, now| core.nodes.get(id).map(|it| view::node(it, now)));
                response.single_node_query_response =
                    Some(Box::new(SingleNodeQueryResponseProto { datanode }));
            }
            Type::DatanodeUsageInfo => {
                let part = need(request.datanode_usage_info_request)?;
                let info = shared.read(|core| view::usage(core, &part));
                response.datanode_usage_info_response =
                    Some(Box::new(DatanodeUsageInfoResponseProto { info }));
            }
            Type::GetScmInfo => {
                let identity = shared.read(|core| core.identity.clone());
                response.get_scm_info_response = Some(Box::new(GetScmInfoResponseProto {
                    cluster_id: identity.cluster_id,
                    scm_id: identity.scm_id,
                    peer_roles: self.0.ha.roles(),
                }));
            }
            Type::InSafeMode
            | Type::GetSafeModeRuleStatuses
            | Type::ForceExitSafeMode
            | Type::StartReplicationManager
            | Type::StopReplicationManager
            | Type::GetReplicationManagerStatus => self.serve_switches(kind, response)?,
            _ => self.serve_state(kind, request, response)?,
        }
        Ok(())
    }

    /// Serves the requests that query or exit safe mode, and query, start or stop the replication
    /// manager.
    fn serve_switches(
        &self,
        kind: Type,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        let shared = &self.0.shared;
        match kind {
            Type::InSafeMode => {
                let in_safe_mode = shared.read(|core| core.safe_mode.is_active());
                response.in_safe_mode_response =
                    Some(Box::new(InSafeModeResponseProto { in_safe_mode }));
            }
            Type::GetSafeModeRuleStatuses => {
                let rules = shared.read(|core| core.safe_mode_rules());
                let rules = rules.into_iter().map(|rule| SafeModeRuleStatusProto {
                    rule_name: rule.name.to_owned(),
                    validate: rule.holds,
                    status_text: rule.text,
                });
                response.get_safe_mode_rule_statuses_response =
                    Some(Box::new(GetSafeModeRuleStatusesResponseProto {
                        safe_mode_rule_statuses_proto: rules.collect(),
                    }));
            }
            Type::ForceExitSafeMode => {
                let exited_safe_mode = shared.with(|core, now| core.force_exit_safe_mode(now));
                response.force_exit_safe_mode_response =
                    Some(Box::new(ForceExitSafeModeResponseProto { exited_safe_mode }));
            }
            Type::StartReplicationManager => {
                shared.with(|core, _| core.replication.running = true);
                response.start_replication_manager_response =
                    Some(Box::new(StartReplicationManagerResponseProto {}));
            }
            Type::StopReplicationManager => {
                shared.with(|core, _| core.replication.running = false);
                response.stop_replication_manager_response =
                    Some(Box::new(StopReplicationManagerResponseProto {}));
            }
            _ => {
                let is_running = shared.read(|core| core.replication.running);
                response.replication_manager_status_response =
                    Some(Box::new(ReplicationManagerStatusResponseProto { is_running }));
            }
        }
        Ok(())
    }

    #[allow(deprecated, reason = "admins' older commands still get their answers")]
    fn serve_state(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        match kind {
            Type::QueryUpgradeFinalizationProgress => {
                let status = self.0.shared.read(finalize::status);
                response.query_upgrade_finalization_progress_response =
                    Some(Box::new(QueryUpgradeFinalizationProgressResponseProto { status }));
            }
            Type::GetContainerToken => {
                // Without security the token is empty, as from Java Ozone's disabled token
                // generator.
                let id = need(request.container_token_request)?.container_id.id;
                let token = match &self.0.security {
                    Some(security) => security.container_token(&self.0.secrets, ContainerId(id)),
                    None => Default::default(),
                };
                let token = TokenProto {
                    identifier: token.identifier,
                    password: token.password,
                    kind: token.kind,
                    service: token.service,
                };
                response.container_token_response =
                    Some(Box::new(GetContainerTokenResponseProto { token }));
            }
            Type::GetDeletedBlocksTransactionSummary => {
                let summary = self.0.shared.read(|core| *core.ledger.deleted.summary());
                response.get_deleted_blocks_txn_summary_response =
                    Some(Box::new(GetDeletedBlocksTxnSummaryResponseProto {
                        summary: Some(summary),
                    }));
            }
            Type::ResetDeletedBlockRetryCount => {
                // Deletions are retried without limit; nothing to reset, as in Ozone 2.2.
                response.reset_deleted_block_retry_count_response =
                    Some(Box::new(ResetDeletedBlockRetryCountResponseProto { reset_count: 0 }));
            }
            Type::GetFailedDeletedBlocksTransaction => {
                response.get_failed_deleted_blocks_txn_response =
                    Some(Box::new(GetFailedDeletedBlocksTxnResponseProto::default()));
            }
            Type::StartContainerBalancer
            | Type::StopContainerBalancer
            | Type::GetContainerBalancerStatus
            | Type::GetContainerBalancerStatusInfo => {
                self.serve_balancer(kind, request, response)?;
            }
            Type::ReconcileContainer => {
                let id = need(request.reconcile_container_request)?.container_id;
                let id = ContainerId(id.max(0).cast_unsigned());
                let outcome = self.0.shared.with(|core, _| core.reconcile_container(id));
                outcome.map_err(|error| match error {
                    NotComparable::Unknown => no_container(id),
                    NotComparable::Because(text) => permanent_error(text),
                })?;
                response.reconcile_container_response =
                    Some(Box::new(ReconcileContainerResponseProto {}));
            }
            Type::GetReplicationManagerReport => {
                let samples_max = self.0.samples_max.load(std::sync::atomic::Ordering::Relaxed);
                let report = self.0.shared.read(|core| view::replication_report(core, samples_max));
                response.get_replication_manager_report_response =
                    Some(Box::new(ReplicationManagerReportResponseProto { report }));
            }
            other => {
                let text = format!("{} is not supported by this SCM yet", other.as_str_name());
                return Err(permanent_error(text));
            }
        }
        Ok(())
    }
}
