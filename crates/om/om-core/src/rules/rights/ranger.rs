//! Asks Apache Ranger the questions that Java's OM asks it (`OzoneAclUtils.checkAllAcls`).
//!
//! ```text
//!  a volume            the right on it
//!  a bucket or key     READ on the volume unless the caller owns it, then the right on the object; a key asks nothing about its bucket
//!  a key's content     CREATE and WRITE, which Java's OM asks when a key is opened and when it is committed
//!  a link              READ on it, then all that for its source
//!  a prefix            always denied
//! ```
//! Only Ranger allows: owners, administrators and Ozone's ACLs count for nothing. S3 policies and enforced modes can still deny.

use std::cell::OnceCell;
use std::sync::Arc;

use om_proto::ozone_obj::ObjectType;
use om_proto::{OmRequest, Status, conversion};
use ranger_policy::{Access, Decision, Engine, Ground, Request, Resource};
use s3_authz::Action;

use super::Right;
use super::gate::Gate;
use super::needs::{Effect, Need, Object, Purpose, on_bucket};
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Leaf};
use crate::rows::names;
use crate::rules::caller::{Caller, Intent};

/// With `ozone.om.enable.ofs.shared.tmp.dir`, Ozone's ACLs decide for the bucket of this name in the volume of this name.
const SHARED_TMP: &str = "tmp";
/// The prefix of the bucket properties that hold S3 configurations.
const S3_PROPERTIES: &str = "s3.";

/// The OM's connection to Ranger.
pub trait RangerPlugin: std::fmt::Debug + Send + Sync {
    /// The policies in force.
    fn engine(&self) -> Arc<Engine>;

    /// Queues an audit record.
    fn record(&self, request: &Request<'_>, decision: &Decision<'_>);
}

/// How an OM authorizes with Ranger.
#[derive(Clone, Debug)]
pub struct Ranger {
    /// The source of the policies, which also receives the audit records.
    pub plugin: Arc<dyn RangerPlugin>,
    /// `ozonide.ranger.subtrees.checked`: deleting or renaming a directory needs DELETE on all that can be below it, and CREATE
    /// on all that can be below its new name. No rename may lift a deny.
    pub checks_subtrees: bool,
    /// `ozone.om.enable.ofs.shared.tmp.dir`.
    pub has_shared_tmp: bool,
}

fn access_of(right: Right) -> Option<Access> {
    match right {
        Right::Read => Some(Access::Read),
        Right::Write => Some(Access::Write),
        Right::Create => Some(Access::Create),
        Right::List => Some(Access::List),
        Right::Delete => Some(Access::Delete),
        Right::ReadAcl => Some(Access::ReadAcl),
        Right::WriteAcl => Some(Access::WriteAcl),
        Right::All | Right::None => None,
    }
}

/// Ranger's decisions for one caller, all from the same version of the policies.
pub(super) struct RangerCheck<'a> {
    settings: &'a Ranger,
    caller: &'a Caller<'a>,
    engine: Arc<Engine>,
    groups: OnceCell<Option<Arc<[Arc<str>]>>>,
}

impl<'a> RangerCheck<'a> {
    pub fn new(settings: &'a Ranger, caller: &'a Caller<'a>) -> Self {
        Self { settings, caller, engine: settings.plugin.engine(), groups: OnceCell::new() }
    }

    /// Whether Ranger decides for this object.
    pub fn governs(&self, object: &Object<'_>) -> bool {
        !(self.settings.has_shared_tmp
            && object.volume == SHARED_TMP
            && object.bucket == Some(SHARED_TMP))
    }

    fn ask(
        &self,
        right: Right,
        resource: Resource<'_>,
        owner: Option<&str>,
        is_recorded: impl FnOnce(Ground<'_>) -> bool,
    ) -> Ground<'_> {
        let Caller { user, address, intent, now, .. } = *self.caller;
        let Some(access) = access_of(right) else { return Ground::NoPolicy };
        let mut request = Request::new(user, access, resource, now.cast_signed());
        request.groups = self.groups.get_or_init(|| self.caller.groups.all(user)).as_deref();
        request.time_ms = self.caller.earliest().cast_signed()..=now.cast_signed();
        (request.owner, request.address) = (owner, address);
        let decision = self.engine.decide(&request);
        if decision.is_audited && intent == Intent::Request && is_recorded(decision.ground) {
            self.settings.plugin.record(&request, &decision);
        }
        decision.ground
    }

    /// Whether the caller has a right on a volume.
    pub fn allows_on_volume(&self, right: Right, volume: &str, owner: Option<&str>) -> bool {
        self.ask(right, Resource::Volume(volume), owner, |_| true).allows()
    }

    /// Requires Ranger to allow an access. A denial describes `named`, in the words of Java's OM.
    fn require(
        &self,
        gate: &Gate<'_>,
        named: &Need<'_>,
        resource: Resource<'_>,
        owner: Option<&str>,
    ) -> Result<Ground<'_>, Failure> {
        let ground = self.ask(named.right, resource, owner, |_| true);
        if ground.allows() { Ok(ground) } else { Err(self.denial(gate, named, ground)) }
    }

    /// Checks a permission that Java's OM does not ask for. Only an explicit deny rejects it.
    fn require_no_deny(
        &self,
        gate: &Gate<'_>,
        named: &Need<'_>,
        resource: Resource<'_>,
        owner: Option<&str>,
    ) -> Result<(), Failure> {
        let is_deny = |ground: Ground<'_>| !ground.allows() && ground != Ground::NoPolicy;
        let ground = self.ask(named.right, resource, owner, is_deny);
        if is_deny(ground) { Err(self.denial(gate, named, ground)) } else { Ok(()) }
    }

    fn denial(&self, gate: &Gate<'_>, need: &Need<'_>, ground: Ground<'_>) -> Failure {
        let reason = if self.engine.policies.service_name().is_empty() {
            "the Ozone Manager has no Ranger policies; see `ozone admin status`".to_owned()
        } else if self.groups.get().is_some_and(Option::is_none) {
            format!("{ground}; failed to look up the user's groups")
        } else {
            ground.to_string()
        };
        Failure::new(
            Status::PermissionDenied,
            format!("{} ({reason})", gate.denial(need).trim_end()),
        )
    }

    /// Checks READ on a link. Its `{OWNER}` is that of its volume.
    pub fn pass_link(&self, gate: &Gate<'_>, volume: &str, link: &str) -> Result<(), Failure> {
        let (need, info) = (on_bucket(volume, link, Right::Read), gate.ns.volume(volume)?);
        self.require(gate, &need, Resource::Bucket(volume, link), Some(&info.owner_name)).map(drop)
    }

    /// Checks a permission whose links are resolved, and returns why it is allowed. `real` is its bucket, if it follows links.
    pub fn pass(
        &self,
        gate: &Gate<'_>,
        need: &Need<'_>,
        real: Option<&Bucket>,
    ) -> Result<Ground<'_>, Failure> {
        let Object { kind, volume, bucket, .. } = need.object;
        if kind == ObjectType::Volume && need.right == Right::Create {
            return self.require(gate, need, Resource::Volume(volume), None);
        }
        let volume_info = gate.ns.volume(volume)?;
        let volume_owner = volume_info.owner_name.as_str();
        let Some(bucket) = bucket.filter(|_| kind != ObjectType::Volume) else {
            return self.require(gate, need, Resource::Volume(volume), Some(volume_owner));
        };
        let info = match real {
            Some(real) => Some(real.info.clone()),
            None if need.right == Right::Create => None,
            None => Some(gate.ns.bucket_row(volume, bucket)?),
        };
        let owns_volume = volume_owner == self.caller.user;
        let owner = if owns_volume {
            Some(volume_owner)
        } else {
            info.as_ref().and_then(|it| it.owner.as_deref())
        };
        let real = real.filter(|_| kind == ObjectType::Key);
        let key = real.map(|real| asked_name(gate, need, real)).transpose()?;
        let resource = match &key {
            Some(key) => Resource::Key(volume, bucket, key),
            None => Resource::Bucket(volume, bucket),
        };
        if let Effect::Delegates(right) = need.effect {
            self.require_all_below(gate, need, right, "", owner)?;
        }
        if need.purpose == Purpose::NotDenied {
            let right = match need.action {
                Some(Action::PutObjectAcl | Action::BypassGovernanceRetention) => Right::WriteAcl,
                _ => need.right,
            };
            let need = &Need { right, ..need.clone() };
            return self.require_no_deny(gate, need, resource, owner).map(|()| Ground::NoPolicy);
        }
        // Java's OM asks nothing about the volume when it deletes or renames in a tree (`checkACLsWithFSO`).
        let is_subtree = need.whole && real.is_some_and(|it| it.layout.is_tree());
        if !owns_volume && !is_subtree {
            let above =
                Need::new(Object { kind: ObjectType::Volume, ..need.object.clone() }, Right::Read);
            self.require(gate, &above, Resource::Volume(volume), Some(volume_owner))?;
        }
        if kind == ObjectType::Prefix {
            let message = format!("{} (Ranger has no prefixes)", gate.denial(need).trim_end());
            return Err(Failure::new(Status::PermissionDenied, message));
        }
        let ground = match &key {
            Some(key) if need.purpose == Purpose::OpenKey => {
                let object = Object { key: Some(key.clone()), ..need.object.clone() };
                self.require(gate, &Need::new(object, need.right), resource, owner)?
            }
            _ => self.require(gate, need, resource, owner)?,
        };
        if let Some((real, key)) = real.zip(key.as_deref()) {
            if (need.right, need.effect) == (Right::Create, Effect::Immediate) {
                let write = Need::new(need.object.clone(), Right::Write);
                self.require(gate, &write, resource, owner)?;
            }
            self.pass_moved_or_deleted(gate, need, real, key.trim_end_matches('/'), owner)?;
        }
        Ok(ground)
    }

    /// Checks the names that a rename or deletion affects besides the one in the request.
    fn pass_moved_or_deleted(
        &self,
        gate: &Gate<'_>,
        need: &Need<'_>,
        real: &Bucket,
        key: &str,
        owner: Option<&str>,
    ) -> Result<(), Failure> {
        let has_subtree = need.whole && self.settings.checks_subtrees;
        if !has_subtree && need.moved_from.is_none() {
            return Ok(());
        }
        let is_folder = |name: &str| {
            Ok::<_, Failure>(
                real.layout.is_tree() && matches!(real.leaf(gate.ns, name)?, Leaf::Folder(_)),
            )
        };
        let below = |right, directory: &str| {
            self.require_all_below(gate, need, right, &format!("{directory}/"), owner)
        };
        let Some(from) = need.moved_from.map(|from| real.key_name(from)) else {
            return if is_folder(key)? { below(Right::Delete, key) } else { Ok(()) };
        };
        let ((volume, bucket), from) = (real.names(), from.trim_end_matches('/'));
        let mut target = key.to_owned();
        if key.is_empty() {
            names::leaf(from).clone_into(&mut target);
        } else if is_folder(key)? {
            target = format!("{key}/{}", names::leaf(from));
            self.require_no_deny(gate, need, Resource::Key(volume, bucket, &target), owner)?;
        }
        if !self.settings.checks_subtrees {
            return Ok(());
        }
        let names = [from, &target];
        self.keep_denies(
            gate,
            need,
            from,
            names.map(|name| Resource::Key(volume, bucket, name)),
            owner,
        )?;
        if is_folder(from)? {
            below(Right::Create, &target)?;
            let prefixes = names.map(|name| format!("{name}/"));
            let keys =
                prefixes.each_ref().map(|prefix| Resource::MovedKeys(volume, bucket, prefix));
            self.keep_denies(gate, need, &format!("{from}/*"), keys, owner)?;
        }
        Ok(())
    }

    /// Rejects a move of what is called `name`, if something that the caller may be denied there is not surely denied at the target.
    fn keep_denies(
        &self,
        gate: &Gate<'_>,
        need: &Need<'_>,
        name: &str,
        [from, to]: [Resource<'_>; 2],
        owner: Option<&str>,
    ) -> Result<(), Failure> {
        for right in [Right::Read, Right::Write, Right::List, Right::ReadAcl, Right::WriteAcl] {
            let ask = |resource| self.ask(right, resource, owner, |_| false);
            if matches!(ask(from), Ground::Deny(_) | Ground::PossibleDeny(_))
                && !matches!(ask(to), Ground::Deny(_))
            {
                let object = Object { key: Some(name.to_owned()), ..need.object.clone() };
                self.require_no_deny(gate, &Need::new(object, right), from, owner)?;
            }
        }
        Ok(())
    }

    /// Requires a right on every key that could have this prefix.
    fn require_all_below(
        &self,
        gate: &Gate<'_>,
        need: &Need<'_>,
        right: Right,
        prefix: &str,
        owner: Option<&str>,
    ) -> Result<(), Failure> {
        let object = Object {
            kind: ObjectType::Key,
            key: Some(format!("{prefix}*")),
            ..need.object.clone()
        };
        let keys =
            Resource::KeysWithPrefix(object.volume, object.bucket.unwrap_or_default(), prefix);
        self.require(gate, &Need::new(object, right), keys, owner).map(drop)
    }
}

/// The name that a request acts on, however it spells it. Only a directory keeps a trailing slash, with which `dir/*` covers it.
fn asked_name(gate: &Gate<'_>, need: &Need<'_>, real: &Bucket) -> Result<String, Failure> {
    let mut written = need.object.key.as_deref().unwrap_or_default();
    if need.purpose == Purpose::OpenKey {
        written = written.rsplit_once('/').map_or(written, |(key, _session)| key);
    }
    let mut name = real.key_name(written);
    if written.ends_with('/') && !name.ends_with('/') && !name.is_empty() {
        let is_directory = match real.leaf(gate.ns, &name)? {
            Leaf::Folder(_) => true,
            Leaf::File(_) => false,
            Leaf::Free | Leaf::BelowFile(_) => need.right.reads() || need.makes_directory,
        };
        name.extend(is_directory.then_some('/'));
    }
    Ok(name)
}

/// What a change of a bucket's properties needs. Java's OM asks for WRITE, which is not enough for a property that controls access or
/// discloses names.
pub(super) fn of_bucket_properties(request: &OmRequest) -> Vec<Need<'_>> {
    let args = request.set_bucket_property_request.as_ref().and_then(|it| it.bucket_args.as_ref());
    let Some(args) = args.filter(|args| args.owner_name.is_none()) else { return Vec::new() };
    let mut rights = vec![Right::Write];
    for property in &args.metadata {
        let right = match property.key.strip_prefix(S3_PROPERTIES).unwrap_or_default() {
            "policy" | "acl" | "public-access-block" | "ownership-controls" | "object-lock" => {
                Right::WriteAcl
            }
            name if name.starts_with("notification") => Right::List,
            _ => Right::Write,
        };
        rights.extend(Some(right).filter(|right| !rights.contains(right)));
    }
    let need = |right| on_bucket(&args.volume_name, &args.bucket_name, right);
    let mut needs: Vec<_> = rights.into_iter().map(need).collect();
    // An empty value cancels a conversion.
    if args.metadata.iter().any(|it| it.key == conversion::PROPERTY && !it.value().is_empty()) {
        needs[0].effect = Effect::Delegates(Right::Write);
    }
    needs
}

/// Whether a change of a bucket also requires its owner or an administrator, as snapshots and their schedules do.
pub(super) fn is_for_owner(args: &om_proto::BucketArgs) -> bool {
    args.metadata.iter().any(|property| !property.key.starts_with(S3_PROPERTIES))
}
