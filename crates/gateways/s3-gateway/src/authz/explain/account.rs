//! Finds what a single account would change, by comparing the authorizer's verdicts in both models for every bucket and object of the S3 volume.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use om_proto::Status;
use om_proto::ozone_acl_info::OzoneAclType;
use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone_client::acl::AclObject;
use ozone_client::key::Key;
use ozone_client::{Bucket, ClientError};
use s3_authz::{
    AccessModel, Action, Decision, Grant, Grantee, Ground, OBJECT_ACL, Object, Principal, Request,
    authorize,
};
use s3_identities::Identities;
use s3_policy::Context;

use super::{CONNECTION_KEYS, Explainer, FILLER, Sender, to_anyhow};
use crate::authn::credential::Credential;
use crate::authz::decision::{Access, Requester, is_absent};
use crate::authz::grants::{self, Owners};
use crate::authz::target::Target;
use crate::http::context::RequestContext;

const PAGE_VERSIONS: u32 = 1000;
const LOOKUPS_AT_ONCE: usize = 16;
/// The names that stand for the two groups of S3 ACLs. No user has such a name.
const ANONYMOUS: &str = "anonymous clients";
const ANY_USER: &str = "users without an Allow";
/// The actions that a bucket ACL can grant, and whether each needs a key.
const OF_BUCKETS: [(Action, bool); 5] = [
    (Action::ListBucket, false),
    (Action::PutObject, true),
    (Action::DeleteObject, true),
    (Action::GetBucketAcl, false),
    (Action::PutBucketAcl, false),
];
const OF_OBJECTS: [Action; 3] = [Action::GetObject, Action::GetObjectAcl, Action::PutObjectAcl];

/// How a single account differs from users who each count as an account.
#[derive(Default)]
#[non_exhaustive]
pub struct AccountEffects {
    /// The permissions that each user or group has only without a single account.
    pub losses: BTreeMap<String, Vec<String>>,
    /// The users who may use all buckets only with a single account.
    pub administrators: Vec<String>,
    /// The buckets that each other user owns, and so controls in both cases.
    pub owners: BTreeMap<String, Vec<String>>,
}

/// One sender's access to one bucket, in both models.
struct Party {
    user: Option<String>,
    context: Context,
    /// `before` is S3's model with the most favourable conditions, and `after` the single account with the least favourable ones.
    before: (Requester, Target),
    after: (Requester, Target),
}

impl Party {
    fn loses(&self, access: &Access<'_>, object: Object<'_>) -> bool {
        let (requester, target) = &self.before;
        let without_policies = Request {
            model: AccessModel::S3,
            principal: Principal { user: self.user.as_deref(), ..Principal::default() },
            action: access.action(),
            bucket: s3_authz::Bucket { policy: None, ..target.facts() },
            scope: access.scope(),
            object,
            context: &access.context,
        };
        authorize(&without_policies) == Decision::Allow(Ground::Acl)
            && !matches!(access.authorize(requester, target, object), Decision::Deny(_))
            && !matches!(access.authorize(&self.after.0, &self.after.1, object), Decision::Allow(_))
    }
}

/// The credentials of all senders by name, including [`ANONYMOUS`] and [`ANY_USER`].
type Senders = BTreeMap<String, Option<Credential>>;
/// The key and the version after which a listing continues.
type Marker = (String, String);
type Parties<'a> = BTreeMap<&'a str, Party>;

fn names(actions: impl Iterator<Item = Action>) -> String {
    actions.map(Action::name).collect::<Vec<_>>().join(", ")
}

/// The senders to whom an ACL grants anything.
fn grantees(acl: &[Grant]) -> impl Iterator<Item = &str> {
    acl.iter().map(|grant| match &grant.grantee {
        Grantee::User(name) => name,
        Grantee::AuthenticatedUsers => ANY_USER,
        Grantee::AllUsers => ANONYMOUS,
    })
}

impl Explainer {
    /// Examines every user, bucket and object version. An Allow that depends on the connection does not count as a replacement.
    ///
    /// # Errors
    /// A request failed.
    pub async fn account_effects(&self) -> anyhow::Result<AccountEffects> {
        let (service, mut effects) = (&self.0, AccountEffects::default());
        service.refresh_guards().await.map_err(to_anyhow)?;
        let any_user = Credential::of_user(ANY_USER, std::iter::empty()).map_err(to_anyhow)?;
        let mut senders =
            Senders::from([(ANONYMOUS.to_owned(), None), (ANY_USER.to_owned(), Some(any_user))]);
        for user in Identities(service.own_client()).users().await? {
            if user.name.contains(ozone_client::tenant::DELIMITER) {
                continue;
            }
            let name = service.short_name(&user.name);
            let Some(mut credential) = self.credential(Sender::User(&user.name)).await?.0 else {
                continue;
            };
            credential.is_admin = service.guards.is_administrator(&user.name).await?;
            if credential.is_admin {
                effects.administrators.push(name.clone());
            } else if self.loses_creation(&credential)? {
                effects.losses.insert(name.clone(), vec![Action::CreateBucket.name().to_owned()]);
            }
            senders.insert(name, Some(credential));
        }
        let client = service.own_client();
        for bucket in client.all_buckets(service.volume(), None, None, usize::MAX, false).await? {
            let is_user = |owner: &&String| {
                senders.contains_key(*owner) && !effects.administrators.contains(owner)
            };
            if let Some(owner) = bucket.owner.as_ref().filter(is_user) {
                effects.owners.entry(owner.clone()).or_default().push(bucket.name.clone());
            }
            for (who, what) in self.losses_in(&bucket, &senders).await? {
                if !effects.administrators.contains(&who) && who != client.user() {
                    effects.losses.entry(who).or_default().push(what);
                }
            }
        }
        Ok(effects)
    }

    fn requester(
        &self,
        credential: Option<&Credential>,
        model: AccessModel,
    ) -> (Requester, Context) {
        let mut request = RequestContext::default();
        credential.into_iter().for_each(|credential| request.sign_in(credential.clone()));
        let requester = Requester { model, ..self.0.requester(&request) };
        let now = chrono::Utc::now().timestamp_millis();
        let mut context = s3_policy::context(requester.user.as_deref(), now);
        requester.credential.describe(&mut context);
        (requester, context)
    }

    /// Whether the user loses the right to create a bucket of a name that no policy has.
    fn loses_creation(&self, credential: &Credential) -> anyhow::Result<bool> {
        let (requester, context) = self.requester(Some(credential), AccessModel::Account);
        let target = Target::named(&FILLER.to_string()).map_err(to_anyhow)?;
        let creation = Access::new(Action::CreateBucket, "", context);
        Ok(creation.authorize(&requester, &target, Object::Unknown) == Decision::NoGrant)
    }

    async fn party(&self, credential: Option<&Credential>, bucket: &str) -> s3s::S3Result<Party> {
        let side = async |model, is_favourable| {
            let is_unknown = |key: &str| CONNECTION_KEYS.contains(&key);
            let assume = |policy: &s3_policy::Policy| policy.assuming(&is_unknown, is_favourable);
            let (mut requester, _) = self.requester(credential, model);
            requester.credential = requester.credential.map_policies(assume);
            let mut target = self.0.target(&requester, bucket, Action::ListBucket).await?;
            target.access.policy = target.policy().map(assume);
            Ok::<_, s3s::S3Error>((requester, target))
        };
        let (Requester { user, .. }, context) = self.requester(credential, AccessModel::S3);
        let (before, after) =
            (side(AccessModel::S3, true).await?, side(AccessModel::Account, false).await?);
        Ok(Party { user, context, before, after })
    }

    /// Returns the losses in one bucket, each as a sender and a description.
    async fn losses_in(
        &self,
        bucket: &Bucket,
        senders: &Senders,
    ) -> anyhow::Result<Vec<(String, String)>> {
        let (mut parties, name) = (Parties::new(), &bucket.name);
        for (sender, credential) in senders {
            match self.party(credential.as_ref(), name).await {
                // The bucket was deleted meanwhile, or is a link without a source.
                Err(error) if is_absent(&error) => return Ok(Vec::new()),
                party => parties.insert(sender, party.map_err(to_anyhow)?),
            };
        }
        let (mut losses, any_key) = (Vec::new(), FILLER.to_string());
        let acl = parties[ANONYMOUS].before.1.facts().acl;
        for (who, party) in parties.iter().filter(|(who, _)| grantees(acl).any(|it| it == **who)) {
            let lost = OF_BUCKETS.into_iter().filter(|(action, has_key)| {
                let key = if *has_key { any_key.as_str() } else { "" };
                party.loses(&Access::new(*action, key, party.context.clone()), Object::Unknown)
            });
            let lost = names(lost.map(|(action, _)| action));
            losses.extend(
                (!lost.is_empty()).then(|| ((*who).to_owned(), format!("{lost} in {name}"))),
            );
        }
        if !parties[ANONYMOUS].before.1.enforces_modes() {
            losses.extend(self.losses_of_objects(bucket, &parties).await?);
        }
        if self.0.settings.ozone_acls {
            losses.extend(self.ozone_acls_of(bucket).await?);
        }
        Ok(losses)
    }

    async fn losses_of_objects(
        &self,
        bucket: &Bucket,
        parties: &Parties<'_>,
    ) -> anyhow::Result<Vec<(String, String)>> {
        // For each sender and set of lost actions: the number of affected versions, and the first key.
        let mut found = BTreeMap::<(String, String), (u64, String)>::new();
        let mut next = Some(Marker::default());
        while let Some(after) = next {
            let keys;
            (keys, next) = match self.page(bucket, after).await {
                Err(error) if error.status() == Some(Status::BucketNotFound) => break,
                page => page?,
            };
            for key in &keys {
                for loss in self.losses_of(key, parties)? {
                    found.entry(loss).or_insert_with(|| (0, key.summary.name.clone())).0 += 1;
                }
            }
        }
        let lines = found.into_iter().map(|((who, actions), (count, first))| {
            let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            (who, format!("{actions} on {}/{}{more}", bucket.name, first.escape_debug()))
        });
        Ok(lines.collect())
    }

    /// Object versions with their metadata, and the marker of the next page.
    async fn page(
        &self,
        bucket: &Bucket,
        (name, id): Marker,
    ) -> Result<(Vec<Key>, Option<Marker>), ClientError> {
        let (client, volume) = (self.0.own_client(), self.0.volume());
        match client.list_versions(volume, &bucket.name, "", (&name, &id), PAGE_VERSIONS).await {
            // The bucket has directories. Its listings lack the ACLs, so each key is looked up below.
            Err(error) if error.status() == Some(Status::NotSupportedOperation) => {}
            listed => {
                let (versions, has_more) = listed?;
                let last = versions.last().filter(|_| has_more);
                let next = last.map(|it| (it.key.summary.name.clone(), it.marker().to_owned()));
                let keys = versions.into_iter().filter(|it| !it.is_marker).map(|it| it.key);
                return Ok((keys.collect(), next));
            }
        }
        let (listed, has_more) = client.list_keys(bucket, "", Some(&name), PAGE_VERSIONS).await?;
        let next = listed.last().filter(|_| has_more).map(|it| (it.name.clone(), String::new()));
        let files = listed.iter().filter(|it| !it.name.ends_with('/'));
        let lookups = files.map(|it| client.stored_key(volume, &bucket.name, &it.name, false));
        let found: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_AT_ONCE).collect().await;
        let is_gone = |error: &ClientError| error.status() == Some(Status::KeyNotFound);
        let existing = found.into_iter().filter(|it| !it.as_ref().is_err_and(is_gone));
        Ok((existing.collect::<Result<_, _>>()?, next))
    }

    /// Returns the losses on one object version, each as a sender and the names of actions.
    fn losses_of(&self, key: &Key, parties: &Parties<'_>) -> anyhow::Result<Vec<(String, String)>> {
        let bucket_owner = parties[ANONYMOUS].before.1.owner();
        let owner = &self.0.short_name(key.summary.owner.as_deref().unwrap_or(bucket_owner));
        let acl = key.metadata.get(OBJECT_ACL).map_or("private", String::as_str);
        let acl = grants::of_text(acl, Owners { owner, bucket_owner }).map_err(to_anyhow)?;
        let acl = &grants::typed(&acl, |name| self.0.short_name(name));
        let object = Object::Version { owner, acl, uses_kms: false };
        let mut concerned: Vec<_> = grantees(acl).chain([owner.as_str()]).collect();
        concerned.sort_unstable();
        concerned.dedup();
        let losses = concerned.into_iter().filter_map(|who| {
            let party = parties.get(who)?;
            let lost = names(OF_OBJECTS.into_iter().filter(|action| {
                let mut access = Access::new(*action, &key.summary.name, party.context.clone());
                access.set_tags(key);
                party.loses(&access, object)
            }));
            (!lost.is_empty()).then(|| (who.to_owned(), lost))
        });
        Ok(losses.collect())
    }

    /// Returns the losses of the entries in the bucket's Ozone ACL. The ACLs of its keys are skipped: without an entry there, they grant nothing.
    async fn ozone_acls_of(&self, bucket: &Bucket) -> anyhow::Result<Vec<(String, String)>> {
        let path = format!("/{}/{}", self.0.volume(), bucket.name);
        let object = AclObject { kind: ObjectType::Bucket, store: StoreType::Ozone, path };
        let acls = self.0.own_client().acls(&object).await?.into_iter();
        let of_others = acls.filter(|acl| {
            acl.kind != OzoneAclType::User || Some(&acl.name) != bucket.owner.as_ref()
        });
        let losses = of_others.map(|acl| {
            let who = match acl.kind {
                OzoneAclType::User => acl.name.clone(),
                OzoneAclType::Group => format!("group {}", acl.name),
                _ => ANY_USER.to_owned(),
            };
            (who, format!("the Ozone ACL {} of {}", acl.short(), bucket.name))
        });
        Ok(losses.collect())
    }
}
