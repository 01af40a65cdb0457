//! Generates the messages of the block layer.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    proto_build::Messages {
        files: &[
            "hdds.proto",
            "Security.proto",
            "ScmAdminProtocol.proto",
            "ScmServerProtocol.proto",
            "ScmServerSecurityProtocol.proto",
            "ScmSecretKeyProtocol.proto",
            "ScmServerDatanodeHeartbeatProtocol.proto",
            "SCMRatisProtocol.proto",
            "InterSCMProtocol.proto",
            "SCMUpdateProtocol.proto",
            "DatanodeClientProtocol.proto",
            "DiskBalancerProtocol.proto",
            "ReconfigureProtocol.proto",
        ],
        envelopes: &[
            "ContainerCommandRequestProto",
            "ContainerCommandResponseProto",
            "ScmContainerLocationRequest",
            "ScmContainerLocationResponse",
            "SCMBlockLocationRequest",
            "SCMBlockLocationResponse",
            "SCMDatanodeRequest",
            "SCMDatanodeResponse",
            "SCMCommandProto",
        ],
        grpc: &[
            "XceiverClientProtocolService",
            "IntraDatanodeProtocolService",
            "InterSCMProtocolService",
        ],
        ..Default::default()
    }
    .generate()?;
    proto_build::Schemas {
        names: &["archive_locations", "claims", "recovery", "scm_log"],
        elsewhere: &[(".hadoop.hdds", "crate::hdds")],
        shared_bytes: &["scm_log"],
        eq: &[
            "recovery.Cancel",
            "recovery.Describe",
            "recovery.Kept",
            "recovery.Request",
            "recovery.Response",
            "recovery.State",
        ],
        ..Default::default()
    }
    .generate()
}
