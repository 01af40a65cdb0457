//! Port 9861: datanode registration and heartbeats (`StorageContainerDatanodeProtocol`).

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hadoop_rpc::server::{CallContext, Placement, Protocol, RpcError};
use hdds_proto::claims::{Claim, LogCommits, Stage, Verdict};
use hdds_proto::hdds::{
    ContainerReportsProto, DatanodeDetailsProto, KeyValue, ScmDatanodeRequest, ScmDatanodeResponse,
    ScmHeartbeatRequestProto, ScmHeartbeatResponseProto, ScmRegisterRequestProto,
    ScmRegisteredResponseProto, ScmVersionResponseProto, Status, Type,
};
use hdds_types::node::{CLUSTER_LAYOUT, PACKS_SMALL_BLOCKS};
use hdds_types::{ContainerId, DatanodeId};
use prost::Message;
use scm_core::container::{REPLICAS_PER_STEP, named_containers};
use scm_core::node::{HeartbeatAnswer, Machine};
use scm_core::{Core, convert};

use super::{Service, admission, decode, need, permanent_error};

/// The software version in the `GetVersion` response.
const SOFTWARE_VERSION: u32 = 1;
/// The longest time a heartbeat response is delayed for a new pipeline. It is well below the
/// datanodes' 5 s timeout.
const PIPELINE_WAIT: Duration = Duration::from_secs(1);

/// Requests larger than this many bytes are handled in a separate task, off the connection.
const LONG_REPORT_BYTES: usize = 64 << 10;

/// The RPC handler for datanode registration and heartbeats.
pub struct DatanodeProtocol(pub Service);

#[async_trait]
impl Protocol for DatanodeProtocol {
    fn methods(&self) -> &'static [&'static str] {
        &["submitRequest"]
    }

    fn placement(&self, _method: &str, request: &Bytes) -> Placement {
        if request.len() > LONG_REPORT_BYTES { Placement::Task } else { Placement::Connection }
    }

    async fn call(
        &self,
        context: CallContext,
        _method: &str,
        bytes: Bytes,
    ) -> Result<Bytes, RpcError> {
        let request: ScmDatanodeRequest = decode(bytes.clone())?;
        let kind = super::command_type(request.cmd_type)?;
        self.0.authorize(crate::authorization::datanodes(kind), &context).await?;
        let _call = self.0.calls.datanode.begin(request.cmd_type);
        let mut response = ScmDatanodeResponse {
            cmd_type: request.cmd_type,
            trace_id: request.trace_id,
            success: Some(true),
            status: Status::Ok.into(),
            ..ScmDatanodeResponse::default()
        };
        let mut verdict = Verdict::default();
        match Type::try_from(request.cmd_type) {
            Ok(Type::GetVersion) => {
                response.get_version_response = Some(Box::new(self.version()));
                let claim: Claim = decode(bytes)?;
                if let Some(details) = &claim.datanode {
                    let caller = admission::caller(&context, details, claim.stage())?;
                    verdict = admission::verdict(&self.0.shared, &caller).await;
                }
            }
            Ok(Type::Register) => {
                let register = need(request.register_request)?;
                let details = &register.extended_datanode_details.datanode_details;
                let peer = self.require_owner(&context, details).await?.ip;
                self.0.shared.with(|core, _| core.remember_om_services(request.om_services));
                response.register_response = Some(Box::new(self.register(&register, &peer).await?));
            }
            Ok(Type::SendHeartbeat) => {
                let heartbeat = need(request.send_heartbeat_request)?;
                let sender = self.require_owner(&context, &heartbeat.datanode_details).await?;
                let LogCommits { commits } = decode(bytes)?;
                let id =
                    convert::datanode_id(&heartbeat.datanode_details).ok_or_else(no_datanode)?;
                self.0.shared.with(|core, _| core.note_log_commits(id, commits));
                response.send_heartbeat_response =
                    Some(Box::new(self.heartbeat(id, heartbeat, &sender).await?));
                response.om_services = self.0.shared.read(Core::om_services);
            }
            Err(_) => {
                let text = format!("unknown command type {}", request.cmd_type);
                return Err(permanent_error(text));
            }
        }
        let mut encoded = response.encode_to_vec();
        encoded.extend(verdict.encode_to_vec());
        Ok(encoded.into())
    }
}

impl DatanodeProtocol {
    async fn require_owner(
        &self,
        context: &CallContext,
        details: &DatanodeDetailsProto,
    ) -> Result<Machine, RpcError> {
        let caller = admission::caller(context, details, Stage::Serving)?;
        admission::require_owner(&self.0.shared, caller).await
    }

    fn version(&self) -> ScmVersionResponseProto {
        let read =
            |core: &Core| (core.identity.clone(), core.began_here(), core.ledger.layout_version());
        let (identity, began_here, layout) = self.0.shared.read(read);
        let pair = |key: &str, value: String| KeyValue { key: key.to_owned(), value: Some(value) };
        ScmVersionResponseProto {
            software_version: SOFTWARE_VERSION,
            keys: vec![
                pair("scmUuid", identity.scm_id),
                pair("clusterID", identity.cluster_id),
                pair(PACKS_SMALL_BLOCKS, began_here.to_string()),
                pair(CLUSTER_LAYOUT, layout.to_string()),
            ],
        }
    }

    async fn register(
        &self,
        request: &ScmRegisterRequestProto,
        peer: &str,
    ) -> Result<ScmRegisteredResponseProto, RpcError> {
        let details = &request.extended_datanode_details.datanode_details;
        let host = &details.host_name;
        // A datanode that repeats what an SCM has assigned also has a network name.
        let stated = details
            .network_location
            .clone()
            .filter(|it| details.network_name.is_none() && it.starts_with('/'));
        let rack = self.0.racks.of_datanode(peer, host, stated).await;
        if !self.0.shared.with(|core, _| core.rules.network.fits(&rack)) {
            tracing::warn!(
                host,
                rack,
                "the datanode's network location does not match ozone.scm.network.topology.schema.file; it is accepted, but a Java SCM would reject it"
            );
        }
        let registration =
            self.0.shared.with(|core, now| core.register(request, Some(peer), Some(rack), now));
        let registration = registration.ok_or_else(no_datanode)?;
        if registration.rejection.is_none()
            && let Some(id) =
                convert::datanode_id(&request.extended_datanode_details.datanode_details)
        {
            self.take_full_report(id, &request.container_report);
        }
        match registration.rejection {
            Some(reason) => {
                tracing::warn!(datanode = %registration.response.datanode_uuid, reason, "datanode registration rejected")
            }
            None => {
                tracing::info!(datanode = %registration.response.datanode_uuid, address = peer, "datanode registered")
            }
        }
        Ok(registration.response)
    }

    async fn heartbeat(
        &self,
        id: DatanodeId,
        request: ScmHeartbeatRequestProto,
        sender: &Machine,
    ) -> Result<ScmHeartbeatResponseProto, RpcError> {
        let respond = |answer: HeartbeatAnswer| ScmHeartbeatResponseProto {
            datanode_uuid: id.to_string(),
            commands: answer.commands,
            term: answer.term,
        };
        let registered = self.0.shared.read(|core| core.nodes.details(id).cloned());
        let registered = registered.map(|details| Machine::new(&details, &details.ip_address));
        if let Some(old) = registered.filter(|old| !old.has_address_of(sender)) {
            tracing::info!(datanode = %id, %old, new = %sender, "the address of a datanode has changed");
            return Ok(respond(self.0.shared.read(Core::request_registration)));
        }
        if let Some(report) = &request.container_report {
            self.take_full_report(id, report);
        }
        self.0.shared.with(|core, now| core.heartbeat(&request, now));
        drop(request);
        self.wait_for_pipeline(id).await;
        let mut answer = self.0.shared.with(|core, _| core.take_commands(id));
        if let Some(security) = &self.0.security {
            // A Java datanode presents the container token to the pipeline leader when it closes
            // the container.
            for command in &mut answer.commands {
                if let Some(close) = &command.close_container_command_proto {
                    let container = ContainerId(close.container_id.max(0).cast_unsigned());
                    let token = security.container_token(&self.0.secrets, container);
                    command.encoded_token = Some(hdds_security::token::encode(&token));
                }
            }
        }
        Ok(respond(answer))
    }

    fn take_full_report(&self, id: DatanodeId, report: &ContainerReportsProto) {
        let named = named_containers(report);
        self.0.shared.with(|core, _| core.drop_unnamed_replicas(id, &named));
        for step in report.reports.chunks(REPLICAS_PER_STEP) {
            self.0.shared.with(|core, now| core.take_replicas(id, step, now));
        }
        self.0.calls.container_reports.inc();
    }

    /// Writes begin or resume sooner when the response already carries the pipelines that this heartbeat made
    /// possible. One member suffices: it adds the Raft group to the others.
    async fn wait_for_pipeline(&self, id: DatanodeId) {
        let mut changes = self.0.shared.changes();
        let wait = async {
            while self.0.shared.read(|core| core.awaits_pipeline(id)) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        // A timeout is harmless: the next heartbeat returns the commands.
        let _ = tokio::time::timeout(PIPELINE_WAIT, wait).await;
    }
}

pub(super) fn no_datanode() -> RpcError {
    permanent_error("the request has no datanode id")
}
