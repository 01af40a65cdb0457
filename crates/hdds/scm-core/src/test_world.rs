//! A test SCM in virtual time. Proposed calls are applied at once, and datanodes exist only as the
//! reports that tests send.

use hdds_proto::hdds::container_blocks_deletion_ack_proto::DeleteBlockTransactionResult;
use hdds_proto::hdds::{
    CommandStatus, CommandStatusReportsProto, ContainerBlocksDeletionAckProto,
    ContainerReplicaProto, ContainerReportsProto, DatanodeDetailsProto, DeleteBlocksCommandProto,
    DeletedBlocksTransaction, ExtendedDatanodeDetailsProto, LayoutVersionProto,
    MetadataStorageReportProto, NodeReportProto, PipelineReport, PipelineReportsProto, Port,
    ScmCommandProto, ScmHeartbeatRequestProto, ScmRegisterRequestProto, StorageReportProto,
    container_replica_proto::State, scm_command_proto::Type,
};
use hdds_types::{ContainerId, DatanodeId, PipelineId, PipelineState, ReplicationConfig};
use ozone_db::{Batch, Durability, MemoryStore, Store};
use uuid::Uuid;

use crate::block::{AllocatedBlock, Allocation, BlockRequest};
use crate::container::named_containers;
use crate::ledger::load::local_id_start;
use crate::{Core, Identity, Ledger, Millis, ReplicatedCall, Rules, convert, tables};

/// November 21, 2026.
pub const START: Millis = 1_795_219_200_000;

pub struct World {
    pub core: Core,
    pub now: Millis,
    pub store: MemoryStore,
    index: u64,
    /// Every call that was applied.
    pub applied: Vec<ReplicatedCall>,
}

pub fn node_id(number: u8) -> DatanodeId {
    DatanodeId(Uuid::from_u128(0xd000 + u128::from(number)))
}

pub fn details(number: u8) -> DatanodeDetailsProto {
    let id = node_id(number);
    DatanodeDetailsProto {
        uuid: Some(id.to_string()),
        ip_address: format!("10.0.0.{number}"),
        host_name: format!("dn{number}"),
        ports: vec![
            Port { name: "RATIS".to_owned(), value: 9858 },
            Port { name: "STANDALONE".to_owned(), value: 9859 },
            Port { name: "HTTP".to_owned(), value: 9882 },
        ],
        ..DatanodeDetailsProto::default()
    }
}

pub fn replica(id: u64, state: State, sequence: u64, used: i64) -> ContainerReplicaProto {
    ContainerReplicaProto {
        container_id: id.cast_signed(),
        state: state.into(),
        used: Some(used),
        key_count: Some(used / 10),
        block_commit_sequence_id: Some(sequence),
        ..ContainerReplicaProto::default()
    }
}

impl World {
    pub fn new(rules: Rules) -> Self {
        let store = MemoryStore::default();
        Self::over(store, rules, START, 7)
    }

    /// Restarts the SCM from what its tables contain.
    pub fn restart(self) -> Self {
        let rules = self.core.rules.clone();
        // A restarted process has a different random seed.
        Self::over(self.store, rules, self.now, 7 + self.applied.len() as u64)
    }

    fn over(store: MemoryStore, rules: Rules, now: Millis, seed: u64) -> Self {
        let mut ledger = Ledger::load(&store, now).unwrap();
        ledger.start_sequences(&store, local_id_start(now)).unwrap();
        let identity = Identity {
            cluster_id: "CID-8d0e5b9c-0000-4000-8000-000000000001".to_owned(),
            scm_id: "8d0e5b9c-0000-4000-8000-000000000002".to_owned(),
        };
        let mut core = Core::new(identity, rules, ledger, seed, now);
        core.become_leader(1, now);
        core.machine_is_ready(now);
        Self { core, now, store, index: 0, applied: Vec::new() }
    }

    /// A world of `count` datanodes with every pipeline open, out of safe mode.
    pub fn ready(count: u8) -> Self {
        let rules = Rules { safe_mode_datanodes_min: count.min(3).into(), ..Rules::default() };
        let mut world = Self::new(rules);
        for number in 1..=count {
            world.register(number);
        }
        world.open_pipelines();
        assert!(!world.core.safe_mode.is_active(), "{:?}", world.core.safe_mode_rules());
        world
    }

    /// Applies calls until there are no more, as the log would.
    pub fn settle(&mut self) {
        loop {
            let calls = self.core.take_calls(self.now);
            assert_eq!(self.core.take_errors(), [] as [String; 0]);
            if calls.is_empty() {
                return;
            }
            for call in calls {
                self.apply(call);
            }
        }
    }

    pub fn apply(&mut self, call: ReplicatedCall) {
        self.index += 1;
        let call = ReplicatedCall::decode(&call.encode()).unwrap();
        let mut batch = Batch::default();
        let answer = self.core.apply(&call, self.now, &mut batch);
        tables::put_transaction_info(&mut batch, 1, self.index);
        self.store.write(batch, Durability::Memory).unwrap();
        let applied = match answer {
            Ok(answer) => answer != crate::log::Answer::Boolean(false),
            Err(_) => false,
        };
        self.core.settled(&call, applied, self.now);
        self.applied.push(call);
    }

    pub fn register(&mut self, number: u8) {
        self.register_with(number, details(number), Vec::new());
    }

    pub fn register_with(
        &mut self,
        number: u8,
        details: DatanodeDetailsProto,
        replicas: Vec<ContainerReplicaProto>,
    ) {
        self.introduce(number, details, replicas);
        self.settle();
    }

    /// Registers a datanode without applying the calls that this proposes.
    pub fn introduce(
        &mut self,
        number: u8,
        details: DatanodeDetailsProto,
        replicas: Vec<ContainerReplicaProto>,
    ) {
        let pipelines = self.pipeline_reports(number);
        self.introduce_with(number, details, replicas, pipelines);
    }

    fn introduce_with(
        &mut self,
        number: u8,
        details: DatanodeDetailsProto,
        replicas: Vec<ContainerReplicaProto>,
        pipeline_reports: PipelineReportsProto,
    ) {
        let layout =
            LayoutVersionProto { metadata_layout_version: 10, software_layout_version: 10 };
        let peer = details.ip_address.clone();
        let request = ScmRegisterRequestProto {
            extended_datanode_details: ExtendedDatanodeDetailsProto {
                datanode_details: details,
                ..ExtendedDatanodeDetailsProto::default()
            },
            node_report: node_report(100 << 30),
            container_report: ContainerReportsProto { reports: replicas },
            pipeline_reports,
            data_node_layout_version: Some(layout),
        };
        let registration = self.core.register(&request, Some(&peer), None, self.now).unwrap();
        assert_eq!(registration.rejection, None);
        self.full_report(number, &request.container_report);
    }

    /// Registers a datanode that has lost its Raft logs, and so reports no pipelines.
    pub fn register_without_pipelines(&mut self, number: u8) {
        let none = PipelineReportsProto::default();
        self.introduce_with(number, details(number), Vec::new(), none);
        self.settle();
    }

    pub fn full_report(&mut self, number: u8, report: &ContainerReportsProto) {
        self.core.drop_unnamed_replicas(node_id(number), &named_containers(report));
        self.core.take_replicas(node_id(number), &report.reports, self.now);
    }

    pub fn heartbeat(&self, number: u8) -> ScmHeartbeatRequestProto {
        ScmHeartbeatRequestProto {
            datanode_details: details(number),
            ..ScmHeartbeatRequestProto::default()
        }
    }

    /// Sends a heartbeat and returns the commands.
    pub fn beat(&mut self, request: &ScmHeartbeatRequestProto) -> Vec<ScmCommandProto> {
        self.core.heartbeat(request, self.now);
        self.settle();
        let id = convert::datanode_id(&request.datanode_details).unwrap();
        self.core.take_commands(id).commands
    }

    pub fn beat_plain(&mut self, number: u8) -> Vec<ScmCommandProto> {
        let request = self.heartbeat(number);
        self.beat(&request)
    }

    pub fn report(&mut self, number: u8, replica: ContainerReplicaProto) -> Vec<ScmCommandProto> {
        let mut request = self.heartbeat(number);
        request.incremental_container_report =
            vec![hdds_proto::hdds::IncrementalContainerReportProto { report: vec![replica] }];
        self.beat(&request)
    }

    /// What a datanode with all its pipelines reports; the first member leads.
    pub fn pipeline_reports(&self, number: u8) -> PipelineReportsProto {
        let id = node_id(number);
        let reports = self.core.ledger.pipelines_of(id).map(|pipeline| PipelineReport {
            pipeline_id: convert::pipeline_id_proto(pipeline.id),
            is_leader: pipeline.members.first() == Some(&id),
            ..PipelineReport::default()
        });
        PipelineReportsProto { pipeline_report: reports.collect() }
    }

    /// Every member reports all its pipelines.
    pub fn open_pipelines(&mut self) {
        let numbers: Vec<u8> = (1..=self.core.nodes.len() as u8).collect();
        for number in numbers {
            let mut request = self.heartbeat(number);
            request.pipeline_reports = Some(self.pipeline_reports(number));
            self.beat(&request);
        }
    }

    pub fn pipelines(
        &self,
        replication: ReplicationConfig,
        state: PipelineState,
    ) -> Vec<PipelineId> {
        let wanted =
            |p: &&crate::ledger::Pipeline| p.replication == replication && p.state == state;
        self.core.ledger.pipelines().filter(wanted).map(|p| p.id).collect()
    }

    /// Allocates `count` blocks, and applies the calls for any ids, containers or pipelines that
    /// they need.
    pub fn allocate(&mut self, count: usize) -> Vec<AllocatedBlock> {
        self.serve(&block_request(count))
    }

    pub fn serve(&mut self, request: &BlockRequest) -> Vec<AllocatedBlock> {
        let mut blocks = Vec::new();
        for _ in 0..20 {
            match self.core.allocate_blocks(request, &mut blocks, self.now) {
                Allocation::Done => {
                    self.settle();
                    return blocks;
                }
                Allocation::Wait(_) => self.settle(),
                Allocation::Rejected(error) | Allocation::NoPipeline(error) => panic!("{error}"),
            }
        }
        panic!("still waiting");
    }

    /// Creates an open RATIS/THREE container with replicas on datanodes 1 to 3.
    pub fn container(&mut self) -> ContainerId {
        let id = self.allocate(1)[0].container;
        for number in 1..=3 {
            self.report(number, replica(id.0, State::Open, 0, 100));
        }
        id
    }

    /// These datanodes send the same node report.
    pub fn report_disks(&mut self, numbers: &[u8], report: &NodeReportProto) {
        for number in numbers {
            let mut heartbeat = self.heartbeat(*number);
            heartbeat.node_report = Some(report.clone());
            self.beat(&heartbeat);
        }
    }

    pub fn pass(&mut self, ms: Millis) {
        self.now += ms;
    }
}

/// Reports that a datanode has executed the deleteBlocks commands that it was sent.
pub fn confirm_deletions(world: &mut World, number: u8, sent: &[(u8, ScmCommandProto)]) {
    let own = sent.iter().filter(|(to, _)| *to == number);
    let deletes = own.filter_map(|(_, command)| command.delete_blocks_command_proto.as_ref());
    let result = |transaction: &DeletedBlocksTransaction| DeleteBlockTransactionResult {
        tx_id: transaction.tx_id,
        container_id: transaction.container_id,
        success: true,
    };
    let status = |command: &DeleteBlocksCommandProto| CommandStatus {
        cmd_id: command.cmd_id,
        status: 2,
        r#type: Type::DeleteBlocksCommand.into(),
        msg: None,
        block_deletion_ack: Some(ContainerBlocksDeletionAckProto {
            results: command.deleted_blocks_transactions.iter().map(result).collect(),
            dn_id: String::new(),
        }),
    };
    let cmd_status = deletes.map(|command| status(command)).collect();
    let mut heartbeat = world.heartbeat(number);
    heartbeat.command_status_reports = vec![CommandStatusReportsProto { cmd_status }];
    world.beat(&heartbeat);
}

pub fn node_report(remaining: u64) -> NodeReportProto {
    NodeReportProto {
        storage_report: vec![StorageReportProto {
            storage_uuid: "s".to_owned(),
            storage_location: "/data".to_owned(),
            capacity: Some(remaining),
            remaining: Some(remaining),
            ..StorageReportProto::default()
        }],
        metadata_storage_report: vec![MetadataStorageReportProto {
            storage_location: "/meta".to_owned(),
            remaining: Some(remaining),
            ..MetadataStorageReportProto::default()
        }],
        ..NodeReportProto::default()
    }
}

/// The report of one of Ozonide's datanodes with the default settings, whose only disk also has the Raft logs.
pub fn thin_node_report(capacity: u64, remaining: u64) -> NodeReportProto {
    let mut report = NodeReportProto { thin_containers: Some(true), ..node_report(remaining) };
    report.storage_report[0].capacity = Some(capacity);
    report.storage_report[0].free_space_to_spare = Some(capacity / 50);
    report.metadata_storage_report[0].capacity = Some(capacity);
    report
}

pub fn block_request(count: usize) -> BlockRequest {
    BlockRequest {
        size: 256 << 20,
        count,
        replication: ReplicationConfig::DEFAULT,
        owner: "om".to_owned(),
        excluded_nodes: Vec::new(),
        excluded_containers: Vec::new(),
        excluded_pipelines: Vec::new(),
        client: None,
        client_rack: crate::node::DEFAULT_RACK.into(),
    }
}

pub fn kinds(commands: &[ScmCommandProto]) -> Vec<Type> {
    commands.iter().map(|command| Type::try_from(command.command_type).unwrap()).collect()
}
