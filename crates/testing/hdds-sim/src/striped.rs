//! Erasure-coded block groups: the real writer, reader, reconstruction and repair, each as a task.

use std::sync::Arc;

use bytes::Bytes;
use datanode::replication::{Reconstruction, Task};
use erasure_code::{Coder, Layout};
use hdds_client::{BlockError, BlockLocation, Node, Pipeline, StripeReader, StripeWriter};
use hdds_proto::hdds::{ReconstructEcContainersCommandProto, ReplicationType};
use hdds_types::{BlockId, Ec, EcCodec, LocalId, PipelineId, ReplicationConfig};

use crate::client::BLOCK_BYTES_MAX;
use crate::oracle::{BlockKey, Content};
use crate::tasks::Continuation;
use crate::world::{Event, World, node_number};

/// rs-3-2 with cells of 256 bytes.
pub const EC: Ec = Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: 256 };

fn layout() -> Layout {
    Layout::new(EC).expect("it is valid")
}

fn coder() -> Coder {
    Coder::new(layout()).expect("it is valid")
}

/// What each replica stores of `data`, in the order of the indexes.
pub fn encode(data: &[u8]) -> Vec<Vec<u8>> {
    let mut units = vec![Vec::new(); layout().units()];
    for (cell, unit) in data.chunks(EC.chunk_bytes as usize).zip((0..layout().data()).cycle()) {
        units[unit].extend_from_slice(cell);
    }
    let (data, parity) = units.split_at_mut(layout().data());
    parity.iter_mut().for_each(|unit| unit.resize(data[0].len(), 0));
    let inputs: Vec<&[u8]> = data.iter().map(Vec::as_slice).collect();
    let mut outputs: Vec<&mut [u8]> = parity.iter_mut().map(Vec::as_mut_slice).collect();
    coder().encode(&inputs, &mut outputs).expect("the units fit");
    units
}

fn location((container, local): BlockKey, length: u64, pipeline: Pipeline) -> BlockLocation {
    let block = BlockId { container, local: LocalId(local.cast_unsigned()), bcsid: 0 };
    BlockLocation { block, offset: 0, length, token: None, pipeline: Some(Arc::new(pipeline)) }
}

impl World {
    /// A client writes a block group, and has its next turn afterwards. False if SCM has no block.
    pub fn write_group(&mut self, writer: usize) -> bool {
        let Some(allocated) = self.allocate(ReplicationConfig::Ec(EC)) else { return false };
        let (key, data) = ((allocated.container, allocated.local), Bytes::from(self.draw_data()));
        let pipeline = Pipeline::from_wire(&allocated.pipeline).expect("it has an id");
        for member in &pipeline.nodes {
            self.missed.replica_is_written(key.0, node_number(&member.uuid));
        }
        self.oracle.block_is_allocated(key, Content::striped(Bytes::new()));
        let (datanodes, location) =
            (self.datanodes(None), location(key, BLOCK_BYTES_MAX, pipeline));
        self.spawn(None, async move {
            let mut group = StripeWriter::new(&datanodes, &location, EC).expect("it is valid");
            let finished = match group.write(data.clone()).await {
                Ok(()) => group.finish().await,
                Err(error) => Err(error),
            };
            // After a failure, the key keeps the stripes that were acknowledged.
            let written = finished.ok().or_else(|| group.abandon().0);
            Box::new(move |world: &mut Self| {
                match written {
                    Some(it) => world.acknowledge_group(key, data.slice(..it.length as usize)),
                    None => world.oracle.block_is_finished(key),
                }
                let pause = world.random.within(1..=1_500);
                world.after(pause, Event::Writer(writer));
            }) as Continuation
        });
        true
    }

    /// A client reads an acknowledged group from the replicas that SCM knows. It may fail unless it `must_succeed`, but never
    /// returns other bytes.
    pub fn read_group(&mut self, key: BlockKey, expected: Bytes, must_succeed: bool) {
        let core = self.scms.core();
        let replicas = core.ledger.container(key.0).into_iter().flat_map(|it| &it.replicas);
        let member = |replica: &scm_core::ledger::Replica| {
            Some((
                Node::from_wire(&core.nodes.at(replica.node)?.details)?,
                u32::from(replica.index),
            ))
        };
        let (nodes, replica_indexes) = replicas.filter_map(member).unzip();
        let (id, kind) = (PipelineId(uuid::Uuid::nil()), ReplicationType::Ec);
        let pipeline =
            Pipeline { id, kind, nodes, order: Vec::new(), leader: None, replica_indexes };
        let location = location(key, expected.len() as u64, pipeline);
        let datanodes = self.datanodes(None);
        self.spawn(None, async move {
            let mut data = Vec::new();
            let read = async {
                let mut reader = StripeReader::new(&datanodes, &location, EC, 0, u64::MAX)?;
                while let Some(piece) = reader.next().await? {
                    data.extend_from_slice(&piece);
                }
                Ok::<_, BlockError>(())
            };
            let read = read.await;
            Box::new(move |world: &mut Self| {
                if !expected.starts_with(&data) || read.is_ok() && data.len() != expected.len() {
                    world.oracle.object(format!("block {key:?} was read with wrong bytes"));
                } else if let Some(error) = read.err().filter(|_| must_succeed) {
                    world.oracle.object(format!("block {key:?} is unreadable: {error}"));
                }
            }) as Continuation
        });
    }

    /// As `datanode::replication::ReplicationSupervisor` runs the command.
    pub fn reconstruct(&mut self, node: usize, command: Box<ReconstructEcContainersCommandProto>) {
        let targets = command.targets.iter().map(|target| node_number(target.uuid()));
        let aim = (command.container_id, targets.collect::<Vec<_>>());
        if !self.process(node).reconstructions.insert(aim.clone()) {
            return;
        }
        let (indexes, in_place) = (&command.missing_container_indexes[..], command.in_place());
        tracing::info!(?aim, ?indexes, in_place, "reconstructing");
        let (datanodes, store) = (self.datanodes(Some(node)), self.process(node).store.clone());
        let task = Reconstruction::new(&command, store, datanodes).expect("SCM's command is valid");
        self.spawn(Some(node), async move {
            let result = task.run(&mut 0).await;
            Box::new(move |world: &mut Self| {
                let error = result.as_ref().err().map(|error| format!("{error:#}"));
                tracing::info!(node, ?aim, error, "a reconstruction has ended");
                let process = world.process(node);
                process.reconstructions.remove(&aim);
                let status = Task::Reconstruct(command).status(result.is_ok());
                status.inspect(|status| process.outbox.command_done(status));
            }) as Continuation
        });
    }
}
