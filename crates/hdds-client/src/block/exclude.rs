//! What new blocks must avoid, after failures.

use hdds_proto::convert;
use hdds_proto::hdds::ExcludeListProto;
use hdds_types::{ContainerId, PipelineId};

/// One thing to avoid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Exclude {
    /// A datanode, by its UUID.
    Node(String),
    /// A container.
    Container(ContainerId),
    /// A pipeline.
    Pipeline(PipelineId),
}

/// All that a key's writer has found to fail.
#[derive(Clone, Debug, Default)]
pub struct ExcludeList {
    items: Vec<Exclude>,
    /// Datanodes that have not failed, but lagged behind the rest of a block group.
    lagging: Vec<String>,
    /// No block can be allocated without those.
    tolerates_lag: bool,
}

impl ExcludeList {
    /// Remembers one more; repetitions cost nothing.
    pub fn add(&mut self, item: Exclude) {
        if !self.items.contains(&item) {
            self.items.push(item);
        }
    }

    /// Avoids a datanode that lagged, for as long as there are others.
    pub fn add_lagging(&mut self, node: String) {
        self.lagging.push(node);
    }

    /// Stops avoiding datanodes for their lag, after an allocation has failed. True if there were any.
    pub fn tolerate_lag(&mut self) -> bool {
        let had_any = !std::mem::take(&mut self.lagging).is_empty();
        self.tolerates_lag |= had_any;
        had_any
    }

    /// Whether the datanode with this UUID is in it.
    pub fn has_node(&self, uuid: &str) -> bool {
        self.lagging.iter().any(|node| node == uuid)
            || self.items.iter().any(|item| matches!(item, Exclude::Node(node) if node == uuid))
    }

    /// Whether a new block may do without this datanode. SCM allocates an excluded one only if it has no other.
    pub(super) fn may_replace(&self, uuid: &str) -> bool {
        !self.tolerates_lag && !self.has_node(uuid)
    }

    /// Whether nothing has failed.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Whether this pipeline or container is in it.
    pub fn covers(&self, pipeline: PipelineId, container: ContainerId) -> bool {
        self.items.iter().any(|item| match item {
            Exclude::Pipeline(id) => *id == pipeline,
            Exclude::Container(id) => *id == container,
            Exclude::Node(_) => false,
        })
    }

    /// The message for the Ozone Manager.
    pub fn to_wire(&self) -> ExcludeListProto {
        let mut list = ExcludeListProto { datanodes: self.lagging.clone(), ..Default::default() };
        for item in &self.items {
            match item {
                Exclude::Node(id) => list.datanodes.push(id.clone()),
                Exclude::Container(id) => list.container_ids.push(id.0.cast_signed()),
                Exclude::Pipeline(id) => {
                    list.pipeline_ids.push(convert::pipeline_id_proto(*id));
                }
            }
        }
        list
    }
}
