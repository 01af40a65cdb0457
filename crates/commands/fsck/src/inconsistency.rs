//! What is wrong within the namespace: how severe it is, and how to repair it.

use om_proto::fsck::{Inconsistency, InconsistencyKind as Kind};
use serde::Serialize;

/// The finding that changes no status, since S3 allows objects from before the default encryption of their bucket.
pub(crate) const UNENCRYPTED_KEY: &str = "UNENCRYPTED_KEY";

/// An inconsistency as a report shows it. It comes from one view of the namespace, so it needs no recheck.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NamespaceFinding {
    pub kind: &'static str,
    pub path: String,
    pub detail: String,
    /// Whether acknowledged data cannot be read.
    pub data_missing: bool,
    pub repair: String,
}

impl From<Inconsistency> for NamespaceFinding {
    fn from(found: Inconsistency) -> Self {
        let path = &found.path;
        let mut names = path.splitn(4, '/').skip(1);
        let [volume, bucket, key] = [(); 3].map(|()| names.next().unwrap_or_default());
        let fso_tree = format!(
            "run `ozone repair om fso-tree --db DIR -v {volume} -b {bucket}` on every stopped OM"
        );
        let of_key = |repair: &str| match om_proto::snapshot::split(key) {
            Some((name, _)) => {
                format!("do not restore this key; it stays until the snapshot {name} is deleted")
            }
            None => repair.to_owned(),
        };
        let (kind, repair) = match found.kind() {
            Kind::ShortKey => (
                "SHORT_KEY",
                of_key(
                    "write it again from its source, restore it from an earlier snapshot, or delete it",
                ),
            ),
            Kind::LongKey => ("LONG_KEY", of_key("compare it with its source, and write it again")),
            Kind::LostTree => (
                "LOST_TREE",
                format!(
                    "their blocks are kept: copy the files from an earlier snapshot, or from a backup that is restored with --inspect. \
                 Then, to delete them permanently, {fso_tree}"
                ),
            ),
            Kind::LostDirectories => ("LOST_TREE", format!("to delete them, {fso_tree}")),
            Kind::DuplicateName => (
                "DUPLICATE_NAME",
                "`ozone sh key rename` moves one of the two to a new name, and the other one stays"
                    .to_owned(),
            ),
            Kind::WrongQuotaUsage => {
                ("WRONG_QUOTA_USAGE", format!("run `ozone repair om quota start --buckets {path}`"))
            }
            Kind::UnencryptedKey => (
                UNENCRYPTED_KEY,
                "to encrypt it, copy it onto itself through S3 with `--sse`".to_owned(),
            ),
            _ => ("INCONSISTENT", "run fsck from the OM's release for details".to_owned()),
        };
        let data_missing = matches!(found.kind(), Kind::ShortKey | Kind::LostTree);
        Self { kind, path: found.path, detail: found.detail, data_missing, repair }
    }
}
