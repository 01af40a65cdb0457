//! Encodes an excerpt: the storage locations of one HDFS block, which its block token carries.
//!
//! With an excerpt the data port needs no lookup, as in HDFS. So a reader can continue if its file is renamed, deleted or made private, and
//! while the Ozone Managers are down.

use std::sync::Arc;

use bytes::Bytes;
use hdds_client::{BlockLocation, Node, Pipeline};
use hdds_proto::{convert, hdds};
use hdds_types::{BlockId, ContainerId, LocalId};
use ozone_client::key::{Encryption, Key, KeySummary};
use prost::Message;

use crate::proto::{Excerpt, excerpt};

fn member(node: &Node) -> hdds::DatanodeDetailsProto {
    let ports = [("STANDALONE", node.standalone_port), ("RATIS", node.ratis_port)];
    let port = |(name, value): (&str, Option<u16>)| {
        Some(hdds::Port { name: name.to_owned(), value: value?.into() })
    };
    let draining = hdds::NodeOperationalState::Decommissioning;
    hdds::DatanodeDetailsProto {
        uuid: Some(node.uuid.clone()),
        ip_address: node.ip.clone(),
        host_name: node.host.clone(),
        ports: ports.into_iter().filter_map(port).collect(),
        current_version: Some(node.version),
        persisted_op_state: (!node.in_service).then_some(draining.into()),
        ..Default::default()
    }
}

/// Encodes a pipeline without the read order of its members, which applies only to the host that made the lookup.
fn encode_pipeline(pipeline: &Pipeline) -> Bytes {
    let wire = hdds::Pipeline {
        id: convert::pipeline_id_proto(pipeline.id),
        r#type: Some(pipeline.kind.into()),
        members: pipeline.nodes.iter().map(member).collect(),
        leader_id: pipeline.leader.clone(),
        member_replica_indexes: pipeline.replica_indexes.clone(),
        ..Default::default()
    };
    wire.encode_to_vec().into()
}

/// Encodes a key that [`Key::excerpt`] has returned.
pub fn encode(key: Key) -> Vec<u8> {
    let mut pipelines: Vec<Arc<Pipeline>> = Vec::new();
    let mut index_of = |pipeline| {
        let index = pipelines.iter().position(|it| *it == pipeline).unwrap_or(pipelines.len());
        pipelines.extend((index == pipelines.len()).then_some(pipeline));
        index as u32
    };
    let block = |BlockLocation { block, offset, length, token, pipeline }| excerpt::Block {
        container: block.container.0,
        local: block.local.0,
        bcsid: block.bcsid,
        offset,
        length,
        token,
        pipeline: pipeline.map(&mut index_of),
    };
    let blocks = key.locations.into_iter().map(block).collect();
    let KeySummary { volume, bucket, name, data_size: size, replication, .. } = key.summary;
    let replication = replication.map(|config| {
        let (kind, factor, ec_replication_config) = convert::replication_proto(config);
        let r#type = Some(kind.into());
        hdds::Pipeline { r#type, factor, ec_replication_config, ..Default::default() }
    });
    let encryption = key.encryption.as_ref();
    let excerpt = Excerpt {
        volume,
        bucket,
        name,
        size,
        generation: key.generation,
        metadata: key.metadata.into_iter().collect(),
        blocks,
        pipelines: pipelines.iter().map(|it| encode_pipeline(it)).collect(),
        replication: replication.map(|it| it.encode_to_vec().into()),
        encryption: encryption.map(|it| it.info.encode_to_vec().into()),
        part_starts: encryption.map(|it| it.part_starts().to_vec()).unwrap_or_default(),
        part_ivs: encryption.map(|it| it.part_ivs().to_vec()).unwrap_or_default(),
    };
    excerpt.encode_to_vec()
}

/// Whether the offsets and lengths of an excerpt are safe to compute with. Without security, a client can send any excerpt.
fn is_consistent(excerpt: &Excerpt) -> bool {
    let mut starts = excerpt.part_starts.iter();
    let end = excerpt.blocks.iter().try_fold(0_u64, |position, block| {
        i64::try_from(block.offset.checked_add(block.length)?).ok()?;
        let is_in_part = starts.next().is_none_or(|start| *start <= position);
        position.checked_add(block.length).filter(|_| is_in_part)
    });
    end.is_some()
}

pub fn decode(bytes: Bytes) -> Option<Key> {
    let excerpt = Excerpt::decode(bytes).ok().filter(is_consistent)?;
    let pipeline = |bytes| Pipeline::from_wire(&hdds::Pipeline::decode(bytes).ok()?).map(Arc::new);
    let pipelines: Vec<_> = excerpt.pipelines.into_iter().map(pipeline).collect::<Option<_>>()?;
    let location = |block: excerpt::Block| BlockLocation {
        block: BlockId {
            container: ContainerId(block.container),
            local: LocalId(block.local),
            bcsid: block.bcsid,
        },
        offset: block.offset,
        length: block.length,
        token: block.token,
        pipeline: block.pipeline.and_then(|index| pipelines.get(index as usize).cloned()),
    };
    let replication = excerpt.replication.map(hdds::Pipeline::decode).transpose().ok()?;
    let replication = replication.and_then(|config| {
        convert::replication(config.r#type?, config.factor, config.ec_replication_config.as_ref())
    });
    let encryption = excerpt.encryption.map(Message::decode).transpose().ok()?;
    Some(Key {
        summary: KeySummary {
            volume: excerpt.volume,
            bucket: excerpt.bucket,
            name: excerpt.name,
            owner: None,
            data_size: excerpt.size,
            creation_time: 0,
            modification_time: 0,
            replication,
            is_file: true,
            etag: None,
        },
        metadata: excerpt.metadata.into_iter().collect(),
        tags: Default::default(),
        locations: excerpt.blocks.into_iter().map(location).collect(),
        generation: excerpt.generation,
        encryption: encryption
            .map(|info| Encryption::new(info, excerpt.part_starts, excerpt.part_ivs)),
    })
}

#[cfg(test)]
mod tests {
    use hdds_types::PipelineId;

    use super::*;

    fn key() -> Key {
        let node = |number: u8| Node {
            uuid: format!("00000000-0000-0000-0000-00000000000{number}"),
            ip: format!("10.0.0.{number}"),
            host: format!("dn{number}"),
            standalone_port: Some(9859),
            ratis_port: None,
            version: 2,
            in_service: number != 2,
        };
        let id: PipelineId = node(9).uuid.parse().unwrap();
        let (nodes, kind) = ((1..=5).map(node).collect(), hdds::ReplicationType::Ec);
        let (order, replica_indexes) = (Vec::new(), vec![5, 4, 3, 2, 1]);
        let pipeline = Arc::new(Pipeline { id, kind, nodes, order, leader: None, replica_indexes });
        let location = |local| BlockLocation {
            block: BlockId { container: ContainerId(7), local: LocalId(local), bcsid: 3 },
            offset: 0,
            length: 10,
            token: Some(format!("token {local}")),
            pipeline: Some(pipeline.clone()),
        };
        let ec = hdds::EcReplicationConfig {
            data: 3,
            parity: 2,
            codec: "rs".into(),
            ec_chunk_size: 1 << 20,
        };
        let mut key = decode(Bytes::new()).unwrap();
        (key.summary.name, key.summary.data_size, key.generation) = ("file".into(), 20, 4);
        key.summary.replication = Some(convert::replication(kind.into(), None, Some(&ec)).unwrap());
        key.metadata.insert("hsyncClientId".into(), "1".into());
        key.locations = vec![location(1), location(2)];
        key.encryption =
            Some(Encryption::new(Default::default(), vec![0, 10], vec![Bytes::new(), "iv".into()]));
        key
    }

    #[test]
    fn another_gateway_gets_the_same_key_with_each_pipeline_sent_once() {
        let encoded = Bytes::from(encode(key()));
        assert_eq!(Excerpt::decode(encoded.clone()).unwrap().pipelines.len(), 1);
        assert_eq!(decode(encoded), Some(key()));
    }

    #[test]
    fn positions_that_would_overflow_are_rejected() {
        let changes: [fn(&mut Key); 3] = [
            |key| key.locations[0].length = u64::MAX,
            |key| key.locations[1].offset = u64::MAX,
            |key| {
                key.encryption = Some(Encryption::new(Default::default(), vec![0, 11], Vec::new()))
            },
        ];
        for change in changes {
            let mut key = key();
            change(&mut key);
            assert_eq!(decode(encode(key).into()), None);
        }
    }
}
