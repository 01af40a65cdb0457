//! Compares a manifest with the cluster, and makes the changes.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::identity::{
    self, AccessKey, Action, Entry, RoleChange, Signer, Signing, Subject, provider_name, signer,
};
use om_proto::s3::{VERSIONING, VERSIONS_ON};
use om_proto::{BucketLayoutProto, Status};
use ozone_client::bucket::NewBucket;
use ozone_client::s3_secret::Identity;
use ozone_client::{ClientError, OzoneClient, QUOTA_RESET};
use ozone_config::Configuration;
use s3_authz::{POLICY, PUBLIC_ACCESS_BLOCK};

use super::updates::{self, KeyUpdate, ProviderUpdate};
use super::{Bucket, Manifest, ManifestError, Place, Policies, User};
use crate::Identities;

/// The OM's limits for one user, group or role.
const POLICY_BYTES_MAX: usize = 32 << 10;
const GROUPS_MAX: usize = 32;
/// A signature of this tells whether a key has a secret.
const PROBE: &str = "ozone admin apply";

enum Step {
    Identity(Action),
    UserPolicy { user: String, name: String, document: String },
    GroupPolicy { group: String, name: String, document: String },
    Join { user: String, group: String },
    CreateBucket(String, NewBucket),
    Owner(String, String),
    Quota(String, i64, i64),
    Properties(String, BTreeMap<String, String>),
}

/// The changes that a manifest needs.
pub struct Plan<'a> {
    client: &'a OzoneClient,
    volume: String,
    layout: BucketLayoutProto,
    /// Whether S3 enforces named principals, and whether each user has a row in the OM.
    has_access_control: bool,
    knows_all_users: bool,
    users: BTreeMap<String, Identity>,
    steps: Vec<(Place, String, Step)>,
}

type Planned = Result<(), ManifestError>;

fn found<T>(lookup: Result<T, ClientError>, place: &Place) -> Result<Option<T>, ManifestError> {
    match lookup {
        Ok(found) => Ok(Some(found)),
        Err(error)
            if matches!(
                error.status(),
                Some(Status::AccessIdNotFound | Status::KeyNotFound | Status::BucketNotFound)
            ) =>
        {
            Ok(None)
        }
        Err(error) => Err(ManifestError::Lookup(place.clone(), error.into())),
    }
}

/// The policies that differ from the stored ones.
fn changed<'a>(
    wanted: &'a Policies,
    stored: &Policies,
    place: &Place,
) -> Result<Vec<(&'a String, &'a String)>, ManifestError> {
    check_size(wanted, stored, place)?;
    Ok(wanted.iter().filter(|(name, text)| stored.get(*name) != Some(text)).collect())
}

fn check_size(wanted: &Policies, stored: &Policies, place: &Place) -> Planned {
    let kept = stored.iter().filter(|(name, _)| !wanted.contains_key(*name));
    if kept.chain(wanted).map(|(name, text)| name.len() + text.len()).sum::<usize>()
        > POLICY_BYTES_MAX
    {
        return Err(place
            .mistake(format!("the policies must not exceed {POLICY_BYTES_MAX} bytes together")));
    }
    Ok(())
}

impl Manifest {
    /// Finds what differs, and changes nothing. Restrictions come before the keys and roles that they restrict.
    ///
    /// # Errors
    /// The manifest does not fit the cluster, or the client is no administrator's.
    pub async fn plan<'a>(
        &self,
        client: &'a OzoneClient,
        conf: &Configuration,
    ) -> Result<Plan<'a>, ManifestError> {
        let (plan, conflicts) = self.plan_around_conflicts(client, conf).await?;
        conflicts.into_iter().next().map_or(Ok(plan), Err)
    }

    /// As [`Self::plan`], but returns why existing buckets cannot be changed, which their owners can cause.
    ///
    /// # Errors
    /// Anything else does not fit the cluster.
    pub async fn plan_around_conflicts<'a>(
        &self,
        client: &'a OzoneClient,
        conf: &Configuration,
    ) -> Result<(Plan<'a>, Vec<ManifestError>), ManifestError> {
        let whole = Place("ozone admin apply".to_owned());
        let mut plan = Plan::new(client, conf).map_err(|error| whole.mistake(error))?;
        let by_name = |all: Option<Vec<Identity>>| {
            all.into_iter().flatten().map(|it| (it.name.clone(), it)).collect::<BTreeMap<_, _>>()
        };
        plan.users = by_name(found(client.all_s3_identities(false).await, &whole)?);
        let groups = by_name(found(client.all_s3_identities(true).await, &whole)?);
        self.check_unique()?;
        for (place, (group, policies)) in &self.groups {
            for (name, document) in
                changed(policies, &groups.get(group).cloned().unwrap_or_default().policies, place)?
            {
                let step = Step::GroupPolicy {
                    group: group.clone(),
                    name: name.clone(),
                    document: document.clone(),
                };
                plan.add(place, format!("set policy {name} of group {group}"), step);
            }
        }
        for (place, user) in &self.users {
            plan.user(place, user).await?;
        }
        for (place, provider) in &self.providers {
            plan.provider(place, provider).await?;
        }
        for (place, role) in &self.roles {
            plan.role(place, role).await?;
        }
        let mut conflicts = Vec::new();
        for (place, bucket) in &self.buckets {
            let exists = found(client.bucket(&plan.volume, &bucket.name).await, place)?.is_some();
            if exists && bucket.is_only_created {
                continue;
            }
            let planned = async {
                plan.check_principals(place, bucket, self).await?;
                plan.bucket(place, bucket).await
            };
            match planned.await {
                Err(conflict @ ManifestError::Mistake(..)) if exists => conflicts.push(conflict),
                planned => planned?,
            }
        }
        Ok((plan, conflicts))
    }

    fn check_unique(&self) -> Planned {
        let users =
            self.users.iter().map(|(place, user)| (place, "user or access key", user.name.clone()));
        let keys = self
            .users
            .iter()
            .flat_map(|(_, user)| &user.keys)
            .map(|(place, key)| (place, "user or access key", key.id.clone()));
        let roles =
            self.roles.iter().map(|(place, role)| (place, "role", role.name.to_ascii_lowercase()));
        let providers = self
            .providers
            .iter()
            .map(|(place, it)| (place, "provider", provider_name(&it.url).to_owned()));
        let mut seen = BTreeSet::new();
        let repeated = users
            .chain(keys)
            .chain(roles)
            .chain(providers)
            .find(|(_, kind, name)| !seen.insert((*kind, name.clone())));
        repeated.map_or(Ok(()), |(place, kind, name)| {
            Err(place.mistake(format!("another {kind} is called {name}")))
        })
    }
}

impl<'a> Plan<'a> {
    fn new(
        client: &'a OzoneClient,
        conf: &Configuration,
    ) -> Result<Self, ozone_config::ConfigError> {
        const LAYOUT: &str = "ozone.s3g.default.bucket.layout";
        let layout = conf.string(LAYOUT, "OBJECT_STORE")?;
        let malformed =
            || conf.malformed(LAYOUT, &layout, "OBJECT_STORE, FILE_SYSTEM_OPTIMIZED or LEGACY");
        Ok(Self {
            client,
            volume: conf.string("ozone.s3g.volume.name", "s3v")?,
            layout: BucketLayoutProto::from_str_name(layout.trim()).ok_or_else(malformed)?,
            has_access_control: conf.boolean("ozonide.s3.access.control", false)?,
            knows_all_users: !conf.boolean("ozone.security.enabled", false)?
                && !conf.boolean("ozone.acl.enabled", false)?,
            users: BTreeMap::new(),
            steps: Vec::new(),
        })
    }

    fn add(&mut self, place: &Place, description: String, step: Step) {
        self.steps.push((place.clone(), description, step));
    }

    async fn user(&mut self, place: &Place, user: &User) -> Planned {
        let User { name, secret, keys, groups, policies } = user;
        let stored = match self.users.get(name) {
            Some(stored) => stored.clone(),
            None => {
                if let Some(key) = found(Identities(self.client).key(name).await, place)? {
                    return Err(place.mistake(format!("{name} is an access key of {}", key.user)));
                }
                let new = identity::User { name: name.clone(), ..identity::User::default() };
                self.add(
                    place,
                    format!("create user {name}"),
                    Step::Identity(Action::CreateUser(new)),
                );
                Identity::default()
            }
        };
        for (policy, document) in changed(policies, &stored.policies, place)? {
            let step = Step::UserPolicy {
                user: name.clone(),
                name: policy.clone(),
                document: document.clone(),
            };
            self.add(place, format!("set policy {policy} of user {name}"), step);
        }
        let new_groups: BTreeSet<_> =
            groups.iter().filter(|group| !stored.groups.contains(group)).collect();
        if stored.groups.len() + new_groups.len() > GROUPS_MAX {
            return Err(place.mistake(format!("a user can be in at most {GROUPS_MAX} groups")));
        }
        for group in new_groups {
            self.add(
                place,
                format!("add user {name} to group {group}"),
                Step::Join { user: name.clone(), group: group.clone() },
            );
        }
        if let Some(secret) = secret.clone() {
            let key = KeyUpdate { id: name.clone(), secret, ..KeyUpdate::default() };
            self.key(place, name, &key).await?;
        }
        for (place, key) in keys {
            self.key(place, name, key).await?;
        }
        Ok(())
    }

    async fn key(&mut self, place: &Place, user: &str, key: &KeyUpdate) -> Planned {
        let id = &key.id;
        let stored = found(Identities(self.client).key(id).await, place)?;
        let holder = stored
            .as_ref()
            .map(|it| &it.user)
            .or_else(|| self.users.contains_key(id).then_some(id));
        if let Some(holder) = holder.filter(|holder| *holder != user) {
            return Err(place.mistake(format!("the access key {id} belongs to {holder}")));
        }
        let new = || AccessKey { id: id.clone(), user: user.to_owned(), ..AccessKey::default() };
        let wanted = key.applied_to(stored.clone().unwrap_or_else(new));
        let description = match &stored {
            None => format!("create access key {id} of user {user}"),
            Some(stored) if *stored == wanted && self.has_secret(place, key).await? => {
                return Ok(());
            }
            Some(stored) => {
                let lifted = updates::lifted_from_key(stored, &wanted);
                format!("update access key {id} of user {user}{lifted}")
            }
        };
        let wanted = AccessKey { secret: key.secret.clone(), ..wanted };
        self.add(place, description, Step::Identity(Action::CreateKey(wanted)));
        Ok(())
    }

    /// A key that is disabled, expired or encrypted with a lost master key signs nothing, so its secret is always stored again.
    async fn has_secret(&self, place: &Place, key: &KeyUpdate) -> Result<bool, ManifestError> {
        let signers = vec![Signer { kind: Some(signer::Kind::Key(key.id.clone())) }];
        let signing = Signing { signers, text: Some(PROBE.to_owned()), ..Signing::default() };
        let signed = match Identities(self.client).query(Subject::Signing(signing)).await {
            Err(ClientError::Om(_)) => None,
            signed => found(signed, place)?,
        };
        Ok(signed.is_some_and(|it| it.signature == s3_signature::sign_v2(&key.secret, PROBE)))
    }

    async fn provider(&mut self, place: &Place, provider: &ProviderUpdate) -> Planned {
        let url = &provider.url;
        let stored = found(Identities(self.client).provider(provider_name(url)).await, place)?;
        let wanted = provider.applied_to(stored.clone().unwrap_or_default());
        identity::check_provider_url(url, wanted.allows_http)
            .map_err(|error| place.mistake(error))?;
        let description = match &stored {
            None => format!("create provider {url}"),
            Some(stored) if *stored == wanted => return Ok(()),
            Some(stored) => {
                format!("update provider {url}{}", updates::lifted_from_provider(stored, &wanted))
            }
        };
        self.add(place, description, Step::Identity(Action::CreateProvider(wanted)));
        Ok(())
    }

    async fn role(&mut self, place: &Place, role: &RoleChange) -> Planned {
        let stored = found(Identities(self.client).role(&role.name).await, place)?.flatten();
        if let Some(other) = stored.as_ref().filter(|it| it.name != role.name) {
            return Err(place.mistake(format!("the role exists as {}", other.name)));
        }
        let by_name = |policies: &[Entry]| {
            policies.iter().map(|it| (it.name.clone(), it.value.clone())).collect::<Policies>()
        };
        let stored_policies = stored.as_ref().map(|it| by_name(&it.policies)).unwrap_or_default();
        check_size(&by_name(&role.policies), &stored_policies, place)?;
        let (verb, action) = match &stored {
            None => ("create", Action::CreateRole(updates::new_role(role.clone()))),
            Some(stored) if updates::is_role_as_stated(stored, role) => return Ok(()),
            Some(_) => ("update", Action::UpdateRole(role.clone())),
        };
        self.add(place, format!("{verb} role {}", role.name), Step::Identity(action));
        Ok(())
    }

    /// Rejects a mistyped owner or principal, as the gateway does.
    async fn check_principals(
        &self,
        place: &Place,
        bucket: &Bucket,
        manifest: &Manifest,
    ) -> Planned {
        let policy = bucket.policy.as_deref().unwrap_or_default();
        let (mut users, mut roles) =
            (s3_policy::named_users(policy), s3_policy::named_roles(policy));
        if let Some(owner) = &bucket.owner {
            match owner.strip_prefix(s3_policy::roles::PREFIX) {
                Some(role) => roles.insert(role.to_owned()),
                None => users.insert(owner.clone()),
            };
        }
        let is_known = |name: &String| {
            self.users.contains_key(name) || manifest.users.iter().any(|(_, it)| it.name == *name)
        };
        if let Some(user) = users
            .iter()
            .find(|name| self.has_access_control && self.knows_all_users && !is_known(name))
        {
            return Err(place.mistake(format!("user {user} does not exist")));
        }
        for role in
            roles.iter().filter(|name| !manifest.roles.iter().any(|(_, it)| it.name == **name))
        {
            let stored = found(Identities(self.client).role(role).await, place)?.flatten();
            stored
                .filter(|it| it.name == *role)
                .ok_or_else(|| place.mistake(format!("role {role} does not exist")))?;
        }
        Ok(())
    }

    async fn bucket(&mut self, place: &Place, bucket: &Bucket) -> Planned {
        let Bucket { name, owner, is_versioned, quota_bytes, policy, .. } = bucket;
        let stored = found(self.client.bucket(&self.volume, name).await, place)?;
        let property = |key: &str| {
            stored.as_ref().and_then(|it| it.metadata.get(key)).map_or("", String::as_str)
        };
        if let Some(Ok(policy)) = policy.as_ref().map(|text| s3_policy::Policy::read(text, false)) {
            if !self.has_access_control && !policy.only_opens() {
                return Err(place.mistake("a policy with a Deny or a named principal requires ozonide.s3.access.control=true"));
            }
            if policy.is_public()
                && bucket.policy.as_deref() != Some(property(POLICY))
                && property(PUBLIC_ACCESS_BLOCK).contains("<BlockPublicPolicy>true<")
            {
                return Err(
                    place.mistake("Block Public Access denies public policies on this bucket")
                );
            }
        }
        let properties =
            [(VERSIONING, is_versioned.then(|| VERSIONS_ON.to_owned())), (POLICY, policy.clone())];
        let properties = properties.into_iter().filter_map(|(key, value)| {
            Some((key.to_owned(), value.filter(|it| it != property(key))?))
        });
        let properties: BTreeMap<_, _> = properties.collect();
        let has_directories = stored.as_ref().map_or(self.layout, |it| it.layout)
            == BucketLayoutProto::FileSystemOptimized;
        if stored.as_ref().is_some_and(|it| it.source.is_some())
            && (quota_bytes.is_some() || !properties.is_empty())
        {
            return Err(place.mistake(format!(
                "{name} is a link; set versioning, a quota or a policy on its source"
            )));
        }
        if has_directories && properties.contains_key(VERSIONING) {
            return Err(place
                .mistake("a bucket with the layout FILE_SYSTEM_OPTIMIZED cannot have versioning"));
        }
        // An owner is compared with short names.
        let owner = owner.as_ref().map(|name| self.client.standing_for(name).user().to_owned());
        let Some(stored) = stored else {
            let quota_in_bytes = quota_bytes.unwrap_or(QUOTA_RESET);
            let new = NewBucket {
                layout: Some(self.layout),
                owner,
                quota_in_bytes,
                metadata: properties,
                ..NewBucket::default()
            };
            self.add(place, format!("create bucket {name}"), Step::CreateBucket(name.clone(), new));
            return Ok(());
        };
        if let Some(owner) = owner.filter(|owner| stored.owner.as_ref() != Some(owner)) {
            self.add(
                place,
                format!("make {owner} the owner of bucket {name}"),
                Step::Owner(name.clone(), owner),
            );
        }
        if let Some(bytes) = quota_bytes.filter(|bytes| *bytes != stored.quota_in_bytes) {
            if bytes < stored.used_bytes {
                return Err(place.mistake(format!(
                    "the quota is below the {} bytes that the bucket uses",
                    stored.used_bytes
                )));
            }
            self.add(
                place,
                format!("set the quota of bucket {name}"),
                Step::Quota(name.clone(), bytes, stored.quota_in_namespace.max(QUOTA_RESET)),
            );
        }
        if !properties.is_empty() {
            let names: Vec<_> =
                properties.keys().map(|key| key.trim_start_matches("s3.")).collect();
            self.add(
                place,
                format!("set the {} of bucket {name}", names.join(" and ")),
                Step::Properties(name.clone(), properties),
            );
        }
        Ok(())
    }

    /// A line for each change. None has a secret.
    pub fn descriptions(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().map(|(_, description, _)| description.as_str())
    }

    /// Makes the changes, and reports each. Several processes can do that at once.
    ///
    /// # Errors
    /// A request failed. Applying the manifest again goes on from there.
    pub async fn apply(self, mut report: impl FnMut(&str)) -> Planned {
        let (client, volume) = (self.client, &self.volume);
        for (place, description, step) in self.steps {
            let done = match step {
                Step::Identity(action) => Identities(client).put(action).await,
                Step::UserPolicy { user, name, document } => {
                    client.set_s3_user_policy(&user, &name, Some(document)).await
                }
                Step::GroupPolicy { group, name, document } => {
                    client.set_s3_group_policy(&group, &name, Some(document)).await
                }
                Step::Join { user, group } => client.set_s3_group_member(&group, &user, true).await,
                Step::CreateBucket(name, new) => {
                    client.create_bucket(volume, &name, new).await.map(drop)
                }
                Step::Owner(name, owner) => {
                    client.set_bucket_owner(volume, &name, &owner).await.map(drop)
                }
                Step::Quota(name, bytes, names) => {
                    client.set_bucket_quota(volume, &name, bytes, names).await
                }
                Step::Properties(name, properties) => {
                    client.set_bucket_metadata(volume, &name, properties).await
                }
            };
            match done {
                Err(error) if error.status() == Some(Status::BucketAlreadyExists) => {}
                Err(error) => return Err(ManifestError::Request(place, error.into())),
                Ok(()) => report(&description),
            }
        }
        Ok(())
    }
}
