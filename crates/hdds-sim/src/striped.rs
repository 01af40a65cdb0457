//! Erasure-coded block groups: the requests of a client, and those of a datanode that reconstructs replicas.
//!
//! Both are models of code that needs sockets. The datanodes that serve the requests are real, and so is the SCM that plans them.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use erasure_code::{Coder, Layout};
use futures_util::FutureExt;
use hdds_client::block::group_length;
use hdds_client::command::BlockCommands;
use hdds_client::inventory;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{
    ChunkInfo, ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    CreateContainerRequestProto, Result as Code, Type,
};
use hdds_proto::hdds::ReconstructEcContainersCommandProto;
use hdds_types::{BlockId, ContainerId, Ec, EcCodec, LocalId};

use crate::oracle::BlockKey;
use crate::world::{NodeEvent, World, node_number};

/// rs-3-2 with cells of 256 bytes.
pub const EC: Ec = Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: 256 };

/// A datanode and its replica index.
type Unit = (usize, u32);

/// Requests with their datanodes. Each is sent once the one before has succeeded.
pub type Requests = VecDeque<(usize, Request)>;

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

impl World {
    fn block_commands(&self, (container, local): BlockKey, (node, index): Unit) -> BlockCommands {
        let block = BlockId { container, local: LocalId(local.cast_unsigned()), bcsid: 0 };
        let (replica_index, node) = (index.cast_signed(), self.nodes[node].id.to_string());
        BlockCommands { block, replica_index, node, token: None }
    }

    /// Writes all cells of a group of `length` bytes, and then commits it on each datanode.
    pub fn plan_group(&self, key: BlockKey, length: u64, units: &[(Unit, &[u8])]) -> Requests {
        let (mut requests, mut commits) = (Requests::new(), Vec::new());
        for (unit, data) in units {
            let (commands, mut chunks) = (self.block_commands(key, *unit), Vec::new());
            for (cell, number) in data.chunks(EC.chunk_bytes as usize).zip(0..) {
                let chunk = ChunkInfo {
                    chunk_name: format!("{}_chunk_{}", key.1, number + 1),
                    offset: number * u64::from(EC.chunk_bytes),
                    len: cell.len() as u64,
                    checksum_data: chunk_checksum::compute(Algorithm::Crc32c, 512, cell),
                    ..ChunkInfo::default()
                };
                chunks.push(chunk.clone());
                requests
                    .push_back((unit.0, commands.write_cell(chunk, Bytes::copy_from_slice(cell))));
            }
            commits.push((unit.0, commands.put_group_block(chunks, length, true)));
        }
        requests.extend(commits);
        requests
    }

    /// A request to port 9859; `None` if no response arrives.
    fn exchange(&mut self, node: usize, request: Request) -> Option<Response> {
        let dispatcher = self.nodes[node].process.as_ref()?.dispatcher.clone();
        if !self.are_connected(node, node) {
            return None;
        }
        let machine = self.nodes[node].machine.clone();
        let mut served = pin!(dispatcher.serve(request));
        let response = loop {
            match served.as_mut().now_or_never() {
                Some(response) => break response,
                None if machine.has_jobs() => machine.run_jobs(),
                None => panic!("a request waits for nothing"),
            }
        };
        let is_stopped = machine.hardware().is_stopped;
        (!is_stopped).then_some(response)
    }

    /// Sends the next request; false if it fails. `on` is the datanode whose event this is.
    pub fn send_next(&mut self, requests: &mut Requests, on: Option<usize>) -> bool {
        let Some((node, request)) = requests.pop_front() else { return true };
        let kind = request.cmd_type();
        let code = self.exchange(node, request).map(|response| response.result());
        if code != Some(Code::Success) {
            tracing::info!(node, ?kind, ?code, "a request failed");
        }
        if on != Some(node) && self.nodes[node].process.is_some() {
            self.follow_up(node);
        }
        code == Some(Code::Success)
    }

    /// The verified content of each block of a replica, with the length of its group.
    fn read_replica(
        &mut self,
        id: ContainerId,
        unit: Unit,
    ) -> Option<BTreeMap<i64, (u64, Option<Vec<u8>>)>> {
        let (uuid, store) =
            (self.nodes[unit.0].id.to_string(), self.nodes[unit.0].process.as_ref()?.store.clone());
        let listing = inventory::page(id.0.cast_signed(), &uuid, None, None, 1_000);
        let (listed, replica) =
            (self.exchange(unit.0, listing)?.list_block?.block_data, store.get(id)?);
        let mut blocks = BTreeMap::new();
        for local in listed.iter().map(|block| block.block_id.local_id) {
            let response =
                self.exchange(unit.0, self.block_commands((id, local), unit).get_block())?;
            if response.result() == Code::NoSuchBlock {
                continue;
            }
            let block = response.get_block?.block_data;
            let read = |chunk: &ChunkInfo| {
                let data = store.read_chunk(&replica, local, chunk.offset, chunk.len).ok()?;
                (chunk_checksum::compute(Algorithm::Crc32c, 512, &data) == chunk.checksum_data)
                    .then_some(data)
            };
            let data = block.chunks.iter().map(read).collect::<Option<Vec<_>>>();
            blocks.insert(local, (group_length(&block)?, data.map(|cells| cells.concat())));
        }
        Some(blocks)
    }

    /// Reads the sources at once, and writes to the targets request by request.
    pub fn reconstruct(&mut self, node: usize, command: &ReconstructEcContainersCommandProto) {
        let requests = self.plan_reconstruction(command);
        tracing::info!(
            container = command.container_id,
            is_planned = requests.is_some(),
            "reconstructing"
        );
        requests
            .into_iter()
            .for_each(|requests| self.tell(node, 1, NodeEvent::Reconstruct(requests)));
    }

    fn plan_reconstruction(
        &mut self,
        command: &ReconstructEcContainersCommandProto,
    ) -> Option<Requests> {
        let id = ContainerId(command.container_id.cast_unsigned());
        let mut blocks = BTreeMap::<i64, (u64, Vec<Option<Vec<u8>>>, usize)>::new();
        for source in &command.sources {
            let unit =
                (node_number(source.datanode_details.uuid()), source.replica_index.cast_unsigned());
            for (local, (length, data)) in self.read_replica(id, unit)? {
                let block =
                    blocks.entry(local).or_insert((length, vec![None; layout().units()], 0));
                block.2 += usize::from(layout().unit_length(length, unit.1 as usize - 1) > 0);
                block.1[unit.1 as usize - 1] = data;
            }
        }
        let targets = command.targets.iter().zip(&command.missing_container_indexes[..]);
        let targets: Vec<Unit> =
            targets.map(|(it, index)| (node_number(it.uuid()), u32::from(*index))).collect();
        let envelope = |kind, node: usize| {
            inventory::command(kind, command.container_id, &self.nodes[node].id.to_string(), None)
        };
        let mut requests = Requests::new();
        for (node, index) in &targets {
            let (replica_index, state) =
                (Some(index.cast_signed()), Some(State::Recovering.into()));
            let create = CreateContainerRequestProto { replica_index, state, ..Default::default() };
            requests.push_back((
                *node,
                Request {
                    create_container: Some(Box::new(create)),
                    ..envelope(Type::CreateContainer, *node)
                },
            ));
        }
        for (local, (length, units, committed)) in blocks {
            // An orphan: its writer failed between the commits.
            if (committed as u64) < length.div_ceil(layout().cell_bytes()).min(EC.data.into()) {
                continue;
            }
            let decoded = decode(length, units, &targets)?;
            let units: Vec<_> =
                targets.iter().copied().zip(decoded.iter().map(Vec::as_slice)).collect();
            requests.extend(self.plan_group((id, local), length, &units));
        }
        for (node, _) in targets {
            requests.push_back((
                node,
                Request {
                    close_container: Some(Box::default()),
                    ..envelope(Type::CloseContainer, node)
                },
            ));
        }
        Some(requests)
    }

    /// After a failure, the replicas are left to the scrubber of their datanode, as after a crash of the coordinator.
    pub fn continue_reconstruction(&mut self, node: usize, mut requests: Requests) {
        if let Some((target, request)) =
            requests.front().filter(|it| it.1.create_container.is_some())
        {
            self.missed
                .replica_is_imported(ContainerId(request.container_id.cast_unsigned()), *target);
        }
        if self.send_next(&mut requests, Some(node)) && !requests.is_empty() {
            let delay = self.latency();
            self.tell(node, delay, NodeEvent::Reconstruct(requests));
        }
    }
}

/// The content of the targets, if enough units are readable.
fn decode(length: u64, units: Vec<Option<Vec<u8>>>, targets: &[Unit]) -> Option<Vec<Vec<u8>>> {
    let length_of = |unit: usize| layout().unit_length(length, unit) as usize;
    let lost: Vec<usize> = targets.iter().map(|(_, index)| *index as usize - 1).collect();
    let known = units
        .iter()
        .enumerate()
        .map(|(unit, data)| data.as_deref().or((length_of(unit) == 0).then_some(&[])));
    let known: Vec<Option<&[u8]>> = known.collect();
    let decode_one = |unit: &usize| {
        let mut decoded = vec![0; length_of(0)];
        if known[*unit].is_none() {
            coder().decode(&known, &[*unit], &mut [&mut decoded]).ok()?;
        }
        decoded.truncate(length_of(*unit));
        Some(decoded)
    };
    lost.iter().map(decode_one).collect()
}
