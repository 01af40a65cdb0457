//! The network topology: racks as paths below one root, and the distances between them.

/// The rack of a machine that has no configured location.
pub const DEFAULT_RACK: &str = "/default-rack";

/// The layers of the network topology above the machines, such as root and rack.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Schema {
    /// The cost of crossing a topology node in each layer, from the root down to the racks.
    pub costs: Vec<u32>,
}

impl Default for Schema {
    fn default() -> Self {
        Self { costs: vec![1, 1] }
    }
}

fn places(rack: &str) -> impl Iterator<Item = &str> {
    rack.split('/').filter(|place| !place.is_empty())
}

/// Returns the number of components in a rack's path, which is its depth below the root.
pub fn depth(rack: &str) -> usize {
    places(rack).count()
}

impl Schema {
    /// Returns the cost of crossing a topology node at `depth` below the root; 1 if the schema has
    /// no such layer.
    pub fn cost(&self, depth: usize) -> u32 {
        self.costs.get(depth).copied().unwrap_or(1)
    }

    /// Whether the rack's path has exactly one component for each layer below the root.
    pub fn fits(&self, rack: &str) -> bool {
        depth(rack) + 1 == self.costs.len()
    }

    /// Returns the distance between machines in two racks: the sum of the costs from each rack up
    /// to their closest common ancestor (`NetworkTopologyImpl.getDistanceCost`).
    pub fn distance(&self, one: &str, other: &str) -> u32 {
        let shared = places(one).zip(places(other)).take_while(|(one, other)| one == other).count();
        let crossed = (shared..=depth(one)).chain(shared..=depth(other));
        crossed.map(|depth| self.cost(depth)).fold(0, u32::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_are_as_far_apart_as_the_place_that_both_are_in_is_high() {
        let sites = Schema { costs: vec![10, 0, 1] };
        assert_eq!(sites.distance("/dc1/rack1", "/dc1/rack2"), 2);
        assert_eq!(sites.distance("/dc1/rack1", "/dc2/rack1"), 22);
        let distance = |one, other| Schema::default().distance(one, other);
        assert_eq!(distance("/rack1", "/rack1/"), 2);
        assert_eq!(distance("/rack1", "/rack2"), 4);
        assert_eq!(distance("/dc1/rack1", "/dc1/rack2"), 4);
        assert_eq!(distance("/dc1/rack1", "/dc2/rack1"), 6);
        assert_eq!(distance("/dc1/rack1", DEFAULT_RACK), 5);
    }
}
