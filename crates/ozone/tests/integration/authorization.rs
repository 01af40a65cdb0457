//! Makes every call of SCM and of a datanode on a secure cluster, in each role and with each kind of token, and compares the
//! outcome with the table in `docs/deploy/security.md`. A call that the table lacks fails the test.

#![cfg(feature = "daemons")]

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use hadoop_rpc::class;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_client::command::{BlockCommands, ratis_message};
use hdds_client::scm::{self, ScmClient};
use hdds_client::security::{ScmSecurityClient, Service};
use hdds_client::{Datanodes, Pipeline};
use hdds_proto::datanode::{self as dn, ContainerCommandRequestProto as Request};
use hdds_proto::security::symmetric;
use hdds_proto::{block, container, hdds, recovery, security};
use hdds_security::SecretKey;
use hdds_security::token::{self, Access};
use hdds_types::{BlockId, ContainerId, LocalId};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use ozone_transport::{Credentials, Dialer, Peers};
use prost::Message;
use ratis::data_stream::Relay;
use ratis::data_stream::packet::Packet;
use ratis_proto::common as raft;

use crate::harness::cluster::Cluster;

const MANUAL: &str = include_str!("../../../../docs/deploy/security.md");
const TOKEN_DENIED: &str = "BLOCK_TOKEN_VERIFICATION_FAILED";
const CERTIFICATES: &[&str] = &["org.apache.hadoop.hdds.protocol.SCMSecurityProtocol"];
const SECRET_KEYS: &[&str] = &[
    "org.apache.hadoop.hdds.protocol.SecretKeyProtocolOm",
    "org.apache.hadoop.hdds.protocol.SecretKeyProtocolDatanode",
    "org.apache.hadoop.hdds.protocol.SecretKeyProtocolScm",
];
const DISK_BALANCER: &[&str] = &["org.apache.hadoop.hdds.protocol.DiskBalancerProtocol"];
const RECONFIGURE: &[&str] = &["org.apache.hadoop.hdds.protocol.ReconfigureProtocol"];

/// The calls for which Java Ozone 2.2.0 requires an administrator, or a read-only one.
const RESTRICTED_IN_JAVA: &str = "AllocateContainer GetContainer DeleteContainer CloseContainer \
    DecommissionNodes RecommissionNodes StartMaintenanceNodes AllocatePipeline ActivatePipeline \
    DeactivatePipeline ClosePipeline TransferLeadership ForceExitSafeMode StartReplicationManager \
    StopReplicationManager FinalizeScmUpgrade QueryUpgradeFinalizationProgress DatanodeUsageInfo \
    StartContainerBalancer StopContainerBalancer GetContainerToken DecommissionScm AddScm \
    ReconcileContainer SuppressContainer RemoveExpiredCertificates startDiskBalancer \
    stopDiskBalancer updateDiskBalancerConfiguration startReconfigure getReconfigureStatus \
    listReconfigureProperties";

/// The callers that the manual allows for a call.
pub fn rule(port: &str, call: &str) -> Vec<&'static str> {
    let rows = MANUAL.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let mut rows = rows.filter(|cells| {
        cells.len() == 5 && cells[1].contains(port) && cells[2].contains(&format!("`{call}`"))
    });
    let row = rows.next().unwrap_or_else(|| panic!("{call} on port {port} has no rule"));
    row[3].split(", ").collect()
}

/// What a principal counts as on a port.
fn roles(principal: &str, port: &str) -> Vec<&'static str> {
    let name = principal.split('/').next().unwrap();
    let mut roles = match name {
        "auditor" => vec!["all users", "read-only administrators"],
        "om" => vec!["all users", "OM"],
        "scm" => vec!["all users", "SCM"],
        "dn" => vec!["all users", "datanodes"],
        _ => vec!["all users"],
    };
    if name == "admin" || name == if port == "19864" { "dn" } else { "scm" } {
        roles.extend(["administrators", "read-only administrators"]);
    }
    roles
}

/// All values of a protobuf enum.
pub fn all<T: TryFrom<i32>>() -> impl Iterator<Item = T> {
    (0..2000).filter_map(|number| T::try_from(number).ok())
}

fn conf_of(cluster: &Cluster, principal: &str) -> Configuration {
    let mut conf = cluster.conf();
    conf.set(hadoop_auth::keys::KEY_FILE, cluster.data.join("cluster.keys").to_str().unwrap());
    conf.set(hadoop_auth::LOGIN_PRINCIPAL, principal);
    conf
}

/// One Hadoop RPC call. It has no arguments beyond its type, so most calls that are allowed fail later.
struct RpcCase {
    port: &'static str,
    name: &'static str,
    protocols: &'static [&'static str],
    method: &'static str,
    request: Bytes,
}

fn calls() -> Vec<RpcCase> {
    let mut calls = Vec::new();
    let mut add = |port, name, protocols, method, request: Vec<u8>| {
        calls.push(RpcCase { port, name, protocols, method, request: request.into() });
    };
    // The command type is field 1 of every envelope.
    let envelope = |kind: i32| kind.encode_to_vec();
    let submit = "submitRequest";
    let location: &[&str] = &[scm::location::PROTOCOL];
    for kind in all::<container::Type>() {
        add("9860", kind.as_str_name(), location, submit, envelope(kind.into()));
    }
    let pending = scm::location::PENDING_DELETIONS;
    add("9860", pending, location, pending, Vec::new());
    add("9860", "acceptClock", location, "acceptClock", Vec::new());
    add("9860", hdds_proto::archive::METHOD, location, hdds_proto::archive::METHOD, Vec::new());
    add("9860", recovery::METHOD, location, recovery::METHOD, Vec::new());
    for (name, command) in [
        ("Announce", recovery::Command::Announce(Default::default())),
        ("Activate", recovery::Command::Activate(Default::default())),
        ("Cancel", recovery::Command::Cancel(Default::default())),
        ("Release", recovery::Command::Release(Default::default())),
        ("Describe", recovery::Command::Describe(Default::default())),
        ("BeginBackup", recovery::Command::BeginBackup(Default::default())),
        ("EndBackup", recovery::Command::EndBackup(Default::default())),
        ("Retain", recovery::Command::Retain(Default::default())),
        ("Hold", recovery::Command::Hold(Default::default())),
        ("Keep", recovery::Command::Keep(Default::default())),
        ("Preview", recovery::Command::Preview(Default::default())),
        ("Expire", recovery::Command::Expire(Default::default())),
        ("Unprotect", recovery::Command::Unprotect(Default::default())),
    ] {
        let request = recovery::Request::from(command).encode_to_vec();
        add("9860", name, location, recovery::METHOD, request);
    }
    for kind in all::<hdds::Type>() {
        add("9861", kind.as_str_name(), &[scm::datanode::PROTOCOL], submit, envelope(kind.into()));
    }
    for kind in all::<block::Type>() {
        add("9863", kind.as_str_name(), &[scm::block::PROTOCOL], "send", envelope(kind.into()));
    }
    for kind in all::<security::Type>() {
        // With an empty certificate request, which is rejected after authorization.
        let request = security::ScmSecurityRequest {
            cmd_type: kind.into(),
            get_om_cert_request: Some(Default::default()),
            get_data_node_cert_request: Some(Default::default()),
            get_scm_certificate_request: Some(Default::default()),
            ..Default::default()
        };
        add("9961", kind.as_str_name(), CERTIFICATES, submit, request.encode_to_vec());
    }
    for kind in all::<symmetric::Type>() {
        add("9961", kind.as_str_name(), SECRET_KEYS, submit, envelope(kind.into()));
    }
    let balancer = include_str!("../../../../proto/DiskBalancerProtocol.proto");
    let reconfigure = include_str!("../../../../proto/ReconfigureProtocol.proto");
    for (port, protocols, service) in [
        ("19864", DISK_BALANCER, balancer),
        ("19864", RECONFIGURE, reconfigure),
        ("9860", RECONFIGURE, reconfigure),
    ] {
        let methods = service.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
        for method in methods.map(|line| line.split('(').next().unwrap()) {
            add(port, method, protocols, method, Vec::new());
        }
    }
    calls
}

async fn is_allowed(client: &RpcClient, address: SocketAddr, call: &RpcCase) -> bool {
    for protocol in call.protocols {
        let id = client.next_call();
        let is_denied =
            match client.call(address, protocol, call.method, id, call.request.clone()).await {
                Ok(response) if call.protocols == CERTIFICATES => {
                    let response = security::ScmSecurityResponse::decode(response).unwrap();
                    response.status() == security::Status::UnableToIssueCertificate
                }
                Ok(_) => false,
                Err(CallError::Remote { class, message, .. }) => {
                    assert!(!class.contains("NoSuch"), "{}: {message}", call.name);
                    class == class::ACCESS_CONTROL || class == class::AUTHORIZATION
                }
                Err(error) => panic!("{}: {error}", call.name),
            };
        if !is_denied {
            return true;
        }
    }
    false
}

/// Returns the calls with a wrong outcome.
async fn walk_rpc(cluster: &Cluster, datanode: &hdds::DatanodeDetailsProto) -> Vec<String> {
    let conf = conf_of(cluster, "alice");
    let address = |port| -> SocketAddr {
        let key = match port {
            "9860" => "ozone.scm.client.address",
            "9861" => "ozone.scm.datanode.address",
            "9863" => "ozone.scm.block.client.address",
            "9961" => "ozone.scm.security.service.address",
            _ => {
                let port = datanode.ports.iter().find(|port| port.name == "CLIENT_RPC").unwrap();
                return ([127, 0, 0, 1], u16::try_from(port.value).unwrap()).into();
            }
        };
        conf.get(key).unwrap().unwrap().parse().unwrap()
    };
    let mut wrong = Vec::new();
    for principal in ["alice", "auditor", "admin", "om/127.0.0.1", "scm/127.0.0.1", "dn/127.0.0.1"]
    {
        let settings = ClientSettings::read(&conf_of(cluster, principal)).unwrap();
        let client = RpcClient::new(settings, format!("{principal}@KEYS"));
        for call in calls() {
            let allowed = rule(call.port, call.name);
            let expected = roles(principal, call.port).iter().any(|role| allowed.contains(role));
            if is_allowed(&client, address(call.port), &call).await != expected {
                wrong.push(format!(
                    "{} {} as {principal}: expected {expected}",
                    call.port, call.name
                ));
            }
        }
    }
    wrong
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

/// A command with the arguments of every type that names a block.
#[allow(deprecated, reason = "commands that are no longer served have a rule too")]
fn command(kind: dn::Type, block: BlockId, node: &str) -> Request {
    let of = BlockCommands { block, replica_index: 0, node: node.to_owned(), token: None };
    let (block_id, put) = (of.wire_id(), of.put_block(Vec::new(), true).put_block.unwrap());
    Request {
        cmd_type: kind.into(),
        read_chunk: of.read_chunk(Default::default()).read_chunk,
        read_block: Some(Box::new(dn::ReadBlockRequestProto { block_id, ..Default::default() })),
        get_small_file: of.get_small_file().get_small_file,
        get_committed_block_length: Some(Box::new(dn::GetCommittedBlockLengthRequestProto {
            block_id,
        })),
        write_chunk: of.write_chunk(Default::default(), None).write_chunk,
        put_small_file: Some(Box::new(dn::PutSmallFileRequestProto {
            block: (*put).clone(),
            ..Default::default()
        })),
        put_block: Some(put),
        finalize_block: of.finalize_block().finalize_block,
        delete_block: Some(Box::new(dn::DeleteBlockRequestProto { block_id })),
        delete_chunk: Some(Box::new(dn::DeleteChunkRequestProto {
            block_id,
            ..Default::default()
        })),
        ..of.get_block()
    }
}

fn block_token(key: &SecretKey, block: BlockId, access: &[Access]) -> Option<String> {
    Some(token::encode(&token::for_block(key, "alice", block, access, 0, now_ms() + 3_600_000)))
}

/// Tokens, by their names in the manual if they grant something.
fn tokens(key: &SecretKey, block: BlockId) -> Vec<(&'static str, Option<String>)> {
    let mut foreign = SecretKey::generate("HmacSHA256", now_ms(), 3_600_000).unwrap();
    foreign.id = key.id;
    let of_container = |key, id| {
        Some(token::encode(&token::for_container(key, "alice", id, now_ms() + 3_600_000)))
    };
    let everything = [Access::Read, Access::Write, Access::Delete];
    vec![
        ("no token", None),
        ("block token with READ", block_token(key, block, &[Access::Read])),
        ("block token with WRITE", block_token(key, block, &[Access::Write])),
        ("block token with DELETE", block_token(key, block, &[Access::Delete])),
        ("container token", of_container(key, block.container)),
        ("other block", block_token(key, BlockId { local: LocalId(1), ..block }, &everything)),
        ("other container", of_container(key, ContainerId(1))),
        ("foreign block token", block_token(&foreign, block, &everything)),
        ("foreign container token", of_container(&foreign, block.container)),
    ]
}

/// Whether a command passes on port 9859. One that should not is also sent through Raft, on port 9858.
async fn has_outcome(
    nodes: &Datanodes,
    pipeline: &Pipeline,
    request: Request,
    passes: bool,
) -> bool {
    let message = ratis_message(&request, b"data");
    let response = nodes.exchange(&pipeline.nodes[0], request).await.unwrap();
    if response.message().contains(TOKEN_DENIED) == passes {
        return false;
    }
    passes
        || nodes
            .raft_group(pipeline)
            .write(message)
            .await
            .is_err_and(|it| it.to_string().contains(TOKEN_DENIED))
}

/// Returns the commands with a wrong outcome.
async fn walk_commands(cluster: &Cluster, pipeline: &Pipeline) -> Vec<String> {
    let keys = ScmSecurityClient::from_conf(&conf_of(cluster, "dn/127.0.0.1"), Service::Datanode);
    let key = keys.unwrap().current_secret_key().await.unwrap();
    let client = OzoneClient::new(&conf_of(cluster, "alice"), &OmAddress::Configured).unwrap();
    let (nodes, node) = (client.datanodes(), &pipeline.nodes[0].uuid);
    let mut wrong = Vec::new();
    for kind in all::<dn::Type>() {
        let (name, container) = (kind.as_str_name(), ContainerId(1000 + kind as u64));
        let block = BlockId { container, local: LocalId(7), bcsid: 0 };
        let allowed = rule("9859", name)[0];
        for (granted, encoded_token) in tokens(&key, block) {
            let passes = granted == allowed;
            let request = Request { encoded_token, ..command(kind, block, node) };
            if passes && allowed.starts_with("block token") {
                let elsewhere = Request { container_id: 2000, ..request.clone() };
                if !has_outcome(nodes, pipeline, elsewhere, false).await {
                    wrong.push(format!("{name} reaches another container than its token's"));
                }
            }
            if passes && kind == dn::Type::WriteChunk {
                let other = command(kind, BlockId { local: LocalId(8), ..block }, node);
                let mut request = request.clone();
                request.write_chunk.as_mut().unwrap().block = other.put_block.map(|put| *put);
                if !has_outcome(nodes, pipeline, request, false).await {
                    wrong.push(format!("{name} commits another block than its token's"));
                }
            }
            if !has_outcome(nodes, pipeline, request, passes).await {
                wrong.push(format!("{name} with {granted}: expected {passes}"));
            }
        }
    }
    wrong
}

/// Opens a stream on port 9855 with every command and token. Returns those with a wrong outcome.
async fn walk_streams(
    cluster: &Cluster,
    pipeline: &Pipeline,
    datanode: &hdds::DatanodeDetailsProto,
) -> Vec<String> {
    let scm =
        ScmSecurityClient::from_conf(&conf_of(cluster, "dn/127.0.0.1"), Service::Datanode).unwrap();
    let (key, credentials) = (scm.current_secret_key().await.unwrap(), Credentials::default());
    credentials.set_roots(scm.roots().await.unwrap());
    let dialer = Dialer::secure(credentials.client(Peers::Anybody).unwrap());
    let port = datanode.ports.iter().find(|port| port.name == "RATIS_DATASTREAM").unwrap();
    let (address, node) = (format!("127.0.0.1:{}", port.value), &pipeline.nodes[0].uuid);
    let open = async |command: &Request| {
        let request = raft::RaftClientRequestProto {
            rpc_request: Some(raft::RaftRpcRequestProto {
                reply_id: node.clone().into(),
                raft_group_id: Some(ratis::ids::group_to(pipeline.id.0)),
                ..Default::default()
            }),
            message: Some(raft::ClientMessageEntryProto { content: ratis_message(command, &[]) }),
            r#type: None,
        };
        let header = raft::DataStreamPacketHeaderProto {
            client_id: Bytes::copy_from_slice(uuid::Uuid::new_v4().as_bytes()),
            data_length: request.encoded_len() as u64,
            ..Default::default()
        };
        let packet = Packet { header, data: request.encode_to_vec().into() };
        let opened = Relay::connect(&dialer, &address).await.unwrap().exchange(&packet).await;
        opened.map_or_else(|error| error.to_string(), |()| "stream opened".to_owned())
    };
    let block = BlockId { container: ContainerId(3000), local: LocalId(7), bcsid: 0 };
    let (allowed, mut wrong) = (rule("9855", "StreamInit")[0], Vec::new());
    for kind in all::<dn::Type>() {
        for (granted, encoded_token) in tokens(&key, block) {
            let request = Request { encoded_token, ..command(kind, block, node) };
            let cases = match kind {
                dn::Type::StreamInit if granted == allowed => vec![
                    (Request { container_id: 2000, ..request.clone() }, TOKEN_DENIED),
                    (request, "stream opened"),
                ],
                dn::Type::StreamInit => vec![(request, TOKEN_DENIED)],
                _ => vec![(request, "must begin with StreamInit")],
            };
            for (request, expected) in cases {
                let outcome = open(&request).await;
                if !outcome.contains(expected) {
                    wrong.push(format!(
                        "9855 {kind:?} with {granted}: expected {expected}, got {outcome}"
                    ));
                }
            }
        }
    }
    wrong
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_of_scm_and_datanodes_is_allowed_exactly_as_the_manual_says() {
    // The current user runs the final fsck.
    let admins = format!("ozone.administrators=admin,{}", ozone_client::user::current());
    let settings = [
        &admins,
        "ozone.readonly.administrators=auditor",
        "hdds.container.ratis.datastream.enabled=true",
    ];
    let cluster = Cluster::builder().secure().datanodes(1).settings(&settings).start();
    let scm = ScmClient::from_conf(&conf_of(&cluster, "alice"), "alice@KEYS").unwrap();
    let pipeline = scm.list_pipelines().await.unwrap().swap_remove(0);
    let datanode = scm.query_nodes(None, None).await.unwrap().swap_remove(0).node_id;

    let mut wrong = Box::pin(walk_rpc(&cluster, &datanode)).await;
    let pipeline = Pipeline::from_wire(&pipeline).unwrap();
    wrong.extend(Box::pin(walk_streams(&cluster, &pipeline, &datanode)).await);
    wrong.extend(Box::pin(walk_commands(&cluster, &pipeline)).await);
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_call_that_java_ozone_restricts_is_open_to_all_users() {
    let calls = calls();
    for name in RESTRICTED_IN_JAVA.split_whitespace() {
        let call = calls.iter().find(|call| call.name == name).expect(name);
        assert!(!rule(call.port, name).contains(&"all users"), "{name}");
    }
}
