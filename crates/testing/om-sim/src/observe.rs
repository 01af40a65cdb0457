//! Lists and reads the bucket, its snapshots and its versions, as clients do.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use bytes::Bytes;
use om_proto::inode::{Empty, Entry, Names, Query, Question, Quota, property};
use om_proto::{
    KeyArgs, KeyInfo, ListKeysRequest, ListStatusRequest, OmRequest, OmResponse, Status, Type,
};
use ozone_client::ClientError;
use ozone_client::key::Key;
use ozone_client::key::versions::Version;
use prost::Message;

use crate::actions::request;
use crate::cluster::{ADMIN, config_of};
use crate::oracle::{self, Attributes, NULL_VERSION, Seen, SeenFile};
use crate::step::{Layout, Replication};
use crate::world::{BUCKET, READER, VOLUME, World};

/// A page size that is larger than any listing in a run.
const PAGE_ROWS: u32 = 1_000;

/// The results of earlier reads. A key is read again only if its row or one of its blocks has changed.
#[derive(Default)]
pub struct ReadCache {
    files: BTreeMap<String, (KeyInfo, Read)>,
    versions: BTreeMap<(String, String), (Key, Read)>,
}

struct Read {
    file: SeenFile,
    /// The local id of each block, with its last change.
    blocks: Vec<(i64, u64)>,
}

/// Returns the space that `length` bytes take with the replicas or the parity of a key.
fn replicated(key: &Key, length: u64) -> u64 {
    const CELL: u64 = 1 << 20;
    match key.summary.replication.map_or(0, |it| it.required_nodes() as u64) {
        5 => length + 2 * (length / (3 * CELL) * CELL + (length % (3 * CELL)).min(CELL)),
        replicas => length * replicas,
    }
}

fn stored_bytes(key: &Key, size: u64) -> u64 {
    match key.summary.replication.map(|it| it.required_nodes()) {
        // Each block group ends with a stripe of its own, which after a concat may be partial.
        Some(5) => key.locations.iter().map(|it| replicated(key, it.length)).sum(),
        _ => replicated(key, size),
    }
}

fn quota_of(directory: &KeyInfo) -> Option<oracle::Quota> {
    let stored = directory.metadata.iter().find(|it| it.key == property::QUOTA)?;
    let Quota { names, bytes } = Quota::parse(stored.value());
    let [names, bytes] = [names, bytes].map(|limit| limit.map(i64::cast_unsigned));
    Some(oracle::Quota { directory: directory.object_id(), names, bytes })
}

impl World {
    /// Observes the bucket, or with `root` as `.snapshot/NAME/` a snapshot.
    pub async fn observe(&self, root: &str) -> Result<Seen> {
        let (mut seen, mut waiting) = (Seen::default(), vec![root.to_owned()]);
        while let Some(directory) = waiting.pop() {
            for (info, is_directory) in self.list(&directory)? {
                let name = info.key_name[root.len()..].trim_end_matches('/').to_owned();
                let listed = if self.setup.layout == Layout::Fso {
                    &name
                } else {
                    &info.key_name[root.len()..]
                };
                let acl =
                    info.acls.iter().map(|it| (it.name.clone(), it.rights.to_vec())).collect();
                let (modified, owner) = (info.modification_time, info.owner_name().to_owned());
                let permission = info
                    .metadata
                    .iter()
                    .find(|it| it.key == property::PERMISSION)
                    .and_then(|it| it.value.clone());
                seen.attributes
                    .insert(listed.to_owned(), Attributes { modified, owner, permission, acl });
                if is_directory {
                    seen.quotas.extend(quota_of(&info).map(|quota| (name.clone(), quota)));
                    waiting.extend((self.setup.layout == Layout::Fso).then_some(info.key_name));
                    seen.directories.insert(name);
                } else {
                    let path = info.key_name.clone();
                    let mut file = self.observe_file(info).await?;
                    // Readability is not cached, because it also depends on the modes of the directories above.
                    file.is_readable = match self.enforces_modes() {
                        true => self.lets_reader_in(&path).await?,
                        false => self.setup.layout == Layout::Fso && file.is_shared == Some(true),
                    };
                    seen.files.insert(name, file);
                }
            }
        }
        Ok(seen)
    }

    /// Lists whole rows, as Java clients do: the children of a directory, or all keys of a flat bucket.
    fn list(&self, path: &str) -> Result<Vec<(KeyInfo, bool)>> {
        let (volume_name, bucket_name) = (VOLUME.to_owned(), BUCKET.to_owned());
        let listing = if self.setup.layout == Layout::Fso {
            let key_args = KeyArgs {
                volume_name,
                bucket_name,
                key_name: path.to_owned(),
                ..KeyArgs::default()
            };
            let body =
                ListStatusRequest { key_args, num_entries: PAGE_ROWS.into(), ..Default::default() };
            OmRequest { list_status_request: Some(Box::new(body)), ..request(Type::ListStatus) }
        } else {
            let (prefix, count) = (Some(path.to_owned()), Some(PAGE_ROWS.cast_signed()));
            let body = ListKeysRequest { volume_name, bucket_name, prefix, count, start_key: None };
            OmRequest { list_keys_request: Some(Box::new(body)), ..request(Type::ListKeys) }
        };
        let reply = OmResponse::decode(self.cluster.lock().read(ADMIN, &listing, false))?;
        ensure!(reply.status() == Status::Ok, "failed to list {path}: {}", reply.message());
        let statuses = reply.list_status_response.unwrap_or_default().statuses.into_iter();
        let keys = reply.list_keys_response.unwrap_or_default().key_info.into_iter().map(|key| {
            let is_directory = key.key_name.ends_with('/');
            (key, is_directory)
        });
        Ok(statuses
            .filter_map(|it| Some((it.key_info?, it.is_directory == Some(true))))
            .chain(keys)
            .collect())
    }

    async fn observe_file(&self, info: KeyInfo) -> Result<SeenFile> {
        let name = info.key_name.clone();
        if let Some(file) = self.cached(self.reads.borrow().files.get(&name), &info) {
            return Ok(file);
        }
        let mut read =
            self.read(self.admin.key(VOLUME, BUCKET, &name, false).await?, info.data_size).await;
        read.file.is_shared = Some(match self.enforces_modes() {
            true => info.acls.iter().any(|it| it.name == READER && it.rights.starts_with(&[1])),
            false => self.lets_reader_in(&name).await?,
        });
        (read.file.id, read.file.inode) = match self.observe_inode(&name).await {
            Err(error) if error.status() == Some(Status::FeatureNotEnabled) => (0, None),
            found => found.map(|(entry, xattr)| (entry.id, Some((entry.mode, xattr))))?,
        };
        let file = read.file.clone();
        self.reads.borrow_mut().files.insert(name, (info, read));
        Ok(file)
    }

    fn enforces_modes(&self) -> bool {
        self.oracle().bucket.enforces_modes
    }

    async fn lets_reader_in(&self, name: &str) -> Result<bool, ClientError> {
        match self.reader.stored_key(VOLUME, BUCKET, name, false).await {
            Err(error) if error.status() == Some(Status::PermissionDenied) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// The replication config with which a file was last seen.
    pub fn observed_replication(&self, name: &str) -> Replication {
        let stored = self
            .reads
            .borrow()
            .files
            .get(name)
            .map(|(info, _)| om_core::replication::of_stored(info));
        [Replication::One, Replication::Ec]
            .into_iter()
            .find(|it| Some(config_of(*it)) == stored)
            .unwrap_or(Replication::Three)
    }

    pub async fn entry(&self, name: &str) -> Result<Entry, ClientError> {
        let query = Query::new(VOLUME, BUCKET, name, Question::Status(Empty {}));
        Ok(self.admin.read_inode(query).await?.entries.remove(0))
    }

    async fn observe_inode(&self, name: &str) -> Result<(Entry, Option<u8>), ClientError> {
        let query = Query::new(VOLUME, BUCKET, name, Question::Xattrs(Names::default()));
        let xattrs = self.admin.read_inode(query).await?.xattrs;
        Ok((self.entry(name).await?, xattrs.first().map(|it| it.value()[0])))
    }

    /// All versions and delete markers.
    pub async fn list_versions(&self) -> Result<Vec<Version>> {
        Ok(self.admin.list_versions(VOLUME, BUCKET, "", ("", ""), PAGE_ROWS).await?.0)
    }

    /// Reads the versions that have data.
    pub async fn observe_versions(
        &self,
        versions: Vec<Version>,
    ) -> Result<BTreeMap<(String, String), SeenFile>> {
        let mut seen = BTreeMap::new();
        for Version { id, key: listed, is_marker } in versions {
            let name = (listed.summary.name.clone(), id);
            if is_marker || name.0.ends_with('/') {
                continue;
            }
            if self.cached(self.reads.borrow().versions.get(&name), &listed).is_none() {
                let (version, _) = self.admin.key_version(VOLUME, BUCKET, &name.0, &name.1).await?;
                let read = self.read(version.key, listed.summary.data_size).await;
                self.reads.borrow_mut().versions.insert(name.clone(), (listed, read));
            }
            let file = self.reads.borrow().versions[&name].1.file.clone();
            seen.insert(name, file);
        }
        Ok(seen)
    }

    fn cached<T: PartialEq>(&self, entry: Option<&(T, Read)>, listed: &T) -> Option<SeenFile> {
        let ((known, read), servers) = (entry?, self.cluster.lock());
        let is_fresh = known == listed
            && read.blocks.iter().all(|(id, at)| servers.blocks.last_change(*id) == *at);
        is_fresh.then(|| read.file.clone())
    }

    async fn read(&self, key: Key, size: u64) -> Read {
        let ids = key.locations.iter().map(|it| it.block.local.0.cast_signed());
        let blocks = ids.map(|id| (id, self.cluster.lock().blocks.last_change(id))).collect();
        let file = SeenFile {
            size,
            stored_bytes: stored_bytes(&key, size),
            is_open: key.is_hsynced(),
            replicated_size: replicated(&key, size),
            is_shared: None,
            is_readable: false,
            id: 0,
            inode: None,
            blocks: key
                .locations
                .iter()
                .map(|it| (it.block.local.0.cast_signed(), it.length))
                .collect(),
            version: key
                .metadata
                .get(om_proto::s3::VERSION_ID)
                .map_or(NULL_VERSION, String::as_str)
                .to_owned(),
            data: self.read_data(key).await.map_err(|error| error.to_string()),
        };
        Read { file, blocks }
    }

    pub async fn read_data(&self, key: Key) -> Result<Bytes, ClientError> {
        let (size, mut data) = (key.summary.data_size, Vec::new());
        let mut reader = self.admin.read(key, 0, size).await?;
        while let Some(piece) = reader.next().await? {
            data.extend_from_slice(&piece);
        }
        Ok(data.into())
    }
}
