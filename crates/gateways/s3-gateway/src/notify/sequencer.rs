//! The `sequencer` of an event, which orders the changes of one key: the index of the change in the Ozone Manager's log.

use std::collections::HashMap;

use chrono::Utc;
use om_proto::OmRequest;

/// The number that is added to each index. Consumers may hold sequencers of earlier releases, which are nanoseconds since 1970 and below this.
const BASE: u64 = 1 << 62;

/// Formats a sequencer as sixteen hexadecimal digits. Without an index, as under a Java OM, it is the time on this gateway's clock.
pub fn format(index: Option<u64>) -> String {
    let clock = || Utc::now().timestamp_nanos_opt().unwrap_or_default().cast_unsigned();
    format!("{:016X}", index.map_or_else(clock, |index| BASE.saturating_add(index)))
}

/// The log indexes of the changes that one S3 request has made. Only deletions change several keys.
#[derive(Default)]
pub struct LogIndexes {
    deletions: HashMap<String, u64>,
    last: Option<u64>,
}

impl LogIndexes {
    pub fn record(&mut self, request: &OmRequest, index: u64) {
        let single = request.delete_key_request.iter().map(|it| &it.key_args.key_name);
        let batch = request
            .delete_keys_request
            .iter()
            .flat_map(|it| &it.delete_keys)
            .flat_map(|it| &it.keys);
        let versions =
            request.delete_versions_request.iter().flat_map(|it| &it.versions).map(|it| &it.key);
        self.deletions.extend(single.chain(batch).chain(versions).map(|key| (key.clone(), index)));
        self.last = Some(index);
    }

    /// Replaces the index of the last change, unless the Ozone Manager has reported none.
    pub fn backdate(&mut self, index: u64) {
        self.last = self.last.and(Some(index));
    }

    pub fn of(&self, key: &str) -> Option<u64> {
        self.deletions.get(key).copied().or(self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequencers_sort_as_text_and_follow_those_from_a_clock() {
        let all = [None, Some(0), Some(15), Some(16), Some(1 << 54)].map(format);
        assert!(all.is_sorted() && all.iter().all(|it| it.len() == 16), "{all:?}");
    }

    #[test]
    fn each_key_of_a_batch_has_the_index_of_its_own_deletion() {
        let mut indexes = LogIndexes::default();
        for (key, index) in [("a", 9), ("b", 7)] {
            let mut request = OmRequest::default();
            key.clone_into(
                &mut request.delete_key_request.get_or_insert_default().key_args.key_name,
            );
            indexes.record(&request, index);
        }
        assert_eq!([indexes.of("a"), indexes.of("b")], [Some(9), Some(7)]);
    }
}
