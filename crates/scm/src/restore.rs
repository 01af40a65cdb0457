//! A `VERSION` file that a power cut left empty or torn: cluster and SCM are named elsewhere, too.
//!
//! The Raft group of an SCM has the id of its cluster, and its member that of the SCM.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use prost::Message;
use ratis_proto::common::LogEntryProto;
use ratis_proto::common::log_entry_proto::LogEntryBody;
use uuid::Uuid;

use crate::storage::{CLUSTER_ID, CLUSTER_PREFIX, SCM_ID};

/// Fills in what `pairs` lacks from the one ring of a lone SCM below `ratis`. False when that says nothing, or
/// not for sure.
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

/// Groups of one member whose id is a UUID. Older versions of Ozone keep those of other daemons there as well:
/// Ozone Managers have names instead, but a datanode's cannot be told from an SCM's.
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
