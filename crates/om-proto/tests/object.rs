//! Parts and sizes of S3 objects.

use hdds_proto::hdds::KeyValue;
use om_proto::object::{self, ENCRYPTION_FORMAT, PART_SIZES, SEGMENT_BYTES, SEGMENTED};
use om_proto::{KeyInfo, KeyLocation, KeyLocationList};

fn key(properties: &[(&str, &str)], blocks: &[(i32, u64)]) -> KeyInfo {
    let pair = |(key, value): &(&str, &str)| KeyValue {
        key: (*key).to_owned(),
        value: Some((*value).to_owned()),
    };
    let block = |&(part, length): &(i32, u64)| KeyLocation {
        length,
        part_number: Some(part),
        ..KeyLocation::default()
    };
    KeyInfo {
        metadata: properties.iter().map(pair).collect(),
        data_size: blocks.iter().map(|block| block.1).sum(),
        key_location_list: vec![KeyLocationList {
            key_locations: blocks.iter().map(block).collect(),
            is_multipart_key: Some(blocks.iter().any(|block| block.0 > 0)),
            ..KeyLocationList::default()
        }],
        ..KeyInfo::default()
    }
}

#[test]
fn consecutive_parts_of_one_size_are_recorded_as_one_run() {
    let parts = [(1, 5), (2, 5), (3, 5), (7, 5), (8, 0)];
    assert_eq!(object::encode_parts(&parts), "1-3:5 7:5 8:0");
    assert_eq!(object::decode_parts("1-3:5 7:5 8:0", "e-5", 20).unwrap(), parts);
}

#[test]
fn recorded_parts_that_do_not_describe_the_object_are_ignored() {
    assert_eq!(object::decode_parts("1-2:5", "e", 10), None);
    let huge = format!("1-2:{}", u64::MAX);
    for text in ["", "1:9", "2:5 1:5", "2-1:5", "0:10", "1:10 2-4000000000:0", "1:x", &huge] {
        assert_eq!(object::decode_parts(text, "e-2", 10), None, "{text}");
    }
}

#[test]
fn a_counter_mode_object_keeps_its_parts_when_its_properties_get_other_blocks() {
    let blocks = [(2, 6), (2, 4), (5, 3)];
    let mut found = key(&[("ETag", "e-2"), ("Encryption-IV", "00")], &blocks);
    object::record_encrypted_parts(&mut found);
    let rewritten = KeyInfo { metadata: found.metadata, ..key(&[], &[(0, 13)]) };
    assert_eq!(object::parts(&rewritten), [(2, 10), (5, 3)]);

    let mut plain = key(&[("ETag", "e-2")], &blocks);
    object::record_encrypted_parts(&mut plain);
    assert_eq!(plain.metadata.len(), 1);
}

#[test]
fn each_stored_size_belongs_to_at_most_one_plaintext_size() {
    for size in [0, 1, SEGMENT_BYTES - 1, SEGMENT_BYTES, SEGMENT_BYTES + 1, 5 << 30] {
        assert_eq!(object::plaintext_size(object::stored_size(size)), Some(size));
    }
    for stored in [1, 32, SEGMENT_BYTES + 33, SEGMENT_BYTES + 64] {
        assert_eq!(object::plaintext_size(stored), None, "{stored}");
    }
}

#[test]
fn the_size_of_an_encrypted_object_is_that_of_its_plaintext() {
    let properties = [("ETag", "e-2"), (ENCRYPTION_FORMAT, SEGMENTED), (PART_SIZES, "1-2:42")];
    assert_eq!(object::size(&key(&properties, &[(0, 84)])), 20);
    assert_eq!(object::size(&key(&[("ETag", "e")], &[(0, 84)])), 84);
}

#[test]
fn a_response_for_a_range_has_its_blocks_their_offset_and_all_parts() {
    const MB: u64 = 1 << 20;
    let limited = |offset, length| {
        let mut found = key(&[("ETag", "e-4")], &[(1, MB), (2, MB), (3, MB), (4, 5)]);
        object::limit_to_range(
            &mut found,
            &KeyLocation { offset, length, ..KeyLocation::default() },
        );
        assert_eq!(object::parts(&found).len(), 4);
        let blocks = found.key_location_list[0].key_locations.iter().map(KeyLocation::part_number);
        (blocks.collect::<Vec<_>>(), found.metadata.last().unwrap().value().parse::<u64>().unwrap())
    };
    assert_eq!(limited(MB, MB), (vec![2], MB));
    assert_eq!(limited(MB - 1, MB + 2), (vec![1, 2, 3], 0));
    assert_eq!(limited(2 * MB + 5, u64::MAX), (vec![3, 4], 2 * MB));
    assert_eq!(limited(object::SUFFIX, 5), (vec![4], 3 * MB));
    assert_eq!(limited(9 * MB, 1), (vec![], 3 * MB + 5));
}
