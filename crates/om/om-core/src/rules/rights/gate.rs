//! What ACLs and lists of users grant to one caller (`OzoneNativeAuthorizer`, `OzoneAclUtils`).

use std::cell::OnceCell;
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::ozone_acl_info::OzoneAclType;
use om_proto::ozone_obj::ObjectType;
use om_proto::{KeyInfo, OzoneAclInfo, Status};
use prost::Message;
use s3_policy::Verdict;

use super::modes::ModeCheck;
use super::needs::{Follow, Need, Object, Purpose, on_bucket};
use super::policies::Policies;
use super::ranger::RangerCheck;
use super::{Right, users};
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Leaf};
use crate::namespace::{Namespace, status};
use crate::rows::attributes::is_enforced;
use crate::rows::tables::{self, Table};
use crate::rules::caller::{Caller, Intent};
use crate::rules::tenants::{self, Member};
use crate::rules::{Rules, versions};

pub(super) const GROUPS_UNKNOWN: &str =
    "failed to look up the user's groups, which a blacklist requires; check the LDAP server";

/// Evaluates the permissions of one caller.
pub(super) struct Gate<'a> {
    pub ns: &'a Namespace<'a>,
    pub caller: &'a Caller<'a>,
    rules: &'a Rules,
    /// Otherwise only the modes count.
    pub checks_acls: bool,
    /// The caller's groups from `ozone admin group`, loaded when an ACL first needs them.
    groups: OnceCell<Vec<String>>,
    policies: Policies<'a>,
    /// It takes the place of ACLs, owners and lists of users.
    pub ranger: Option<RangerCheck<'a>>,
}

impl<'a> Gate<'a> {
    /// Returns `None` if nothing needs checking: ACLs are off, or they are Ozone's own and the caller is
    /// an administrator on no blacklist.
    pub(super) fn new(ns: &'a Namespace<'a>, caller: &'a Caller<'a>) -> Option<Self> {
        caller.rules.has_authorizer().then(|| Self::with_modes(ns, caller)).flatten()
    }

    /// As [`Self::new`], but also without ACLs if modes may count in any bucket.
    pub(super) fn with_modes(ns: &'a Namespace<'a>, caller: &'a Caller<'a>) -> Option<Self> {
        let rules = caller.rules;
        let checks_acls = rules.has_authorizer();
        let ranger = rules.ranger();
        let is_listed = || {
            checks_acls && (rules.blacklist.blocks(caller) || rules.read_blacklist.blocks(caller))
        };
        let passes = !checks_acls && !rules.checks_any_modes(ns.cache())
            || ranger.is_none() && rules.is_admin(caller) && !is_listed()
            || ranger.is_some() && caller.intent == Intent::Service;
        (!passes).then(|| Self {
            ns,
            caller,
            rules,
            checks_acls,
            groups: OnceCell::new(),
            policies: Policies::new(ns, caller),
            ranger: ranger.map(|settings| RangerCheck::new(settings, caller)),
        })
    }

    /// The decision of the blacklists and administrator lists, which precede ACLs; `None` if they
    /// do not decide. Under Ranger, it only exempts administrators from S3 policies and modes.
    pub(super) fn standing(&self, right: Right) -> Option<bool> {
        let rules = self.rules;
        if self.ranger.is_some() {
            return rules.is_admin(self.caller).then_some(true);
        }
        if rules.blacklist.blocks(self.caller)
            || right.reads() && rules.read_blacklist.blocks(self.caller)
        {
            return Some(false);
        }
        let admits =
            rules.is_admin(self.caller) || right.reads() && rules.is_read_only_admin(self.caller);
        admits.then_some(true)
    }

    pub(super) fn pass(&self, need: &Need<'_>) -> Result<(), Failure> {
        if !self.checks_acls {
            return self.pass_modes_alone(need);
        }
        self.pass_unless(need, |need, bucket| self.modes_settle(need, bucket))
    }

    fn pass_modes_alone(&self, need: &Need<'_>) -> Result<(), Failure> {
        let name = need.object.bucket.filter(|_| need.purpose != Purpose::NotDenied);
        let bucket = match name.map(|name| self.ns.resolve(need.object.volume, name)) {
            Some(Ok(bucket)) if self.rules.checks_modes(&bucket) => bucket,
            Some(Err(failure @ Failure::Store(_))) => return Err(failure),
            _ => return Ok(()),
        };
        // A new owner of the bucket would be a superuser.
        let is_deletion = need.right == Right::Delete
            && bucket.names() == (need.object.volume, name.unwrap_or_default());
        let is_takeover = need.object.key.is_none()
            && match is_enforced(&bucket.info) {
                true => need.right == Right::WriteAcl || is_deletion,
                false => need.right == Right::WriteAcl && self.rules.checks_admins(),
            };
        match ModeCheck::new(self, &bucket, true)?.settles(need)? {
            false if is_takeover => Err(self.permission_denied(need)),
            _ => Ok(()),
        }
    }

    /// Fails if the modes deny this. Returns whether they allow it in a bucket that enforces them, so that Ozone's ACLs do not count.
    pub(super) fn modes_settle(&self, need: &Need<'_>, bucket: &Bucket) -> Result<bool, Failure> {
        Ok(self.rules.checks_modes(bucket)
            && self.standing(need.right).is_none()
            && ModeCheck::new(self, bucket, true)?.settles(need)?
            && is_enforced(&bucket.info))
    }

    pub(super) fn is_superuser(&self, bucket: &Bucket) -> Result<bool, Failure> {
        let checks_modes = self.rules.checks_modes(bucket);
        Ok(!checks_modes && !self.checks_acls
            || bucket.info.owner() == self.caller.user
            || checks_modes && self.is_in(&self.rules.supergroup)
            || self.ranger.is_some() && self.rules.is_admin(self.caller)
            || self.checks_acls && self.owns_volume(&bucket.info.volume_name)?)
    }

    /// The owner of a volume or bucket passes all its modes, so only a caller who passes them already may name a new one, whatever ACLs grant.
    pub(super) fn check_new_owner(&self, request: &om_proto::OmRequest) -> Result<(), Failure> {
        let volume =
            request.set_volume_property_request.as_ref().filter(|it| it.owner_name.is_some());
        let bucket =
            request.set_bucket_property_request.as_ref().and_then(|it| it.bucket_args.as_ref());
        let buckets = match (volume, bucket.filter(|it| it.owner_name.is_some())) {
            _ if !self.checks_acls => return Ok(()),
            (Some(it), _) => {
                let rows =
                    self.ns.rows_with_prefix(&tables::BUCKET, &format!("/{}/", it.volume_name))?;
                rows.into_iter().map(|(_, it)| (it.volume_name, it.bucket_name)).collect()
            }
            (_, Some(it)) => vec![(it.volume_name.clone(), it.bucket_name.clone())],
            _ => return Ok(()),
        };
        for (volume, name) in buckets {
            let bucket = self.ns.bucket(&volume, &name)?;
            if self.rules.checks_modes(&bucket) && !self.is_superuser(&bucket)? {
                return super::denied(format!(
                    "A new owner would pass the modes in /{volume}/{name}, so only the present owner or an administrator may name one"
                ));
            }
        }
        Ok(())
    }

    /// `None` if the lookup of the caller's groups failed.
    pub(super) fn membership(&self, group: &str) -> Option<bool> {
        match self.caller.groups.try_include(self.caller.user, group) {
            Some(true) => Some(true),
            found => self.is_in_own_group(group).then_some(true).or(found),
        }
    }

    /// Checks links and policies, and then the ACLs unless `is_settled` says so.
    pub(super) fn pass_unless(
        &self,
        need: &Need<'_>,
        is_settled: impl FnOnce(&Need<'_>, &Bucket) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let (follows, needs_grant) = (need.object.follows, need.purpose != Purpose::NotDenied);
        if !needs_grant && self.ranger.is_none() {
            return self.check_not_denied(need);
        }
        let Some(name) = need.object.bucket.filter(|_| follows != Follow::No) else {
            let is_granted = self.pass_ranger(need, None)? || !needs_grant;
            return self.decide(self.verdict(need)?, need, || {
                if is_granted {
                    return Ok(());
                }
                self.pass_at(need)
                    .or_else(|denial| self.shows_bucket(need).then_some(()).ok_or(denial))
            });
        };
        if follows == Follow::Reading && needs_grant {
            self.follow(need.object.volume, name)?;
        }
        let real = self.ns.resolve(need.object.volume, name)?;
        let verdict = self.verdict(need)?;
        let (volume, bucket) = real.names();
        let object = Object { volume, bucket: Some(bucket), ..need.object.clone() };
        let need = Need { object, ..need.clone() };
        let is_granted = self.pass_ranger(&need, Some(&real))?;
        self.decide(verdict, &need, || {
            if !needs_grant || is_settled(&need, &real)? || is_granted {
                return Ok(());
            }
            if need.whole && real.layout.is_tree() {
                // The tree is checked directly, without a prior check of the volume
                // (`checkACLsWithFSO`).
                let is_owner = self.owns_volume(volume)? || self.owns_bucket(&need)?;
                return self.grant(&need, is_owner);
            }
            self.pass_at(&need)
        })
    }

    /// Fails if Ranger denies a permission, and returns whether Ranger has decided.
    pub(super) fn pass_ranger(
        &self,
        need: &Need<'_>,
        real: Option<&Bucket>,
    ) -> Result<bool, Failure> {
        let ranger = self.ranger.as_ref().filter(|ranger| ranger.governs(&need.object));
        ranger.map_or(Ok(false), |ranger| ranger.pass(self, need, real).map(|_| true))
    }

    /// Every user may look up a bucket that enforces modes, as clients do before any other request.
    fn shows_bucket(&self, need: &Need<'_>) -> bool {
        let info =
            need.object.bucket.and_then(|name| self.ns.bucket_row(need.object.volume, name).ok());
        need.right == Right::Read
            && self.standing(need.right).is_none()
            && info.is_some_and(|it| is_enforced(&it))
    }

    fn decide(
        &self,
        verdict: Verdict,
        need: &Need<'_>,
        by_acls: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match verdict {
            Verdict::Allow => Ok(()),
            Verdict::Deny => {
                let message =
                    format!("{} (an explicit Deny in a policy)", self.denial(need).trim_end());
                Err(Failure::new(Status::PermissionDenied, message))
            }
            Verdict::Silent => by_acls(),
        }
    }

    /// The verdict of the policies. Blacklists and administrator lists take precedence over them.
    pub(super) fn verdict(&self, need: &Need<'_>) -> Result<Verdict, Failure> {
        let creates_volume = need.object.kind == ObjectType::Volume && need.right == Right::Create;
        if creates_volume || self.standing(need.right).is_some() {
            return Ok(Verdict::Silent);
        }
        Ok(match self.policies.verdict(self, need)? {
            Verdict::Allow if self.ranger.is_some() => Verdict::Silent,
            verdict => verdict,
        })
    }

    pub(super) fn check_not_denied(&self, need: &Need<'_>) -> Result<(), Failure> {
        self.decide(self.verdict(need)?, need, || Ok(()))
    }

    /// What can only be checked while a request still names a link: READ on it, and a Deny under its name.
    pub(super) fn check_link(&self, need: &Need<'_>) -> Result<(), Failure> {
        let (volume, bucket) = (need.object.volume, need.object.bucket.unwrap_or_default());
        if need.object.follows == Follow::No || self.links(volume, bucket)?.is_empty() {
            return Ok(());
        }
        if need.object.follows == Follow::Reading {
            self.follow(volume, bucket)?;
        }
        match self.check_not_denied(need) {
            // The handler reports a dangling link.
            Err(Failure::Rejected(error)) if error.status != Status::PermissionDenied => Ok(()),
            checked => checked,
        }
    }

    fn is_in(&self, group: &str) -> bool {
        self.membership(group) == Some(true)
    }

    fn is_in_own_group(&self, group: &str) -> bool {
        // A row that cannot be read grants nothing.
        let read = || {
            let Caller { principal, user, .. } = self.caller;
            let rows = users::rows(self.ns, self.rules, principal, user).unwrap_or_default();
            rows.into_iter().flat_map(|(_, row)| row.groups).collect()
        };
        self.checks_acls && self.groups.get_or_init(read).iter().any(|own| own == group)
    }

    /// Checks a permission on a bucket, or on the link to it, if it exists.
    pub(super) fn see_bucket(&self, need: &Need<'_>) -> Result<(), Failure> {
        match self.pass(need) {
            // The handler reports a missing volume or bucket.
            Err(Failure::Rejected(error)) if error.status != Status::PermissionDenied => Ok(()),
            passed => passed,
        }
    }

    /// Checks that the caller has READ on every link in the chain that starts at this bucket.
    pub(super) fn follow(&self, volume: &str, bucket: &str) -> Result<(), Failure> {
        for (volume, bucket) in self.links(volume, bucket)? {
            if let Some(ranger) = &self.ranger {
                ranger.pass_link(self, &volume, &bucket)?;
                continue;
            }
            let is_owner = self.owns_volume(&volume)?;
            self.grant(&on_bucket(&volume, &bucket, Right::Read), is_owner)?;
        }
        Ok(())
    }

    /// The chain of links that starts at this bucket. [`Namespace::resolve`] reports loops and
    /// dangling links.
    pub(super) fn links(
        &self,
        volume: &str,
        bucket: &str,
    ) -> Result<Vec<(String, String)>, Failure> {
        let mut seen: Vec<(String, String)> = Vec::new();
        let mut at = (volume.to_owned(), bucket.to_owned());
        loop {
            let info = match self.ns.bucket_row(&at.0, &at.1) {
                Ok(info) => info,
                Err(Failure::Rejected(_)) => return Ok(seen),
                Err(failure) => return Err(failure),
            };
            let (Some(volume), Some(bucket)) = (&info.source_volume, &info.source_bucket) else {
                return Ok(seen);
            };
            if seen.contains(&at) {
                return Ok(seen);
            }
            seen.push(std::mem::replace(&mut at, (volume.clone(), bucket.clone())));
        }
    }

    pub(super) fn owns_volume(&self, volume: &str) -> Result<bool, Failure> {
        Ok(self.ns.volume(volume)?.owner_name == self.caller.user
            || self.member(volume)?.is_some_and(|member| member.is_admin()))
    }

    /// The caller's membership in the tenant that owns a volume, if any.
    pub(super) fn member(&self, volume: &str) -> Result<Option<Member>, Failure> {
        if !self.rules.tenants || self.ns.volume(volume)?.ref_count() == 0 {
            return Ok(None);
        }
        tenants::member_of_volume(self.ns, self.caller, volume)
    }

    fn pass_at(&self, need: &Need<'_>) -> Result<(), Failure> {
        let Object { kind, volume, .. } = need.object;
        let creates_volume = kind == ObjectType::Volume && need.right == Right::Create;
        let owns_volume = !creates_volume && self.owns_volume(volume)?;
        if kind == ObjectType::Volume && !creates_volume && !need.right.reads() {
            // S3 has no action for a change of a volume, so no policy has been asked.
            super::check_enabled(volume, self.ns, self.caller)?;
        }
        if kind == ObjectType::Volume || owns_volume {
            return self.grant(need, owns_volume);
        }
        if self.ignores_acls(need)? {
            return self.grant(need, self.owns_bucket(need)?);
        }
        if kind == ObjectType::Bucket
            && need.right == Right::Create
            && need.object.key.is_none()
            && self.member(volume)?.is_some()
        {
            return self.grant(need, true);
        }
        let above =
            if kind == ObjectType::Bucket { need.right.above_bucket() } else { Right::Read };
        // The volume is checked first, but a denial names the whole object.
        let object = Object { kind: ObjectType::Volume, ..need.object.clone() };
        self.grant(&Need::new(object, above), false)?;
        self.grant(need, self.owns_bucket(need)?)
    }

    /// Whether a single account leaves this to policies and owners, since Ozone's ACLs name each user who has created or owned an object.
    /// READ on a bucket still counts for a gateway, which looks up its policy, and for a link, where it is only one more condition.
    /// So does the right to see the volume.
    fn ignores_acls(&self, need: &Need<'_>) -> Result<bool, Failure> {
        let Object { kind, volume, bucket, .. } = need.object;
        let sees_volume = kind == ObjectType::Volume && need.right.reads();
        if sees_volume || !self.ns.is_in_account(volume, &self.rules.s3_volume) {
            return Ok(false);
        }
        let is_lookup = kind == ObjectType::Bucket
            && need.right == Right::Read
            && (self.rules.is_s3_admin(self.caller)
                || !self.links(volume, bucket.unwrap_or_default())?.is_empty());
        Ok(!is_lookup)
    }

    pub(super) fn owns_bucket(&self, need: &Need<'_>) -> Result<bool, Failure> {
        let creates = need.object.kind == ObjectType::Bucket && need.right == Right::Create;
        let Some(bucket) = need.object.bucket.filter(|_| !creates) else { return Ok(false) };
        let info = self.ns.bucket_row(need.object.volume, bucket)?;
        Ok(info.owner.as_deref() == Some(self.caller.user))
    }

    fn grant(&self, need: &Need<'_>, is_owner: bool) -> Result<(), Failure> {
        if self.allows(need, is_owner)? { Ok(()) } else { Err(self.permission_denied(need)) }
    }

    /// Describes each object along the path whose ACLs do not grant the required right.
    pub(super) fn lacking(&self, need: &Need<'_>) -> Result<Vec<String>, Failure> {
        let Need { object, right, .. } = need;
        if self.ignores_acls(need)? {
            return Ok(vec![
                "no policy allows it, and ACLs grant nothing in a single account".to_owned(),
            ]);
        }
        let mut lacking = Vec::new();
        let mut look = |granted: bool, place: String, right: Right| {
            if !granted {
                lacking.push(format!("{place} does not grant {}", right.name()));
            }
        };
        let volume = format!("volume /{}", object.volume);
        if object.kind == ObjectType::Volume {
            if *right == Right::Create {
                return Ok(vec!["only administrators may create volumes".to_owned()]);
            }
            look(self.volume_grants(object.volume, *right)?, volume, *right);
            return Ok(lacking);
        }
        let is_bucket = object.kind == ObjectType::Bucket;
        let above = if is_bucket { right.above_bucket() } else { Right::Read };
        look(self.volume_grants(object.volume, above)?, volume, above);
        let name = object.bucket.unwrap_or_default();
        let place = |volume: &str, name: &str| format!("bucket /{volume}/{name}");
        if is_bucket {
            let granted = *right == Right::Create
                || self.granted(&self.ns.bucket_row(object.volume, name)?.acls, *right);
            look(granted, place(object.volume, name), *right);
            return Ok(lacking);
        }
        for (volume, name) in self.links(object.volume, name)? {
            let granted = self.granted(&self.ns.bucket_row(&volume, &name)?.acls, Right::Read);
            look(granted, format!("the link /{volume}/{name}"), Right::Read);
        }
        let bucket = self.ns.resolve(object.volume, name)?;
        let (key, above) = (object.key.as_deref().unwrap_or_default(), right.above_key());
        let (volume, name) = bucket.names();
        look(self.granted(&bucket.info.acls, above), place(volume, name), above);
        look(self.prefix_grants(&bucket, key, above)?, format!("prefix {key}"), above);
        if object.kind == ObjectType::Key && *right != Right::Create {
            look(self.key_grants(&bucket, key, *right)?, format!("key {key}"), *right);
        }
        Ok(lacking)
    }

    pub(super) fn permission_denied(&self, need: &Need<'_>) -> Failure {
        Failure::new(Status::PermissionDenied, self.denial(need))
    }

    pub(super) fn denial(&self, need: &Need<'_>) -> String {
        let Need { object, right, .. } = need;
        let (kind, volume) = (object.kind.as_str_name().to_lowercase(), object.volume);
        let bucket = object.bucket.map(|name| format!("Bucket:{name} ")).unwrap_or_default();
        let key = object.key.as_ref().map(|name| format!("Key:{name}")).unwrap_or_default();
        let denial = format!(
            "User {} doesn't have {} permission to access {kind} Volume:{volume} {bucket}{key}",
            self.caller.user,
            right.name()
        );
        if self.ranger.is_none() && self.lacks_groups(*right) {
            format!("{} ({GROUPS_UNKNOWN})", denial.trim_end())
        } else {
            denial
        }
    }

    /// Whether a blacklist denies this right because the group lookup failed.
    pub(super) fn lacks_groups(&self, right: Right) -> bool {
        self.rules.blacklist.lists(self.caller).is_none()
            || right.reads() && self.rules.read_blacklist.lists(self.caller).is_none()
    }

    fn allows(&self, need: &Need<'_>, is_owner: bool) -> Result<bool, Failure> {
        let Need { object, right, .. } = need;
        if let Some(allowed) = self.standing(*right) {
            return Ok(allowed);
        }
        let creates = *right == Right::Create;
        if object.kind == ObjectType::Volume && creates {
            return Ok(false);
        }
        if is_owner || self.ignores_acls(need)? {
            return Ok(is_owner);
        }
        if object.kind == ObjectType::Volume {
            return self.volume_grants(object.volume, *right);
        }
        let name = object.bucket.unwrap_or_default();
        if object.kind == ObjectType::Bucket {
            let granted =
                creates || self.granted(&self.ns.bucket_row(object.volume, name)?.acls, *right);
            return Ok(granted && self.volume_grants(object.volume, right.above_bucket())?);
        }
        let bucket = self.ns.resolve(object.volume, name)?;
        let key = object.key.as_deref().unwrap_or_default();
        let above = right.above_key();
        let own = if object.kind == ObjectType::Prefix {
            creates || self.prefix_grants(&bucket, key, *right)?
        } else {
            let granted = creates || self.object_grants(&bucket, key, need)?;
            granted && self.prefix_grants(&bucket, key, above)?
        };
        Ok(own
            && self.granted(&bucket.info.acls, above)
            && self.volume_grants(object.volume, Right::Read)?)
    }

    fn volume_grants(&self, volume: &str, right: Right) -> Result<bool, Failure> {
        Ok(self.granted(&self.ns.volume(volume)?.volume_acls, right)
            || right.reads() && self.member(volume)?.is_some())
    }

    /// Whether the ACLs of a prefix grant a right. A prefix without ACLs grants everything.
    fn prefix_grants(&self, bucket: &Bucket, key: &str, right: Right) -> Result<bool, Failure> {
        let prefix = self.ns.get(&tables::PREFIX, &bucket.flat_row(key))?;
        Ok(prefix.is_none_or(|prefix| self.granted(&prefix.acls, right)))
    }

    /// Whether the affected object grants the right: the version, the key, or the bucket if neither
    /// exists.
    fn object_grants(&self, bucket: &Bucket, key: &str, need: &Need<'_>) -> Result<bool, Failure> {
        let (right, by_bucket) = (need.right, |right| self.granted(&bucket.info.acls, right));
        if need.purpose == Purpose::Locking {
            return Ok(by_bucket(right));
        }
        if let Some(id) = need.version {
            let found = versions::find(self.ns, bucket, &bucket.key_name(key), id)?;
            // A delete marker has no ACLs.
            let found = found.filter(|version| !versions::is_marker(version));
            return Ok(found.map_or_else(|| by_bucket(right), |it| self.granted(&it.acls, right)));
        }
        if need.purpose == Purpose::Deleting {
            let leaf = bucket.walk(self.ns, &bucket.key_name(key), false)?.leaf;
            if matches!(leaf, Leaf::Free | Leaf::BelowFile(_)) {
                return Ok(by_bucket(Right::Delete) || by_bucket(Right::Write));
            }
        }
        if (right, need.purpose) == (Right::Write, Purpose::Editing) {
            let found = status::find(self.ns, bucket, &bucket.key_name(key))?;
            return Ok(found.is_none_or(|(info, _)| self.granted(&info.acls, right)));
        }
        if need.whole {
            self.tree_grants(bucket, key, right)
        } else {
            self.key_grants(bucket, key, right)
        }
    }

    fn key_grants(&self, bucket: &Bucket, key: &str, right: Right) -> Result<bool, Failure> {
        if right == Right::Write {
            // A write is checked against the open key's ACLs. FSO open keys are not found by name,
            // and so pass.
            let open = self.ns.get(&tables::OPEN_KEY, &bucket.flat_row(key))?;
            // The open key's owner may always write: an owner's overwrite keeps the old ACL, which
            // may not name them. Other overwrites get a new ACL.
            let is_own = |open: &KeyInfo| {
                self.ns.has_object_model() && open.owner_name() == self.caller.user
            };
            return Ok(open.is_none_or(|open| is_own(&open) || self.granted(&open.acls, right)));
        }
        let found = status::find(self.ns, bucket, &bucket.key_name(key))?;
        match found {
            Some((info, _)) => Ok(self.granted(&info.acls, right)),
            None if right == Right::Read => Ok(true),
            None => {
                let row = bucket.flat_row(key);
                let row = String::from_utf8_lossy(&row);
                let message = format!("Key not found, checkAccess failed. Key:{row}");
                Err(Failure::new(Status::KeyNotFound, message))
            }
        }
    }

    /// Whether a directory and everything below it grant a right. Stops at the first denial
    /// (`KeyManagerImpl.checkChildrenAcls`).
    fn tree_grants(&self, bucket: &Bucket, key: &str, right: Right) -> Result<bool, Failure> {
        if !bucket.layout.is_tree() {
            return self.key_grants(bucket, key, right);
        }
        let Some((info, is_folder)) = status::find(self.ns, bucket, &bucket.key_name(key))? else {
            return Err(status::not_in_tree(bucket, key));
        };
        if !self.granted(&info.acls, right) {
            return Ok(false);
        }
        let mut folders = if is_folder { vec![info.object_id.unwrap_or(0)] } else { Vec::new() };
        while let Some(folder) = folders.pop() {
            let below = bucket.rows_below(folder);
            let granted = self.rows_grant(&tables::FILE, &below, right, |file| &file.acls)?
                && self.rows_grant(&tables::DIRECTORY, &below, right, |folder| {
                    folders.push(folder.object_id);
                    &folder.acls
                })?;
            if !granted {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether every row with this prefix grants a right. `acls` is called for each row examined.
    fn rows_grant<V: Message + Default>(
        &self,
        table: &Table<V>,
        prefix: &[u8],
        right: Right,
        mut acls: impl FnMut(&V) -> &[OzoneAclInfo],
    ) -> Result<bool, Failure> {
        let mut verdict = Ok(true);
        self.ns.scan_prefix(table.slot, prefix, None, &mut |key, value| {
            verdict = table
                .decode(key, Bytes::copy_from_slice(value))
                .map(|row| self.granted(acls(&row), right));
            if matches!(verdict, Ok(true)) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(verdict?)
    }

    pub(super) fn granted(&self, acls: &[OzoneAclInfo], right: Right) -> bool {
        acls.iter().any(|acl| {
            let is_meant = match acl.r#type() {
                OzoneAclType::User => acl.name == self.caller.user,
                OzoneAclType::Group => self.is_in(&acl.name),
                OzoneAclType::World | OzoneAclType::Anonymous | OzoneAclType::ClientIp => true,
            };
            is_meant
                && (right.is_in(&acl.rights) || Right::All.is_in(&acl.rights))
                && !Right::None.is_in(&acl.rights)
        })
    }
}
