//! The reports of a heartbeat.

use std::time::Duration;

use hdds_proto::claims::{LogCommit, LogCommits};
use hdds_proto::convert;
use hdds_proto::hdds::{
    ContainerReportsProto, DatanodeDetailsProto, IncrementalContainerReportProto,
    LayoutVersionProto, MetadataStorageReportProto, NodeReportProto, PipelineReport,
    PipelineReportsProto, Port, StorageTypeProto, container_replica_proto,
};
use hdds_types::PipelineId;
use multiraft::{GroupId, Role};

use crate::disk_balancer;
use crate::identity::CURRENT_VERSION;
use crate::layout::LAYOUT_VERSION;
use crate::node::{Node, Services};
use crate::replication;

/// Builds this datanode's details for SCM: its identity, topology and open ports.
pub fn details(node: &Node, services: Option<&Services>) -> DatanodeDetailsProto {
    let identity = node.identity.lock().clone();
    // A location without a name tells SCM that it is the datanode's own, and not one that an SCM has assigned.
    let network = match node.settings.rack.clone() {
        Some(rack) => crate::node::Network { name: None, location: Some(rack) },
        None => node.network.lock().clone(),
    };
    let id = convert::datanode_id_proto(identity.id);
    let mut ports = vec![port("STANDALONE", node.address.port())];
    let pages = ["HTTP", "HTTPS"].into_iter().zip(node.http_ports);
    ports.extend(pages.filter_map(|(name, number)| Some(port(name, number?))));
    if let Some(services) = services {
        let (server, client, admin) = services.raft.addresses();
        ports.push(port(replication::PORT, services.replication_port));
        let operators = services.operators.get();
        ports.extend(operators.map(|server| port(disk_balancer::PORT, server.address().port())));
        ports.push(port("RATIS", client.port()));
        ports.push(port("RATIS_ADMIN", admin.port()));
        ports.push(port("RATIS_SERVER", server.port()));
        ports.extend(
            services.streams_port.map(|number| port(crate::pipeline::stream::PORT, number)),
        );
    }
    DatanodeDetailsProto {
        uuid: Some(identity.id.to_string()),
        ip_address: identity.ip_address,
        host_name: identity.host_name,
        ports,
        network_name: network.name,
        network_location: network.location,
        persisted_op_state: Some(convert::operational_state_proto(identity.state).into()),
        persisted_op_state_expiry: Some(identity.state_expiry),
        current_version: Some(CURRENT_VERSION),
        uuid128: Some(id.uuid),
        cert_serial_id: identity.certificate,
        id: Some(id),
        ..DatanodeDetailsProto::default()
    }
}

fn port(name: &str, value: u16) -> Port {
    Port { name: name.to_owned(), value: u32::from(value) }
}

/// Returns this datanode's metadata and software layout versions.
pub fn layout(services: &Services) -> LayoutVersionProto {
    LayoutVersionProto {
        metadata_layout_version: services.layout(),
        software_layout_version: LAYOUT_VERSION,
    }
}

/// Builds the node report, with the usage of the data volumes and Raft log directories.
pub fn node_report(node: &Node, services: &Services) -> NodeReportProto {
    let metadata = node.settings.ratis_storage.iter().map(|path| {
        let work = services.raft.workload_of(path);
        let fs = services.store.host().capacity(path).ok();
        let has_inodes = services.store.host().inodes(path).is_none_or(|it| it.spare() > 0);
        MetadataStorageReportProto {
            storage_location: path.display().to_string(),
            storage_type: Some(StorageTypeProto::Disk.into()),
            capacity: fs.map(|fs| fs.capacity),
            scm_used: Some(0),
            remaining: fs.map(|fs| if has_inodes { fs.available } else { 0 }),
            failed: Some(fs.is_none() || work.is_none() || node.failed_logs.contains(path)),
            worked: Some(work.map_or(0, |work| millis(work.worked))),
            // An entry of the log is complete only with its data.
            delay: work.map(|work| millis(work.delay.max(node.stalls.of_all_volumes()))),
        }
    });
    NodeReportProto {
        storage_report: services.store.storage_reports(),
        metadata_storage_report: metadata.collect(),
        db_storage_report: Vec::new(),
        sent: Some(node.replication.sent()),
        repairs_cells: Some(true),
        thin_containers: Some(true),
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Builds the full container report, with all replicas on this datanode.
pub fn container_report(services: &Services) -> ContainerReportsProto {
    ContainerReportsProto { reports: services.store.container_reports() }
}

/// The open containers, if there are any. SCM closes one whose bytes are mostly deleted, and cannot wait for a full report to know.
pub fn open_containers(services: &Services) -> Option<IncrementalContainerReportProto> {
    let writable = services.store.writable_containers();
    let here = writable.iter().filter(|container| container.is_on_disk());
    let mut report: Vec<_> = here.filter_map(|it| container_store::report::replica(it)).collect();
    report.retain(|replica| replica.state() == container_replica_proto::State::Open);
    (!report.is_empty()).then_some(IncrementalContainerReportProto { report })
}

/// Builds the pipeline report, which lists each pipeline and whether this datanode leads it.
pub fn pipeline_report(services: &Services) -> PipelineReportsProto {
    let groups = services.raft.groups();
    let line = |group| {
        let info = services.raft.info(group)?;
        Some(PipelineReport {
            pipeline_id: convert::pipeline_id_proto(PipelineId(group)),
            is_leader: matches!(info.leadership.role, Role::Leader { .. }),
            delay: services.raft.workload(group).map(|work| millis(work.delay)),
            ..PipelineReport::default()
        })
    };
    PipelineReportsProto { pipeline_report: groups.into_iter().filter_map(line).collect() }
}

/// Lists the commit index of each pipeline, by which the next process with this id recognizes a stale Raft log.
pub fn log_commits(services: &Services) -> LogCommits {
    let commit = |group: GroupId| {
        let index = services.raft.info(group)?.commit?;
        Some(LogCommit { pipeline: group.as_bytes().to_vec(), index })
    };
    LogCommits { commits: services.raft.groups().into_iter().filter_map(commit).collect() }
}
