//! Draws a run from a seed.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::model::Model;
use crate::step::{
    Action, Api, BucketAcl, Caller, Content, DIRECTORIES, Encryption, FILES, FIRST_PART_BYTES,
    KEYS, Layout, Operation, Properties, Retention, Run, S3_USERS, SNAPSHOTS, Statement, Step,
    USERS, User,
};

const STEPS: usize = 40;
const PREFIXES: [&str; 5] = ["", "", "d/", "d/e/", "secret/"];
/// Empty, in one request, beyond one segment of the cipher, beyond a small block.
const LENGTHS: [usize; 6] = [0, 1, 100, 3000, 65_537, 150_000];

pub fn run(seed: u64) -> Run {
    let mut draw = Draw(StdRng::seed_from_u64(seed));
    let layouts = [Layout::ObjectStore, Layout::Legacy, Layout::FileSystemOptimized];
    let layout = layouts[usize::try_from(seed % 3).unwrap()];
    let has_object_lock = layout != Layout::FileSystemOptimized && draw.one_in(3);
    let mut user_policies: Vec<_> =
        (0..draw.0.random_range(0..4)).map(|_| draw.statement(true)).collect();
    user_policies.push(Statement { user: Some(User::Role), ..draw.broad_allow() });
    let limit = draw.broad_allow();
    let mut run = Run { layout, has_object_lock, user_policies, limit, steps: Vec::new() };
    let mut model = Model::new(&run);
    while run.steps.len() < STEPS {
        let (caller, operation) = match run.steps.len() {
            0 => (Caller::OWNER, draw.bucket_rights()),
            1 if draw.one_in(2) => (Caller::OWNER, Operation::SetVersioning(true)),
            _ => draw.call(&model),
        };
        let step = Step { caller, operation, variation: draw.0.random() };
        let Some(prediction) = model.predict(&step) else { continue };
        // Most requests that are drawn would fail, and the bucket would stay empty.
        if prediction.successes.contains(&true) || draw.one_in(2) {
            model = prediction.next;
            run.steps.push(step);
        }
    }
    run
}

struct Draw(StdRng);

impl Draw {
    fn one_in(&mut self, count: u32) -> bool {
        self.0.random_ratio(1, count)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.0).unwrap()
    }

    fn rarely<T: Copy>(&mut self, one_in: u32, choices: &[T]) -> Option<T> {
        self.one_in(one_in).then(|| self.pick(choices))
    }

    fn name(&mut self) -> &'static str {
        self.rarely(6, &DIRECTORIES).unwrap_or_else(|| self.pick(&FILES))
    }

    /// Mostly a name that is in use.
    fn used_name(&mut self, model: &Model) -> &'static str {
        let used: Vec<_> = model.objects.keys().copied().collect();
        if used.is_empty() || self.one_in(5) { self.name() } else { self.pick(&used) }
    }

    fn any_name(&mut self, model: &Model) -> &'static str {
        if self.one_in(3) { self.used_name(model) } else { self.name() }
    }

    fn content(&mut self) -> Content {
        Content { id: self.0.random(), len: self.pick(&LENGTHS) }
    }

    fn properties(&mut self, model: &Model) -> Properties {
        let modes = [Retention::Governance, Retention::Governance, Retention::Compliance];
        let lock_in = if model.has_object_lock { 8 } else { 100 };
        Properties {
            note: self.rarely(3, &[1, 2, 3]),
            is_tagged: self.one_in(4),
            has_other_tag: false,
            is_public: self.one_in(6),
            encryption: self.rarely(3, &[Encryption::SseS3, Encryption::SseKms, Encryption::SseC]),
            retention: self.rarely(lock_in, &modes),
            has_legal_hold: self.one_in(lock_in),
        }
    }

    fn statement(&mut self, is_of_user: bool) -> Statement {
        use Action as A;
        let allows = self.one_in(2);
        let reads = [A::GetObject, A::GetObjectVersion];
        let needs_tag = self.one_in(8);
        let sets: [&[Action]; 8] = [
            &reads,
            &[A::GetObject, A::ListBucket],
            &[A::PutObject],
            &[A::DeleteObject],
            &[A::DeleteObjectVersion],
            &[A::PutObject, A::DeleteObject, A::DeleteObjectVersion, A::GetObject],
            &[A::PutObjectAcl, A::PutObjectTagging],
            &[A::PutObjectRetention, A::PutObjectLegalHold, A::BypassGovernanceRetention],
        ];
        let actions = if needs_tag { &reads } else { self.pick(&sets) }.to_vec();
        // The comparison reads as Alice.
        let may_name_alice = allows || !actions.contains(&A::GetObject);
        let user = match self.rarely(5, &[None]).unwrap_or_else(|| Some(self.pick(&S3_USERS))) {
            None if is_of_user => Some(User::Bob),
            None | Some(User::Alice) if !may_name_alice => Some(User::Bob),
            user => user,
        };
        let (as_principal, prefix) = (self.one_in(2), self.pick(&PREFIXES));
        let names_link = is_of_user && !allows && self.one_in(4);
        Statement { allows, user, as_principal, actions, prefix, names_link, needs_tag }
    }

    fn broad_allow(&mut self) -> Statement {
        use Action as A;
        let mut actions = vec![
            A::GetObject,
            A::GetObjectVersion,
            A::DeleteObject,
            A::DeleteObjectVersion,
            A::PutObjectAcl,
            A::PutObjectTagging,
            A::PutObjectRetention,
            A::PutObjectLegalHold,
            A::BypassGovernanceRetention,
            A::ListBucket,
        ];
        actions.retain(|_| !self.one_in(3));
        actions.push(A::PutObject);
        Statement::allowing(actions, self.pick(&PREFIXES[..3]))
    }

    fn bucket_rights(&mut self) -> Operation {
        let rights = ["", "r", "rl", "rwl", "rwl", "a"];
        Operation::SetBucketRights([self.pick(&rights), self.pick(&rights)])
    }

    fn call(&mut self, model: &Model) -> (Caller, Operation) {
        let mut caller = Caller {
            user: Some(self.rarely(3, &[User::Alice]).unwrap_or_else(|| self.pick(&USERS))),
            api: self.pick(&[Api::S3, Api::S3, Api::S3, Api::FileSystem, Api::Shell]),
            key: self.pick(&KEYS),
            via_link: self.one_in(3),
        };
        if self.one_in(12) {
            return (Caller::OWNER, self.configuration());
        }
        let operation = match caller.api {
            Api::S3 => self.s3_call(model),
            Api::FileSystem => self.file_system_call(model),
            Api::Shell => self.shell_command(model),
        };
        if caller.api == Api::S3 {
            let role = Some(User::Role);
            caller.user = self.rarely(3, &[None, role, role]).unwrap_or(caller.user);
        }
        (caller, operation)
    }

    fn configuration(&mut self) -> Operation {
        match self.0.random_range(0..14) {
            12 | 13 => Operation::Revoke(self.pick(&S3_USERS)),
            10 | 11 => Operation::Convert { to_replicas: self.one_in(3) },
            0 | 1 => self.bucket_rights(),
            2 | 3 => Operation::SetBucketAcl(self.pick(&[
                BucketAcl::Private,
                BucketAcl::PublicRead,
                BucketAcl::PublicReadWrite,
                BucketAcl::Write(User::Bob),
            ])),
            4..=6 => Operation::SetBucketPolicy(
                (0..self.0.random_range(0..4)).map(|_| self.statement(false)).collect(),
            ),
            7 | 8 => Operation::SetVersioning(self.one_in(2)),
            _ => {
                let (current, noncurrent) =
                    self.pick(&[(true, false), (false, true), (true, true)]);
                let (prefix, needs_tag) = (self.pick(&PREFIXES), self.one_in(3));
                Operation::Expire { prefix, needs_tag, current, noncurrent }
            }
        }
    }

    fn s3_call(&mut self, model: &Model) -> Operation {
        let (name, used) = (self.any_name(model), self.used_name(model));
        let upload = model.uploads.keys().next().copied();
        match (self.0.random_range(0..24), upload) {
            (0..=5, Some(name)) => Operation::CompleteUpload(name),
            (6, Some(name)) => Operation::AbortUpload(name),
            (0..=8, _) => Operation::Put(name, self.content(), self.properties(model)),
            (9 | 10, _) => {
                let mut content = self.content();
                content.len += if self.one_in(3) { FIRST_PART_BYTES } else { 0 };
                Operation::BeginUpload(name, content, self.properties(model))
            }
            (11 | 12, _) => Operation::Copy {
                from: used,
                version: self.rarely(3, &[0, 1, 2]),
                to: name,
                properties: Properties { is_tagged: false, ..self.properties(model) },
            },
            (13 | 14, _) => Operation::Delete(used),
            (15..=17, _) => {
                let (version, bypass) = (self.pick(&[0, 0, 1, 1, 2]), self.one_in(4));
                Operation::DeleteVersion { name: used, version, bypass }
            }
            (18 | 19, _) => {
                let mut entries = vec![(used, self.rarely(3, &[0, 1])), (name, None)];
                entries.push((self.name(), None));
                entries.sort_unstable();
                entries.dedup_by_key(|entry| entry.0);
                Operation::DeleteObjects(entries)
            }
            (20, _) => Operation::SetTagged(used, self.one_in(2)),
            (21, _) => Operation::SetPublic(used, self.one_in(2)),
            (22, _) => Operation::SetLegalHold(used, self.one_in(2)),
            _ => Operation::SetRetention(
                used,
                self.pick(&[Retention::Governance, Retention::Compliance]),
            ),
        }
    }

    fn file_system_call(&mut self, model: &Model) -> Operation {
        let (name, used) = (self.any_name(model), self.used_name(model));
        match self.0.random_range(0..if model.is_tree() { 30 } else { 18 }) {
            18..=22 => Operation::Concat(used, self.pick(&LENGTHS[1..])),
            23..=26 => Operation::Truncate(used, self.pick(&LENGTHS)),
            27.. => Operation::OpenMode(used),
            13..=15 => Operation::Append(used, self.pick(&LENGTHS)),
            16 | 17 => Operation::Replace(used, self.used_name(model)),
            0 | 1 => Operation::Put(name, self.content(), Properties::default()),
            2 => Operation::PutWithHsync(name, self.content()),
            3 => Operation::Delete(used),
            4 => Operation::DeleteRecursively(self.pick(&DIRECTORIES)),
            5 => Operation::MakeDirectory(self.pick(&DIRECTORIES)),
            6..=8 => Operation::Rename(used, self.name()),
            9 => Operation::SetTimes(used),
            _ => Operation::RenameDirectory(self.pick(&DIRECTORIES), self.pick(&DIRECTORIES)),
        }
    }

    fn shell_command(&mut self, model: &Model) -> Operation {
        let (name, used) = (self.any_name(model), self.used_name(model));
        let snapshots: Vec<_> = model.snapshots.keys().copied().chain([SNAPSHOTS[0]]).collect();
        match self.0.random_range(0..24) {
            13..=16 => Operation::CreateSnapshot(self.pick(&SNAPSHOTS)),
            17 => Operation::DeleteSnapshot(self.pick(&snapshots)),
            18..=20 => Operation::RestoreSnapshot(self.pick(&snapshots), None),
            21..=23 => Operation::RestoreSnapshot(self.pick(&snapshots), Some(self.pick(&FILES))),
            0 | 1 => Operation::Put(name, self.content(), Properties::default()),
            11 | 12 => Operation::PutIfUnchanged(used, self.content()),
            2 => Operation::Delete(used),
            3 | 4 => {
                let properties = Properties::default();
                Operation::Copy { from: used, version: None, to: name, properties }
            }
            5 => Operation::Rename(used, self.name()),
            6..=8 => Operation::Rewrite(used),
            _ => Operation::AddKeyAcl(used, self.pick(&USERS), self.pick(&["r", "rd", "a"])),
        }
    }
}
