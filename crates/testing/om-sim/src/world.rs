//! What the actions of a run share.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use om_proto::BucketLayoutProto;
use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone_client::acl::AclObject;
use ozone_client::bucket::NewBucket;
use ozone_client::volume::NewVolume;
use ozone_client::{Acl, ClientError, OzoneClient};
use scm_core::rng::Rng;

use crate::actions::Writer;
use crate::cluster::{ADMIN, Cluster, Database};
use crate::observe::ReadCache;
use crate::oracle::{Credential, Oracle};
use crate::step::{Layout, Path, Setup, Slot, Units};

pub const VOLUME: &str = "s3v";
pub const BUCKET: &str = "bucket";
const OWNER: &str = "alice";
pub const READER: &str = "bob";
/// The period of generated data: a prime, so that misplaced chunks and blocks differ.
const PATTERN_BYTES: usize = 251;

pub struct World {
    pub setup: Setup,
    pub cluster: Cluster,
    /// The bucket's owner, who does all writes.
    pub owner: OzoneClient,
    /// The second user, whose access is granted and revoked.
    pub reader: OzoneClient,
    pub admin: OzoneClient,
    /// An administrator who knows that `carol@KEYS` is `carol`.
    pub user_admin: OzoneClient,
    /// The first signature that each credential has produced, which shows whether its secret has changed.
    pub signatures: RefCell<BTreeMap<Credential, Bytes>>,
    /// The open writers that no action is using.
    pub writers: RefCell<BTreeMap<Slot, Writer>>,
    /// The names and ids of uploads.
    pub uploads: RefCell<BTreeMap<Slot, (Path, String)>>,
    pub backups: RefCell<Vec<Database>>,
    /// What a rebuild would restore.
    pub archived: RefCell<Option<Database>>,
    /// The services that are in a round.
    pub running: RefCell<BTreeSet<&'static str>>,
    /// The blocks that an OM restore has left to `fsck --reclaim`.
    pub orphans: RefCell<BTreeSet<i64>>,
    pub reads: RefCell<ReadCache>,
    oracle: RefCell<Oracle>,
}

/// An object, and the ACL entry that lets the second user read it.
pub fn read_access(kind: ObjectType, path: String) -> (AclObject, Acl) {
    let acl = Acl::parse(&format!("user:{READER}:r")).expect("the entry is valid");
    (AclObject { kind, store: StoreType::Ozone, path }, acl)
}

impl World {
    /// A cluster with an empty bucket.
    pub async fn new(setup: Setup) -> Result<Self, ClientError> {
        let cluster = Cluster::new(setup);
        let [owner, reader, admin] = [OWNER, READER, ADMIN].map(|user| cluster.client(user));
        admin
            .create_volume(
                VOLUME,
                NewVolume { owner: Some(OWNER.to_owned()), ..NewVolume::default() },
            )
            .await?;
        let layout = Some(match setup.layout {
            Layout::Fso => BucketLayoutProto::FileSystemOptimized,
            Layout::Obs => BucketLayoutProto::ObjectStore,
            Layout::Legacy | Layout::LegacyPaths => BucketLayoutProto::Legacy,
        });
        owner.create_bucket(VOLUME, BUCKET, NewBucket { layout, ..NewBucket::default() }).await?;
        for (kind, path) in [
            (ObjectType::Volume, format!("/{VOLUME}")),
            (ObjectType::Bucket, format!("/{VOLUME}/{BUCKET}")),
        ] {
            let (object, acl) = read_access(kind, path);
            admin.add_acl(&object, &acl).await?;
        }
        let (writers, uploads, backups, running, orphans, reads, oracle) = Default::default();
        let world = Self {
            setup,
            user_admin: cluster.user_admin(),
            signatures: RefCell::default(),
            cluster,
            owner,
            reader,
            admin,
            writers,
            uploads,
            backups,
            archived: RefCell::default(),
            running,
            orphans,
            reads,
            oracle,
        };
        world.oracle().has_directories = setup.layout == Layout::Fso;
        Ok(world)
    }

    pub fn oracle(&self) -> RefMut<'_, Oracle> {
        self.oracle.borrow_mut()
    }

    /// Returns pseudo-random data, with a new seed for each write.
    pub fn new_data(&self, size: Units) -> Bytes {
        let (mut random, bytes) =
            (Rng::new(self.oracle().next_id()), (size * self.setup.unit_bytes) as usize);
        let pattern: Vec<u8> =
            (0..bytes.min(PATTERN_BYTES)).map(|_| random.next_u64() as u8).collect();
        Bytes::from(pattern.repeat(bytes.div_ceil(PATTERN_BYTES))).slice(..bytes)
    }
}
