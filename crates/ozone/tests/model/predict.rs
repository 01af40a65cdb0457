//! What each operation does to the model, as `docs/s3/gateway.md` and `docs/s3/versions.md` say it.

use crate::access::{Access, Resource};
use crate::model::{Model, Object, Versioning, parents};
use crate::step::{
    Action, Age, Api, Caller, Content, Encryption, Layout, Operation, Properties, Retention, Step,
    User,
};

pub struct Prediction {
    /// Whether the request succeeds; for `DeleteObjects`, each of its entries.
    pub successes: Vec<bool>,
    pub next: Model,
    /// The request may also be denied, and then changes nothing.
    pub may_be_denied: bool,
}

/// Whether a request succeeds; `None` where the manual does not say what it does.
type Outcome = Option<bool>;

impl Model {
    /// `None` for a step that is skipped: what it names is gone, or its result is not specified.
    pub fn predict(&self, step: &Step) -> Option<Prediction> {
        let mut request =
            Request { caller: step.caller, next: self.clone(), access: Access::Allowed };
        if let Operation::DeleteObjects(entries) = &step.operation {
            return request.delete_objects(entries);
        }
        let is_usable = step.caller.api != Api::FileSystem || self.layout != Layout::ObjectStore;
        let succeeds =
            request.apply(&step.operation)? && is_usable && request.access != Access::Denied;
        Some(Prediction {
            successes: vec![succeeds],
            may_be_denied: request.access == Access::Unspecified,
            next: if succeeds { request.next } else { self.clone() },
        })
    }

    /// Whether a caller gets the data of a version.
    pub fn read_access(&self, caller: Caller, name: &str, version: Option<Age>) -> Access {
        let resource = self.resource(name, version);
        let action = if version.is_some() { Action::GetObjectVersion } else { Action::GetObject };
        match resource {
            Resource::Object(_, object)
                if caller.user.is_some()
                    || object.properties.encryption != Some(Encryption::SseKms) =>
            {
                self.access(caller, &[action], resource)
            }
            _ => Access::Denied,
        }
    }
}

/// The actions that a write with these properties needs.
fn write_actions(properties: Properties) -> Vec<Action> {
    let actions = [
        (Action::PutObject, true),
        (Action::PutObjectTagging, properties.is_tagged || properties.has_other_tag),
        (Action::PutObjectAcl, properties.is_public),
        (Action::PutObjectRetention, properties.retention.is_some()),
        (Action::PutObjectLegalHold, properties.has_legal_hold),
    ];
    actions.into_iter().filter_map(|(action, is_needed)| is_needed.then_some(action)).collect()
}

/// A request under way. Its changes count only if it succeeds.
struct Request {
    caller: Caller,
    next: Model,
    access: Access,
}

impl Request {
    fn apply(&mut self, operation: &Operation) -> Outcome {
        use Operation as O;
        match *operation {
            O::Put(name, content, properties) => self.put(name, content, properties),
            O::PutWithHsync(name, content) => self.put(name, content, Properties::default()),
            O::PutIfUnchanged(name, content) => {
                self.next.current(name)?;
                self.put(name, content, Properties::default())
            }
            O::Append(name, length) => self.resize(name, |old| old + length),
            O::Concat(name, length) => self.concat(name, length),
            O::Truncate(name, length) => self.resize(name, |old| old.saturating_sub(length)),
            O::OpenMode(name) => self.change(name, Action::PutObjectAcl, |_| true),
            O::Replace(from, to) => self.replace(from, to),
            O::CreateSnapshot(name) | O::DeleteSnapshot(name) | O::RestoreSnapshot(name, _) => {
                self.snapshot_command(operation, name)
            }
            O::BeginUpload(name, content, properties) => {
                self.begin_upload(name, content, properties)
            }
            O::CompleteUpload(name) => self.complete_upload(name),
            O::AbortUpload(name) => self.abort_upload(name),
            O::Copy { from, version, to, properties } => self.copy((from, version), to, properties),
            O::Delete(name) => self.delete(name),
            O::DeleteVersion { name, version, bypass } => {
                self.delete_version(name, version, bypass)
            }
            O::DeleteObjects(_) => unreachable!(),
            O::DeleteRecursively(directory) => self.delete_recursively(directory),
            O::MakeDirectory(directory) => self.make_directory(directory),
            O::Rename(from, to) => self.rename(from, to),
            O::RenameDirectory(from, to) => self.rename_directory(from, to),
            O::Rewrite(name) => self.rewrite(name),
            O::SetTimes(name) => self.change(name, Action::PutObjectAcl, |it| !it.is_locked(false)),
            O::SetTagged(name, is_tagged) => {
                self.change(name, Action::PutObjectTagging, |object| {
                    (object.properties.is_tagged, object.properties.has_other_tag) =
                        (is_tagged, !is_tagged);
                    true
                })
            }
            O::SetPublic(name, is_public) => self.change(name, Action::PutObjectAcl, |object| {
                object.properties.is_public = is_public;
                true
            }),
            O::SetLegalHold(name, is_on) => {
                let has_lock = self.next.has_object_lock;
                self.change(name, Action::PutObjectLegalHold, |object| {
                    object.properties.has_legal_hold = is_on;
                    has_lock
                })
            }
            O::SetRetention(name, mode) => {
                let has_lock = self.next.has_object_lock;
                self.change(name, Action::PutObjectRetention, |object| {
                    let before: Option<Retention> = object.properties.retention.replace(mode);
                    has_lock && before.is_none_or(|before| before == mode)
                })
            }
            O::AddKeyAcl(name, user, rights) => self.change(name, Action::PutObjectAcl, |object| {
                object.rights[user as usize].push_str(rights);
                true
            }),
            _ => Some(self.configure(operation)),
        }
    }

    fn configure(&mut self, operation: &Operation) -> bool {
        let model = &mut self.next;
        match *operation {
            Operation::SetBucketRights([bob, carol]) => model.bucket_rights = ["a", bob, carol, ""],
            Operation::SetBucketAcl(acl) => model.bucket_acl = acl,
            Operation::SetBucketPolicy(ref statements) => {
                model.bucket_policy.clone_from(statements)
            }
            Operation::Convert { to_replicas } => model.has_erasure_coding |= !to_replicas,
            Operation::Revoke(_) => {}
            _ if model.is_tree() => return false,
            Operation::SetVersioning(true) => model.versioning = Versioning::Enabled,
            Operation::SetVersioning(false) if model.has_object_lock => return false,
            Operation::SetVersioning(false) => model.versioning = Versioning::Suspended,
            Operation::Expire { prefix, needs_tag, current, noncurrent } => {
                model.expire(prefix, needs_tag, current, noncurrent);
            }
            _ => unreachable!(),
        }
        true
    }

    fn needs(&mut self, actions: &[Action], name: &str, version: Option<Age>) {
        let access = self.next.access(self.caller, actions, self.next.resource(name, version));
        self.access = self.access.min(access);
    }

    /// A file system looks at a path before it changes it.
    fn looks_up(&mut self, name: &str) {
        if self.caller.api == Api::FileSystem {
            let resource = self.next.resource(name, None);
            let access = self.next.access(self.caller, &[Action::GetObject], resource);
            self.access = self.access.min(access.incidental());
            // A directory without an object has the ACL of its first entry.
            let directory = format!("{}/", name.trim_end_matches('/'));
            let first = self.next.below(&directory).next();
            if let Some(first) = first.filter(|_| self.next.layout == Layout::Legacy) {
                let entry = self.next.resource(first, None);
                let access = self.next.access(self.caller, &[Action::GetObject], entry);
                self.access = self.access.min(access.incidental());
            }
        }
    }

    /// Whether the name is that of a file for this API, which is all that it is used for outside S3.
    fn is_plain(&self, name: &'static str) -> bool {
        let is_ambiguous = self.next.layout == Layout::Legacy && self.next.is_obstructed(name);
        match self.caller.api {
            Api::S3 => true,
            Api::Shell => !name.ends_with('/'),
            Api::FileSystem => !name.ends_with('/') && !is_ambiguous,
        }
    }

    fn user(&self) -> User {
        self.caller.user.unwrap_or(User::Alice)
    }

    /// An object as the caller would create it, which they need the right for.
    fn create(&mut self, name: &str, content: Content, properties: Properties) -> Object {
        let (actions, new) = (write_actions(properties), Resource::New(name));
        self.access = self.access.min(self.next.access(self.caller, &actions, new));
        let runs_as_owner = self.next.runs_as_owner(self.caller, &actions, new);
        Object::new(
            content,
            properties,
            self.user(),
            if runs_as_owner { User::Alice } else { self.user() },
        )
    }

    fn can_store(&self, properties: Properties) -> bool {
        self.next.has_object_lock || properties.retention.is_none() && !properties.has_legal_hold
    }

    fn put(&mut self, name: &'static str, content: Content, properties: Properties) -> Outcome {
        let is_directory = self.next.is_tree() && name.ends_with('/');
        let is_bare = content.len == 0 && properties == Properties::default();
        if !self.is_plain(name) || is_directory && !is_bare {
            return None;
        }
        let mut object = self.create(name, content, properties);
        let is_own = |old: &&Object| old.owner == object.owner;
        if self.caller.api != Api::S3
            && self.next.versioning == Versioning::Off
            && let Some(old) = self.next.current(name).filter(is_own)
        {
            object.rights.clone_from(&old.rights);
        }
        if self.caller.api == Api::FileSystem && self.next.current(name).is_none() {
            self.make_parents(name);
        }
        self.prepare_path(name);
        Some(self.can_store(properties) && self.next.write(name, object))
    }

    /// What a write does to the directories of a tree.
    fn prepare_path(&mut self, name: &'static str) {
        let is_s3 = self.caller.api == Api::S3;
        if is_s3 {
            self.next.free_name(name);
        }
        if self.next.is_tree() {
            self.next.add_parents(name, is_s3);
        }
    }

    /// In a LEGACY bucket, the file system adds an object for each directory of a path behind the last one that has one.
    fn make_parents(&mut self, name: &'static str) {
        if self.next.layout == Layout::Legacy {
            let missing = parents(name).rev().take_while(|it| self.next.current(it).is_none());
            for directory in missing.collect::<Vec<_>>() {
                self.put_directory(directory);
            }
        }
    }

    fn put_directory(&mut self, name: &'static str) -> bool {
        let object =
            Object::new(Content::default(), Properties::default(), self.user(), self.user());
        self.next.write(name, object)
    }

    fn make_directory(&mut self, name: &'static str) -> Outcome {
        if self.next.layout == Layout::Legacy && self.next.is_obstructed(name) {
            return None;
        }
        self.create(name, Content::default(), Properties::default());
        // The request names `d`, which a policy for `d/*` does not match.
        if self.access
            != self.next.access(
                self.caller,
                &[Action::PutObject],
                Resource::New(name.trim_end_matches('/')),
            )
        {
            return None;
        }
        if self.next.current(name).is_some() {
            return Some(true);
        }
        self.make_parents(name);
        Some(self.put_directory(name))
    }

    fn begin_upload(
        &mut self,
        name: &'static str,
        content: Content,
        properties: Properties,
    ) -> Outcome {
        if self.next.uploads.contains_key(name) {
            return None;
        }
        let object = self.create(name, content, properties);
        self.next.uploads.insert(name, object);
        self.prepare_path(name);
        if self.next.is_tree() {
            if name.ends_with('/') || self.next.is_obstructed(name) {
                return Some(false);
            }
            self.next.anchored_uploads.insert(name);
        }
        Some(self.can_store(properties))
    }

    fn complete_upload(&mut self, name: &'static str) -> Outcome {
        let object = self.next.uploads.remove(name)?;
        self.create(name, object.content, Properties::default());
        self.next.anchored_uploads.remove(name);
        self.prepare_path(name);
        Some(self.next.write(name, object))
    }

    /// Which other users may abort an upload is not modelled.
    fn abort_upload(&mut self, name: &'static str) -> Outcome {
        let initiator = self.next.uploads.remove(name)?.owner;
        self.next.anchored_uploads.remove(name);
        self.next.prune(name, true);
        let is_own = [Some(User::Alice), Some(initiator)].contains(&self.caller.user);
        // No policy has the action, and a role gains nothing from having begun an upload.
        let lacks_action = self.caller.user == Some(User::Role) || self.caller.is_narrowed();
        (is_own || lacks_action).then_some(!lacks_action)
    }

    fn copy(
        &mut self,
        (from, version): (&'static str, Option<Age>),
        to: &'static str,
        given: Properties,
    ) -> Outcome {
        if !self.is_plain(from) || self.next.is_tree() && self.next.is_directory(from) {
            return None;
        }
        if let Some(age) = version {
            self.next.version(from, age)?;
        }
        let Resource::Object(_, source) = self.next.resource(from, version) else {
            return Some(false);
        };
        let (content, Properties { note, is_tagged, has_other_tag, encryption, .. }) =
            (source.content, source.properties);
        self.access = self.next.read_access(self.caller, from, version);
        if self.caller.api == Api::Shell {
            return self.put(
                to,
                content,
                Properties { note, is_tagged, has_other_tag, encryption, ..given },
            );
        }
        // S3 rejects a copy onto itself that changes nothing; which ones those are is not modelled.
        if from == to && given.note.is_none() {
            return None;
        }
        self.put(
            to,
            content,
            Properties { note: given.note.or(note), is_tagged, has_other_tag, ..given },
        )
    }

    fn delete(&mut self, name: &'static str) -> Outcome {
        let is_directory = self.next.is_tree() && self.next.is_directory(name);
        if !self.is_plain(name)
            || is_directory && (self.caller.api != Api::S3 || self.caller.user != Some(User::Alice))
        {
            return None;
        }
        let exists = self.next.current(name).is_some();
        self.looks_up(name);
        self.needs(&[Action::DeleteObject], name, None);
        if !exists && self.next.is_tree() && self.access == Access::Denied {
            // Nothing changes, whether this is denied or not.
            self.access = Access::Unspecified;
        }
        let was_directory = self.next.directories.contains(name);
        self.next.delete(name);
        if self.caller.api == Api::S3 && self.next.directories.contains(name) {
            self.next.remove_if_unused(name);
        }
        if self.caller.api == Api::S3
            && (exists || was_directory && !self.next.directories.contains(name))
        {
            self.next.prune(name, false);
        }
        self.keep_parent(name)?;
        Some(exists || self.caller.api == Api::S3)
    }

    /// In a LEGACY bucket, the file system adds an object for a directory that has lost its last entry.
    fn keep_parent(&mut self, name: &'static str) -> Option<()> {
        let is_legacy = self.caller.api == Api::FileSystem && self.next.layout == Layout::Legacy;
        let Some(parent) = parents(name).next_back().filter(|_| is_legacy) else { return Some(()) };
        // That is a second request, which may be denied after the first has succeeded.
        let before = std::mem::replace(&mut self.access, Access::Allowed);
        if !self.next.is_directory(parent) {
            self.looks_up(parent);
            self.looks_up(parent.trim_end_matches('/'));
            self.make_directory(parent)?;
        }
        (std::mem::replace(&mut self.access, before) == Access::Allowed || before == Access::Denied)
            .then_some(())
    }

    fn delete_version(&mut self, name: &'static str, age: Age, bypass: bool) -> Outcome {
        self.next.version(name, age)?;
        let actions = [Action::DeleteObjectVersion, Action::BypassGovernanceRetention];
        let actions = &actions[..=usize::from(bypass)];
        self.needs(actions, name, Some(age));
        let resource = self.next.resource(name, Some(age));
        let bypass = bypass && self.next.runs_as_owner(self.caller, actions, resource);
        let removed = self.next.remove_version(name, age);
        self.next.prune(name, false);
        Some(removed.object.is_none_or(|it| !it.is_locked(bypass)))
    }

    fn delete_objects(mut self, entries: &[(&'static str, Option<Age>)]) -> Option<Prediction> {
        let mut successes = vec![false; entries.len()];
        // Entries are sorted, and a directory is looked at after what is in it.
        for (at, &(name, version)) in entries.iter().enumerate().rev() {
            let (before, was_used) = (self.next.clone(), self.next.objects.contains_key(name));
            let succeeds = match version {
                Some(age) => self.delete_version(name, age, false)?,
                None => self.delete(name)?,
            };
            match std::mem::replace(&mut self.access, Access::Allowed) {
                Access::Unspecified => return None,
                Access::Allowed if succeeds => successes[at] = true,
                _ => self.next = before,
            }
            // A directory goes with its files also where it is named without the slash.
            let directory = format!("{name}/");
            let emptied = |(other, _): &(&str, _)| other.starts_with(&directory);
            if !was_used && self.next.is_empty_directory(&directory) && entries.iter().any(emptied)
            {
                return None;
            }
        }
        Some(Prediction { successes, next: self.next, may_be_denied: false })
    }

    fn delete_recursively(&mut self, directory: &'static str) -> Outcome {
        if self.next.is_obstructed(directory) {
            return None;
        }
        let names: Vec<_> = self.next.below(directory).collect();
        for name in names
            .iter()
            .filter(|name| !self.next.directories.contains(*name))
            .copied()
            .collect::<Vec<_>>()
        {
            self.needs(&[Action::DeleteObject], name, None);
        }
        self.touches_directory()?;
        for name in &names {
            self.next.remove_directory(name);
            self.next.delete(name);
        }
        if !names.is_empty() {
            self.keep_parent(directory)?;
        }
        Some(!names.is_empty())
    }

    /// The ACLs of directories are not modelled, and a Deny for anything below one holds for it, be that there or not.
    fn touches_directory(&mut self) -> Option<()> {
        let mut statements = self.next.user_policies.iter().chain(&self.next.bucket_policy);
        let is_certain = self.user() == User::Alice && statements.all(|it| it.allows);
        if !is_certain {
            self.access = self.access.min(Access::Unspecified);
        }
        // Elsewhere keys are handled one by one, and some may stay.
        (is_certain || self.next.is_tree()).then_some(())
    }

    fn rename_directory(&mut self, from: &'static str, to: &'static str) -> Outcome {
        let model = &self.next;
        let names: Vec<_> = model.below(from).collect();
        let has_parent = parents(to).all(|it| model.is_directory(it));
        let is_free = !model.is_obstructed(to) && !model.is_directory(to) && !to.starts_with(from);
        let is_locked = |name: &&str| model.current(name).is_some_and(|it| it.is_locked(false));
        if names.is_empty()
            || !has_parent
            || !is_free
            || model.is_obstructed(from)
            || names.iter().any(is_locked)
            || !model.uploads.is_empty()
        {
            return None;
        }
        self.touches_directory()?;
        let moves = names.into_iter().map(|name| (name, &*name.replacen(from, to, 1).leak()));
        for (name, new_name) in moves {
            if self.next.directories.remove(name) {
                self.next.directories.insert(new_name);
                let by_s3 = self.next.implicit.remove(name);
                self.next.implicit.extend(by_s3.map(|by_s3| (new_name, by_s3)));
                continue;
            }
            self.moves(name, new_name);
            self.next.move_current(name, new_name);
        }
        self.keep_parent(from)?;
        Some(true)
    }

    fn moves(&mut self, from: &str, to: &str) {
        self.needs(&[Action::DeleteObject], from, None);
        self.create(to, Content::default(), Properties::default());
        // What is moved can be read under its new name: no policy may deny that, but no ACL has to grant it.
        let source = self.next.resource(from, None);
        self.access =
            self.access.min(match self.next.is_denied(self.caller, Action::GetObject, source) {
                true => Access::Denied,
                false => self.next.access(self.caller, &[Action::GetObject], source).incidental(),
            });
    }

    fn rename(&mut self, from: &'static str, to: &'static str) -> Outcome {
        let has_paths = self.next.is_tree() || self.caller.api == Api::FileSystem;
        let moves_directory =
            has_paths && (self.next.is_directory(from) || self.next.is_directory(to));
        if from == to || !self.is_plain(from) || !self.is_plain(to) || moves_directory {
            return None;
        }
        self.looks_up(from);
        self.looks_up(to);
        parents(to).for_each(|parent| self.looks_up(parent));
        parents(to).for_each(|parent| self.looks_up(parent.trim_end_matches('/')));
        self.moves(from, to);
        let has_parent = !has_paths || parents(to).all(|it| self.next.is_directory(it));
        let is_movable = self.next.current(from).is_some_and(|it| !it.is_locked(false));
        if !is_movable || !has_parent || self.next.current(to).is_some() {
            return Some(false);
        }
        let is_written = self.next.move_current(from, to);
        self.keep_parent(from)?;
        Some(is_written)
    }

    /// Only the bucket's owner may change its snapshots.
    fn snapshot_command(&mut self, operation: &Operation, name: &'static str) -> Outcome {
        if self.next.deleted_snapshots.contains(name) {
            return None;
        }
        if self.user() != User::Alice {
            return Some(false);
        }
        match *operation {
            Operation::RestoreSnapshot(_, key) => {
                let mut statements = self.next.user_policies.iter().chain(&self.next.bucket_policy);
                statements.all(|it| it.allows).then_some(())?;
                self.next.restore_snapshot(name, key)
            }
            Operation::DeleteSnapshot(_) => {
                self.next.deleted_snapshots.insert(name);
                Some(self.next.snapshots.remove(name).is_some())
            }
            _ => Some(self.next.create_snapshot(name)),
        }
    }

    /// It needs the rights of an overwrite, and changes only the bytes.
    /// Only a concat that must succeed is sent, since its second file is not in the model.
    fn concat(&mut self, name: &'static str, length: usize) -> Outcome {
        self.needs(&[Action::GetObject, Action::DeleteObject], name, None);
        let succeeds = self.resize(name, |old| old + length)?;
        (succeeds && self.access == Access::Allowed && self.user() == User::Alice).then_some(true)
    }

    fn resize(&mut self, name: &'static str, length: impl FnOnce(usize) -> usize) -> Outcome {
        if !self.is_plain(name) || self.next.has_erasure_coding {
            return None;
        }
        self.looks_up(name);
        self.create(name, Content::default(), Properties::default());
        if self.next.current(name).is_some_and(|it| !self.next.may_edit(self.caller, name, it)) {
            self.access = Access::Denied;
        }
        let is_tree = self.next.is_tree();
        let Some(object) = self.next.current_mut(name) else { return Some(false) };
        object.content.len = length(object.content.len);
        Some(is_tree && object.properties.encryption.is_none())
    }

    fn replace(&mut self, from: &'static str, to: &'static str) -> Outcome {
        let are_files = [from, to].iter().all(|it| self.next.current(it).is_some());
        (self.next.is_tree() && are_files && from != to).then_some(())?;
        self.looks_up(from);
        self.looks_up(to);
        self.needs(&[Action::DeleteObject], to, None);
        self.moves(from, to);
        Some(self.next.move_current(from, to))
    }

    fn rewrite(&mut self, name: &'static str) -> Outcome {
        if !self.is_plain(name) || self.next.is_tree() && self.next.is_directory(name) {
            return None;
        }
        let Some(object) = self.next.current(name).cloned() else { return Some(false) };
        self.next.has_erasure_coding = true;
        self.needs(&[Action::GetObject], name, None);
        self.create(name, object.content, object.properties);
        if !self.next.is_tree() && !self.next.may_rewrite(self.caller, &object) {
            // A policy may allow it instead.
            self.access = self.access.min(Access::Unspecified);
        }
        Some(self.next.write(name, object))
    }

    /// Changes a property of the current version; `edit` returns whether that can be done.
    fn change(
        &mut self,
        name: &'static str,
        action: Action,
        edit: impl FnOnce(&mut Object) -> bool,
    ) -> Outcome {
        let is_directory = self.next.current(name).is_none() && self.next.is_directory(name);
        if !self.is_plain(name) || is_directory {
            return None;
        }
        self.needs(&[action], name, None);
        Some(self.next.current_mut(name).is_some_and(edit))
    }
}
