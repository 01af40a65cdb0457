//! The blocks that HDFS clients see. For readers they are equal-sized ranges of a key, and the block token names the key and the range.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hdds_client::Pipeline;
use ozone_client::fs::FileHandle;
use ozone_client::key::Key;
use ozone_daemon::now_ms;
use prost::Message;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::content::{Content, block_id};
use crate::exception::{Class, Result};
use crate::excerpt;
use crate::namespace::{Path, file_id_of, object_id_of};
use crate::ports::DataPorts;
use crate::proto::{Block, BlockGrant, BlockHeader, Datanode, LocatedBlock, LocatedBlocks, Token};
use crate::tokens::{BLOCK_TOKEN_LIFETIME, Purpose};
use crate::users::Users;

pub const POOL: &str = "BP-ozonide";
const DISK: i32 = 1;
/// The most block locations of recently opened files that are cached for their readers.
const LOCATIONS_CACHED_MAX: u64 = 50_000;
/// The most blocks in one response. Clients ask again for the rest while they read.
const LOCATED_MAX: usize = 100_000;
/// The most blocks in a response whose tokens carry an excerpt. Hadoop's readers ask for ten blocks at a time.
const EXCERPTS_MAX: u64 = 1024;
/// The largest excerpt, which must fit a request to the data port in Base64. A block of very many small pieces gets none, and is looked up again.
const EXCERPT_BYTES_MAX: usize = 32 << 10;

pub struct Blocks {
    users: Arc<Users>,
    pub ports: DataPorts,
    /// The files that were opened here, and the locations that reads have had to look up; see [`cache_id`].
    opened: Cache<(String, Bytes), FileHandle, ByBlocks>,
}

#[derive(Clone)]
struct ByBlocks;

impl Weighter<(String, Bytes), FileHandle> for ByBlocks {
    fn weight(&self, _: &(String, Bytes), file: &FileHandle) -> u64 {
        file.key().locations.len() as u64 + 1
    }
}

/// Returns the token of a request if it carries an excerpt, which is in its `service` field.
fn carried(header: &BlockHeader) -> Option<&Token> {
    header.token.as_ref().filter(|it| !it.service.is_empty())
}

/// Returns the key of a cache entry. Tokens without an excerpt share the entry of their file. A token with an excerpt has an entry of its
/// own, which replaces only that excerpt and so never hides a newer one.
fn cache_id(grant: &BlockGrant, header: &BlockHeader) -> (String, Bytes) {
    let mut id = grant.content_id().to_vec();
    if let Some(token) = carried(header) {
        id.extend(grant.start().to_be_bytes());
        id.extend(
            BuildHasherDefault::<DefaultHasher>::new().hash_one(&token.service).to_be_bytes(),
        );
    }
    (grant.user().to_owned(), id.into())
}

fn has_block(file: &FileHandle, grant: &BlockGrant) -> bool {
    grant.start().checked_add(grant.length()).is_some_and(|end| end <= file.length())
}

/// The replicas of the byte at `position`.
fn replicas_at(file: &FileHandle, position: u64) -> Option<&Pipeline> {
    let mut end = 0;
    let stored = file.key().locations.iter().find(|location| {
        end += location.length;
        position < end
    });
    stored?.pipeline.as_deref()
}

impl Blocks {
    pub fn located(
        &self,
        id: u64,
        (start, length): (u64, u64),
        datanodes: Vec<Datanode>,
        grant: &BlockGrant,
    ) -> LocatedBlock {
        let tokens = self.users.tokens.as_ref();
        let expiry = tokens.map(|_| now_ms() + BLOCK_TOKEN_LIFETIME.as_millis() as u64);
        let identifier = Bytes::from(BlockGrant { expiry, ..grant.clone() }.encode_to_vec());
        let password =
            tokens.map(|tokens| tokens.password(Purpose::Block, &identifier)).unwrap_or_default();
        LocatedBlock {
            block: Block { pool: POOL.to_owned(), id, generation: 1, length: Some(length) },
            offset: start,
            is_corrupt: false,
            token: Token {
                identifier,
                password,
                kind: "OZONIDE_BLOCK".to_owned(),
                service: String::new(),
            },
            is_cached: vec![false; datanodes.len()],
            storage_types: vec![DISK; datanodes.len()],
            storage_ids: datanodes.iter().map(|node| format!("DS-{}", node.id.uuid)).collect(),
            datanodes,
        }
    }

    /// Verifies the token of an operation on the data port, and returns what it allows.
    pub fn grant(&self, header: &BlockHeader) -> Result<BlockGrant> {
        let token = header.token.clone().unwrap_or_default();
        let is_valid = |grant: &BlockGrant| {
            self.users.tokens.as_ref().is_none_or(|tokens| {
                tokens.is_signed(Purpose::Block, &token) && now_ms() < grant.expiry()
            })
        };
        let grant = BlockGrant::decode(token.identifier.clone()).ok().filter(is_valid);
        grant.ok_or_else(|| Class::InvalidToken.with("The block token is invalid or expired"))
    }

    pub fn new(users: Arc<Users>, ports: DataPorts) -> Self {
        let opened =
            Cache::with_weighter(LOCATIONS_CACHED_MAX as usize / 2, LOCATIONS_CACHED_MAX, ByBlocks);
        Self { users, ports, opened }
    }

    /// The blocks of a file that overlap a range.
    pub async fn locate(
        &self,
        caller: (&str, SocketAddr),
        path: &Path,
        offset: u64,
        length: u64,
    ) -> Result<LocatedBlocks> {
        self.locate_with(caller, path, (offset, length), EXCERPTS_MAX).await
    }

    fn excerpt(
        &self,
        file: &FileHandle,
        (start, length): (u64, u64),
        token: &Token,
    ) -> Option<String> {
        let plain = excerpt::encode(file.key().excerpt(start, length)?);
        let plain = Some(plain).filter(|it| it.len() <= EXCERPT_BYTES_MAX)?;
        Some(BASE64_STANDARD.encode(match &self.users.tokens {
            Some(tokens) => tokens.seal(&token.identifier, plain)?,
            None => plain,
        }))
    }

    fn key_in(&self, token: &Token) -> Option<Key> {
        let carried = BASE64_STANDARD.decode(&token.service).ok()?;
        excerpt::decode(match &self.users.tokens {
            Some(tokens) => tokens.open(&token.identifier, &carried)?,
            None => carried.into(),
        })
    }

    async fn locate_with(
        &self,
        (user, client): (&str, SocketAddr),
        path: &Path,
        (offset, length): (u64, u64),
        excerpts: u64,
    ) -> Result<LocatedBlocks> {
        let file = self.users.namespace(user).open(path).await?;
        let without_blocks = LocatedBlocks {
            file_length: file.length(),
            is_under_construction: file.key().is_hsynced(),
            // If this were false, the client would ask a datanode for the length, although `file_length` includes all synced data.
            is_last_complete: true,
            ..LocatedBlocks::default()
        };
        file.key().check_readable()?;
        file.key().check_size_is_exact()?;
        if file.length() == 0 {
            return Ok(without_blocks);
        }
        let (content, ports) = (Content::of(&file), self.ports.for_reader(client).await?);
        let (content_id, size) = (content.id(), self.users.view.block_bytes);
        let block = |index: u64| {
            let range = (index * size, size.min(file.length() - index * size));
            let replicas = self.ports.follow_replicas().then(|| replicas_at(&file, range.0));
            let datanodes = ports.of_block(replicas.flatten(), client);
            let is_served_elsewhere = self.ports.follow_replicas() || datanodes.len() > 1;
            let has_excerpt = is_served_elsewhere && index.saturating_sub(offset / size) < excerpts;
            let grant = BlockGrant {
                user: Some(user.to_owned()),
                path: Some(path.text.clone()),
                file_id: Some(file_id_of(file.object_id())),
                content_id: Some(content_id.clone()),
                start: Some(range.0),
                length: Some(range.1),
                ..BlockGrant::default()
            };
            let mut block =
                self.located(content.block_id(index, range.0), range, datanodes, &grant);
            if has_excerpt {
                block.token.service = self.excerpt(&file, range, &block.token).unwrap_or_default();
            }
            block
        };
        let mut end = offset.saturating_add(length.max(1)).min(file.length());
        // The Go client asks for the length in the status of an open file, which lags within the last stored block.
        let last_stored = file.key().locations.last().map_or(0, |it| it.length);
        if file.key().is_hsynced() && offset == 0 && end > file.length().saturating_sub(last_stored)
        {
            end = file.length();
        }
        let indexes = if offset < end { offset / size..end.div_ceil(size) } else { 0..0 };
        let blocks: Vec<_> = indexes.take(LOCATED_MAX).map(block).collect();
        let last_index = (file.length() - 1) / size;
        let listed = blocks.last().filter(|it| it.offset == last_index * size).cloned();
        let last = Some(listed.unwrap_or_else(|| block(last_index)));
        if matches!(self.ports, DataPorts::Own(_)) {
            self.opened.insert((user.to_owned(), content_id), file);
        }
        Ok(LocatedBlocks { blocks, last, ..without_blocks })
    }

    /// Returns the blocks of a file in a listing. If the user cannot open the file, they name the port `any`, and serve only for planning splits.
    pub async fn outline(
        &self,
        caller: (&str, SocketAddr),
        path: &Path,
        length: u64,
        any: Option<&Datanode>,
    ) -> LocatedBlocks {
        if any.is_some()
            && length > 0
            && let Ok(blocks) = self.locate_with(caller, path, (0, length), 0).await
        {
            return blocks;
        }
        let size = self.users.view.block_bytes;
        let block = |index: u64| {
            let range = (index * size, size.min(length - index * size));
            self.located(
                block_id(path.text.as_bytes(), index),
                range,
                any.into_iter().cloned().collect(),
                &BlockGrant::default(),
            )
        };
        let blocks: Vec<_> = (0..length.div_ceil(size)).take(LOCATED_MAX).map(block).collect();
        LocatedBlocks {
            file_length: length,
            last: blocks.last().cloned(),
            blocks,
            is_under_construction: false,
            is_last_complete: true,
        }
    }

    /// Caches the locations that a read had to look up. Its client has seen no error, and continues with the old token.
    pub fn remember(&self, grant: &BlockGrant, header: &BlockHeader, key: &Key) {
        let needed = match carried(header) {
            Some(_) => key.excerpt(grant.start(), grant.length()),
            None => Some(key.clone()),
        };
        if let Some(key) = needed {
            self.opened.insert(cache_id(grant, header), self.handle(grant, key));
        }
    }

    fn handle(&self, grant: &BlockGrant, key: Key) -> FileHandle {
        self.users.namespace(grant.user()).fs.file_of(key, object_id_of(grant.file_id()))
    }

    /// Returns the file of a block that any gateway may have located. `grant` comes from the token in `header`.
    pub async fn file_of(&self, grant: &BlockGrant, header: &BlockHeader) -> Result<FileHandle> {
        if grant.user.is_none() || grant.path.is_none() || grant.content_id.is_none() {
            return Err(Class::Io.with("The block token is not for a read"));
        }
        let known = self.opened.get(&cache_id(grant, header));
        let known = known.or_else(|| Some(self.handle(grant, self.key_in(carried(header)?)?)));
        if let Some(file) = known.filter(|it| has_block(it, grant)) {
            return Ok(file);
        }
        let file = self.look_up(grant).await?;
        self.remember(grant, header, file.key());
        Ok(file)
    }

    /// Opens the file of a block again, by its path or else by its id.
    pub async fn look_up(&self, grant: &BlockGrant) -> Result<FileHandle> {
        let (namespace, path) = (self.users.namespace(grant.user()), grant.path());
        let open = |text| async {
            let file = Some(namespace.open(&Path { text, is_raw: false }).await?);
            let file = file.filter(|file| {
                Content::of(file).starts_with(grant.content_id()) && has_block(file, grant)
            });
            file.ok_or_else(|| {
                Class::Io.with(format!("{path} was replaced while it was being read"))
            })
        };
        match open(path.to_owned()).await {
            Ok(file) => Ok(file),
            Err(error) => open(namespace.path_of(grant.file_id()).await.map_err(|_| error)?).await,
        }
    }
}
