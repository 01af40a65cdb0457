//! Row fields that differ between healthy OMs. Digests omit them, because a digest mismatch stops
//! an OM from serving.

use om_proto::fields::{bucket_info, directory_info};
use om_proto::{VolumeInfo, partial};
use prost::Message;

use crate::namespace::At;
use crate::rows::tables;

/// The part of a row that is equal on all members; `None` if that is the whole row.
pub(super) fn part(slot: usize, row: &[u8]) -> Option<Vec<u8>> {
    let without = |number| {
        let field = partial::find_field(row, number)?;
        Some([&row[..field.start], &row[field.end..]].concat())
    };
    if slot == tables::BUCKET.slot {
        // Java Ozone counts deleted directories differently, so this field depends on how long the
        // member ran Java Ozone.
        without(bucket_info::SNAPSHOT_USED_NAMESPACE)
    } else if slot == tables::DIRECTORY.slot {
        // Java Ozone drops a directory's owner in a rename.
        without(directory_info::OWNER_NAME)
    } else if slot == tables::VOLUME.slot {
        // Each member created the S3 volume locally, with its own clock, user and group.
        let volume = VolumeInfo::decode(row)
            .ok()
            .filter(|it| it.object_id() == At::S3_VOLUME.object_id(0))?;
        let shared = VolumeInfo {
            creation_time: None,
            modification_time: None,
            admin_name: String::new(),
            owner_name: String::new(),
            volume_acls: Vec::new(),
            ..volume
        };
        Some(shared.encode_to_vec())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use om_proto::{BucketInfo, DirectoryInfo};

    use super::*;
    use crate::command::volume;
    use crate::namespace::cache::TableCache;
    use crate::rules::Rules;

    fn compared(slot: usize, row: &impl Message) -> Vec<u8> {
        let row = row.encode_to_vec();
        part(slot, &row).unwrap_or(row)
    }

    #[test]
    fn what_java_stores_differently_is_not_compared() {
        let bucket = |used_bytes, snapshot_used_namespace| {
            compared(
                tables::BUCKET.slot,
                &BucketInfo { used_bytes, snapshot_used_namespace, ..Default::default() },
            )
        };
        assert_eq!(bucket(Some(1), None), bucket(Some(1), Some(u64::MAX)));
        assert_ne!(bucket(Some(1), Some(0)), bucket(Some(2), Some(0)));
        let directory = |owner_name| {
            compared(tables::DIRECTORY.slot, &DirectoryInfo { owner_name, ..Default::default() })
        };
        assert_eq!(directory(None), directory(Some("alice".to_owned())));
    }

    #[test]
    fn the_account_that_created_the_s3_volume_is_not_compared() {
        let cache = TableCache::new(Arc::new(ozone_db::MemoryStore::default()));
        let created = |user, group| {
            let rows = volume::s3_volume_rows(&cache, &Rules::default(), user, group, 1).unwrap();
            let row = rows.into_iter().find(|row| row.slot == tables::VOLUME.slot).unwrap();
            part(row.slot, &row.value.unwrap()).unwrap()
        };
        assert_eq!(created("ozone", Some("hadoop")), created("1001", None));
    }
}
