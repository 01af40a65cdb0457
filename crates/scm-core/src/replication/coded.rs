//! Erasure coded containers, which a Java cluster may have. Their parts are copied whole where a datanode leaves; none is
//! deleted as surplus, and one that is lost waits for a version that can work it out from the others.

use hdds_types::Ec;
use smallvec::SmallVec;

use super::examine::Copies;
use super::{Copying, Health, Kind, Plan, Step};
use crate::Core;
use crate::ledger::Container;
use crate::node::{NodeIndex, Rack};

impl Core {
    pub(super) fn examine_parts(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        let parts = ec.data + ec.parity;
        let is_sound = |index: u32| {
            copies.iter().filter(move |copy| copy.good && u32::from(copy.replica.index) == index)
        };
        let (mut online, mut lost, mut damaged) = (0, 0, 0);
        let (mut leaving, mut resting) = (Vec::new(), Vec::new());
        for index in 1..=parts {
            if is_sound(index).any(|copy| copy.serves()) {
                online += 1;
            } else if is_sound(index).any(|copy| copy.rests()) {
                resting.push(index);
            } else if is_sound(index).next().is_some() {
                leaving.push(index);
            } else {
                lost += 1;
                let index_of = |copy: &&super::examine::Held<'_>| u32::from(copy.replica.index);
                damaged += u32::from(copies.iter().any(|copy| index_of(&copy) == index));
            }
        }
        let readable = parts - lost;
        plan.urgency = u8::try_from(readable.saturating_sub(ec.data)).unwrap_or(u8::MAX - 1);
        plan.health = if readable < ec.data {
            if readable + damaged < ec.data { Health::Missing } else { Health::Unhealthy }
        } else if lost > 0 || !leaving.is_empty() {
            Health::UnderReplicated
        } else {
            Health::Healthy
        };
        if lost > 0 {
            plan.obstacle = Some(
                "an erasure-coded replica is missing, and this version does not support reconstruction yet",
            );
        }
        // Enough of them stay to read it while the others are away, and one more.
        let least = ec.data + self.rules.maintenance_parts_spare;
        let to_copy = (least.saturating_sub(online) as usize).min(resting.len());
        leaving.extend(resting.into_iter().take(to_copy));
        for index in leaving {
            self.copy_part(container, copies, index as u8, plan);
        }
    }

    fn copy_part(&self, container: &Container, copies: &Copies<'_>, index: u8, plan: &mut Plan) {
        let of_index = copies.iter().filter(|copy| copy.replica.index == index && copy.good);
        let sources: SmallVec<[NodeIndex; 3]> =
            of_index.filter(|copy| copy.can_send()).map(|copy| copy.replica.node).collect();
        let orders = self.replication.pending.of(container.id);
        let is_coming = orders.iter().any(|order| order.kind == Kind::Copy && order.index == index);
        if sources.is_empty() || is_coming {
            return;
        }
        let stay = copies.iter().filter(|copy| copy.serves());
        let beside: SmallVec<[Rack; 4]> = stay.map(|copy| copy.node.rack).collect();
        let copying = Copying { sources, index, count: 1, beside, spare: None };
        plan.add(
            Step::Copy(copying),
            "the datanode with this replica index is decommissioning or entering maintenance",
        );
    }
}
