//! Processes the pipeline reports of datanodes (`PipelineReportHandler`).

use hdds_proto::hdds::{self, PipelineReportsProto};
use hdds_types::{DatanodeId, PipelineId, PipelineState, ReplicationConfig, ReplicationFactor};

use crate::node::Command;
use crate::{Core, Millis, ReplicatedCall, convert};

impl Core {
    pub(crate) fn take_pipeline_reports(
        &mut self,
        node: DatanodeId,
        reports: &PipelineReportsProto,
        now: Millis,
    ) {
        self.early_pipelines.remove(&node);
        for report in &reports.pipeline_report {
            let Some(id) = convert::pipeline_id(&report.pipeline_id) else { continue };
            let known = self.ledger.pipeline_mut(id).filter(|p| p.members.contains(&node));
            let Some(pipeline) = known else {
                let is_kept = self.ledger.kept.pipelines.contains(&id);
                if self.leader_term.is_none() {
                    self.early_pipelines.entry(node).or_default().push(report.clone());
                } else if !self.is_coming(id) && !is_kept {
                    self.send(node, Command::ClosePipeline(id));
                }
                continue;
            };
            if !pipeline.reported.contains(&node) {
                pipeline.reported.push(node);
                pipeline.first_reported_ms.get_or_insert(now);
            }
            if let Some(at) = pipeline.members.iter().position(|member| *member == node) {
                pipeline.delays.resize(pipeline.members.len(), 0);
                pipeline.delays[at] = report.delay.unwrap_or(0);
            }
            let alone = pipeline.replication == ReplicationConfig::Ratis(ReplicationFactor::One);
            if report.is_leader || alone {
                pipeline.leader = Some(node);
            }
            let (state, healthy) = (pipeline.state, pipeline.is_healthy());
            if state == PipelineState::Allocated && healthy {
                self.propose(ReplicatedCall::UpdatePipelineState {
                    id,
                    state: PipelineState::Open,
                });
            }
            self.safe_mode_pipeline_reported(id);
        }
    }

    /// Processes the reports that arrived before their pipeline's log entry was applied, as they do at a restarted SCM that has no
    /// leader yet. The next ones are a minute away, and safe mode would wait for them.
    pub(crate) fn take_early_pipeline_reports(&mut self, added: &hdds::Pipeline, now: Millis) {
        for member in added.members.iter().filter_map(convert::datanode_id) {
            if let Some(pipeline_report) = self.early_pipelines.remove(&member)
                && self.leader_term.is_none()
            {
                self.take_pipeline_reports(member, &PipelineReportsProto { pipeline_report }, now);
            }
        }
    }

    /// Closes the open RATIS pipelines that a member no longer reports: it has lost them with its Raft log disk, or another SCM
    /// has removed them. Otherwise writes, the other members and safe mode would wait minutes for it. Unless the member
    /// `is_registering`, its report may be older than a pipeline that it has not yet reported to this SCM.
    pub(crate) fn close_lost_pipelines(
        &mut self,
        node: DatanodeId,
        reports: &PipelineReportsProto,
        is_registering: bool,
        now: Millis,
    ) {
        let named: Vec<PipelineId> = reports
            .pipeline_report
            .iter()
            .filter_map(|report| convert::pipeline_id(&report.pipeline_id))
            .collect();
        let lost = self.ledger.pipelines_of(node).filter(|pipeline| {
            pipeline.state == PipelineState::Open
                && matches!(pipeline.replication, ReplicationConfig::Ratis(_))
                && !named.contains(&pipeline.id)
                && (is_registering || pipeline.reported.contains(&node))
        });
        let lost: Vec<PipelineId> = lost.map(|pipeline| pipeline.id).collect();
        for id in lost {
            self.note(format!("closing pipeline {id}: datanode {node} no longer reports it"));
            self.close_impaired_pipeline(id, now);
        }
    }
}
