//! Draws the steps of a seed. Each seed uses only some features, with weights of its own (swarm testing), so that long
//! chains of rare actions occur.

use std::collections::VecDeque;
use std::sync::LazyLock;

use scm_core::rng::Rng;

use crate::step::Action::{self, *};
use crate::step::{BLOCK_UNITS, Layout, Name, Nth, Path, Replication, Setup, Slot, Step, Units};
use crate::world::World;

const SLOTS: usize = 3;
const SNAPSHOTS_MAX: usize = 3;
const LARGE_UNIT_BYTES: u64 = 256 << 10;
/// The components of paths. There are few, so that actions often use the same path.
/// `a-` sorts between `a` and `a/`. NUL, which only OBS buckets get, exercises the escaping in the rows of snapshots.
const COMPONENTS: [&str; 5] = ["a", "b", "a-", "a\0", "a\0\0"];

/// The first two names are the same user: a short name and a principal.
const USERS: [Name; 3] = ["carol", "carol@KEYS", "dave"];
const ROLES: [Name; 2] = ["reader", "writer"];

/// All paths of up to four components.
static PATHS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let top = Vec::from(COMPONENTS.map(str::to_owned));
    let below = |level: &Vec<String>| {
        Some(level.iter().flat_map(|path| COMPONENTS.map(|it| format!("{path}/{it}"))).collect())
    };
    std::iter::successors(Some(top), below).take(4).flatten().collect()
});

/// The base weight of an action, and the function that draws it, which returns `None` if the action makes no sense in the current state.
type Choice = (usize, fn(&mut Draw<'_>) -> Option<Action>);

/// The features, with the percentage of seeds that use each.
const FEATURES: &[(usize, &[Choice])] = &[
    (100, &[(4, |d| Some(Put(d.target()?, d.size(), d.replication())))]),
    (
        70,
        &[
            (3, |d| Some(Delete(d.existing()?))),
            (1, |d| Some(DeleteBatch(d.existing()?, d.target()?))),
        ],
    ),
    (
        50,
        &[
            (3, |d| Some(Rename(d.existing()?, if d.percent(20) { "" } else { d.target()? }))),
            (1, |d| Some(Move(d.existing()?, d.target()?))),
            (1, |d| {
                Some(MakeDirectory(d.any()?)).filter(|_| d.is(&[Layout::Fso, Layout::LegacyPaths]))
            }),
        ],
    ),
    (
        55,
        &[
            (3, |d| Some(Open(d.slot(), d.target()?))),
            (4, |d| Some(Append(d.slot(), d.file(false)?)).filter(|_| d.is(&[Layout::Fso]))),
            (3, |d| Some(Write(d.writer()?, d.size()))),
            (8, |d| Some(Hsync(d.writer()?, d.size()))),
            (3, |d| Some(Close(d.writer()?))),
            (1, |d| Some(Abandon(d.writer()?))),
        ],
    ),
    (
        50,
        &[
            (4, |d| Some(RecoverAsJava(d.file(true)?)).filter(|_| d.is(&[Layout::Fso]))),
            (5, |d| Some(RecoverLease(d.file(true)?)).filter(|_| d.is(&[Layout::Fso]))),
            (1, |d| d.file(true).map(|_| ExpireLeases)),
        ],
    ),
    (
        25,
        &[
            (2, |d| Some(BeginUpload(d.slot(), d.target()?))),
            (6, |d| Some(UploadPart(d.upload()?, 1 + d.below(3) as u32, d.size()))),
            (3, |d| Some(CompleteUpload(d.upload()?, 1 + d.below(2)))),
            (1, |d| Some(AbortUpload(d.upload()?))),
            (1, |d| d.upload().map(|_| ExpireUploads)),
        ],
    ),
    (
        50,
        &[
            (2, |d| Some(SetVersioning(d.percent(70))).filter(|_| !d.is(&[Layout::Fso]))),
            (2, |d| {
                Some(DeleteVersion(d.below(8)))
                    .filter(|_| d.world.oracle().bucket.versioning.is_some())
            }),
        ],
    ),
    (30, &[(3, |d| Some(Grant(d.existing()?))), (3, |d| Some(Revoke(d.existing()?)))]),
    (
        10,
        &[(1, |d| {
            Some(DenyWrites(d.existing().filter(|path| d.percent(60) && !path.contains('\0'))))
        })],
    ),
    (
        20,
        &[(2, |d| {
            Some(SetQuota(
                d.percent(60).then(|| d.below(4) as Units * d.size()),
                d.percent(30).then(|| d.below(4) as u64),
            ))
        })],
    ),
    (
        65,
        &[
            (3, |d| {
                (d.world.oracle().bucket.snapshots.len() < SNAPSHOTS_MAX).then_some(CreateSnapshot)
            }),
            (2, |d| Some(DeleteSnapshot(d.snapshot()?))),
            (2, |d| {
                Some((d.snapshot()?, d.snapshot()?))
                    .filter(|(from, to)| from != to)
                    .map(|(from, to)| CompareSnapshots(from, to))
            }),
        ],
    ),
    (
        55,
        &[(3, |d| {
            Some(RestoreSnapshot(
                d.snapshot()?,
                if d.percent(70) { "" } else { d.target()? },
                d.percent(60),
            ))
        })],
    ),
    (20, &[(1, |d| Some(SetSchedule(1 + d.below(2) as u32))), (4, |_| Some(FollowSchedule))]),
    (70, &[(3, |_| Some(Reclaim))]),
    (
        40,
        &[
            (2, |d| Some(PurgeDirectories(1 + d.below(3))).filter(|_| d.is(&[Layout::Fso]))),
            (1, |d| Some(PurgeSnapshots(1 + d.below(3)))),
            (1, |d| Some(PurgeKeys(1 + d.below(3)))),
            (1, |_| Some(DeleteBlocks)),
        ],
    ),
    (25, &[(1, |_| Some(ExpireOpenKeys))]),
    (
        30,
        &[
            (3, |d| Some(Convert(d.replication()))),
            (2, |d| Some(Read(d.file(false)?))),
            (1, |_| Some(Wait(3_600))),
        ],
    ),
    (
        40,
        &[
            (2, |d| Some(Backup(d.percent(50)))),
            (2, |_| Some(Archive)),
            (1, |d| d.world.archived.borrow().is_some().then_some(LoseMetadata)),
            (1, |d| Some(RestoreOm(d.backup()?))),
            (4, |d| d.world.cluster.lock().is_on_hold().then_some(Release)),
            (1, |d| d.backup().filter(|_| d.percent(30)).map(|_| Unprotect)),
        ],
    ),
    (40, &[(2, |_| Some(Flush)), (1, |_| Some(Failover)), (1, |_| Some(LoseReply))]),
    (20, &[(2, |d| Some(Repeat(d.below(4))))]),
    (20, &[(1, |_| Some(CloseContainers))]),
    (10, &[(2, |d| Some(RestoreListed(d.snapshot()?)))]),
    (15, &[(2, |d| d.snapshot().map(|_| ExportSnapshots))]),
    (
        20,
        &[
            (4, |d| Some(PutUser(d.pick(USERS.into_iter())?))),
            (2, |d| Some(RemoveUser(d.user()?, d.percent(30)))),
            (2, |d| Some(DenyUser(d.user()?, d.percent(50)))),
            (2, |d| Some(AddKey(d.user()?, d.percent(30)))),
            (2, |d| d.user().map(|_| DisableKey(d.below(8), d.percent(60)))),
            (1, |d| d.user().map(|_| RemoveKey(d.below(8)))),
            (2, |d| Some(PutRole(d.pick(ROLES.into_iter())?))),
            (1, |d| Some(RenewRole(d.role()?))),
            (1, |d| Some(RemoveRole(d.role()?))),
        ],
    ),
    (
        15,
        &[
            (2, |d| Some(BeginPublicUpload(d.slot(), d.target()?))),
            (1, |d| Some(BlockPublicAcls(d.percent(30)))),
        ],
    ),
];

/// The calls of a NameNode, which only an FSO bucket serves.
const INODE_FEATURES: &[(usize, &[Choice])] = &[
    (
        55,
        &[
            (4, |d| Some(CreateInode(d.slot(), d.target()?, d.replication(), d.percent(80)))),
            (4, |d| Some(AppendInode(d.slot(), d.file(false)?))),
            (8, |d| Some(Resume(d.slot(), d.lease()?))),
            (8, |d| {
                let file = d.file(true)?;
                let from = file
                    .rsplit_once('/')
                    .filter(|_| d.percent(30))
                    .map_or(file, |(parent, _)| parent);
                let to = if d.percent(50) { d.sibling(from)? } else { d.target()? };
                d.pick(
                    [
                        Rename(from, to),
                        Move(from, to),
                        RenameInode(from, to, false),
                        RenameInode(from, to, true),
                    ]
                    .into_iter(),
                )
            }),
            (2, |d| Some(AddBlock(d.writer()?))),
            (2, |d| Some(Write(d.writer()?, d.size()))),
            (8, |d| Some(Hsync(d.writer()?, d.size()))),
            (3, |d| Some(Close(d.writer()?))),
            (1, |d| d.lease().map(|_| CloseAbandoned)),
        ],
    ),
    (
        50,
        &[
            (3, |d| Some(Truncate(d.file(false)?, d.size() / 2))),
            (2, |d| Some(TruncateBeforeBlock(d.file(false)?, d.below(4)))),
        ],
    ),
    (
        50,
        &[(5, |d| {
            let target = d.file(false)?;
            Some(Concat(target, d.sibling(target)?, d.sibling(target).filter(|_| d.percent(25))))
        })],
    ),
    (
        45,
        &[
            (4, |d| Some(RenameInode(d.existing()?, d.target()?, d.percent(50)))),
            (1, |d| Some(DeleteInode(d.existing()?))),
        ],
    ),
    (
        40,
        &[
            (3, |d| {
                Some(SetMode(
                    if d.percent(10) { "" } else { d.existing()? },
                    d.below(0o1000) as u32,
                ))
            }),
            (3, |d| Some(SetXattr(d.existing()?, d.percent(75).then(|| d.below(256) as u8)))),
        ],
    ),
    (
        60,
        &[
            (3, |d| Some(SetDirectoryQuota(d.parent()?, d.below(3).saturating_sub(1) as u64))),
            (3, |d| Some(SetDirectorySpaceQuota(d.parent()?, d.below(4) as Units * d.size()))),
        ],
    ),
    (
        40,
        &[
            (2, |d| Some(EnforceModes(d.percent(80)))),
            (3, |d| Some(SetMode(d.existing()?, [0o600, 0o644, 0o700, 0o755][d.below(4)]))),
            (1, |d| Some(SetOwner(d.parent()?))),
            (1, |d| Some(SetAcl(d.existing()?, d.below(8) as u32))),
        ],
    ),
    (50, &[(4, |d| Some(Merge(d.file(false)?))), (4, |d| Some(Merge(d.file(true)?)))]),
];

pub struct Generator<'a> {
    pub setup: Setup,
    random: Rng,
    /// The enabled actions, each repeated as often as its weight.
    choices: Vec<&'static Choice>,
    without: &'a [String],
    steps_left: usize,
    /// The actions that come next, whatever is drawn.
    planned: VecDeque<Action>,
    /// How many of the [`COMPONENTS`] are in use, and the greatest depth of a new path.
    shape: (usize, usize),
    pause_percent: usize,
    resume_percent: usize,
}

impl<'a> Generator<'a> {
    pub fn new(seed: u64, without: &'a [String]) -> Self {
        use Layout::*;
        let mut random = Rng::new(seed);
        let layout = [Fso, Fso, Fso, Fso, Obs, Obs, Legacy, LegacyPaths][random.below(8)];
        let is_large = random.below(50) == 0;
        let mut choices = Vec::new();
        for (percent, actions) in
            FEATURES.iter().chain(INODE_FEATURES.iter().filter(|_| layout == Fso))
        {
            if random.below(100) < *percent {
                for choice in *actions {
                    choices.extend(std::iter::repeat_n(choice, choice.0 << random.below(3)));
                }
            }
        }
        Self {
            setup: Setup { layout, unit_bytes: if is_large { LARGE_UNIT_BYTES } else { 1 } },
            choices,
            without,
            planned: VecDeque::new(),
            steps_left: if is_large { 30 } else { 30 + random.below(70) },
            shape: (
                1 + random.below(if layout == Obs { COMPONENTS.len() } else { 3 }),
                1 + random.below(3),
            ),
            pause_percent: [5, 20, 40][random.below(3)],
            resume_percent: [5, 15, 30][random.below(3)],
            random,
        }
    }

    /// The next step, given the tasks that are half done.
    pub fn next(&mut self, world: &World, tasks: &[Slot]) -> Option<Step> {
        if let Some(action) = self.planned.pop_front() {
            return Some(Step::Do(action));
        }
        self.steps_left = self.steps_left.checked_sub(1)?;
        let mut draw = Draw { world, random: &mut self.random, shape: self.shape };
        if draw.percent(self.resume_percent)
            && let Some(task) = draw.pick(tasks.iter().copied())
        {
            return Some(if draw.percent(50) {
                Step::Finish(task)
            } else {
                Step::Advance(task, 1 + draw.below(4) as u32)
            });
        }
        let action = (0..1_000).find_map(|_| {
            let (_, choice) = self.choices[draw.below(self.choices.len())];
            choice(&mut draw).filter(|action| !self.without.contains(&action.name()))
        })?;
        if matches!(action, RestoreOm(_) | LoseMetadata) && draw.percent(50) {
            // A backup is tested hardest if all that can be freed is freed, before its restore and after it.
            self.planned.extend(world.oracle().bucket.snapshots.iter().map(|_| DeleteSnapshot(0)));
            self.planned.extend([Wait(3_600), Reclaim, action, Release, Unprotect, Reclaim]);
            self.planned.retain(|action| !self.without.contains(&action.name()));
            return self.next(world, tasks);
        }
        if let Some(actions) = draw.around(action).filter(|_| draw.percent(60)) {
            self.planned.extend(actions);
            self.planned.retain(|action| !self.without.contains(&action.name()));
            return self.next(world, tasks);
        }
        if let Merge(path) = action
            && world.oracle().bucket.live.files.get(path).is_some_and(|it| it.stream.is_none())
            && draw.percent(50)
        {
            // The last append stays open in half of the cases, for the merge that is drawn next.
            let slot = draw.slot();
            for _ in 0..5 + draw.below(3) {
                let append =
                    if draw.percent(50) { Append(slot, path) } else { AppendInode(slot, path) };
                self.planned.extend([append, Hsync(slot, 1), Close(slot)]);
            }
            self.planned.pop_back_if(|_| draw.percent(50));
            self.planned.extend(draw.percent(50).then_some(action));
            self.planned.retain(|action| !self.without.contains(&action.name()));
            return self.next(world, tasks);
        }
        if let CreateInode(slot, ..) | AppendInode(slot, _) | Resume(slot, _) = action
            && draw.percent(40)
        {
            // Only the datanodes know of the second hsync in a block.
            self.planned.extend([Hsync(slot, draw.size()), Hsync(slot, 1)]);
            self.planned.retain(|action| !self.without.contains(&action.name()));
        }
        if let Concat(target, source, _) = action
            && !world.oracle().bucket.live.files.contains_key(source)
        {
            self.planned.extend(draw.percent(60).then_some(action));
            return Some(Step::Do(Put(source, draw.size(), world.observed_replication(target))));
        }
        let pause_percent = match action {
            RestoreSnapshot(..) | RecoverLease(_) | RecoverAsJava(_) | Resume(..) | Read(_) => 50,
            SetOwner(_) => 0,
            _ => self.pause_percent,
        };
        let points = match action {
            RestoreSnapshot(..) | Release | Convert(_) | Merge(_) | RemoveUser(..) => 9,
            Put(..) | Hsync(..) | UploadPart(..) | RecoverLease(_) | RecoverAsJava(_) | Reclaim
            | Resume(..) | RestoreListed(_) => 5,
            _ => 2,
        };
        Some(match draw.pick((0..SLOTS as Slot).filter(|slot| !tasks.contains(slot))) {
            Some(slot) if draw.percent(pause_percent) => {
                Step::Begin(slot, draw.below(points) as u32, action)
            }
            _ => Step::Do(action),
        })
    }
}

/// Draws the arguments of an action.
struct Draw<'a> {
    world: &'a World,
    random: &'a mut Rng,
    shape: (usize, usize),
}

fn path_of(name: &str) -> Option<Path> {
    PATHS.iter().map(String::as_str).find(|path| *path == name)
}

impl Draw<'_> {
    /// Surrounds an action that changes the rules with work that began under the old ones.
    fn around(&mut self, action: Action) -> Option<Vec<Action>> {
        let bucket = self.world.oracle().bucket.clone();
        Some(match action {
            SetDirectorySpaceQuota(..) if self.percent(40) => {
                vec![action, Convert(Replication::Three)]
            }
            SetDirectoryQuota(directory, _) | SetDirectorySpaceQuota(directory, _)
                if bucket.snapshots.len() < SNAPSHOTS_MAX =>
            {
                let names = bucket.live.files.keys().chain(&bucket.live.directories);
                let child =
                    self.pick(names.filter(|it| it.starts_with(&format!("{directory}/"))))?;
                let (nth, deletes) = (bucket.snapshots.len(), self.percent(50));
                let restore =
                    self.pick([RestoreSnapshot(nth, "", deletes), RestoreListed(nth)].into_iter())?;
                let deletion = Delete(path_of(child)?);
                if self.percent(30) {
                    vec![action, CreateSnapshot, deletion, ClearDirectoryQuota(directory), restore]
                } else {
                    vec![CreateSnapshot, deletion, action, restore]
                }
            }
            EnforceModes(true) if bucket.snapshots.len() < SNAPSHOTS_MAX => {
                let (file, nth) = (self.file(false)?, bucket.snapshots.len());
                match file.rsplit_once('/').filter(|_| self.percent(60)) {
                    None => vec![SetMode(file, 0o644), CreateSnapshot, action],
                    Some((directory, _)) => vec![
                        action,
                        SetMode(directory, 0o755),
                        CreateSnapshot,
                        SetMode(directory, 0o700),
                        Put(self.sibling(file)?, self.size(), Replication::Three),
                        RestoreSnapshot(nth, "", false),
                    ],
                }
            }
            ExportSnapshots if self.percent(30) => {
                let restore = RestoreSnapshot(self.snapshot()?, "", true);
                vec![action, Archive, LoseMetadata, restore, Release]
            }
            BeginPublicUpload(slot, _) => {
                let (part, complete) = (UploadPart(slot, 1, self.size()), CompleteUpload(slot, 1));
                vec![
                    action,
                    part,
                    BlockPublicAcls(true),
                    complete,
                    BlockPublicAcls(false),
                    complete,
                ]
            }
            SetVersioning(_) if self.is(&[Layout::Obs]) && bucket.versioning.is_none() => {
                let [stem, one, other] =
                    ["a", "a\0", "a\0\0"].map(|path| Put(path, 2, Replication::Three));
                vec![stem, one, other, action, stem, DeleteBatch("a\0", "a\0\0")]
            }
            _ => return None,
        })
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound)
    }

    fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    fn pick<T>(&mut self, from: impl Iterator<Item = T>) -> Option<T> {
        let mut all: Vec<T> = from.collect();
        (!all.is_empty()).then(|| all.swap_remove(self.below(all.len())))
    }

    fn is(&self, layouts: &[Layout]) -> bool {
        layouts.contains(&self.world.setup.layout)
    }

    fn slot(&mut self) -> Slot {
        self.below(SLOTS) as Slot
    }

    fn size(&mut self) -> Units {
        match self.below(10) {
            0 => BLOCK_UNITS * self.below(3) as Units,
            1..=3 => 1 + self.below(3 * BLOCK_UNITS as usize) as Units,
            _ => 2 + self.below(6) as Units,
        }
    }

    fn replication(&mut self) -> Replication {
        let count = if self.world.setup.unit_bytes == LARGE_UNIT_BYTES { 3 } else { 2 };
        [Replication::One, Replication::Three, Replication::Ec][self.below(count)]
    }

    fn any(&mut self) -> Option<Path> {
        let (width, depth) = self.shape;
        let components: Vec<_> =
            (0..=self.below(depth)).map(|_| COMPONENTS[self.below(width)]).collect();
        path_of(&components.join("/"))
    }

    fn existing(&mut self) -> Option<Path> {
        let live = &self.world.oracle().bucket.live;
        path_of(self.pick(live.files.keys().chain(&live.directories))?)
    }

    /// A directory that is not empty.
    fn parent(&mut self) -> Option<Path> {
        Some(self.existing()?.rsplit_once('/')?.0)
    }

    fn target(&mut self) -> Option<Path> {
        if self.percent(25) { self.existing() } else { self.any() }
    }

    fn file(&mut self, is_open: bool) -> Option<Path> {
        let files = &self.world.oracle().bucket.live.files;
        path_of(self.pick(files.iter().filter(|(_, file)| file.stream.is_some() == is_open))?.0)
    }

    /// Another name in the same directory, mostly that of a file.
    fn sibling(&mut self, path: Path) -> Option<Path> {
        let parent = &path[..path.rfind('/').map_or(0, |slash| slash + 1)];
        let names = COMPONENTS[..3]
            .iter()
            .filter_map(|it| path_of(&format!("{parent}{it}")))
            .filter(|it| *it != path);
        let files = &self.world.oracle().bucket.live.files;
        self.pick(names.clone().filter(|it| files.contains_key(*it)))
            .filter(|_| self.percent(70))
            .or_else(|| self.pick(names))
    }

    fn lease(&mut self) -> Option<Nth> {
        self.pick(0..self.world.oracle().open_leases().len())
    }

    fn writer(&mut self) -> Option<Slot> {
        self.pick(self.world.writers.borrow().keys().copied())
    }

    fn upload(&mut self) -> Option<Slot> {
        let (uploads, oracle) = (self.world.uploads.borrow(), self.world.oracle());
        Some(
            *self
                .pick(uploads.iter().filter(|(_, (_, id))| oracle.bucket.uploads.contains_key(id)))?
                .0,
        )
    }

    fn snapshot(&mut self) -> Option<Nth> {
        self.pick(0..self.world.oracle().bucket.snapshots.len())
    }

    fn user(&mut self) -> Option<Name> {
        self.pick(self.world.oracle().bucket.identities.users.iter().copied())
    }

    fn role(&mut self) -> Option<Name> {
        self.pick(self.world.oracle().bucket.identities.roles.keys().copied())
    }

    /// Picks a backup, mostly the newest.
    fn backup(&mut self) -> Option<Nth> {
        let count = self.world.backups.borrow().len();
        if self.percent(60) { count.checked_sub(1) } else { self.pick(0..count) }
    }
}
