//! Registration and heartbeats, as `datanode::heartbeat::endpoint` does them.

use std::collections::BTreeMap;

use datanode::heartbeat::endpoint::to_request;
use hdds_proto::convert;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    CommandQueueReportProto, ContainerReportsProto, DatanodeDetailsProto,
    ExtendedDatanodeDetailsProto, LayoutVersionProto, MetadataStorageReportProto, NodeReportProto,
    PipelineReport, PipelineReportsProto, Port, ScmRegisterRequestProto,
};
use hdds_types::PipelineId;
use ratis_core::Role;

use crate::process::{LOGS, Process};
use crate::world::World;

const LAYOUT: LayoutVersionProto =
    LayoutVersionProto { metadata_layout_version: 10, software_layout_version: 10 };

/// The host name of a datanode.
pub fn host_name(node: usize) -> String {
    format!("dn{node}")
}

fn node_report(process: &Process) -> NodeReportProto {
    let logs = MetadataStorageReportProto {
        storage_location: LOGS.to_owned(),
        remaining: process.store.host().capacity(LOGS.as_ref()).ok().map(|it| it.available),
        ..Default::default()
    };
    let storage_report = process.store.storage_reports();
    NodeReportProto {
        storage_report,
        metadata_storage_report: vec![logs],
        repairs_cells: Some(true),
        thin_containers: Some(true),
        ..Default::default()
    }
}

fn pipeline_report(process: &Process) -> PipelineReportsProto {
    let reports = process.members.iter().map(|(group, member)| PipelineReport {
        pipeline_id: convert::pipeline_id_proto(PipelineId(*group)),
        is_leader: !member.is_broken
            && matches!(member.core.leadership().role, Role::Leader { .. }),
        ..Default::default()
    });
    PipelineReportsProto { pipeline_report: reports.collect() }
}

impl World {
    fn details(&self, number: usize) -> DatanodeDetailsProto {
        let node = &self.nodes[number];
        DatanodeDetailsProto {
            uuid: Some(node.id.to_string()),
            ip_address: format!("192.0.2.{}", node.address),
            host_name: host_name(number),
            ports: vec![Port { name: "RATIS".to_owned(), value: 9858 }],
            persisted_op_state: Some(convert::operational_state_proto(node.operational).into()),
            ..Default::default()
        }
    }

    /// A datanode calls every SCM.
    pub fn heartbeat(&mut self, node: usize, is_periodic: bool) {
        // What it is about to report has happened, even if it stops before it is looked at again.
        if self.nodes[node].machine.hardware().is_stopped
            || self.nodes[node].isolated_until[1] > self.now
        {
            return;
        }
        self.audit(node);
        for scm in 0..self.scms.cores.len() {
            if !self.process(node).registered[scm] {
                self.register(node, scm);
            }
            self.send_heartbeat(node, scm, is_periodic);
        }
    }

    fn register(&mut self, node: usize, scm: usize) {
        let (id, datanode_details, now) = (self.nodes[node].id, self.details(node), self.now);
        let process = self.process(node);
        process.outbox.mailboxes()[scm].clear_changes();
        process.registered[scm] = true;
        let request = ScmRegisterRequestProto {
            extended_datanode_details: ExtendedDatanodeDetailsProto {
                datanode_details,
                ..Default::default()
            },
            node_report: node_report(process),
            container_report: ContainerReportsProto { reports: process.store.container_reports() },
            pipeline_reports: pipeline_report(process),
            data_node_layout_version: Some(LAYOUT),
        };
        self.scms.step(scm, now, |core| core.register(&request, None, None, now));
        self.scms.full_report(scm, id, &request.container_report, now);
    }

    fn send_heartbeat(&mut self, node: usize, scm: usize, is_periodic: bool) {
        let (id, details, now) = (self.nodes[node].id, self.details(node), self.now);
        // Ozone's full report is due once in 120 heartbeats: nothing may depend on it being soon.
        let reports_all = is_periodic && self.random.percent(2);
        let process = self.process(node);
        let mailbox = process.outbox.mailboxes()[scm].clone();
        let mail = mailbox.take(usize::MAX, usize::MAX);
        let mut request = to_request(&mail);
        request.datanode_details = details;
        request.data_node_layout_version = Some(LAYOUT);
        request.node_report = (is_periodic || mail.node_due).then(|| node_report(process));
        request.pipeline_reports =
            (is_periodic || mail.pipelines_due).then(|| pipeline_report(process));
        let running = process.reconstructions.len() as u32;
        let mut queued = BTreeMap::from([(i32::from(Type::ReplicateContainerCommand), running)]);
        process.commands.iter().for_each(|it| *queued.entry(it.command_type).or_default() += 1);
        let (command, count) = queued.into_iter().unzip();
        request.command_queue_report = Some(CommandQueueReportProto { command, count });
        if reports_all || mail.containers_due {
            let report = ContainerReportsProto { reports: process.store.container_reports() };
            self.scms.full_report(scm, id, &report, now);
        }
        self.scms.step(scm, now, |core| core.heartbeat(&request, now));
        let answer = self.scms.step(scm, now, |core| core.take_commands(id));
        let is_lost = self.is_turbulent && self.random.percent(1);
        let process = self.process(node);
        if is_lost {
            let commands: Vec<_> = answer.commands.iter().map(|it| it.command_type()).collect();
            tracing::info!(scm, ?commands, "FAULT: the response to a heartbeat is lost");
            return mailbox.put_back(mail);
        }
        process.leadership.heard(&scm, answer.term, &answer.commands);
        let (reregister, commands): (Vec<_>, Vec<_>) = answer
            .commands
            .into_iter()
            .partition(|it| it.command_type() == Type::ReregisterCommand);
        process.commands.extend(commands);
        if !reregister.is_empty() {
            process.registered[scm] = false;
            mailbox.put_back(mail);
        }
    }
}
