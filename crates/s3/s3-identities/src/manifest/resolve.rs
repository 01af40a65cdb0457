//! Computes the wanted state from a manifest and the current state. Stated values are applied, and omitted ones are kept unless they are pruned.

mod buckets;

use std::collections::{BTreeMap, BTreeSet};

use om_proto::BucketLayoutProto;
use om_proto::identity::{self, ATTACHMENTS_MAX, ROLE_SESSION_SECONDS, provider_name};
use s3_authz::POLICY;
use s3_policy::{Denied, PolicyKind};

use super::compare::FENCE;
use super::parse::check_user_name;
use super::state::{self, Policies, State};
use super::{
    BucketRules, Document, Entries, Key, Manifest, ManifestError, Mode, Place, Provider, Rights,
    Role, Stated, User, statements,
};

/// The OM's limits for one user, group or role.
const POLICY_BYTES_MAX: usize = 32 << 10;
const GROUPS_MAX: usize = 32;

type Resolved<T = ()> = Result<T, ManifestError>;

/// The mode and the settings that determine the meaning of a manifest.
pub(super) struct Context<'a> {
    pub mode: Mode,
    pub rules: &'a dyn BucketRules,
    /// The layout of new buckets.
    pub layout: BucketLayoutProto,
    /// Whether every user has a row in the OM, so that an unknown user name is a mistake.
    pub knows_all_users: bool,
    /// The caller and the administrators, by their short names. They are never pruned.
    pub protected: BTreeSet<String>,
    pub short_name: &'a (dyn Fn(&str) -> String + Sync),
}

/// The state that a manifest asks for.
pub(super) struct Wanted {
    pub state: State,
    /// Where the manifest states each subject, such as `user alice`.
    pub places: BTreeMap<String, Place>,
    pub warnings: Vec<String>,
}

struct Resolver<'a> {
    context: &'a Context<'a>,
    current: &'a State,
    state: State,
    places: BTreeMap<String, Place>,
    warnings: Vec<String>,
    /// Whether omitted entries are removed from the collection that is being resolved.
    prunes: bool,
}

impl Manifest {
    pub(super) fn resolve(&self, current: &State, context: &Context<'_>) -> Resolved<Wanted> {
        self.check_unique()?;
        let (state, warnings) = (current.clone(), self.warnings.clone());
        let prunes = context.mode == Mode::Prune;
        let mut resolver =
            Resolver { context, current, state, places: BTreeMap::new(), warnings, prunes };
        resolver.guards(self)?;
        if prunes {
            resolver.prune(self);
        }
        resolver.policies(&self.policies)?;
        for (place, (name, rights)) in &self.groups {
            let mut stored = resolver.state.groups.remove(name).unwrap_or_default();
            resolver.rights(place, &format!("group {name}"), rights, &mut stored)?;
            resolver.state.groups.insert(name.clone(), stored);
            resolver.state.declared_groups.extend(current.has_group_rows.then(|| name.clone()));
        }
        self.users.iter().try_for_each(|(place, user)| resolver.user(place, user))?;
        self.providers
            .iter()
            .try_for_each(|(place, provider)| resolver.provider(place, provider))?;
        self.roles.iter().try_for_each(|(place, role)| resolver.role(place, role))?;
        self.buckets.iter().try_for_each(|(place, bucket)| resolver.bucket(place, bucket))?;
        resolver.lift_fences(self);
        resolver.check_key_ids(self)?;
        resolver.settle_references(self)?;
        let Resolver { state, places, warnings, .. } = resolver;
        Ok(Wanted { state, places, warnings })
    }

    fn check_unique(&self) -> Resolved {
        const KEY: &str = "user or access key";
        let mut names = Vec::new();
        for (place, user) in &self.users {
            names.push((place, KEY, user.name.clone()));
            // An entry with the user's own name is no duplicate: it only disables or enables that key.
            let keys =
                user.keys.entries().iter().filter(|(_, id, key)| *id != user.name && key.is_some());
            names.extend(keys.map(|(place, id, _)| (place, KEY, id.clone())));
        }
        names.extend(
            self.roles.iter().map(|(place, it)| (place, "role", it.name.to_ascii_lowercase())),
        );
        names.extend(
            self.providers
                .iter()
                .map(|(place, it)| (place, "provider", provider_name(&it.url).to_owned())),
        );
        let mut seen = BTreeSet::new();
        let repeated =
            names.into_iter().find(|(_, kind, name)| !seen.insert((*kind, name.clone())));
        repeated.map_or(Ok(()), |(place, kind, name)| {
            Err(place.mistake(format!("another {kind} is called {name}")))
        })
    }
}

impl<T> Stated<Entries<T>> {
    fn entries(&self) -> &[(Place, String, Option<T>)] {
        if let Self::Set(entries) = self { entries } else { &[] }
    }
}

/// Whether two names differ only in letter case, by one additional letter, or by two swapped letters.
fn is_typo(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|name| name.to_lowercase().chars().collect::<Vec<_>>());
    let (short, long) = if a.len() <= b.len() { (a, b) } else { (b, a) };
    let same = short.iter().zip(&long).take_while(|(a, b)| a == b).count();
    match (&short[same..], &long[same..]) {
        ([], []) => true,
        (rest, [extra, after @ ..]) if rest == after => short.len() > 3 && !extra.is_numeric(),
        ([a, b, rest @ ..], [c, d, after @ ..]) => {
            (a, b, rest) == (d, c, after) && a.is_alphabetic()
        }
        _ => false,
    }
}

/// Rejects a change of the path of a user or role. The cluster's IAM API cannot make such a change either.
fn check_path(place: &Place, stated: Option<&String>, stored: &str) -> Resolved {
    let stored = if stored.is_empty() { "/" } else { stored };
    match stated.filter(|path| *path != stored) {
        Some(_) => Err(place.mistake(format!("the path cannot be changed; it is {stored}"))),
        None => Ok(()),
    }
}

impl Resolver<'_> {
    fn warn(&mut self, place: &Place, text: impl AsRef<str>) {
        self.warnings.push(format!("{}: {}", place.0, text.as_ref()));
    }

    fn guards(&mut self, manifest: &Manifest) -> Resolved {
        let (stated, guards) = (&manifest.guards, &mut self.state.guards);
        guards.single_account = stated.single_account.unwrap_or(guards.single_account);
        if guards.single_account && stated.access_control == Some(false) {
            return Err(stated.place.mistake("single-account requires access-control"));
        }
        if let Some(is_on) = stated.access_control.or(guards.single_account.then_some(true)) {
            (guards.access_control, guards.stored_access_control) = (is_on, Some(is_on));
        }
        if guards.single_account && !self.current.guards.single_account && !self.current.is_new {
            self.warn(
                &stated.place,
                "`ozone admin guard enable single-account --dry-run` lists who loses what",
            );
        }
        self.places.insert("cluster".to_owned(), stated.place.clone());
        Ok(())
    }

    /// Removes what the manifest does not name, in the sections that it has.
    fn prune(&mut self, manifest: &Manifest) {
        let lacks = |section: &str| !manifest.sections.contains(section);
        let State { policies, built_in, users, groups, providers, roles, buckets, .. } =
            &mut self.state;
        buckets.retain(|name, bucket| {
            lacks("buckets")
                || bucket.source.is_none()
                || manifest.buckets.iter().any(|(_, it)| it.name == *name)
        });
        policies.retain(|name, _| {
            lacks("policies")
                || built_in.contains(name)
                || manifest.policies.iter().any(|it| it.1 == *name)
        });
        providers.retain(|name, _| {
            lacks("providers")
                || manifest.providers.iter().any(|(_, it)| provider_name(&it.url) == name)
        });
        roles.retain(|name, _| {
            lacks("roles") || manifest.roles.iter().any(|(_, it)| it.name == *name)
        });
        let joined: BTreeSet<_> = manifest
            .users
            .iter()
            .flat_map(|(_, it)| it.groups.iter().flatten())
            .map(|it| &it.1)
            .collect();
        groups.retain(|name, rights| {
            if lacks("groups") || manifest.groups.iter().any(|(_, it)| it.0 == *name) {
                return true;
            }
            *rights = state::Rights::default();
            joined.contains(name)
        });
        let named: BTreeSet<_> = manifest.users.iter().map(|(_, user)| &user.name).collect();
        users.retain(|name, user| {
            user.groups.retain(|group| groups.contains_key(group));
            if lacks("users") || user.is_revoked || named.contains(name) {
                return true;
            }
            let reason = match self.context.protected.contains(&(self.context.short_name)(name)) {
                true => "the caller and the administrators are never pruned",
                false if name.contains('$') => "the access keys of tenants are never pruned",
                false => return false,
            };
            self.warnings.push(format!("user {name} stays: {reason}"));
            true
        });
    }

    /// Returns the text to store for a policy. If the stored text is the same document, it is kept, so that no change results.
    fn document(&mut self, stated: &Document, stored: Option<&String>) -> Resolved<String> {
        match (stored.filter(|it| statements::is_same(it, &stated.text)), &stated.stored) {
            (Some(stored), Ok(_)) => Ok(stored.clone()),
            (Some(stored), Err((place, mistake))) => {
                self.warn(
                    place,
                    format!("the policy stays, but could not be set again: {mistake}"),
                );
                Ok(stored.clone())
            }
            (None, Ok(text)) => {
                self.warnings.extend(stated.warnings.iter().cloned());
                Ok(text.clone())
            }
            (None, Err((place, mistake))) => Err(place.mistake(mistake)),
        }
    }

    fn optional_document(
        &mut self,
        stated: &Stated<Document>,
        stored: Option<String>,
    ) -> Resolved<Option<String>> {
        match stated {
            Stated::Omitted => Ok(stored),
            Stated::Removed => Ok(None),
            Stated::Set(document) => self.document(document, stored.as_ref()).map(Some),
        }
    }

    fn documents(
        &mut self,
        stated: &[(Place, String, Option<Document>)],
        stored: &mut Policies,
    ) -> Resolved {
        for (_, name, document) in stated {
            let old = stored.remove(name);
            if let Some(document) = document {
                stored.insert(name.clone(), self.document(document, old.as_ref())?);
            }
        }
        Ok(())
    }

    fn policies(&mut self, stated: &Entries<Document>) -> Resolved {
        let mut policies = std::mem::take(&mut self.state.policies);
        for (place, name, _) in stated {
            if self.state.built_in.contains(name) {
                return Err(place.mistake(format!(
                    "policy {name} is built in; attach it, or choose another name"
                )));
            }
            self.places.insert(format!("policy {name}"), place.clone());
        }
        self.documents(stated, &mut policies)?;
        self.state.policies = policies;
        Ok(())
    }

    /// Removes the stored entries that a collection in the manifest does not name, or warns that they are kept.
    fn prune_or_warn<T, V>(
        &mut self,
        place: &Place,
        what: &str,
        stated: &Stated<Entries<T>>,
        stored: &mut BTreeMap<String, V>,
    ) {
        let is_named = |name: &String| stated.entries().iter().any(|it| it.1 == *name);
        if self.prunes || matches!(stated, Stated::Removed) {
            stored.retain(|name, _| is_named(name));
        }
        let others: Vec<_> =
            stored.keys().filter(|name| !is_named(name)).map(String::as_str).collect();
        if matches!(stated, Stated::Set(_)) && !others.is_empty() {
            self.warn(
                place,
                format!(
                    "{what} that the file does not name, and --prune would remove: {}",
                    others.join(", ")
                ),
            );
        }
    }

    fn rights(
        &mut self,
        place: &Place,
        holder: &str,
        stated: &Rights,
        stored: &mut state::Rights,
    ) -> Resolved {
        self.places.insert(holder.to_owned(), place.clone());
        // An interrupted run may have left a fence.
        stored.inline.remove(FENCE);
        self.prune_or_warn(
            place,
            &format!("{holder} keeps policies"),
            &stated.inline,
            &mut stored.inline,
        );
        self.documents(stated.inline.entries(), &mut stored.inline)?;
        if stored.inline.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
            > POLICY_BYTES_MAX
        {
            return Err(place.mistake(format!(
                "the policies must not exceed {POLICY_BYTES_MAX} bytes together"
            )));
        }
        if stated.attached.is_some() || self.prunes {
            stored.attached.clear();
        }
        for (place, name) in stated.attached.iter().flatten() {
            if !self.state.policies.contains_key(name) {
                return Err(place.mistake(format!("policy {name} does not exist")));
            }
            stored.attached.insert(name.clone());
        }
        match stored.attached.len() > ATTACHMENTS_MAX {
            true => Err(place.mistake(format!(
                "at most {ATTACHMENTS_MAX} policies can be attached to {holder}"
            ))),
            false => Ok(()),
        }
    }

    fn user(&mut self, place: &Place, stated: &User) -> Resolved {
        let name = &stated.name;
        let mut user = self
            .state
            .users
            .remove(name)
            .unwrap_or(state::User { is_revoked: true, ..state::User::default() });
        let is_protected = self.context.protected.contains(&(self.context.short_name)(name));
        if std::mem::take(&mut user.is_revoked) {
            let owns_volume = self.state.volume_owner.as_ref() == Some(name);
            if owns_volume && !is_protected {
                self.warn(place, format!("the new user {name} has the name of the owner of the S3 volume, and so gets its buckets"));
            }
            if is_protected && self.context.mode != Mode::Start {
                self.warn(
                    place,
                    format!("the new user {name} has the name of an administrator, and so is one"),
                );
            }
            check_user_name(name).map_err(|error| place.mistake(error))?;
            user.path = stated.path.clone().unwrap_or_default();
        }
        check_path(place, stated.path.as_ref(), &user.path)?;
        user.is_disabled = stated.is_disabled.unwrap_or(user.is_disabled);
        self.rights(place, &format!("user {name}"), &stated.rights, &mut user.rights)?;
        if stated.groups.is_some() || self.prunes {
            user.groups = stated.groups.iter().flatten().map(|(_, group)| group.clone()).collect();
        }
        if user.groups.len() > GROUPS_MAX {
            return Err(place.mistake(format!("a user can be in at most {GROUPS_MAX} groups")));
        }
        let mut named = user.keys.remove(name).filter(|_| !stated.loses_named_key);
        if stated.secret.is_some() {
            named.get_or_insert_default().secret.clone_from(&stated.secret);
        }
        // The keys of the caller and of administrators are never pruned, because they may depend on any of them.
        let prunes =
            std::mem::replace(&mut self.prunes, self.context.mode == Mode::Prune && !is_protected);
        self.prune_or_warn(
            place,
            &format!("user {name} keeps access keys"),
            &stated.keys,
            &mut user.keys,
        );
        self.prunes = prunes;
        user.keys.extend(named.map(|key| (name.clone(), key)));
        for (place, id, key) in stated.keys.entries() {
            let stored = user.keys.remove(id);
            let Some(key) = key else { continue };
            if id == name && *key != (Key { is_disabled: key.is_disabled, ..Key::default() }) {
                return Err(place.mistake(
                    "the access key with the user's name has only the field disabled here",
                ));
            }
            user.keys.insert(id.clone(), self.key(place, id, key, stored)?);
        }
        self.state.users.insert(name.clone(), user);
        Ok(())
    }

    fn key(
        &mut self,
        place: &Place,
        id: &str,
        stated: &Key,
        stored: Option<state::Key>,
    ) -> Resolved<state::Key> {
        let old = stored.clone().unwrap_or_default();
        let key = state::Key {
            secret: stated.secret.clone().or(old.secret),
            expires: stated.expires.applied_to(old.expires),
            policy: self.optional_document(&stated.policy, old.policy)?,
            description: stated.description.clone().unwrap_or(old.description),
            is_disabled: stated.is_disabled.unwrap_or(old.is_disabled),
        };
        if stored.is_none() {
            check_user_name(id).map_err(|error| place.mistake(error))?;
        }
        // The OM replaces a key as a whole, so every change other than disabling or enabling it needs the secret.
        let is_kept =
            stored.is_some_and(|old| key == state::Key { is_disabled: key.is_disabled, ..old });
        match key.secret.is_none() && !is_kept {
            true => {
                Err(place.mistake("the field secret is required to create or change an access key"))
            }
            false => Ok(key),
        }
    }

    fn provider(&mut self, place: &Place, stated: &Provider) -> Resolved {
        let name = provider_name(&stated.url);
        let stored = self.state.providers.remove(name);
        if stored.is_none() && stated.audiences.is_none() {
            return Err(place.mistake("the field audiences is required"));
        }
        let mut provider = stored.unwrap_or_default();
        let set = |ids: &[String]| ids.iter().cloned().collect::<BTreeSet<_>>();
        if let Some(audiences) =
            stated.audiences.as_ref().filter(|it| set(it) != set(&provider.client_ids))
        {
            provider.client_ids.clone_from(audiences);
        }
        // A text that `provider set` has stored may end in white space, which must not count as a difference.
        let text = |stated: &Stated<String>, stored: Option<String>| {
            let new = stated.applied_to(stored.clone());
            if new.as_deref() == stored.as_deref().map(str::trim) { stored } else { new }
        };
        provider.url.clone_from(&stated.url);
        provider.keys = text(&stated.keys, provider.keys);
        provider.certificates = text(&stated.certificates, provider.certificates);
        provider.allows_http = stated.allows_http.unwrap_or(provider.allows_http);
        provider.policy_claim = stated.policy_claim.applied_to(provider.policy_claim);
        provider.role = stated.role.applied_to(provider.role);
        if provider.policy_claim.is_some() && provider.role.is_none() {
            return Err(place.mistake(
                "policy-claim requires role, whose trust policy decides who gets a session",
            ));
        }
        identity::check_provider_url(&provider.url, provider.allows_http)
            .map_err(|error| place.mistake(error))?;
        self.places.insert(format!("provider {name}"), place.clone());
        self.state.providers.insert(name.to_owned(), provider);
        Ok(())
    }

    fn role(&mut self, place: &Place, stated: &Role) -> Resolved {
        let name = &stated.name;
        if let Some(other) =
            self.current.roles.keys().find(|it| *it != name && it.eq_ignore_ascii_case(name))
        {
            return Err(place.mistake(format!("the role exists as {other}")));
        }
        let mut role = match self.state.roles.remove(name) {
            Some(role) => role,
            None if stated.trust.is_none() => {
                return Err(place.mistake("the field trust is required"));
            }
            None => state::Role {
                path: stated.path.clone().unwrap_or_default(),
                session_seconds_max: *ROLE_SESSION_SECONDS.start(),
                ..state::Role::default()
            },
        };
        check_path(place, stated.path.as_ref(), &role.path)?;
        if let Some(trust) = &stated.trust {
            role.trust = self.document(trust, Some(&role.trust).filter(|it| !it.is_empty()))?;
        }
        self.rights(place, &format!("role {name}"), &stated.rights, &mut role.rights)?;
        role.session_seconds_max = stated.session_seconds_max.unwrap_or(role.session_seconds_max);
        role.tags = stated.tags.clone().unwrap_or(role.tags);
        role.description = stated.description.clone().unwrap_or(role.description);
        self.state.roles.insert(name.clone(), role);
        Ok(())
    }

    /// Removes the fences that an interrupted run has left on users and roles which the manifest affects only through a group or a named policy.
    /// A manifest without those sections keeps the fences: they belong to another manifest, whose changes are half done.
    fn lift_fences(&mut self, manifest: &Manifest) {
        let reaches_others =
            ["groups", "policies"].iter().any(|it| manifest.sections.contains(*it));
        let users = self.state.users.iter_mut().map(|(name, it)| ("user", name, &mut it.rights));
        let roles = self.state.roles.iter_mut().map(|(name, it)| ("role", name, &mut it.rights));
        for (kind, name, rights) in users.chain(roles) {
            if reaches_others {
                rights.inline.remove(FENCE);
            } else if rights.inline.contains_key(FENCE) {
                self.warnings.push(format!("{kind} {name} keeps the policy {FENCE}; apply the file of the interrupted run again"));
            }
        }
    }

    fn check_key_ids(&self, manifest: &Manifest) -> Resolved {
        let users = || self.state.users.iter().filter(|(_, user)| !user.is_revoked);
        let mut holders: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, user) in users() {
            user.keys.keys().chain([name]).for_each(|id| holders.entry(id).or_default().push(name));
        }
        for (place, user) in &manifest.users {
            let other = |id: &String| holders.get(id)?.iter().find(|holder| ***holder != user.name);
            if let Some(holder) = other(&user.name) {
                return Err(place.mistake(format!("{} is an access key of {holder}", user.name)));
            }
            for (place, id, _) in user.keys.entries().iter().filter(|it| it.2.is_some()) {
                if let Some(holder) = other(id) {
                    return Err(place.mistake(format!("the access key {id} belongs to {holder}")));
                }
            }
        }
        Ok(())
    }

    /// Checks the references between users, groups, roles, policies and providers, once all of them are resolved.
    fn settle_references(&mut self, manifest: &Manifest) -> Resolved {
        for (place, group) in
            manifest.users.iter().flat_map(|(_, user)| user.groups.iter().flatten())
        {
            self.check_group(place, group)?;
        }
        let State { users, groups, roles, policies, .. } = &mut self.state;
        users.values().flat_map(|user| &user.groups).for_each(|name| {
            groups.entry(name.clone()).or_default();
        });
        let holders = users.iter_mut().map(|(name, it)| ("user", name, &mut it.rights));
        let holders = holders.chain(groups.iter_mut().map(|(name, it)| ("group", name, it)));
        for (kind, name, rights) in
            holders.chain(roles.iter_mut().map(|(name, it)| ("role", name, &mut it.rights)))
        {
            rights.attached.retain(|policy| policies.contains_key(policy));
            let Some(place) = self.places.get(&format!("{kind} {name}")).filter(|_| kind != "role")
            else {
                continue;
            };
            for (policy, document) in
                rights.attached.iter().filter_map(|it| policies.get_key_value(it))
            {
                if let (Err(error), Ok(_)) = (
                    s3_policy::validate_user_policy(document),
                    s3_policy::validate_role_policy(document),
                ) {
                    return Err(place.mistake(format!(
                        "policy {policy} can be attached only to roles: {error}"
                    )));
                }
            }
        }
        for (place, provider) in &manifest.providers {
            if let Stated::Set(role) = &provider.role
                && !self.state.roles.contains_key(role)
            {
                self.warn(place, format!("role {role} does not exist"));
            }
        }
        self.check_denied()?;
        self.warn_of_removed_principals();
        let is_stated =
            |rights: &Rights| rights.attached.is_some() || !rights.inline.entries().is_empty();
        let users = manifest.users.iter().map(|(place, user)| (place, &user.rights));
        let mut all =
            users.chain(manifest.groups.iter().map(|(place, (_, rights))| (place, rights)));
        if let Some((place, _)) = all
            .find(|(_, rights)| is_stated(rights))
            .filter(|_| !self.state.guards.access_control && self.context.knows_all_users)
        {
            self.warn(
                place,
                "access control is off, so no policy has an effect, and no Deny applies",
            );
        }
        Ok(())
    }

    /// Rejects a Deny that names a user, role or provider which does not exist. The OM checks that too, but only after other changes have been made.
    fn check_denied(&self) -> Resolved {
        let (old, new) = (self.current, &self.state);
        let mut documents = Vec::new();
        for (name, text) in &new.policies {
            documents.push((
                format!("policy {name}"),
                PolicyKind::Named,
                text,
                old.policies.get(name),
            ));
        }
        for (name, role) in &new.roles {
            let (subject, old) = (format!("role {name}"), old.roles.get(name));
            documents.push((
                subject.clone(),
                PolicyKind::Trust,
                &role.trust,
                old.map(|it| &it.trust),
            ));
            for (name, text) in &role.rights.inline {
                documents.push((
                    subject.clone(),
                    PolicyKind::Role,
                    text,
                    old.and_then(|it| it.rights.inline.get(name)),
                ));
            }
        }
        for (name, bucket) in &new.buckets {
            let old = old.buckets.get(name).and_then(|it| it.properties.get(POLICY));
            documents.extend(
                bucket
                    .properties
                    .get(POLICY)
                    .map(|text| (format!("bucket {name}"), PolicyKind::Bucket(name), text, old)),
            );
        }
        let providers: Vec<_> = new.providers.keys().cloned().collect();
        for (subject, kind, text, former) in
            documents.into_iter().filter(|(.., text, former)| Some(*text) != *former)
        {
            let denied =
                Denied::by(text, kind).beyond(&Denied::by(former.map_or("", String::as_str), kind));
            let place = self.places.get(&subject).cloned().unwrap_or_default();
            denied.check_providers(&providers).map_err(|error| place.mistake(error))?;
            let user = denied
                .users
                .iter()
                .find(|it| self.context.knows_all_users && !new.users.contains_key(*it));
            let role = denied.roles.iter().find(|it| !new.roles.contains_key(*it));
            if let Some((kind, name)) = user.map(|it| ("user", it)).or(role.map(|it| ("role", it)))
            {
                return Err(place.mistake(format!("{kind} {name} does not exist")));
            }
        }
        Ok(())
    }

    /// Checks a group that a user joins. A group needs no definition, since ACLs can name it, but a mistyped name would exempt the member from a Deny.
    fn check_group(&mut self, place: &Place, group: &str) -> Resolved {
        if self.state.groups.contains_key(group) {
            return Ok(());
        }
        match self.state.groups.keys().find(|known| is_typo(known, group)) {
            Some(known) => {
                let text = format!(
                    "group {group} does not exist, but {known} does; correct the name, or add it under groups"
                );
                match self.context.mode {
                    Mode::Start => self.warn(place, text),
                    _ => return Err(place.mistake(text)),
                }
            }
            None => {
                self.warn(place, format!("group {group} is new, and the file does not define it"))
            }
        }
        Ok(())
    }
}
