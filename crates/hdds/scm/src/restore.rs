//! Recovers the cluster id and SCM id of a `VERSION` file that a power failure left empty or torn.
//!
//! SCM's Raft group id is the cluster id, and its Raft peer id is the SCM id.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use prost::Message;
use ratis_proto::common::LogEntryProto;
use ratis_proto::common::log_entry_proto::LogEntryBody;
use uuid::Uuid;

use crate::storage::{CLUSTER_ID, CLUSTER_PREFIX, SCM_ID};

/// Fills in the ids that `pairs` lacks from a standalone SCM's Raft group in `ratis`. Returns false
/// unless exactly one group matches.
pub fn complete(pairs: &mut BTreeMap<String, String>, ratis: &Path) -> bool {
    let raft_groups: Vec<(Uuid, Uuid)> = raft_groups(ratis)
        .into_iter()
        .filter(|(cluster, scm)| {
            let fits =
                |key: &str, known: String| pairs.get(key).is_none_or(|value| *value == known);
            fits(CLUSTER_ID, format!("{CLUSTER_PREFIX}{cluster}")) && fits(SCM_ID, scm.to_string())
        })
        .collect();
    let [(cluster, scm)] = raft_groups[..] else { return false };
    pairs.insert(CLUSTER_ID.to_owned(), format!("{CLUSTER_PREFIX}{cluster}"));
    pairs.insert(SCM_ID.to_owned(), scm.to_string());
    true
}

/// Returns the group and peer ids of single-member Raft groups whose peer id is a UUID. Older Java
/// Ozone versions keep other daemons' groups in this directory too: an OM's peer id is a name, but
/// a datanode's looks like an SCM's.
fn raft_groups(ratis: &Path) -> Vec<(Uuid, Uuid)> {
    let Ok(entries) = fs::read_dir(ratis) else { return Vec::new() };
    let groups = entries.flatten().filter_map(|entry| {
        let group = entry.file_name().to_str()?.parse().ok()?;
        let [only] = &voters(ratis, group)[..] else { return None };
        Some((group, only.parse().ok()?))
    });
    groups.collect()
}

/// The ids in the last applied configuration of a group; none if that cannot be read.
pub fn voters(ratis: &Path, group: Uuid) -> Vec<String> {
    let stored = fs::read(ratis.join(group.to_string()).join("current/raft-meta.conf")).ok();
    let entry = stored.and_then(|stored| LogEntryProto::decode(stored.as_slice()).ok());
    let Some(LogEntryBody::ConfigurationEntry(members)) = entry.and_then(|it| it.log_entry_body)
    else {
        return Vec::new();
    };
    members.peers.iter().map(|peer| String::from_utf8_lossy(&peer.id).into_owned()).collect()
}
