//! Computes the wanted buckets from a manifest and the current ones. Links can be removed, but real buckets never are.

use om_proto::BucketLayoutProto;
use om_proto::s3::{VERSIONING, VERSIONS_ON, VERSIONS_SUSPENDED};
use s3_authz::POLICY;
use s3_policy::Policy;
use serde_json::Value;

use super::{Resolved, Resolver};
use crate::manifest::acl::{self, Grantee};
use crate::manifest::{Bucket, Mode, Place, Properties, Setting, Stated, state};

const ON_LINK: &str =
    "the bucket is a link; set versioning, a quota, a policy and other settings on its source";

/// Checks the OM's rules for the name of a new S3 bucket. The parser has checked only the rules that hold for all layouts.
fn check_new_name(name: &str) -> Result<(), String> {
    match (3..=63).contains(&name.len()) && !name.contains('_') {
        true => Ok(()),
        false => Err(format!(
            "a bucket name must have 3 to 63 lowercase letters, digits, dots and hyphens, got {name}"
        )),
    }
}

fn is_public(policy: &str) -> bool {
    Policy::read(policy, false).is_ok_and(|policy| policy.is_public())
}

impl Resolver<'_> {
    pub(super) fn bucket(&mut self, place: &Place, stated: &Bucket) -> Resolved {
        let stored = self.current.buckets.get(&stated.name);
        if stored.is_some() && stated.is_only_created {
            return Ok(());
        }
        self.places.insert(format!("bucket {}", stated.name), place.clone());
        match self.bucket_from(place, stated, stored) {
            Ok(bucket) => drop(self.state.buckets.insert(stated.name.clone(), bucket)),
            // The owner of a bucket can cause a conflict, which must not keep the cluster from starting.
            Err(conflict) if stored.is_some() && self.context.mode == Mode::Start => {
                self.warnings.push(format!("left a bucket as it is: {conflict}"));
            }
            Err(mistake) => return Err(mistake),
        }
        Ok(())
    }

    fn bucket_from(
        &mut self,
        place: &Place,
        stated: &Bucket,
        stored: Option<&state::Bucket>,
    ) -> Resolved<state::Bucket> {
        let old = stored
            .cloned()
            .unwrap_or(state::Bucket { layout: self.context.layout, ..state::Bucket::default() });
        let mut new = old.clone();
        if stored.is_none()
            && (stated.source.is_some() || new.layout == BucketLayoutProto::ObjectStore)
        {
            check_new_name(&stated.name).map_err(|error| place.mistake(error))?;
        }
        if stated.source.is_some() && stated.has_settings() {
            return Err(place.mistake(ON_LINK));
        }
        if stated.source.is_some() && stated.source != old.source {
            if stored.is_some() {
                return Err(place.mistake(match &old.source {
                    Some((volume, bucket)) => {
                        format!("the link leads to /{volume}/{bucket}; delete it to change that")
                    }
                    None => "the bucket exists, and is no link".to_owned(),
                }));
            }
            new.source.clone_from(&stated.source);
        }
        let prunes = self.prunes && new.source.is_none();
        // The owner is stored as a short name, because it is compared with the short names of callers.
        new.owner = stated.owner.as_deref().map(self.context.short_name).or(new.owner);
        if stored.is_none() && new.owner.is_none() {
            // The bucket would otherwise belong to the caller, even after the caller has ceased to be an administrator.
            new.owner = self.state.account_owner().cloned();
        }
        new.quota_bytes = stated.quota_bytes.applied_to(new.quota_bytes);
        let properties = &mut new.properties;
        let policy =
            properties.remove(POLICY).filter(|_| !prunes || stated.policy != Stated::Omitted);
        if stated.policy == Stated::Omitted && policy.as_deref().is_some_and(is_public) {
            self.warn(place, format!("bucket {} keeps a public policy that the file omits; `policy: none` removes it", stated.name));
        }
        properties.extend(
            self.optional_document(&stated.policy, policy)?.map(|it| (POLICY.to_owned(), it)),
        );
        for setting in Setting::PRUNED {
            if prunes && stated.settings.iter().all(|it| it.1 != setting) {
                self.setting(place, setting, None, properties)?;
            }
        }
        for (place, setting, value) in &stated.settings {
            self.setting(place, *setting, value.as_ref(), properties)?;
        }
        self.warn_of_acl(place, stated, properties);
        let has_lock = properties.contains_key(Setting::ObjectLock.property());
        let versioning = match stated.is_versioned.or(has_lock.then_some(true)) {
            Some(false) if has_lock => return Err(place.mistake("Object Lock requires versioning")),
            // As in S3, versioning can only be suspended once it has been enabled, because versions may exist.
            Some(false) => properties.get(VERSIONING).map(|_| VERSIONS_SUSPENDED),
            wanted => wanted.map(|_| VERSIONS_ON),
        };
        properties.extend(versioning.map(|it| (VERSIONING.to_owned(), it.to_owned())));
        self.check_bucket(&old, &new).map_err(|error| place.mistake(error))?;
        Ok(new)
    }

    fn warn_of_acl(&mut self, place: &Place, stated: &Bucket, properties: &Properties) {
        let (name, grants) = (&stated.name, acl::grants(properties));
        let is_stated = stated.settings.iter().any(|it| it.1 == Setting::Acl);
        let is_public = grants.iter().any(|(grantee, _)| matches!(grantee, Grantee::Group(_)));
        if acl::are_disabled(properties, self.state.guards.single_account) {
            if is_stated && !grants.is_empty() {
                self.warn(
                    place,
                    format!(
                        "the ACL of bucket {name} has no effect unless `ownership` enables ACLs"
                    ),
                );
            }
        } else if is_public && !is_stated {
            self.warn(place, format!("bucket {name} keeps a public ACL that the file omits; `acl: private` removes it"));
        }
    }

    fn setting(
        &self,
        place: &Place,
        setting: Setting,
        value: Option<&Value>,
        properties: &mut Properties,
    ) -> Resolved {
        let stored = setting.stored_in(properties);
        if stored.as_ref() == value {
            return Ok(());
        }
        let mistake = |error: String| place.mistake(format!("{}: {error}", setting.field()));
        let xml = value.map(|value| setting.to_xml(value)).transpose().map_err(mistake)?;
        let changed = self.context.rules.properties(setting, xml.as_deref()).map_err(mistake)?;
        if value.is_none() || setting.stored_in(&changed) != stored {
            properties.extend(changed);
            properties.retain(|_, value| !value.is_empty());
        }
        Ok(())
    }

    fn check_bucket(&self, old: &state::Bucket, new: &state::Bucket) -> Result<(), String> {
        let gets =
            |name: &str| new.properties.get(name).filter(|it| old.properties.get(name) != Some(it));
        if new.source.is_some()
            && (old.quota_bytes, &old.properties) != (new.quota_bytes, &new.properties)
        {
            return Err(ON_LINK.to_owned());
        }
        for (property, name) in
            [(VERSIONING, "versioning"), (Setting::Lifecycle.property(), "lifecycle rules")]
        {
            if new.layout == BucketLayoutProto::FileSystemOptimized && gets(property).is_some() {
                return Err(format!(
                    "a bucket with the layout FILE_SYSTEM_OPTIMIZED cannot have {name}"
                ));
            }
        }
        if new.quota_bytes != old.quota_bytes
            && new.quota_bytes.is_some_and(|it| it < old.used_bytes)
        {
            return Err(format!(
                "the quota is below the {} bytes that the bucket uses",
                old.used_bytes
            ));
        }
        let needs_control =
            |text: &String| Policy::read(text, false).is_ok_and(|it| !it.only_opens());
        if !self.state.guards.access_control && gets(POLICY).is_some_and(needs_control) {
            return Err(
                "a policy with a Deny or a named principal requires ozonide.s3.access.control=true"
                    .to_owned(),
            );
        }
        self.context.rules.check_change(&old.properties, &new.properties)?;
        let known = principals(old);
        let mut added = principals(new).into_iter().filter(|principal| !known.contains(principal));
        added
            .find(|(kind, name)| self.is_missing(kind, name))
            .map_or(Ok(()), |(kind, name)| Err(format!("{kind} {name} does not exist")))
    }

    /// Whether a user or role does not exist. Like the gateway's check, this finds a mistyped owner or principal.
    fn is_missing(&self, kind: &str, name: &str) -> bool {
        match kind {
            "role" => !self.state.roles.contains_key(name),
            _ => {
                self.state.guards.access_control
                    && self.context.knows_all_users
                    && self.state.volume_owner.as_deref() != Some(name)
                    && self.state.users.get(name).is_none_or(|user| user.is_revoked)
            }
        }
    }

    /// Warns of removed users and roles that a bucket still names. Buckets store the name as text, so a later user or role of that name would get the access.
    pub(super) fn warn_of_removed_principals(&mut self) {
        for (bucket, stored) in &self.state.buckets {
            for (kind, name) in principals(stored) {
                let exists = |state: &state::State| match kind {
                    "role" => state.roles.contains_key(&name),
                    _ => state.users.contains_key(&name),
                };
                if exists(self.current) && !exists(&self.state) {
                    self.warnings.push(format!("{kind} {name} is removed, but still owns bucket {bucket} or is named by its policy or ACL"));
                }
            }
        }
    }
}

/// The owner, and the users and roles that the policy and the ACL name, each with its kind.
fn principals(bucket: &state::Bucket) -> Vec<(&'static str, String)> {
    let policy = bucket.properties.get(POLICY).map_or("", String::as_str);
    let grantees =
        acl::grants(&bucket.properties).into_iter().filter_map(|(grantee, _)| match grantee {
            Grantee::User(name) => Some(name),
            Grantee::Group(_) => None,
        });
    let holders = bucket.owner.clone().into_iter().chain(grantees);
    let holders = holders.map(|name| match name.strip_prefix(s3_policy::roles::PREFIX) {
        Some(role) => ("role", role.to_owned()),
        None => ("user", name),
    });
    let users = s3_policy::named_users(policy).into_iter().map(|name| ("user", name));
    let roles = s3_policy::named_roles(policy).into_iter().map(|name| ("role", name));
    holders.chain(users).chain(roles).collect()
}
