//! Rows of blocks that clients hold for small keys.

use ozone_db::Batch;

use super::*;
use crate::rules::reserved::{self, ReservationChange};

fn carrying(om: &Om, request: OmRequest, reserve: Option<i64>, release: &[i64]) -> OmRequest {
    let reserve = reserve.map(|local_id| ContainerBlockId { container_id: 1, local_id });
    let change = ReservationChange { reserve, release: release.to_vec() };
    let agreed = Bytes::from([om.rules.agreed.stamp(), change.encoded()].concat());
    assert_eq!(crate::Agreed::from_stamp(&agreed), Some(om.rules.agreed));
    OmRequest { agreed: Some(agreed), ..request }
}

fn unused(om: &Om) -> Vec<i64> {
    let mut found = reserved::abandoned(&om.ns(), |_| false, 10).unwrap();
    found.retain(|reservation| reserved::is_unused(&om.ns(), reservation).unwrap());
    found.iter().map(|reservation| reservation.block.local_id).collect()
}

#[test]
fn a_block_is_reserved_until_an_open_key_has_it() {
    let mut om = Om { log: Some(Vec::new()), ..Om::new() };
    om.ok(carrying(&om, create_volume("vol"), Some(7), &[]));
    om.rejected(carrying(&om, create_volume("vol"), Some(8), &[7]));
    om.flush();
    om.crash();
    assert_eq!(unused(&om), [7]);
    om.ok(create_bucket("vol", "buck", BucketLayoutProto::ObjectStore));
    om.ok(carrying(&om, create_key("key", 1), None, &[7]));
    om.crash();
    assert!(unused(&om).is_empty());
}

#[test]
fn a_reservation_proves_nothing_after_another_version_has_applied_entries() {
    let mut om = Om { log: Some(Vec::new()), ..Om::new() };
    om.ok(carrying(&om, create_volume("vol"), Some(7), &[]));
    om.flush();
    om.index += 2;
    let (mut batch, applied) = (Batch::default(), Applied { term: 1, index: om.index });
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, applied.to_row());
    om.cache.store().write(batch, Durability::Memory).unwrap();
    om.crash();
    om.ok(carrying(&om, create_volume("other"), Some(8), &[]));
    om.flush();
    om.crash();
    assert_eq!(unused(&om), [8]);
}
