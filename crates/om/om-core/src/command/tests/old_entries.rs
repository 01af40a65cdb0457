//! Log entries of lower feature levels write the rows that they wrote in the release of data format 4, mistakes included.
//! Otherwise the members of a mixed group, or one that replays its log after an upgrade, would diverge.

use hdds_proto::hdds::{EcReplicationConfig, KeyValue};
use md5::{Digest, Md5};

use super::*;
use crate::FeatureLevel;
use crate::command::server::quota_repair;
use crate::rules::deletion;

const NAMES: [&str; 6] = ["a", "b", "a/a", "a/b", "b/a/a", "b/a"];
const SEEDS: u64 = 30;
const ENTRIES: usize = 150;

/// Logs entries that no leader has checked. The sequence depends only on the seed and on the responses.
struct Log {
    om: Om,
    state: u64,
    /// Requests that finish or repeat earlier ones.
    later: Vec<OmRequest>,
}

impl Log {
    fn new(level: FeatureLevel, seed: u64) -> Self {
        use BucketLayoutProto::{FileSystemOptimized, Legacy, ObjectStore};
        let mut om = Om::with_bucket([FileSystemOptimized, Legacy, ObjectStore][seed as usize % 3]);
        (om.rules.agreed.level, om.rules.agreed.filesystem_paths) = (level, true);
        Self { om, state: seed, later: Vec::new() }
    }

    fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) as usize % end
    }

    fn key_args(&mut self) -> KeyArgs {
        let mut key = args(NAMES[self.below(NAMES.len())]);
        if self.below(4) == 0 {
            let ec =
                EcReplicationConfig { data: 3, parity: 2, codec: "rs".into(), ec_chunk_size: 4 };
            key.set_type(ReplicationType::Ec);
            (key.factor, key.ec_replication_config) = (None, Some(ec));
        }
        key
    }

    /// Opens a key, and returns its client id and the arguments of a commit, which may state a wrong size.
    fn open(&mut self, mut key: KeyArgs) -> (u64, KeyArgs) {
        key.key_locations = (0..self.below(3)).map(|_| self.om.block()).collect();
        let client = self.om.index;
        let body = CreateKeyRequest {
            key_args: key.clone(),
            client_id: Some(client),
            ..Default::default()
        };
        self.log(OmRequest { create_key_request: Some(Box::new(body)), ..kind(Type::CreateKey) });
        key.key_locations.truncate(self.below(6));
        key.key_locations.iter_mut().for_each(|block| block.length = 7);
        key.data_size = Some(7 * key.key_locations.len() as u64 + u64::from(self.below(4) == 0));
        (client, key)
    }

    fn write(&mut self) {
        let key = self.key_args();
        let (client_id, key_args) = self.open(key);
        for hsync in [Some(true), None].into_iter().skip(self.below(2)) {
            let key_args = key_args.clone();
            let body = CommitKeyRequest { key_args, client_id, hsync, ..Default::default() };
            let commit_key_request = Some(Box::new(body));
            self.later.push(OmRequest { commit_key_request, ..kind(Type::CommitKey) });
        }
    }

    fn upload(&mut self) {
        let id = format!("upload{}", self.om.index);
        let key = KeyArgs { multipart_upload_id: Some(id.clone()), ..self.key_args() };
        let mut initiate = kind(Type::InitiateMultiPartUpload);
        initiate.initiate_multi_part_upload_request.get_or_insert_default().key_args = key.clone();
        self.log(initiate);
        for number in [1, 2, 1] {
            let (client_id, key_args) = self.open(KeyArgs {
                is_multipart_key: Some(true),
                multipart_number: Some(number),
                metadata: vec![KeyValue { key: "ETag".into(), value: Some("etag".into()) }],
                ..key.clone()
            });
            let body = Some(Box::new(MultipartCommitUploadPartRequest { key_args, client_id }));
            let part = kind(Type::CommitMultiPartUpload);
            self.later.push(OmRequest { commit_multi_part_upload_request: body, ..part });
        }
        self.later.push(multipart::complete(&key.key_name, &id, &[(1, "etag")]));
        self.later.push(multipart::abort(&key.key_name, &id));
    }

    fn change_bucket(&mut self) {
        let mut bucket = self.om.bucket();
        match self.below(4) {
            0 if bucket.metadata.is_empty() => bucket.is_version_enabled ^= true,
            1 if !bucket.is_version_enabled => {
                let value = Some([s3::VERSIONS_ON, s3::VERSIONS_SUSPENDED][self.below(2)].into());
                bucket.metadata = vec![KeyValue { key: s3::VERSIONING.into(), value }];
            }
            // As for keys that predate usage tracking.
            2 if self.om.rules.agreed.level < FeatureLevel::INTEGRITY => {
                (bucket.used_bytes, bucket.used_namespace) = (Some(0), Some(0))
            }
            _ => (bucket.quota_in_bytes, bucket.quota_in_namespace) = (Some(200), Some(8)),
        }
        self.om.edit(|ns| ns.put_bucket(&bucket));
    }

    fn log(&mut self, mut request: OmRequest) {
        request.s3_authentication = (self.below(2) == 0).then(Box::default);
        let (kind, status) = (request.cmd_type(), self.om.append(request).status());
        let it = self.om.bucket();
        let usage =
            [it.used_bytes, it.used_namespace, it.snapshot_used_bytes, it.snapshot_used_namespace];
        println!("{} {kind:?}: {status:?}, usage {usage:?}", self.om.index);
    }

    fn step(&mut self) {
        let [name, other] = [(); 2].map(|()| NAMES[self.below(NAMES.len())]);
        match self.below(26) {
            0..4 => self.write(),
            4 => self.upload(),
            5 | 6 => self.log(delete_key(name, true)),
            7 => self.log(rename_key(name, other)),
            8 => self.log(rename_key(name, "")),
            9 => self.log(files::create_directory(name)),
            10 => self.change_bucket(),
            11 => {
                let plan = deletion::TreeWalk::default().next(&self.om.ns(), 3).unwrap();
                self.later.extend([plan.clone(), plan].into_iter().flatten().map(files::purge));
            }
            _ if self.later.is_empty() => {}
            _ => {
                let position = self.below(self.later.len().min(2));
                let request = self.later.remove(position);
                self.log(request);
            }
        }
    }
}

/// A digest of all rows after each step of each seed.
fn digest(level: FeatureLevel) -> String {
    let mut digest = Md5::new();
    for seed in 0..SEEDS {
        println!("level {level}, seed {seed}");
        let mut log = Log::new(level, seed);
        for _ in 0..ENTRIES {
            log.step();
            for slot in 0..=tables::PART.slot {
                let mut add = |row: &[u8], value: &[u8]| {
                    digest.update([row, value].concat());
                    std::ops::ControlFlow::Continue(())
                };
                log.om.ns().scan_prefix(slot, b"/", None, &mut add).unwrap();
            }
        }
    }
    hex::encode(digest.finalize())
}

#[test]
fn entries_of_lower_feature_levels_write_the_rows_that_their_release_wrote() {
    // Recorded with the handlers of commit fa10f44a.
    let recorded = [
        "644488ecba90e85b3d9c34215e50c3dc",
        "e4cdb7093cca324059a492492f71ed77",
        "98e1c80dabed1618ebbd9ad2762712ec",
    ];
    let levels = [FeatureLevel::BASE, FeatureLevel::OBJECT_MODEL, FeatureLevel::SNAPSHOTS];
    assert_eq!(levels.map(digest), recorded);
}

#[test]
fn on_the_rows_that_old_entries_left_no_integrity_check_fails_and_a_repaired_usage_stays_exact() {
    for seed in 0..4 * SEEDS {
        println!("seed {seed}");
        let mut log = Log::new(FeatureLevel::BASE, seed);
        (0..ENTRIES / 2).for_each(|_| log.step());
        log.om.rules.agreed.level = FeatureLevel::CURRENT;
        let repair = |om: &Om| quota_repair::plan(&om.ns(), &[]).unwrap();
        let quota_repair_request = Some(Box::new(repair(&log.om)));
        log.om.write_own(OmRequest { quota_repair_request, ..kind(Type::QuotaRepair) });
        for _ in 0..ENTRIES {
            log.step();
            assert_eq!(repair(&log.om).bucket_count, []);
        }
    }
}
