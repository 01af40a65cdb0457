//! A bucket as its users see it: names with stacks of versions. It knows no tables, rows or blocks.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::Resource;
use crate::snapshots::Snapshot;
use crate::step::{Age, BucketAcl, Content, Layout, Properties, Retention, Run, Statement, User};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    pub content: Content,
    pub properties: Properties,
    pub owner: User,
    /// Its Ozone ACL, by user.
    pub rights: [String; 4],
}

impl Object {
    /// Whoever the request runs as gets all rights in the Ozone ACL.
    pub fn new(content: Content, properties: Properties, owner: User, creator: User) -> Self {
        let mut rights: [String; 4] = Default::default();
        rights[creator as usize].push('a');
        Self { content, properties, owner, rights }
    }

    pub fn is_locked(&self, bypass: bool) -> bool {
        let Properties { retention, has_legal_hold, .. } = self.properties;
        has_legal_hold || retention.is_some_and(|mode| mode == Retention::Compliance || !bypass)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version {
    /// Stands for its version id; `None` for the id `null`.
    pub serial: Option<u32>,
    /// `None` for a delete marker.
    pub object: Option<Object>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Versioning {
    Off,
    Enabled,
    Suspended,
}

#[derive(Clone, Debug)]
pub struct Model {
    pub layout: Layout,
    pub has_object_lock: bool,
    pub versioning: Versioning,
    /// Newest first; no stack is empty.
    pub objects: BTreeMap<&'static str, Vec<Version>>,
    /// Of a `FILE_SYSTEM_OPTIMIZED` bucket, with their slash. Elsewhere they are objects.
    pub directories: BTreeSet<&'static str>,
    /// Those that were only created as parents, and whether by S3.
    pub implicit: BTreeMap<&'static str, bool>,
    /// The uploads whose directory is still the one that they began in.
    pub anchored_uploads: BTreeSet<&'static str>,
    /// What each multipart upload will be.
    pub uploads: BTreeMap<&'static str, Object>,
    /// The Ozone ACL of the bucket, by user.
    pub bucket_rights: [&'static str; 4],
    pub bucket_acl: BucketAcl,
    pub bucket_policy: Vec<Statement>,
    pub user_policies: Vec<Statement>,
    pub limit: Statement,
    pub snapshots: BTreeMap<&'static str, Snapshot>,
    pub deleted_snapshots: BTreeSet<&'static str>,
    /// A conversion or rewrite may have left erasure-coded keys.
    pub has_erasure_coding: bool,
    serials: u32,
}

/// `d/` and `d/e/` for `d/e/z` and for `d/e/f/`.
pub fn parents(name: &'static str) -> impl DoubleEndedIterator<Item = &'static str> {
    name.trim_end_matches('/').match_indices('/').map(move |(at, _)| &name[..=at])
}

impl Model {
    pub fn new(run: &Run) -> Self {
        Self {
            layout: run.layout,
            has_object_lock: run.has_object_lock,
            versioning: if run.has_object_lock { Versioning::Enabled } else { Versioning::Off },
            objects: BTreeMap::new(),
            directories: BTreeSet::new(),
            implicit: BTreeMap::new(),
            anchored_uploads: BTreeSet::new(),
            uploads: BTreeMap::new(),
            bucket_rights: ["a", "", "", ""],
            bucket_acl: BucketAcl::Private,
            bucket_policy: Vec::new(),
            user_policies: run.user_policies.clone(),
            limit: run.limit.clone(),
            snapshots: BTreeMap::new(),
            deleted_snapshots: BTreeSet::new(),
            has_erasure_coding: false,
            serials: 0,
        }
    }

    /// Whether the bucket has the same ACLs and policy in both.
    pub fn has_rights_of(&self, other: &Self) -> bool {
        (self.bucket_rights, self.bucket_acl, &self.bucket_policy)
            == (other.bucket_rights, other.bucket_acl, &other.bucket_policy)
    }

    pub fn is_tree(&self) -> bool {
        self.layout == Layout::FileSystemOptimized
    }

    pub fn version(&self, name: &str, age: Age) -> Option<&Version> {
        self.objects.get(name)?.get(age)
    }

    pub fn current(&self, name: &str) -> Option<&Object> {
        self.version(name, 0)?.object.as_ref()
    }

    pub fn current_mut(&mut self, name: &str) -> Option<&mut Object> {
        self.objects.get_mut(name)?.first_mut()?.object.as_mut()
    }

    pub fn resource<'a>(&'a self, name: &'a str, version: Option<Age>) -> Resource<'a> {
        match (self.version(name, version.unwrap_or(0)).map(|it| &it.object), version) {
            (Some(Some(object)), _) => Resource::Object(name, object),
            (Some(None), Some(_)) => Resource::DeleteMarker(name),
            _ => Resource::Absent(name),
        }
    }

    /// The names of current objects and of directories that begin so.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'static str> + 'a {
        let objects = self.objects.keys().filter(|name| self.current(name).is_some());
        objects.chain(&self.directories).copied().filter(move |name| name.starts_with(prefix))
    }

    pub fn is_directory(&self, name: &str) -> bool {
        self.below(&format!("{}/", name.trim_end_matches('/'))).next().is_some()
    }

    pub fn is_empty_directory(&self, name: &str) -> bool {
        self.directories.contains(name) && self.below(name).all(|other| other == name)
    }

    /// Whether a file is where the path needs a directory, or the other way round.
    pub fn is_obstructed(&self, name: &'static str) -> bool {
        let mut directories = parents(name).chain(name.ends_with('/').then_some(name));
        directories.any(|it| self.current(it.trim_end_matches('/')).is_some())
            || !name.ends_with('/') && self.is_directory(name)
    }

    fn push(&mut self, name: &'static str, object: Option<Object>) {
        self.serials += 1;
        let serial = (self.versioning == Versioning::Enabled).then_some(self.serials);
        let versions = self.objects.entry(name).or_default();
        versions.retain(|version| serial.is_some() || version.serial.is_some());
        versions.insert(0, Version { serial, object });
    }

    /// Makes an object the current version. `false` if the layout has no room for its name.
    pub fn write(&mut self, name: &'static str, object: Object) -> bool {
        if self.is_tree() {
            if self.is_obstructed(name) {
                return false;
            }
            self.directories.extend(parents(name));
            if name.ends_with('/') {
                self.directories.insert(name);
                self.implicit.remove(name);
                return true;
            }
        }
        self.push(name, Some(object));
        true
    }

    /// Deletes a name: with versioning it gets a delete marker, whether it has an object or not.
    pub fn delete(&mut self, name: &'static str) {
        if self.is_empty_directory(name) {
            self.remove_directory(name);
        } else if self.versioning == Versioning::Off {
            self.objects.remove(name);
        } else {
            self.push(name, None);
        }
    }

    /// Renames the current version. `false` if the layout has no room for its new name.
    pub fn move_current(&mut self, from: &'static str, to: &'static str) -> bool {
        let moved = self.remove_version(from, 0);
        self.delete(from);
        // A version with an id gets one under its new name, too.
        let versioning = self.versioning;
        self.versioning = moved.serial.map_or(versioning, |_| Versioning::Enabled);
        let is_written = self.write(to, moved.object.unwrap());
        self.versioning = versioning;
        is_written
    }

    pub fn remove_version(&mut self, name: &str, age: Age) -> Version {
        let versions = self.objects.get_mut(name).unwrap();
        let removed = versions.remove(age);
        if versions.is_empty() {
            self.objects.remove(name);
        }
        removed
    }

    /// What is left when a lifecycle rule has had all the time that it needs.
    pub fn expire(&mut self, prefix: &str, needs_tag: bool, current: bool, noncurrent: bool) {
        let matches = |version: &Version| {
            !needs_tag || version.object.as_ref().is_some_and(|it| it.properties.is_tagged)
        };
        let names: Vec<_> =
            self.objects.keys().copied().filter(|it| it.starts_with(prefix)).collect();
        for name in names {
            if current && self.current(name).is_some() && matches(&self.objects[name][0]) {
                self.delete(name);
            }
            let Some(versions) = self.objects.get_mut(name) else { continue };
            let older = versions.split_off(1).into_iter();
            versions.extend(older.filter(|version| {
                !noncurrent
                    || !matches(version)
                    || version.object.as_ref().is_some_and(|it| it.is_locked(false))
            }));
            if current && !needs_tag && versions.len() == 1 && versions[0].object.is_none() {
                self.objects.remove(name);
            }
        }
    }
}
