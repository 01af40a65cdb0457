//! The checks of one replica (`ChecksumVerifier`, `BlockExistenceVerifier`, `ContainerStateVerifier`).

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::rc::Rc;

use hdds_client::BlockError;
use hdds_proto::convert;
use hdds_proto::datanode::Result as Code;
use hdds_types::ContainerId;
use ozone_cli::Failure;

use super::cluster::{Cluster, Replica};

/// States in which a container, or a replica, can be read.
const GOOD_STATES: [&str; 4] = ["OPEN", "CLOSING", "QUASI_CLOSED", "CLOSED"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    Checksum,
    BlockExistence,
    ContainerState,
}

impl Check {
    pub fn name(self) -> &'static str {
        match self {
            Self::Checksum => "checksum",
            Self::BlockExistence => "blockExistence",
            Self::ContainerState => "containerState",
        }
    }
}

/// Why a replica did not pass.
pub(super) struct Problem {
    /// False if the check could not be carried out, so the replica may be intact.
    pub completed: bool,
    pub message: String,
}

impl From<BlockError> for Problem {
    fn from(error: BlockError) -> Self {
        let completed = matches!(
            error,
            BlockError::Corrupt { .. }
                | BlockError::Refused { code: Code::NoSuchBlock | Code::ContainerNotFound, .. }
        );
        Self { completed, message: error.to_string() }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self { completed: false, message: failure.to_string() }
    }
}

/// What SCM knows of a container.
struct ContainerStatus {
    state: &'static str,
    /// `None` with the right number of healthy replicas.
    misreplication: Option<String>,
    token: Option<String>,
}

pub(super) struct Checker<'a> {
    pub cluster: Cluster<'a>,
    containers: RefCell<HashMap<ContainerId, Rc<ContainerStatus>>>,
    containers_max: usize,
}

impl<'a> Checker<'a> {
    pub fn new(cluster: Cluster<'a>, containers_max: usize) -> Self {
        Self { cluster, containers: RefCell::default(), containers_max }
    }

    pub async fn run(&self, check: Check, replica: Replica<'_>) -> Result<(), Problem> {
        match check {
            Check::Checksum => self.checksums(replica).await,
            Check::BlockExistence => Ok(self.cluster.block(replica).await.map(drop)?),
            Check::ContainerState => self.container_state(replica).await,
        }
    }

    async fn checksums(&self, replica: Replica<'_>) -> Result<(), Problem> {
        let mut length = 0;
        for chunk in &self.cluster.block(replica).await?.chunks {
            self.cluster.verify_chunk(replica, chunk).await?;
            length += chunk.len;
        }
        // A replica of an erasure-coded block holds only its own cells.
        let expected = replica.location.length;
        if replica.index == 0 && length < expected {
            let message = format!("The replica has {length} of {expected} bytes");
            return Err(Problem { completed: true, message });
        }
        Ok(())
    }

    async fn container_state(&self, replica: Replica<'_>) -> Result<(), Problem> {
        let status = self.status(replica.location.block.container).await?;
        let container = self.cluster.container(replica, status.token.as_deref()).await?;
        let state = container.state().as_str_name();
        let are_good = GOOD_STATES.contains(&state) && GOOD_STATES.contains(&status.state);
        if are_good && status.misreplication.is_none() {
            return Ok(());
        }
        let message = format!(
            "Replica state is {state}, Container state in SCM is {}, {}",
            status.state,
            status.misreplication.as_deref().unwrap_or("HEALTHY")
        );
        Err(Problem { completed: true, message })
    }

    async fn status(&self, id: ContainerId) -> Result<Rc<ContainerStatus>, Failure> {
        if let Some(status) = self.containers.borrow().get(&id) {
            return Ok(Rc::clone(status));
        }
        let failed =
            |error| Failure::new(format!("failed to get container {id} from SCM: {error}"));
        let scm = self.cluster.scm()?;
        let info = scm.get_container(id).await.map_err(failed)?;
        let replicas = scm.get_container_replicas(id).await.map_err(failed)?;
        let ec = info.ec_replication_config.as_ref();
        let required = convert::replication(info.replication_type, info.replication_factor, ec)
            .ok_or_else(|| {
                Failure::new(format!("container {id} has an unknown replication config"))
            })?
            .required_nodes();
        let healthy = replicas.iter().filter(|replica| replica.state != "UNHEALTHY").count();
        let health = match healthy.cmp(&required) {
            Ordering::Less => Some("UNDER_REPLICATED"),
            Ordering::Equal => None,
            Ordering::Greater => Some("OVER_REPLICATED"),
        };
        let status = Rc::new(ContainerStatus {
            state: info.state().as_str_name(),
            misreplication: health
                .map(|health| format!("{health}: {healthy}/{required} healthy replicas")),
            token: self.cluster.container_token(id).await?,
        });
        let mut containers = self.containers.borrow_mut();
        if containers.len() >= self.containers_max {
            containers.clear();
        }
        containers.insert(id, Rc::clone(&status));
        Ok(status)
    }
}
