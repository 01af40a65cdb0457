//! The users, groups, policies, providers, roles and buckets that a cluster has or should have, and how they are read from the OM.

use std::collections::{BTreeMap, BTreeSet};

use om_proto::identity::{
    Entry, Provider, SECRET_PROBE, Signer, Signing, Subject, provider_name, signer,
};
use om_proto::{BucketLayoutProto, Status};
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;

use super::{Manifest, Properties, Stated};
use crate::{Identities, is_unsupported};

/// Documents by name, as they are stored.
pub(super) type Policies = BTreeMap<String, String>;

#[derive(Clone, Default, PartialEq)]
pub(super) struct Rights {
    pub inline: Policies,
    pub attached: BTreeSet<String>,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Key {
    /// The OM never returns a secret, so the current state has one only if the manifest's secret has been verified to be the stored one.
    pub secret: Option<String>,
    pub expires: Option<u64>,
    pub policy: Option<String>,
    pub description: String,
    pub is_disabled: bool,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct User {
    /// Whether the user is gone and only group memberships remain, which would apply to a new user of this name.
    pub is_revoked: bool,
    pub path: String,
    pub is_disabled: bool,
    pub groups: BTreeSet<String>,
    pub rights: Rights,
    /// The access keys by id, including the key whose id is the user's name.
    pub keys: BTreeMap<String, Key>,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Role {
    pub path: String,
    pub trust: String,
    pub rights: Rights,
    pub session_seconds_max: u32,
    pub tags: BTreeMap<String, String>,
    pub description: String,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Bucket {
    pub owner: Option<String>,
    pub quota_bytes: Option<i64>,
    /// The bucket's properties, without those that have an empty value.
    pub properties: Properties,
    pub layout: BucketLayoutProto,
    /// The source volume and bucket, if this is a link.
    pub source: Option<(String, String)>,
    pub used_bytes: i64,
    pub quota_names: i64,
    pub has_replication: bool,
    pub has_kms_key: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Guards {
    /// Whether access control is in effect. The setting in the configuration overrides the stored value.
    pub access_control: bool,
    pub stored_access_control: Option<bool>,
    pub single_account: bool,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct State {
    pub guards: Guards,
    /// The administrator that is stored with the guards.
    pub administrator: Option<String>,
    /// The owner of the S3 volume, who need not be an S3 user. In a single account, this user owns the buckets without a stated owner.
    pub volume_owner: Option<String>,
    /// Whether the cluster has no user and no bucket.
    pub is_new: bool,
    /// Whether the OMs store groups as rows. On older OMs, a group exists only through its members and policies.
    pub has_group_rows: bool,
    /// The named policies, including the built-in ones.
    pub policies: Policies,
    pub built_in: BTreeSet<String>,
    pub users: BTreeMap<String, User>,
    pub groups: BTreeMap<String, Rights>,
    /// The groups that must exist even without members and policies.
    pub declared_groups: BTreeSet<String>,
    /// The providers, by their issuer without the scheme.
    pub providers: BTreeMap<String, Provider>,
    pub roles: BTreeMap<String, Role>,
    pub buckets: BTreeMap<String, Bucket>,
}

fn by_name(entries: Vec<Entry>) -> BTreeMap<String, String> {
    entries.into_iter().map(|entry| (entry.name, entry.value)).collect()
}

fn found<T>(lookup: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    const ABSENT: [Status; 4] = [
        Status::AccessIdNotFound,
        Status::KeyNotFound,
        Status::BucketNotFound,
        Status::VolumeNotFound,
    ];
    match lookup {
        Err(error) if error.status().is_some_and(|it| ABSENT.contains(&it)) => Ok(None),
        lookup => lookup.map(Some),
    }
}

/// Returns an empty list if the OMs are too old to support the listing.
fn or_none<T>(listing: Result<Vec<T>, ClientError>) -> Result<Vec<T>, ClientError> {
    match listing {
        Err(error) if is_unsupported(&error) => Ok(Vec::new()),
        listing => listing,
    }
}

impl Key {
    pub fn is_expired(&self, now: u64) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

impl From<ozone_client::Bucket> for Bucket {
    fn from(mut bucket: ozone_client::Bucket) -> Self {
        bucket.metadata.retain(|_, value| !value.is_empty());
        Self {
            owner: bucket.owner,
            quota_bytes: Some(bucket.quota_in_bytes).filter(|bytes| *bytes > 0),
            properties: bucket.metadata,
            layout: bucket.layout,
            source: bucket.source,
            used_bytes: bucket.used_bytes,
            quota_names: bucket.quota_in_namespace,
            has_replication: bucket.replication.is_some(),
            has_kms_key: bucket.encryption_key.is_some(),
        }
    }
}

impl State {
    /// Reads the cluster. Unless `is_whole`, it reads only the buckets and the access keys that concern the manifest.
    pub async fn read(
        client: &OzoneClient,
        conf: &Configuration,
        volume: &str,
        manifest: &Manifest,
        is_whole: bool,
    ) -> Result<Self, ClientError> {
        let (identities, mut state) = (Identities(client), Self::default());
        let (response, mode) = (client.guards().await?, client.access_mode(conf).await?);
        let stored = response.guards.unwrap_or_default();
        state.guards = Guards {
            access_control: mode.access_control,
            stored_access_control: stored.access_control,
            single_account: mode.single_account,
        };
        state.administrator = Some(stored.administrator).filter(|name| !name.is_empty());
        (state.is_new, state.has_group_rows) = (response.is_new, response.can_change);
        state.volume_owner = match found(client.volume(volume).await) {
            Err(error) if error.status() == Some(Status::PermissionDenied) => None,
            volume => volume?.map(|it| it.owner),
        };
        state.read_users(identities).await?;
        for policy in identities.policies().await? {
            state.built_in.extend(policy.is_built_in.then(|| policy.name.clone()));
            state.policies.insert(policy.name.clone(), policy.document().to_owned());
        }
        for provider in or_none(identities.providers().await)? {
            state.providers.insert(provider_name(&provider.url).to_owned(), provider);
        }
        for role in or_none(identities.roles().await)? {
            let attached = role.attached_policies.into_iter().collect();
            let stored = Role {
                path: role.path,
                trust: role.trust_policy,
                rights: Rights { inline: by_name(role.policies), attached },
                session_seconds_max: role.session_seconds_max,
                tags: by_name(role.tags),
                description: role.description,
            };
            state.roles.insert(role.name, stored);
        }
        state.read_keys(identities, manifest, is_whole).await?;
        if is_whole {
            let all = found(client.all_buckets(volume, None, None, usize::MAX, false).await)?;
            state.buckets.extend(all.into_iter().flatten().map(|it| (it.name.clone(), it.into())));
        }
        for (_, stated) in &manifest.buckets {
            // A listing has a link without the settings of its source, so their removal would seem to be done.
            let is_link = state.buckets.get(&stated.name).is_some_and(|it| it.source.is_some());
            if is_whole && !(is_link && stated.has_settings()) {
                continue;
            }
            let stored = found(client.bucket(volume, &stated.name).await)?;
            state.buckets.extend(stored.map(|it| (stated.name.clone(), it.into())));
        }
        Ok(state)
    }

    async fn read_users(&mut self, identities: Identities<'_>) -> Result<(), ClientError> {
        for listed in identities.0.all_s3_identities(false).await? {
            self.users.entry(listed.name).or_default().rights.inline = listed.policies;
        }
        for record in or_none(identities.users().await)? {
            let user = self.users.entry(record.name).or_default();
            (user.path, user.is_disabled) = (record.path, record.is_disabled);
            user.rights.attached = record.attached_policies.into_iter().collect();
        }
        for group in identities.groups().await? {
            for member in group.members {
                let revoked = || User { is_revoked: true, ..User::default() };
                self.users.entry(member).or_insert_with(revoked).groups.insert(group.name.clone());
            }
            let attached = group.attached_policies.into_iter().collect();
            self.groups.insert(group.name, Rights { inline: by_name(group.policies), attached });
        }
        Ok(())
    }

    async fn read_keys(
        &mut self,
        identities: Identities<'_>,
        manifest: &Manifest,
        is_whole: bool,
    ) -> Result<(), ClientError> {
        let mut secrets = BTreeMap::new();
        for (_, user) in &manifest.users {
            secrets.entry(&user.name).or_insert(user.secret.as_ref());
            if let Stated::Set(keys) = &user.keys {
                secrets.extend(
                    keys.iter().filter_map(|(_, id, key)| {
                        Some((id, Some(key.as_ref()?.secret.as_ref()?)))
                    }),
                );
            }
        }
        let mut holders: BTreeSet<_> = self.users.keys().filter(|_| is_whole).cloned().collect();
        for id in secrets.keys().filter(|_| !is_whole) {
            // The id may be taken by a user whom the manifest does not name.
            holders.insert(match self.users.contains_key(*id) {
                true => (*id).clone(),
                false => found(identities.key(id).await)?.map(|key| key.user).unwrap_or_default(),
            });
        }
        for (name, user) in self.users.iter_mut().filter(|(name, _)| holders.contains(*name)) {
            for key in found(identities.user(name).await)?.into_iter().flat_map(|(_, keys)| keys) {
                let mut secret = secrets.get(&key.id).copied().flatten().cloned();
                if let Some(stated) = &secret
                    && !has_secret(identities, &key.id, stated).await?
                {
                    secret = None;
                }
                let (expires, policy, description, is_disabled) =
                    (key.expires, key.policy, key.description, key.is_disabled);
                user.keys.insert(key.id, Key { secret, expires, policy, description, is_disabled });
            }
        }
        Ok(())
    }

    /// In a single account, returns the owner of the buckets that belong to the account.
    pub fn account_owner(&self) -> Option<&String> {
        self.volume_owner.as_ref().filter(|_| self.guards.single_account)
    }

    /// The inline and the attached documents.
    pub fn documents<'a>(&'a self, rights: &'a Rights) -> impl Iterator<Item = &'a str> {
        let attached = rights.attached.iter().filter_map(|name| self.policies.get(name));
        rights.inline.values().chain(attached).map(String::as_str)
    }

    /// Returns every policy that applies to a user, including those of their groups.
    pub fn documents_of<'a>(&'a self, user: &'a User) -> Vec<&'a str> {
        let groups = user.groups.iter().filter_map(|name| self.groups.get(name));
        groups.chain([&user.rights]).flat_map(|rights| self.documents(rights)).collect()
    }
}

/// Whether a key has this secret, which is tested by having the OM sign a probe.
/// The OM cannot sign if the key's master key is lost, or, on an older OM, if the key is disabled. The result is then false, so the secret is stored again.
async fn has_secret(
    identities: Identities<'_>,
    id: &str,
    secret: &str,
) -> Result<bool, ClientError> {
    let signers = vec![Signer { kind: Some(signer::Kind::Key(id.to_owned())) }];
    let signing = Signing { signers, text: Some(SECRET_PROBE.to_owned()), ..Signing::default() };
    match identities.query(Subject::Signing(signing)).await {
        Err(ClientError::Om(_)) => Ok(false),
        signed => Ok(signed?.signature == s3_signature::sign_v2(secret, SECRET_PROBE)),
    }
}
