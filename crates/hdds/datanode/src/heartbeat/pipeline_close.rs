//! Closes a container through the Raft log of its pipeline.
//!
//! Every member submits the close, but only the leader's submission takes effect. A pipeline may have no leader when SCM's command
//! arrives, and SCM repeats that only after minutes, so each member retries until its replica has closed.

use std::sync::Weak;
use std::time::Duration;

use container_store::ReplicaState;
use hdds_proto::datanode::{CloseContainerRequestProto, ContainerCommandRequestProto, Type};
use hdds_types::ContainerId;
use multiraft::{ClientRequest, GroupId, RaftError};

use crate::node::Services;
use crate::pipeline::message;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The attempts end after five minutes. By then, SCM has repeated its command with the default settings.
const ATTEMPTS_MAX: usize = 300;

/// Submits the close until it succeeds. `token` is SCM's container token, which a secure pipeline verifies as for any client. `services` is
/// weak so that a stopped datanode releases its disks at once.
pub(super) async fn submit(
    services: Weak<Services>,
    group: GroupId,
    id: ContainerId,
    datanode_uuid: String,
    token: Option<String>,
) {
    let request = ContainerCommandRequestProto {
        encoded_token: token,
        cmd_type: Type::CloseContainer.into(),
        trace_id: Some(String::new()),
        container_id: id.0.cast_signed(),
        datanode_uuid,
        close_container: Some(Box::new(CloseContainerRequestProto {})),
        ..ContainerCommandRequestProto::default()
    };
    for attempt in 0..ATTEMPTS_MAX {
        let Some(services) = services.upgrade() else { return };
        let state = services.store.get(id).map(|replica| replica.state());
        if attempt > 0 && state != Some(ReplicaState::Closing) {
            return;
        }
        let request = ClientRequest {
            client: *uuid::Uuid::new_v4().as_bytes(),
            call: 1,
            message: message::encode(&request, &[]),
            context: None,
        };
        match services.raft.write(group, request).await {
            Ok(_) | Err(RaftError::GroupMismatch(_)) => return,
            Err(
                RaftError::NotLeader { .. }
                | RaftError::LeaderNotReady(_)
                | RaftError::SteppingDown(_)
                | RaftError::ResourceUnavailable(_),
            ) => {}
            Err(error) => {
                return tracing::warn!(container = %id, %error, "failed to submit the container close to the pipeline");
            }
        }
        drop(services);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
