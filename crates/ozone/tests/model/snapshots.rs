//! Snapshots in the model, as `docs/operate/snapshots.md` describes them, and their comparison with the cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use http::Method;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use crate::compare::{READ_BYTES_MAX, agree};
use crate::execute::with_customer_key;
use crate::model::{Model, Object, Versioning, parents};
use crate::session::Session;
use crate::step::Caller;

/// The current versions at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    objects: BTreeMap<&'static str, Object>,
    directories: BTreeSet<&'static str>,
    implicit: BTreeMap<&'static str, bool>,
}

impl Model {
    /// `false` if the name is taken.
    pub fn create_snapshot(&mut self, name: &'static str) -> bool {
        let current = |key: &&'static str| Some((*key, self.current(key)?.clone()));
        let objects = self.objects.keys().filter_map(current).collect();
        let snapshot = Snapshot {
            objects,
            directories: self.directories.clone(),
            implicit: self.implicit.clone(),
        };
        self.snapshots.insert(name, snapshot).is_none()
    }

    /// Restores one key, or with `None` the whole bucket as it was. Returns `None` where the manual does not say what that does.
    pub fn restore_snapshot(&mut self, name: &str, key: Option<&'static str>) -> Option<bool> {
        let Some(snapshot) = self.snapshots.get(name).cloned() else { return Some(false) };
        let unlocked = |mut object: Object| {
            (object.properties.retention, object.properties.has_legal_hold) = (None, false);
            object
        };
        let Some(key) = key else {
            // Which keys count as changed, and so get a version, is not specified; nor is the fate of an upload's directory.
            (self.versioning == Versioning::Off && self.uploads.is_empty()).then_some(())?;
            (self.objects, self.directories) = (BTreeMap::new(), snapshot.directories);
            self.implicit = snapshot.implicit;
            return Some(
                snapshot.objects.into_iter().all(|(key, it)| self.write(key, unlocked(it))),
            );
        };
        let object = snapshot.objects.get(key)?.clone();
        let is_directory = snapshot.objects.keys().any(|it| it.starts_with(&format!("{key}/")));
        let is_unchanged = self.current(key).is_some_and(|it| it.content == object.content);
        if key.ends_with('/') || is_directory || is_unchanged || self.is_obstructed(key) {
            return None;
        }
        for parent in parents(key).filter(|it| !self.directories.contains(it)) {
            self.implicit.extend(snapshot.implicit.get_key_value(parent));
        }
        Some(self.write(key, unlocked(object)))
    }
}

impl Session<'_> {
    /// Each snapshot lists what it had; one key of each is read, and all of one that is new.
    pub async fn compare_snapshots(
        &self,
        (before, model): (&Model, &Model),
        rng: &mut StdRng,
    ) -> anyhow::Result<()> {
        for (name, snapshot) in &model.snapshots {
            let prefix = format!(".snapshot/{name}/");
            let list = self.s3(Caller::OWNER, Method::GET, "").query("list-type", "2");
            let listed = list.query("prefix", &prefix).expect().await?.elements(&["Contents"])?;
            let actual =
                listed.iter().map(|it| (it.field("Key").to_owned(), it.field("Size").to_owned()));
            let actual = actual.filter(|(key, _)| !model.is_tree() || !key.ends_with('/'));
            let expected = snapshot.objects.iter();
            let expected =
                expected.map(|(key, it)| (format!("{prefix}{key}"), it.content.len.to_string()));
            agree(
                &format!("listing of {prefix}"),
                &actual.collect::<Vec<_>>(),
                &expected.collect(),
            )?;

            let count =
                if before.snapshots.contains_key(name) { 1 } else { snapshot.objects.len() };
            for (key, object) in snapshot.objects.iter().choose_multiple(rng, count) {
                let skipped = object.content.len.saturating_sub(READ_BYTES_MAX);
                let range = (skipped > 0).then(|| format!("bytes={skipped}-"));
                let get = self.s3(Caller::OWNER, Method::GET, &format!("{prefix}{key}"));
                let get = with_customer_key(get, "x-amz", object.properties);
                let data = get.header("range", range.as_deref()).expect().await?.body;
                ensure!(
                    data == object.content.bytes().slice(skipped..),
                    "{prefix}{key} has other bytes"
                );
            }
        }
        Ok(())
    }
}
