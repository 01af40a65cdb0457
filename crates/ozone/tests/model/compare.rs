//! After a step: listings, contents, and who can read what, in the cluster and in the model.

use std::collections::BTreeSet;
use std::fmt::Debug;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use http::{Method, StatusCode};
use ozone_client::ClientError;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::access::{Access, Resource};
use crate::execute::{encryption_header, lock_mode, with_customer_key};
use crate::model::{Model, Object};
use crate::s3;
use crate::session::{Session, VOLUME};
use crate::step::{
    Action, Age, Api, Caller, DIRECTORIES, FILES, KEYS, Layout, S3_USERS, USERS, User,
};

/// Of a longer object only the end is read, which has the boundary between its parts.
pub const READ_BYTES_MAX: usize = 200_000;

pub fn agree<T: PartialEq + Debug>(what: &str, actual: &T, expected: &T) -> anyhow::Result<()> {
    ensure!(actual == expected, "{what}:\n  actual   {actual:?}\n  expected {expected:?}");
    Ok(())
}

fn agree_on_access(expected: Access, actual: &Result<(), String>) -> anyhow::Result<()> {
    match (expected, actual) {
        (Access::Allowed, Err(error)) => anyhow::bail!("failed: {error}"),
        (Access::Denied, Ok(())) => anyhow::bail!("succeeded, and should not have"),
        _ => Ok(()),
    }
}

/// The names and sizes that S3 lists.
fn listed(model: &Model) -> Vec<(&'static str, usize)> {
    let names =
        model.below("").filter(|it| model.current(it).is_some() || model.is_directory_object(it));
    let names: BTreeSet<_> = names.collect();
    names
        .into_iter()
        .map(|name| (name, model.current(name).map_or(0, |it| it.content.len)))
        .collect()
}

impl Session<'_> {
    pub async fn compare(
        &mut self,
        before: &Model,
        model: &Model,
        variation: u64,
    ) -> anyhow::Result<()> {
        let mut rng = StdRng::seed_from_u64(variation);
        self.compare_versions(model, rng.random_range(2..12)).await?;
        let prefix = ["", "", "d", "d/", "d/e/"].choose(&mut rng).unwrap();
        self.compare_listing(model, prefix, rng.random(), rng.random_range(1..6)).await?;
        self.compare_uploads(model).await?;
        self.compare_snapshots((before, model), &mut rng).await?;
        self.compare_directory(model, DIRECTORIES.choose(&mut rng).unwrap()).await?;

        let mut caller = |user, api| Caller {
            user,
            api,
            key: *KEYS.choose(&mut rng).unwrap(),
            via_link: rng.random(),
        };
        let s3 = S3_USERS.map(Some).into_iter().chain([None]).map(|user| (user, Api::S3));
        let callers = s3.chain(USERS.map(|user| (Some(user), Api::Shell)));
        let callers: Vec<_> = callers.map(|(user, api)| caller(user, api)).collect();
        let mut reads = Vec::new();
        let used = before.objects.keys().chain(model.objects.keys()).copied();
        let names: BTreeSet<_> = used.chain(FILES).chain(DIRECTORIES).collect();
        for name in names.into_iter().filter(|it| !model.is_directory_object(it)) {
            // Everybody tries what has changed, and somebody the rest.
            let has_changed =
                !before.has_rights_of(model) || before.objects.get(name) != model.objects.get(name);
            let count =
                if has_changed && model.current(name).is_some() { callers.len() } else { 1 };
            reads.extend(
                callers.choose_multiple(&mut rng, count).map(|caller| (*caller, name, None)),
            );
            for age in 0..model.objects.get(name).map_or(0, Vec::len) {
                if !has_changed && rng.random_ratio(3, 4) {
                    continue;
                }
                reads.push((
                    *callers[..=S3_USERS.len()].choose(&mut rng).unwrap(),
                    name,
                    Some(age),
                ));
            }
        }
        let session = &*self;
        try_join_all(reads.into_iter().map(|(caller, name, version)| async move {
            let read = session.compare_read(model, caller, name, version).await;
            read.with_context(|| format!("read of {name}, version {version:?}, by {caller:?}"))
        }))
        .await?;
        let lister = *callers.choose(&mut rng).unwrap();
        self.compare_list_access(model, lister)
            .await
            .with_context(|| format!("listing by {lister:?}"))
    }

    /// Also learns the ids of new versions.
    pub async fn compare_versions(&mut self, model: &Model, page: usize) -> anyhow::Result<()> {
        if model.is_tree() {
            return Ok(());
        }
        let first = self
            .s3(Caller::OWNER, Method::GET, "")
            .query("versions", "")
            .query("max-keys", &page.to_string());
        let (mut request, mut found) = (Some(first.clone()), Vec::new());
        while let Some(next) = request.take() {
            let response = next.expect().await?;
            found.extend(response.elements(&["Version", "DeleteMarker"])?);
            ensure!(found.len() < 1000, "the listing of versions does not end");
            if response.field("IsTruncated")? == "true" {
                let (key, id) =
                    (response.field("NextKeyMarker")?, response.field("NextVersionIdMarker")?);
                request =
                    Some(first.clone().query("key-marker", &key).query("version-id-marker", &id));
            }
        }
        let versions = model
            .objects
            .iter()
            .flat_map(|(name, all)| all.iter().enumerate().map(move |(age, it)| (*name, age, it)));
        let versions: Vec<_> = versions.collect();
        let actual = found.iter().map(|entry| {
            let object = (entry.name == "Version")
                .then(|| (entry.field("Size").parse().unwrap_or(usize::MAX), entry.field("ID")));
            (
                entry.field("Key"),
                entry.field("IsLatest") == "true",
                entry.field("VersionId") == "null",
                object,
            )
        });
        let expected = versions.iter().map(|(name, age, version)| {
            let object = version.object.as_ref().map(|it| (it.content.len, self.name_of(it.owner)));
            (*name, *age == 0, version.serial.is_none(), object)
        });
        agree(
            "versions as (name, is latest, is null, size and owner)",
            &actual.collect::<Vec<_>>(),
            &expected.collect(),
        )?;
        for (element, (name, age, version)) in found.iter().zip(versions) {
            let (Some(serial), id) = (version.serial, element.field("VersionId")) else { continue };
            let known = self.version_ids.entry(serial).or_insert_with(|| id.to_owned());
            agree(&format!("the id of version {age} of {name}"), &id, &known.as_str())?;
        }
        Ok(())
    }

    async fn compare_listing(
        &self,
        model: &Model,
        prefix: &str,
        is_grouped: bool,
        page: usize,
    ) -> anyhow::Result<()> {
        let first =
            self.s3(Caller::OWNER, Method::GET, "").query("list-type", "2").query("prefix", prefix);
        let first = first
            .query("delimiter", if is_grouped { "/" } else { "" })
            .query("max-keys", &page.to_string());
        let (mut request, mut actual) = (Some(first.clone()), Vec::new());
        while let Some(next) = request.take() {
            let (response, start) = (next.expect().await?, actual.len());
            actual.extend(response.elements(&["Contents", "CommonPrefixes"])?.iter().map(
                |entry| {
                    (
                        [entry.field("Key"), entry.field("Prefix")].concat(),
                        entry.field("Size").parse().ok(),
                    )
                },
            ));
            actual[start..].sort();
            ensure!(
                actual.len() - start <= page && actual.len() < 1000,
                "too many entries: {actual:?}"
            );
            if response.field("IsTruncated")? == "true" {
                request = Some(
                    first
                        .clone()
                        .query("continuation-token", &response.field("NextContinuationToken")?),
                );
            }
        }
        let entries = listed(model).into_iter().filter_map(|(name, size)| {
            Some(match name.strip_prefix(prefix)?.find('/').filter(|_| is_grouped) {
                Some(at) => (name[..=prefix.len() + at].to_owned(), None),
                None => (name.to_owned(), Some(size)),
            })
        });
        let mut expected: Vec<_> = entries.collect();
        expected.dedup();
        agree(&format!("listing {}", first.target), &actual, &expected)
    }

    async fn compare_uploads(&self, model: &Model) -> anyhow::Result<()> {
        let uploads = self
            .s3(Caller::OWNER, Method::GET, "")
            .query("uploads", "")
            .expect()
            .await?
            .elements(&["Upload"])?;
        let actual: Vec<_> = uploads.iter().map(|it| it.field("Key")).collect();
        agree("uploads", &actual, &model.uploads.keys().copied().collect())
    }

    /// The entries of a directory in `ofs://`.
    async fn compare_directory(
        &self,
        model: &Model,
        directory: &'static str,
    ) -> anyhow::Result<()> {
        let directory = if model.is_directory(directory) { directory } else { "" };
        let is_ambiguous = model.below("").any(|name| model.is_obstructed(name));
        if model.layout == Layout::ObjectStore || is_ambiguous {
            return Ok(());
        }
        let entries =
            self.account(User::Alice).fs.list(&self.path(Caller::OWNER, directory)).await?;
        let mut actual: Vec<_> = entries
            .iter()
            .map(|it| (it.path.rsplit('/').next().unwrap(), it.is_directory))
            .collect();
        actual.sort_unstable();
        let below =
            model.below(directory).map(|name| &name[directory.len()..]).filter(|it| !it.is_empty());
        let expected: BTreeSet<_> = below
            .map(|path| path.split_once('/').map_or((path, false), |(name, _)| (name, true)))
            .collect();
        agree(
            &format!("entries of the directory {directory:?}"),
            &actual,
            &expected.into_iter().collect(),
        )
    }

    async fn compare_list_access(&self, model: &Model, caller: Caller) -> anyhow::Result<()> {
        let actual = if caller.api == Api::S3 {
            crate::execute::outcome(&self.s3(caller, Method::GET, "").send().await?)
        } else {
            let client = self.account(caller.user.unwrap()).fs.client();
            let list = async {
                client
                    .list_keys(&client.bucket(VOLUME, self.bucket_of(caller)).await?, "", None, 100)
                    .await
            };
            list.await.map(drop).map_err(|error| error.to_string())
        };
        let (action, bucket) = (Action::ListBucket, Resource::Absent(""));
        let mut expected = model.access(caller, &[action], bucket);
        // A tree is listed directory by directory, which takes READ on each, as in Java Ozone. Their ACLs are not modelled.
        let may_read =
            caller.user.is_some_and(|user| !model.bucket_rights[user as usize].is_empty());
        let asks_directories = model.is_tree() && !model.runs_as_owner(caller, &[action], bucket);
        if asks_directories
            && (may_read || expected == Access::Allowed)
            && !model.is_denied(caller, action, bucket)
        {
            expected = Access::Unspecified;
        }
        agree_on_access(expected, &actual)
    }

    async fn compare_read(
        &self,
        model: &Model,
        caller: Caller,
        name: &str,
        version: Option<Age>,
    ) -> anyhow::Result<()> {
        let object = model.version(name, version.unwrap_or(0)).and_then(|it| it.object.as_ref());
        let skipped = object.map_or(0, |it| it.content.len.saturating_sub(READ_BYTES_MAX));
        let expected = object.map(|it| it.content.bytes().slice(skipped..)).unwrap_or_default();
        let properties = object.map(|it| it.properties).unwrap_or_default();
        let data = if caller.api == Api::S3 {
            let request = self
                .s3(caller, Method::GET, name)
                .version(version.map(|age| self.version_id(model, name, age)));
            let range = (skipped > 0).then(|| format!("bytes={skipped}-"));
            let response = with_customer_key(request, "x-amz", properties)
                .header("range", range.as_deref())
                .send()
                .await?;
            if let Some(object) =
                object.filter(|_| response.status.is_success() && caller.user == Some(User::Alice))
            {
                self.compare_properties(&response, object, (name, version.is_none())).await?;
            }
            let may_list = model.access(caller, &[Action::ListBucket], Resource::Absent(""));
            let is_denied = model.is_denied(caller, Action::GetObject, model.resource(name, None));
            if version.is_none()
                && (caller.user == Some(User::Role) && may_list == Access::Denied || is_denied)
            {
                ensure!(
                    response.status != StatusCode::NOT_FOUND,
                    "it reveals that there is no key"
                );
            }
            crate::execute::outcome(&response).map(|()| response.body)
        } else if name.ends_with('/')
            || model.layout != Layout::ObjectStore && model.is_directory(name)
        {
            return Ok(());
        } else {
            self.read_key(caller, name, skipped).await.map_err(|error| error.to_string())
        };
        let access = model.read_access(caller, name, version);
        if caller.api != Api::S3 && properties.encryption.is_some() {
            let Err(error) = data else { anyhow::bail!("an encrypted object is read without S3") };
            let is_admitted = error.ends_with(om_proto::rejections::ENCRYPTED);
            return agree_on_access(access, &if is_admitted { Ok(()) } else { Err(error) });
        }
        agree_on_access(access, &data.clone().map(drop))?;
        let Ok(data) = data else { return Ok(()) };
        ensure!(
            data == expected,
            "{} bytes, beginning with {:?}, are not those of {object:?}",
            data.len(),
            data.slice(..data.len().min(24))
        );
        Ok(())
    }

    async fn read_key(
        &self,
        caller: Caller,
        name: &str,
        offset: usize,
    ) -> Result<Bytes, ClientError> {
        let client = self.account(caller.user.unwrap()).fs.client();
        let key = client.key(VOLUME, self.bucket_of(caller), name, false).await?;
        let length = key.summary.data_size.saturating_sub(offset as u64);
        let (mut reader, mut data) = (client.read(key, offset as u64, length).await?, Vec::new());
        while let Some(piece) = reader.next().await? {
            data.extend_from_slice(&piece);
        }
        Ok(data.into())
    }

    async fn compare_properties(
        &self,
        response: &s3::Response,
        object: &Object,
        (name, is_current): (&str, bool),
    ) -> anyhow::Result<()> {
        let properties = object.properties;
        let note = properties.note.map(|note| note.to_string());
        agree("the note", &response.header("x-amz-meta-note"), &note.as_deref())?;
        agree(
            "the encryption",
            &response.header("x-amz-server-side-encryption"),
            &encryption_header(properties),
        )?;
        agree(
            "the lock mode",
            &response.header("x-amz-object-lock-mode"),
            &lock_mode(properties).as_deref(),
        )?;
        agree(
            "the legal hold",
            &(response.header("x-amz-object-lock-legal-hold") == Some("ON")),
            &properties.has_legal_hold,
        )?;
        ensure!(response.header("etag").is_some(), "there is no ETag");
        if is_current && (properties.is_tagged || response.header("x-amz-tagging-count").is_some())
        {
            let tags =
                self.s3(Caller::OWNER, Method::GET, name).query("tagging", "").send().await?;
            let is_tagged =
                tags.status == StatusCode::OK && tags.text().contains("<Value>yes</Value>");
            agree("the tag", &is_tagged, &properties.is_tagged)?;
        }
        Ok(())
    }
}
