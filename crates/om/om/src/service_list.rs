//! `ServiceList`: the Ozone Managers of the service, then SCM.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use hdds_client::addresses::HostPort;
use hdds_proto::hdds::NodeType;
use om_core::command;
use om_proto::{
    FsServerDefaultsProto, OmRequest, OmRoleInfo, ServiceInfo, ServiceListResponse, ServicePort,
    service_port,
};

use crate::ha::Member;
use crate::ha::change::Membership;
use crate::raft_handle::RaftHandle;
use crate::security::Secured;
use crate::settings::Settings;
use crate::submit::encode;

/// `OzoneManagerVersion.ATOMIC_CREATE_IF_NOT_EXISTS`: what clients may ask of this OM.
const OM_VERSION: i32 = 12;

/// The addresses that clients are given.
pub(crate) struct ServiceList {
    pub settings: Arc<Settings>,
    pub raft: Arc<RaftHandle>,
    pub membership: Arc<Membership>,
    pub scm_addresses: Vec<HostPort>,
    /// The bound RPC port, which is set once the RPC server listens.
    pub rpc_port: OnceLock<u16>,
    pub http_port: u16,
    pub https_port: u16,
}

impl ServiceList {
    /// Returns the bound client RPC port, or the configured one before the server listens.
    pub(crate) fn rpc_port(&self) -> u16 {
        self.rpc_port.get().copied().unwrap_or(self.settings.rpc.port)
    }

    /// The members of the HA service, this one first, and SCM.
    pub(crate) fn services(&self) -> Vec<ServiceInfo> {
        use service_port::Type;
        let port =
            |kind: Type, value: u16| ServicePort { r#type: kind.into(), value: value.into() };
        let leader = self.raft.leadership.borrow().leader.as_ref().map(ToString::to_string);
        let info = |member: &Member| {
            let is_self = member.node == self.settings.node;
            // This OM reports its bound ports, not the configured ones.
            let (rpc, http, https) = if is_self {
                (self.rpc_port(), self.http_port, self.https_port)
            } else {
                (member.rpc.port, member.http.port, member.https.port)
            };
            let role = match &leader {
                Some(leader) if *leader == member.node => "LEADER",
                _ if member.is_listener => "LISTENER",
                _ => "FOLLOWER",
            };
            ServiceInfo {
                node_type: NodeType::Om.into(),
                hostname: member.rpc.host.clone(),
                service_ports: vec![
                    port(Type::Ratis, member.ratis_port),
                    port(Type::Rpc, rpc),
                    port(Type::Http, http),
                    port(Type::Https, https),
                ],
                om_role: Some(OmRoleInfo {
                    node_id: member.node.clone(),
                    server_role: role.to_owned(),
                }),
                om_version: Some(OM_VERSION),
                server_defaults: Some(FsServerDefaultsProto {
                    key_provider_uri: self.settings.encryption.path.clone(),
                }),
            }
        };
        let members = self.membership.members();
        let (own, others): (Vec<_>, Vec<_>) =
            members.iter().partition(|member| member.node == self.settings.node);
        let scms = self.scm_addresses.iter().map(|address| ServiceInfo {
            node_type: NodeType::Scm.into(),
            hostname: address.host.clone(),
            service_ports: vec![port(Type::Rpc, address.port)],
            om_role: None,
            om_version: Some(0),
            server_defaults: Some(FsServerDefaultsProto::default()),
        });
        own.into_iter().chain(others).map(info).chain(scms).collect()
    }

    pub(crate) fn respond(&self, request: &OmRequest, secured: Option<&Secured>) -> Bytes {
        let mut reply = command::reply_to(request);
        let ca_certs = secured.map(|secured| secured.security.roots()).unwrap_or_default();
        reply.service_list_response = Some(Box::new(ServiceListResponse {
            service_info: self.services(),
            ca_certificate: ca_certs.first().cloned(),
            ca_certs,
        }));
        encode(&reply)
    }
}
