//! Finds the changes that a manifest needs, and makes them.

use std::collections::BTreeMap;

use om_proto::identity::{AccessKey, Action, Entry, RoleChange, holder};
use om_proto::{BucketLayoutProto, Status};
use ozone_client::{ClientError, OzoneClient};
use ozone_config::{ConfigError, Configuration};

use super::compare::{self, Change, Scheduled, Step};
use super::resolve::{Context, Wanted};
use super::state::State;
use super::statements::Effect;
use super::{BucketRules, Manifest, ManifestError, Place, Setting};
use crate::{Identities, new_key, times};

/// How a manifest is applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// What the manifest omits is kept.
    Merge,
    /// What the manifest omits is removed, within the sections that it has.
    Prune,
    /// Like `Merge`, at the start of a daemon. A conflict that users can have caused is only a warning, so that it cannot prevent the start.
    Start,
}

/// The description of one change. It contains no secret.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// What changes, such as `create user alice`.
    pub description: String,
    /// The description together with how the change widens access, or `None` if it does not.
    pub widening: Option<String>,
    /// Whether the change may take a permission away.
    pub narrows: bool,
}

impl Report {
    pub(super) fn new(description: String, effect: &Effect) -> Self {
        const SHOWN_MAX: usize = 3;
        let mut reasons = effect.widenings.clone();
        if reasons.len() > SHOWN_MAX {
            let more = reasons.split_off(SHOWN_MAX).len();
            reasons.push(format!("and {more} more"));
        }
        let change = description.split(", and remove its ").next().unwrap_or_default();
        let widening = effect.widens().then(|| format!("{change}: {}", reasons.join("; ")));
        Self { description, widening, narrows: effect.narrows }
    }
}

/// The changes that a manifest needs.
pub struct Plan<'a> {
    client: &'a OzoneClient,
    volume: String,
    steps: Vec<(Place, Step, Option<Report>)>,
    /// Findings that deserve attention but cause no change.
    pub warnings: Vec<String>,
}

pub(super) fn volume(conf: &Configuration) -> Result<String, ConfigError> {
    conf.string("ozone.s3g.volume.name", "s3v")
}

pub(super) fn layout(conf: &Configuration) -> Result<BucketLayoutProto, ConfigError> {
    const LAYOUT: &str = "ozone.s3g.default.bucket.layout";
    let layout = conf.string(LAYOUT, "OBJECT_STORE")?;
    BucketLayoutProto::from_str_name(layout.trim()).ok_or_else(|| {
        conf.malformed(LAYOUT, &layout, "OBJECT_STORE, FILE_SYSTEM_OPTIMIZED or LEGACY")
    })
}

impl Manifest {
    /// Finds the changes that the manifest needs, without making any.
    ///
    /// # Errors
    /// The manifest does not fit the cluster, or the client's user is not an administrator.
    pub async fn plan<'a>(
        &self,
        client: &'a OzoneClient,
        conf: &Configuration,
        rules: &dyn BucketRules,
        mode: Mode,
    ) -> Result<Plan<'a>, ManifestError> {
        let whole = Place("ozone admin apply".to_owned());
        let misconfigured = |error: ConfigError| whole.mistake(error);
        let volume = volume(conf).map_err(misconfigured)?;
        let current = Box::pin(State::read(client, conf, &volume, self, mode == Mode::Prune)).await;
        let current =
            current.map_err(|error| ManifestError::Lookup(whole.clone(), error.into()))?;
        let short_name = |name: &str| client.standing_for(name).user().to_owned();
        let is_on = |key: &str| conf.boolean(key, false).map_err(misconfigured);
        let listed = ["ozone.administrators", "ozone.s3.administrators"]
            .into_iter()
            .filter_map(|key| conf.raw(key));
        let listed = listed
            .flat_map(|names| names.split(','))
            .map(str::trim)
            .filter(|name| !name.is_empty());
        let context = Context {
            mode,
            rules,
            layout: layout(conf).map_err(misconfigured)?,
            knows_all_users: !is_on("ozone.security.enabled")? && !is_on("ozone.acl.enabled")?,
            protected: listed
                .chain(current.administrator.as_deref())
                .chain([client.user()])
                .map(short_name)
                .collect(),
            short_name: &short_name,
        };
        let mut wanted = self.resolve(&current, &context)?;
        Box::pin(check_master_keys(&current, &mut wanted, rules, mode)).await?;
        let Wanted { state, places, warnings } = wanted;
        let is_first_start = current.users.is_empty() && current.buckets.is_empty();
        let step = |Scheduled { subject, step, completes }| {
            let place = places.get(&subject).cloned().unwrap_or(Place(subject));
            let report = |Change { description, mut effect }| {
                // At the first start, the access that the environment variables grant is expected, so it is not reported as widening.
                effect.widenings.retain(|_| !(is_first_start && place.is_variable()));
                Report::new(description, &effect)
            };
            let report = completes.map(report);
            (place, step, report)
        };
        let steps =
            compare::schedule(&current, &state, times::now()).into_iter().map(step).collect();
        Ok(Plan { client, volume, steps, warnings })
    }
}

async fn check_master_keys(
    current: &State,
    wanted: &mut Wanted,
    rules: &dyn BucketRules,
    mode: Mode,
) -> Result<(), ManifestError> {
    const PROPERTY: &str = Setting::Encryption.property();
    let mut unchanged = BTreeMap::new();
    for (name, bucket) in &wanted.state.buckets {
        let (old, new) = (current.buckets.get(name), bucket.properties.get(PROPERTY));
        if new.is_some()
            && new != old.and_then(|old| old.properties.get(PROPERTY))
            && let Err(error) = rules.check_master_key(&bucket.properties).await
        {
            let place = wanted.places.get(&format!("bucket {name}")).cloned().unwrap_or_default();
            let mistake = place.mistake(format!("encryption: {error}"));
            let Some(old) = old.filter(|_| mode == Mode::Start) else { return Err(mistake) };
            wanted.warnings.push(format!("left a bucket as it is: {mistake}"));
            unchanged.insert(name.clone(), old.clone());
        }
    }
    wanted.state.buckets.extend(unchanged);
    Ok(())
}

impl Step {
    /// Whether an error only means that another process has already made this change.
    fn is_already_done(&self, error: &ClientError) -> bool {
        use Action::{DeleteKey, DeletePolicy, DeleteProvider, DeleteRole, DeleteUser, Detach};
        match self {
            Self::CreateBucket(..) => error.status() == Some(Status::BucketAlreadyExists),
            Self::RemoveLink(_) => error.status() == Some(Status::BucketNotFound),
            Self::Inline(_, _, None)
            | Self::Member { joins: false, .. }
            | Self::RemoveGroup(_)
            | Self::Identity(
                DeleteKey(_) | DeletePolicy(_) | DeleteProvider(_) | DeleteRole(_) | DeleteUser(_)
                | Detach(_),
            ) => {
                matches!(error.status(), Some(Status::KeyNotFound | Status::AccessIdNotFound))
            }
            _ => false,
        }
    }
}

impl Plan<'_> {
    /// The changes, in their order.
    pub fn reports(&self) -> impl Iterator<Item = &Report> {
        self.steps.iter().filter_map(|(_, _, report)| report.as_ref())
    }

    /// Makes the changes, and reports each. Several processes can apply the same manifest concurrently.
    ///
    /// # Errors
    /// A request failed. Applying the manifest again continues from there.
    pub async fn apply(&self, mut report: impl FnMut(&Report)) -> Result<(), ManifestError> {
        for (place, step, change) in &self.steps {
            match Box::pin(self.send(step.clone())).await {
                Err(error) if !step.is_already_done(&error) => {
                    return Err(ManifestError::Request(place.clone(), error.into()));
                }
                _ => change.iter().for_each(&mut report),
            }
        }
        Ok(())
    }

    async fn send(&self, step: Step) -> Result<(), ClientError> {
        let (client, volume, identities) = (self.client, &self.volume, Identities(self.client));
        match step {
            Step::Guards { access_control, single_account } => {
                let mut change = ozone_client::guards::Change::default();
                (change.access_control, change.single_account) = (access_control, single_account);
                client.change_guards(change).await
            }
            Step::Identity(action) => identities.put(action).await,
            Step::LockKey(key) => {
                let secret = new_key(&key.user)?.secret;
                identities.put(Action::CreateKey(AccessKey { secret, ..key })).await
            }
            Step::Inline(holder, name, document) => match holder.kind {
                Some(holder::Kind::Group(group)) => {
                    client.set_s3_group_policy(&group, &name, document).await
                }
                Some(holder::Kind::Role(role)) => {
                    let mut change = RoleChange { name: role, ..RoleChange::default() };
                    match document {
                        Some(value) => change.policies.push(Entry { name, value }),
                        None => change.removed_policies.push(name),
                    }
                    identities.put(Action::UpdateRole(change)).await
                }
                _ => client.set_s3_user_policy(holder.parts().1, &name, document).await,
            },
            Step::Member { user, group, joins } => {
                client.set_s3_group_member(&group, &user, joins).await
            }
            Step::RemoveGroup(name) => identities.remove_group(&name).await,
            Step::CreateBucket(name, new) => client.create_bucket(volume, &name, new).await,
            // A real bucket may have replaced the link since the plan was made, and must not be deleted.
            Step::RemoveLink(name) => match client.bucket(volume, &name).await {
                Ok(bucket) if !bucket.is_link() => Ok(()),
                Err(error) if error.status() != Some(Status::DetectedLoopInBucketLinks) => {
                    Err(error)
                }
                _ => client.delete_bucket(volume, &name).await,
            },
            Step::Owner(name, owner) => {
                client.set_bucket_owner(volume, &name, &owner).await.map(drop)
            }
            Step::Quota(name, bytes, names) => {
                client.set_bucket_quota(volume, &name, bytes, names).await
            }
            Step::Properties(name, properties) => {
                client.set_bucket_metadata(volume, &name, properties).await
            }
        }
    }
}
