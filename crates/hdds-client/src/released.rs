//! Names from earlier releases, kept so that programs that use them still compile.

use std::sync::Arc;

use hadoop_rpc::sasl::{Rule, ServerSecurity, TokenPasswords};
use hdds_proto::container::{
    GetContainersOnDecomNodeRequestProto, GetContainersOnDecomNodeResponseProto,
};
use hdds_types::PipelineId;
use ozone_config::Configuration;

use crate::raft_group::RaftGroup;
use crate::scm::{ScmClient, ScmError};
use crate::security::{SecurityError, SecuritySettings, Service};
use crate::{Datanodes, Pipeline};

/// The earlier name of [`crate::raft_group`].
pub mod ring {
    pub use crate::raft_group::{
        RaftGroup as Ring, RaftGroupError as RingError, RaftGroupReply as RingReply,
    };
}

impl Datanodes {
    /// The earlier name of [`Self::raft_group`].
    pub fn ring(&self, pipeline: &Pipeline) -> Arc<dyn RaftGroup> {
        self.raft_group(pipeline)
    }

    /// The earlier name of [`Self::forget_raft_group`].
    pub fn forget_ring(&self, pipeline: &Pipeline) {
        self.forget_raft_group(pipeline);
    }

    /// The earlier name of [`Self::install_raft_group`].
    pub fn install_ring(&self, pipeline: PipelineId, group: Arc<dyn RaftGroup>) {
        self.install_raft_group(pipeline, group);
    }
}

impl ScmClient {
    /// The earlier name of [`Self::containers_on_decommissioning_node`].
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn containers_on_leaving_node(
        &self,
        request: GetContainersOnDecomNodeRequestProto,
    ) -> Result<GetContainersOnDecomNodeResponseProto, ScmError> {
        self.containers_on_decommissioning_node(request).await
    }
}

impl SecuritySettings {
    /// The earlier name of [`Self::server_security`].
    ///
    /// # Errors
    /// See [`Self::server_security`].
    pub fn door(
        conf: &Configuration,
        service: Service,
        host: &str,
        rules: &[Rule],
        tokens: Option<Arc<dyn TokenPasswords>>,
    ) -> Result<Option<Arc<ServerSecurity>>, SecurityError> {
        Self::server_security(conf, service, host, rules, tokens)
    }
}
