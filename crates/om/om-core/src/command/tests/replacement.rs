use hdds_proto::hdds::KeyValue;
use om_proto::s3::{VERSION_ID, VERSIONING, VERSIONS_ON};

use super::versions::set_bucket;
use super::*;
use crate::FeatureLevel;

fn replace(generation: Option<u64>) -> OmRequest {
    let properties = vec![
        KeyValue { key: VERSION_ID.to_owned(), value: None },
        KeyValue { key: "colour".to_owned(), value: Some("blue".to_owned()) },
    ];
    OmRequest {
        set_key_properties_request: Some(Box::new(SetKeyPropertiesRequest {
            key_args: KeyArgs { expected_data_generation: generation, ..args("a") },
            properties,
            ..Default::default()
        })),
        ..kind(Type::SetKeyProperties)
    }
}

fn stored(om: &Om) -> KeyInfo {
    om.info("a").get_key_info_response.unwrap().key_info.unwrap()
}

#[test]
fn a_replacement_keeps_the_blocks_renews_the_times_and_needs_the_generation() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put("a", 10);
    let before = stored(&om);
    om.now += 1000;
    om.ok(replace(before.update_id));
    let after = stored(&om);
    assert_eq!(after.key_location_list, before.key_location_list);
    assert!(after.modification_time > before.modification_time);
    assert_eq!(crate::rows::key::metadata(&after, "colour"), Some("blue"));
    assert_eq!(om.rejected(replace(before.update_id)).0, Status::AtomicWriteConflict);
    assert_eq!(om.rejected(replace(None)).0, Status::InvalidRequest);
}

#[test]
fn a_replacement_is_rejected_beside_older_members_and_with_versioning() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put("a", 10);
    let request = replace(stored(&om).update_id);
    om.rules.agreed.level = FeatureLevel::BASE;
    assert_eq!(om.rejected(request.clone()).0, Status::NotSupportedOperation);
    om.rules.agreed.level = FeatureLevel::CURRENT;
    om.ok(set_bucket(&[(VERSIONING, VERSIONS_ON)]));
    assert_eq!(om.rejected(request).0, Status::NotSupportedOperation);
}
