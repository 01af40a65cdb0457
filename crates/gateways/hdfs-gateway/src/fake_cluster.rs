//! For tests: an Ozone Manager with one bucket, and its datanodes, in memory behind the real client.

use std::collections::BTreeMap;
use std::future::ready;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId};
use hdds_client::{Datanodes, Node, RpcTransport, Transport};
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{
    ChunkInfo, ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
};
use hdds_proto::{convert, hdds};
use om_proto::extended::{self, Extended};
use om_proto::gateways::{self, Gateway, Gateways};
use om_proto::inode::{Location, Question, Reply};
use om_proto::{
    BucketInfo, BucketLayoutProto, KeyInfo, KeyLocation, KeyLocationList, OmRequest, OmResponse,
    Status,
};
use ozone_config::Configuration;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;

use crate::gateway::Shared;
use crate::host::{Host, InDatanode, Registration};
use crate::ports::{DataPorts, OwnPort};
use crate::settings::{Hdfs, View};
use crate::users::Users;

/// The address of every server and client. Nothing connects to it.
pub const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
/// The size of the blocks that HDFS clients see.
pub const BLOCK_BYTES: usize = 32 << 10;
/// The largest stored block that a write or a conversion creates.
const STORED_BYTES_MAX: usize = 20 << 10;
/// The size of a chunk, and of an erasure coding cell.
const CHUNK_BYTES: usize = 4 << 10;
const DATA_UNITS: u32 = 2;
const UNITS: u32 = 3;

/// Where a gateway runs.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Place {
    /// A gateway in its own process. Its tokens have no excerpt.
    Alone,
    /// A gateway beside a datanode. Its tokens have an excerpt, like those of a gateway in an Ozone Manager.
    Colocated,
    InDatanode,
}

pub struct Stored {
    data: Bytes,
    is_striped: bool,
    /// A number that stands for the datanodes with the block's replicas. It is never used again after a move.
    pub placement: u64,
    /// Whether a conversion to erasure coding has replaced the block.
    pub is_converted: bool,
}

#[derive(Clone, Default)]
pub struct File {
    pub id: u64,
    pub generation: u64,
    pub is_striped: bool,
    /// Stored blocks, each with the number of its bytes that belong to the file.
    pub extents: Vec<(u64, usize)>,
}

#[derive(Default)]
pub struct World {
    pub files: BTreeMap<String, File>,
    pub blocks: BTreeMap<u64, Stored>,
    pub gateways: Vec<Gateway>,
    pub is_om_away: bool,
    /// The latency of each call to the Ozone Manager.
    pub latency: Duration,
    pub are_datanodes_down: bool,
    /// Whether the Ozone Manager is of an earlier release, which rejects the heartbeats of gateways.
    pub lacks_heartbeats: bool,
    /// The number of key lookups so far.
    pub lookups: usize,
    last_number: u64,
}

fn uuid(placement: u64, index: u32) -> String {
    format!("00000000-0000-0000-{index:04}-{placement:012}")
}

impl World {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn store(&mut self, data: &[u8], is_striped: bool) -> Vec<(u64, usize)> {
        let block = |data: &[u8]| {
            let (id, length, data) = (self.next_number(), data.len(), Bytes::copy_from_slice(data));
            self.blocks.insert(id, Stored { data, is_striped, placement: id, is_converted: false });
            (id, length)
        };
        data.chunks(STORED_BYTES_MAX).map(block).collect()
    }

    fn put(&mut self, name: &str, file: File) {
        let generation = self.next_number();
        self.files.insert(name.to_owned(), File { generation, ..file });
    }

    fn replicated(&self, name: &str) -> Option<File> {
        self.files.get(name).filter(|it| !it.is_striped).cloned()
    }

    pub fn data(&self, file: &File) -> Vec<u8> {
        let extents = file.extents.iter().map(|(id, length)| &self.blocks[id].data[..*length]);
        Vec::from_iter(extents).concat()
    }

    /// Creates or overwrites a file.
    pub fn create(&mut self, name: &str, data: &[u8]) {
        let (id, extents) = (self.next_number() | 1 << 63, self.store(data, false));
        self.put(name, File { id, extents, ..File::default() });
    }

    pub fn rename(&mut self, from: &str, to: &str) {
        if let Some(file) = self.files.remove(from) {
            self.put(to, file);
        }
    }

    pub fn append(&mut self, name: &str, data: &[u8]) {
        let Some(mut file) = self.replicated(name) else { return };
        file.extents.extend(self.store(data, false));
        self.put(name, file);
    }

    pub fn truncate(&mut self, name: &str, mut rest: usize) {
        let Some(mut file) = self.replicated(name) else { return };
        file.extents.retain_mut(|(_, length)| {
            *length = rest.min(*length);
            rest -= *length;
            *length > 0
        });
        self.put(name, file);
    }

    pub fn concat(&mut self, target: &str, source: &str) {
        let both = self.replicated(target).zip(self.replicated(source));
        let Some((mut file, tail)) = both.filter(|_| target != source) else { return };
        file.extents.extend(tail.extents);
        self.files.remove(source);
        self.put(target, file);
    }

    /// Converts a file to erasure coding, which keeps its generation.
    pub fn convert(&mut self, name: &str) {
        let Some(file) = self.replicated(name) else { return };
        for (id, _) in &file.extents {
            self.blocks.entry(*id).and_modify(|it| it.is_converted = true);
        }
        let data = self.data(&file);
        let extents = self.store(&data, true);
        self.files.insert(name.to_owned(), File { is_striped: true, extents, ..file });
    }

    /// Moves all replicas of the chosen blocks.
    pub fn move_replicas(&mut self, mut is_chosen: impl FnMut() -> bool) {
        let placement = self.next_number();
        self.blocks.values_mut().filter(|_| is_chosen()).for_each(|it| it.placement = placement);
    }

    /// Deletes the blocks that no file has.
    pub fn reclaim(&mut self) {
        let files = &self.files;
        self.blocks.retain(|id, _| files.values().flat_map(|it| &it.extents).any(|it| it.0 == *id));
    }

    fn key_info(&self, name: &str) -> Option<KeyInfo> {
        let file = self.files.get(name)?;
        let (kind, indexes) = match file.is_striped {
            true => (hdds::ReplicationType::Ec, 1..=UNITS),
            false => (hdds::ReplicationType::Ratis, 0..=0),
        };
        let location = |(id, length): &(u64, usize)| {
            let placement = self.blocks[id].placement;
            let member = |index| hdds::DatanodeDetailsProto {
                uuid: Some(uuid(placement, index)),
                ..Default::default()
            };
            let pipeline = Some(hdds::Pipeline {
                id: convert::pipeline_id_proto(uuid(placement, 0).parse().unwrap()),
                r#type: Some(kind.into()),
                members: indexes.clone().map(member).collect(),
                member_replica_indexes: indexes.clone().collect(),
                ..Default::default()
            });
            let mut block = KeyLocation { length: *length as u64, pipeline, ..Default::default() };
            block.block_id.container_block_id =
                hdds::ContainerBlockId { container_id: 1, local_id: id.cast_signed() };
            block
        };
        let key_locations = file.extents.iter().map(location).collect();
        Some(KeyInfo {
            volume_name: "vol".to_owned(),
            bucket_name: "buck".to_owned(),
            key_name: name.to_owned(),
            data_size: file.extents.iter().map(|(_, length)| *length as u64).sum(),
            r#type: kind.into(),
            factor: Some(1),
            ec_replication_config: file.is_striped.then(|| hdds::EcReplicationConfig {
                data: DATA_UNITS.cast_signed(),
                parity: (UNITS - DATA_UNITS).cast_signed(),
                codec: "rs".to_owned(),
                ec_chunk_size: CHUNK_BYTES as i32,
            }),
            key_location_list: vec![KeyLocationList { key_locations, ..Default::default() }],
            object_id: Some(file.id),
            update_id: Some(file.generation),
            ..Default::default()
        })
    }

    /// Answers a request to the Ozone Manager; `None` if what it asks for does not exist.
    fn submit(&mut self, request: &OmRequest) -> Option<OmResponse> {
        let mut response = OmResponse::default();
        if let Some(get) = &request.get_key_info_request {
            self.lookups += 1;
            response.get_key_info_response.get_or_insert_default().key_info =
                Some(self.key_info(&get.key_args.key_name)?);
        } else if request.info_bucket_request.is_some() {
            let mut bucket = BucketInfo::default();
            bucket.set_bucket_layout(BucketLayoutProto::FileSystemOptimized);
            response.info_bucket_response.get_or_insert_default().bucket_info = Some(bucket);
        } else {
            let Extended::ReadInode(query) = Extended::decode(request.agreed.as_ref()?)? else {
                return None;
            };
            let Question::Locate(id) = query.question? else { return None };
            let path = self.files.iter().find(|(_, it)| it.id == id)?.0.clone();
            let location =
                Some(Location { volume: "vol".to_owned(), bucket: "buck".to_owned(), path });
            extended::write_result(&Reply { location, ..Reply::default() }, &mut response);
        }
        Some(response)
    }

    fn call(&mut self, method: &str, request: Bytes) -> Result<Vec<u8>, CallError> {
        match method {
            _ if self.is_om_away => {
                Err(CallError::Connection { address: ADDRESS, message: "refused".to_owned() })
            }
            gateways::HEARTBEAT if self.lacks_heartbeats => {
                let class = hadoop_rpc::class::NO_SUCH_METHOD.to_owned();
                Err(CallError::Remote { class, message: String::new(), fatal: false })
            }
            gateways::HEARTBEAT => {
                self.gateways.push(Gateway::decode(request).unwrap());
                Ok(Vec::new())
            }
            gateways::LIST => {
                let mut list = Gateways::default();
                list.gateways.clone_from(&self.gateways);
                Ok(list.encode_to_vec())
            }
            _ => {
                let missing =
                    || OmResponse { status: Status::FileNotFound.into(), ..Default::default() };
                Ok(self
                    .submit(&OmRequest::decode(request).unwrap())
                    .unwrap_or_else(missing)
                    .encode_to_vec())
            }
        }
    }

    /// The chunks that a datanode has of a block. Parity is never needed, since all replicas move together.
    fn chunks(&self, node: &Node, local_id: i64, index: i32) -> Option<Vec<&[u8]>> {
        let (block, index) = (self.blocks.get(&local_id.cast_unsigned())?, index.cast_unsigned());
        let (first, step) = if block.is_striped { (index - 1, DATA_UNITS) } else { (0, 1) };
        let chunks = block.data.chunks(CHUNK_BYTES).skip(first as usize).step_by(step as usize);
        (node.uuid == uuid(block.placement, index) && index <= DATA_UNITS).then(|| chunks.collect())
    }

    fn exchange(&self, node: &Node, request: Request) -> Option<Response> {
        if self.are_datanodes_down {
            return None;
        }
        let mut response = Response { cmd_type: request.cmd_type, ..Response::default() };
        if let Some(get) = request.get_block {
            let chunks = self.chunks(node, get.block_id.local_id, get.block_id.replica_index())?;
            let info = |(at, data): (usize, &[u8])| ChunkInfo {
                offset: (at * CHUNK_BYTES) as u64,
                len: data.len() as u64,
                ..ChunkInfo::default()
            };
            response.get_block.get_or_insert_default().block_data.chunks =
                chunks.into_iter().enumerate().map(info).collect();
        } else if let Some(read) = request.read_chunk {
            let all =
                self.chunks(node, read.block_id.local_id, read.block_id.replica_index())?.concat();
            let data = &all[read.chunk_data.offset as usize..][..read.chunk_data.len as usize];
            response.read_chunk.get_or_insert_default().response_data =
                Some(ResponseData::Data(Bytes::copy_from_slice(data)));
        }
        Some(response)
    }
}

#[derive(Clone, Default)]
pub struct FakeCluster(Arc<Mutex<World>>);

fn conf() -> Configuration {
    let mut conf = Configuration::default();
    conf.set("ozone.om.address", ADDRESS.to_string());
    conf.set("ozone.client.failover.max.attempts", "2");
    conf.set("ozone.client.verify.checksum", "false");
    conf
}

impl FakeCluster {
    pub fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock()
    }

    pub fn users(&self) -> Arc<Users> {
        let view = View { block_bytes: BLOCK_BYTES as u64, ..View::read(&conf()).unwrap() };
        let mut users = Users::new(&conf(), view, None, &Host::Own).unwrap();
        let datanodes =
            Datanodes::over(users.client.settings().blocks.clone(), Arc::new(self.clone()));
        users.client = users.client.over(Arc::new(self.clone()), datanodes);
        Arc::new(users)
    }

    pub fn gateway(&self, place: Place) -> Shared {
        let settings =
            Hdfs { is_colocated: place == Place::Colocated, ..Hdfs::read(&conf()).unwrap() };
        let in_datanode = (place == Place::InDatanode).then(|| InDatanode {
            uuid: uuid(0, 0),
            transport: Arc::new(self.clone()),
            registration: Box::new(|| {
                let (ip, host_name) = (ADDRESS.ip().to_string(), "dn".to_owned());
                Some(Registration { ip, host_name, is_in_service: true })
            }),
        });
        let users = self.users();
        let port = OwnPort::new(
            Arc::clone(&users),
            ozone_transport::BoundAddress::new(ADDRESS),
            &settings,
            in_datanode,
        );
        Shared::new(&conf(), users, DataPorts::Own(Box::new(port))).unwrap()
    }
}

impl RpcTransport for FakeCluster {
    fn call(
        &self,
        method: &'static str,
        _: CallId,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            let latency = self.lock().latency;
            if !latency.is_zero() {
                tokio::time::sleep(latency).await;
            }
            self.lock().call(method, request).map(Bytes::from)
        })
    }
}

impl Transport for FakeCluster {
    fn exchange(
        &self,
        node: &Node,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, String>> {
        Box::pin(ready(self.lock().exchange(node, request).ok_or_else(|| "refused".to_owned())))
    }
}
