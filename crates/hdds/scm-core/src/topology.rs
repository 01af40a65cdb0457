//! The network topology of the datanodes: racks under one root, and sorting by distance
//! (`NetworkTopologyImpl`).

use std::collections::BTreeMap;

use hdds_proto::hdds::{ChildrenMap, DatanodeDetailsProto, InnerNode, NetworkNode, NodeTopology};
use hdds_types::DatanodeId;
use hdds_types::network::{DEFAULT_RACK, Schema};

use crate::{Core, convert};

const ROOT_LEVEL: u32 = 1;

/// An inner node of the topology tree, with its child nodes and the datanodes directly below it.
#[derive(Default)]
struct Subtree<'a> {
    below: BTreeMap<&'a str, Subtree<'a>>,
    nodes: Vec<&'a DatanodeDetailsProto>,
}

impl<'a> Subtree<'a> {
    fn add(&mut self, location: &'a str, node: &'a DatanodeDetailsProto) {
        let parts = location.split('/').filter(|part| !part.is_empty());
        let subtree = parts.fold(self, |subtree, part| subtree.below.entry(part).or_default());
        subtree.nodes.push(node);
    }

    /// Encodes this subtree. `location` is the path of its parent.
    fn to_proto(&self, name: &str, location: &str, level: u32, schema: &Schema) -> InnerNode {
        let path = match (name, location) {
            ("", _) => "/".to_owned(),
            (name, "/") => format!("/{name}"),
            (name, location) => format!("{location}/{name}"),
        };
        let inner: Vec<_> = self
            .below
            .iter()
            .map(|(name, subtree)| (*name, subtree.to_proto(name, &path, level + 1, schema)))
            .collect();
        let below: u32 = inner.iter().filter_map(|(_, subtree)| subtree.num_of_leaves).sum();
        let leaves = self.nodes.iter().map(|details| ChildrenMap {
            network_name: details.network_name.clone(),
            network_node: Some(NetworkNode {
                datanode_details: Some((*details).clone()),
                inner_node: None,
            }),
        });
        let subtrees = inner.into_iter().map(|(name, subtree)| ChildrenMap {
            network_name: Some(name.to_owned()),
            network_node: Some(NetworkNode { datanode_details: None, inner_node: Some(subtree) }),
        });
        InnerNode {
            node_topology: Some(NodeTopology {
                name: Some(name.to_owned()),
                location: Some(location.to_owned()),
                cost: Some(schema.cost((level - ROOT_LEVEL) as usize)),
                level: Some(level),
            }),
            num_of_leaves: Some(below + self.nodes.len() as u32),
            children_map: subtrees.chain(leaves).collect(),
        }
    }
}

impl Core {
    /// The tree of racks and datanodes that are not dead.
    pub fn cluster_tree(&self) -> InnerNode {
        let mut root = Subtree::default();
        for node in self.nodes.iter() {
            if node.health != hdds_types::NodeHealth::Dead {
                root.add(node.location(), &node.details);
            }
        }
        root.to_proto("", "", ROOT_LEVEL, &self.rules.network)
    }

    /// Returns the positions of `members`, nearest to the client first, with equal distances in
    /// random order. `rack` is the client's location if it does not run on a datanode.
    pub fn member_order(
        &mut self,
        client: &str,
        rack: &str,
        members: &[DatanodeDetailsProto],
    ) -> Vec<u32> {
        let here = self.nodes.by_address(client);
        let same = here.map(|node| node.id);
        let rack = here.map_or(rack, |node| node.location());
        let distances: Vec<u32> = members
            .iter()
            .map(|member| match convert::datanode_id(member) {
                id if id.is_some() && id == same => 0,
                _ => self.rules.network.distance(rack, location(member)),
            })
            .collect();
        let mut order: Vec<u32> = (0..members.len() as u32).collect();
        self.rng.shuffle(&mut order);
        order.sort_by_key(|at| distances.get(*at as usize));
        order
    }

    /// Registered datanodes of these ids, from near to far as seen from a client.
    pub fn sort_datanodes(
        &mut self,
        client: &str,
        rack: &str,
        ids: &[String],
    ) -> Vec<DatanodeDetailsProto> {
        let ids = ids.iter().filter_map(|text| text.parse::<DatanodeId>().ok());
        let nodes: Vec<DatanodeDetailsProto> =
            ids.filter_map(|id| self.nodes.details(id).map(|d| (**d).clone())).collect();
        let order = self.member_order(client, rack, &nodes);
        order.into_iter().filter_map(|at| nodes.get(at as usize).cloned()).collect()
    }
}

fn location(member: &DatanodeDetailsProto) -> &str {
    member.network_location.as_deref().unwrap_or(DEFAULT_RACK)
}

#[cfg(test)]
mod tests {
    use hdds_types::network::DEFAULT_RACK;

    use crate::Rules;
    use crate::test_world::{World, details, node_id};

    #[test]
    fn the_tree_has_a_rack_below_the_root_as_java_builds_it() {
        let mut world = World::new(Rules::default());
        assert_eq!(world.core.cluster_tree().num_of_leaves, Some(0));
        world.register(1);
        let mut deep = details(2);
        deep.network_location = Some("/dc/rack".to_owned());
        world.register_with(2, deep, Vec::new());
        let tree = world.core.cluster_tree();
        assert_eq!(tree.num_of_leaves, Some(2));
        let level = |number| world.core.nodes.details(node_id(number)).unwrap().level;
        assert_eq!((level(1), level(2)), (Some(3), Some(4)));
        let racks: Vec<_> = tree
            .children_map
            .iter()
            .map(|child| child.network_node.as_ref().unwrap().inner_node.as_ref().unwrap())
            .collect();
        let subtree = |at: usize| {
            let topology = racks[at].node_topology.as_ref().unwrap();
            (topology.name.as_deref(), topology.location.as_deref(), topology.level)
        };
        assert_eq!(subtree(0), (Some("dc"), Some("/"), Some(2)));
        assert_eq!(subtree(1), (Some("default-rack"), Some("/"), Some(2)));
        let leaf = racks[1].children_map[0].network_node.as_ref().unwrap();
        assert_eq!(leaf.datanode_details.as_ref().unwrap().host_name, "dn1");
    }

    #[test]
    fn the_client_s_own_datanode_comes_first_then_its_rack() {
        let mut world = World::new(Rules::default());
        for number in 1..=3 {
            let mut located = details(number);
            let rack = if number == 3 { "/far" } else { "/near" };
            located.network_location = Some(rack.to_owned());
            world.register_with(number, located, Vec::new());
        }
        let ids: Vec<String> = [3, 1, 2].iter().map(|n| node_id(*n).to_string()).collect();
        let sorted = world.core.sort_datanodes("10.0.0.2", DEFAULT_RACK, &ids);
        let hosts: Vec<&str> = sorted.iter().map(|node| node.host_name.as_str()).collect();
        assert_eq!(hosts, ["dn2", "dn1", "dn3"]);
        assert_eq!(world.core.sort_datanodes("elsewhere", DEFAULT_RACK, &ids).len(), 3);
        // A client that is no datanode has a rack, too.
        assert_eq!(world.core.sort_datanodes("10.9.9.9", "/far", &ids)[0].host_name, "dn3");
    }
}
